//! The phases of a replication change, its validation, and the mutual exclusion of joint phases.

use super::*;
use crate::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace, KeyspaceMap};
use crate::topology::{Addresses, Edit, TopologyFile};

const ID: KeyspaceId = DEFAULT_KEYSPACE_ID;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// Three nodes in `eu`, all of them replicas.
fn founded() -> Topology {
    let text = include_str!("../../../../../topology/single-dc.toml");
    TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
}

fn replicate(factor: u8) -> Edit {
    Edit::Replicate { keyspace: ID, factors: vec![(name("eu"), factor)] }
}

fn after(topology: &Topology, edit: Edit) -> Topology {
    let next = topology.after(&[edit]).unwrap();
    let document = next.to_document().unwrap();
    assert_eq!(Topology::from_document(&document).as_ref(), Ok(&next));
    next
}

fn factor(topology: &Topology) -> u8 {
    Keyspace::default_for(topology).replicas_in(topology, DcIndex(0))
}

#[test]
fn a_change_goes_through_its_steps() {
    let first = founded();
    let copying = after(&first, replicate(1));
    assert_ne!(copying.digest(), first.clone().at_epoch(copying.epoch()).digest());
    assert_eq!((factor(&copying), copying.factor_floor(ID)), (3, Epoch(0)));
    let joint = after(&copying, Edit::JoinKeyspace(ID));
    let since = joint.epoch();
    assert_eq!(joint.next_factors(ID).unwrap().joint, Some(since));
    assert_eq!(factor(&joint), 3, "both count, and the present ones are these");

    // An edit for another attempt is ignored.
    let other = Edit::SettleKeyspace(ID, Epoch(since.0 - 1));
    assert!(joint.after(&[other]).unwrap().has_same_nodes(&joint));
    let back = after(&joint, Edit::TakeBackKeyspace(ID, since));
    assert_eq!(back.next_factors(ID).unwrap().joint, None);

    let settled = after(&joint, Edit::SettleKeyspace(ID, since));
    assert_eq!((factor(&settled), settled.next_factors(ID)), (1, None));
    assert_eq!(settled.factor_floor(ID), since);
    let keyspaces = KeyspaceMap::new(&first).as_changed(&settled);
    assert_eq!(keyspaces.by_id(ID).unwrap().replication_factor, [(name("eu"), 1)].into());
    assert!(after(&settled, replicate(1)).has_same_nodes(&settled), "that is how it is");
}

#[test]
fn the_numbers_from_before_take_a_change_back() {
    let settled = [replicate(2), Edit::JoinKeyspace(ID), Edit::SettleKeyspace(ID, Epoch(3))];
    let two = settled.into_iter().fold(founded(), |topology, edit| after(&topology, edit));
    assert_eq!(factor(&two), 2);
    let changing = after(&two, replicate(3));
    assert!(after(&changing, replicate(2)).has_same_nodes(&two));
    // A different target restarts the change.
    let joint = after(&changing, Edit::JoinKeyspace(ID));
    let other = after(&joint, replicate(1));
    assert_eq!(other.next_factors(ID).unwrap().joint, None);
    assert!(after(&joint, replicate(3)).has_same_nodes(&joint), "that is under way");
}

#[test]
fn two_changes_are_never_joint_at_once() {
    let add = Edit::Add {
        node: name("new"),
        dc: name("eu"),
        rack: name("a"),
        address: "new:1".to_owned(),
        capacity: 100,
    };
    let both = after(&after(&founded(), add), replicate(2));
    let places: Vec<_> = both.moves().map(|(place, _)| place).collect();
    let keyspace = after(&both, Edit::JoinKeyspace(ID));
    let unmoved = after(&keyspace, Edit::Join(places.clone()));
    assert!(unmoved.has_same_nodes(&keyspace), "no partition follows");
    let moving = after(&both, Edit::Join(places));
    assert!(after(&moving, Edit::JoinKeyspace(ID)).has_same_nodes(&moving), "nor a keyspace");
}

#[test]
fn what_cannot_be_is_refused_with_a_way_out() {
    let factors = |factors: &[(&str, u8)]| Edit::Replicate {
        keyspace: ID,
        factors: factors.iter().map(|(dc, factor)| (name(dc), *factor)).collect(),
    };
    let rows = [
        (factors(&[("eu", 4)]), "`eu` has 3 nodes with data for 4 replicas; add nodes first"),
        (factors(&[("eu", 0)]), "the keyspace would have no replica; leave"),
        (factors(&[("ue", 1)]), "there is no datacenter `ue`;"),
    ];
    for (edit, expected) in rows {
        let refused = founded().after(&[edit]).unwrap_err().to_string();
        assert!(refused.starts_with(expected), "{refused}");
    }
}
