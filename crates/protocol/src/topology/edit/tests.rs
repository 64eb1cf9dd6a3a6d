//! The effect and validation of each edit, and the client's view of the result.

use super::*;
use crate::codec;
use crate::ids::{DcIndex, DirectoryId, NodeIndex};
use crate::topology::Node;
use crate::topology::raw::RawTopology;
use crate::topology::{Addresses, TopologyFile};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn founded() -> Topology {
    let text = include_str!("../../../../../topology/two-dcs.toml");
    TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
}

fn add(node: &str, dc: &str, address: &str) -> Edit {
    let (node, dc, rack, address) = (name(node), name(dc), name("a"), address.to_owned());
    Edit::Add { node, dc, rack, address, capacity: 0 }
}

/// The name of a datacenter of [`founded`].
fn dc() -> String {
    founded().dcs()[0].name.to_string()
}

#[test]
fn a_node_comes_moves_and_goes() {
    let first = founded();
    let (founders, new) = (first.nodes().len(), name("extra"));
    let second = first.after(&[add("extra", &dc(), "h:1")]).unwrap();
    let (index, node) = second.node_by_name(&new).unwrap();
    assert_eq!((usize::from(index.0), node.holds_data()), (founders, false));
    assert_eq!((second.epoch(), second.member(index).added), (Epoch(2), Some(Epoch(2))));
    assert!(second.after(&[add("extra", &dc(), "h:1")]).unwrap().has_same_nodes(&second));

    let moved = Edit::Move { node: new.clone(), address: "h:2".to_owned() };
    let third = second.after(&[moved]).unwrap();
    assert_eq!(third.node(index).unwrap().address.as_deref(), Some("h:2"));

    let gone = third.after(&[Edit::Remove { node: new.clone() }]).unwrap();
    assert_eq!((gone.node_by_name(&new), gone.has(index)), (None, false));
    assert_eq!((gone.was_removed(&new), gone.nodes().len()), (Some(Epoch(4)), founders + 1));
    assert!(gone.after(&[Edit::Remove { node: new.clone() }]).unwrap().has_same_nodes(&gone));

    // A removed node's name can be used again, but the new node gets a new index.
    let back = gone.after(&[add("extra", &dc(), "h:1")]).unwrap();
    assert_eq!(usize::from(back.node_by_name(&new).unwrap().0.0), founders + 1);
    for topology in [&first, &second, &third, &gone, &back] {
        let document = topology.to_document().unwrap();
        assert_eq!(Topology::from_document(&document).as_ref(), Ok(topology));
        assert_eq!(topology.founding_digest(), first.digest(), "the same nodes hold the data");
    }
}

#[test]
fn voters_with_new_directories_have_no_majority() {
    let founders = founded();
    let version = |generation| DirectoryVersion { id: DirectoryId(7), generation };
    let having = |generations: &[u64]| -> Vec<(NodeIndex, DirectoryVersion)> {
        founders.voters().iter().copied().zip(generations.iter().copied().map(version)).collect()
    };
    let named = founders.after(&[Edit::Directories(having(&[0; 5]))]).unwrap();
    assert_eq!((named.voters().len(), named.votes_needed()), (5, 3));
    assert!(!founders.has_forgotten(&having(&[1; 5])), "it names none");
    for (generations, expected) in [
        (&[0, 0, 0, 0, 0][..], false),
        (&[1, 1, 0, 0, 0], false),
        (&[1, 1, 0, 0, 1], true),
        // An unknown directory is assumed to be unchanged.
        (&[1, 1], false),
    ] {
        assert_eq!(named.has_forgotten(&having(generations)), expected, "{generations:?}");
    }
}

#[test]
fn a_voter_leaves_only_when_others_can_vote() {
    let founders = founded();
    let (voter, leaving) = (founders.voters()[0], founders.nodes()[0].name.clone());
    assert_eq!(founders.node(voter).unwrap().name, leaving);
    let (new, dc) = (name("extra"), founders.dcs()[0].name.clone());
    let (rack, address) = (name("a"), "h:1".to_owned());
    let add = Edit::Add { node: new, dc, rack, address, capacity: 100 };
    let mut topology =
        founders.after(&[add, Edit::Weigh { node: leaving.clone(), capacity: 0 }]).unwrap();
    let places: Vec<DcPartition> = topology.moves().map(|(place, _)| place).collect();
    topology = topology.after(&[Edit::Join(places.clone())]).unwrap();
    let joint = topology.epoch();
    let settled = places.into_iter().map(|place| (place, joint)).collect();
    topology = topology.after(&[Edit::Settle(settled)]).unwrap();
    let remove = Edit::Remove { node: leaving };
    let refused = topology.after(std::slice::from_ref(&remove)).unwrap_err();
    assert!(refused.found.contains("is a voter"), "{refused}");
    let known = |node| (node, DirectoryVersion { id: DirectoryId(7), generation: 0 });
    let directories = Edit::Directories(topology.node_indices().map(known).collect());
    let left = topology.after(&[directories, remove]).unwrap();
    assert!(!left.voters().contains(&voter));
    let document = left.to_document().unwrap();
    assert_eq!(Topology::from_document(&document).as_ref(), Ok(&left));
}

#[test]
fn clients_see_the_nodes_that_hold_data() {
    let second = founded().after(&[add("extra", &dc(), "h:1")]).unwrap();
    let seen: Topology = codec::decode(&codec::encode(&second).unwrap()).unwrap();
    assert_eq!((seen.epoch(), seen.nodes()), (Epoch(2), founded().nodes()));
}

/// The topology sent to clients must pass the validation of the first release (commit `3dc9da8`).
#[test]
fn the_first_release_can_read_what_clients_get() {
    let first = founded();
    let last = first.dcs().last().unwrap().name.to_string();
    let new = Edit::AddDc { dc: name("a-new-one") };
    let node = |name: &str, dc: &str, port: u16| match add(name, dc, &format!("h:{port}")) {
        Edit::Add { node, dc, rack, address, .. } => {
            Edit::Add { node, dc, rack, address, capacity: 100 }
        }
        edit => edit,
    };
    let added = first.after(&[new, node("a-node", &dc(), 1), node("b", &last, 2)]).unwrap();
    let leaving = first.nodes()[0].name.clone();
    let grown = added.after(&[Edit::Weigh { node: leaving, capacity: 0 }]).unwrap();
    let peopled = grown.after(&[node("c", "a-new-one", 3)]).unwrap();
    for topology in [&first, &added, &grown, &peopled] {
        let raw = RawTopology::from(topology.clone());
        assert!(raw.dcs.is_sorted_by(|a, b| a.name < b.name));
        assert!(raw.nodes.is_sorted_by(|a, b| (a.dc, &a.name) < (b.dc, &b.name)));
        assert!(
            raw.nodes
                .iter()
                .all(|node| node.capacity > 0 && usize::from(node.dc.0) < raw.dcs.len())
        );
        for (index, of) in (0..).map(DcIndex).zip(&raw.dcs) {
            let nodes = raw.nodes.iter().filter(|node| node.dc == index).count();
            assert!((1..=nodes).contains(&usize::from(of.replication_factor)), "{of:?}");
        }
        let read: Topology = codec::decode(&codec::encode(&raw).unwrap()).unwrap();
        for node in topology.holders().filter_map(|index| topology.node(index)) {
            let (_, found) = read.node_by_name(&node.name).unwrap();
            let dc_of =
                |topology: &Topology, node: &Node| topology.dc(node.dc).unwrap().name.clone();
            assert_eq!(dc_of(&read, found), dc_of(topology, node), "{}", node.name);
        }
    }
    assert_eq!(peopled.after(&[Edit::AddDc { dc: name("a-new-one") }]).unwrap().dcs().len(), 3);
}

#[test]
fn what_cannot_be_is_refused_with_a_way_out() {
    let topology = founded().after(&[add("extra", &dc(), "h:1")]).unwrap();
    let holder = topology.nodes()[0].name.clone();
    let refused = |edit: Edit| topology.after(&[edit]).unwrap_err().to_string();
    for (edit, words) in [
        (add("n", "nowhere", "h:2"), ["no datacenter `nowhere`", "use one of"]),
        (add("extra", &dc(), "h:2"), ["another node", "its own name"]),
        (add("n", &dc(), "h:1"), ["address of node `extra`", "its own host or port"]),
        (add("n", &dc(), "h"), ["not host:port", "10.0.0.4:7400"]),
        (
            Edit::Weigh { node: holder.clone(), capacity: 0 },
            ["2 nodes for 3 replicas", "add another"],
        ),
        (
            Edit::Weigh { node: name("extra"), capacity: 100_001 },
            ["a share of 1000", "write 0 to 1000"],
        ),
        (Edit::Remove { node: holder }, ["replicates partitions", "start a new one"]),
        (Edit::Remove { node: name("extr") }, ["no node `extr`", "did you mean `extra`?"]),
        (
            Edit::Move { node: name("extra"), address: "x".to_owned() },
            ["not host:port", "write a host name"],
        ),
    ] {
        let text = refused(edit);
        assert!(words.iter().all(|word| text.contains(word)), "{text}");
    }
}

#[test]
fn a_forced_epoch_overrules_what_lost_voters_decide() {
    let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    let all: Vec<_> = founded().node_indices().map(|node| (node, directory)).collect();
    let before = founded().after(&[Edit::Directories(all.clone())]).unwrap();
    let names = before.voters()[..3].iter().map(|&voter| before.node(voter).unwrap().name.clone());
    let lost: Vec<Name> = names.collect();
    let forced = before.forced(&lost, &all, 7).unwrap();
    assert_eq!((forced.epoch(), forced.parent()), (Epoch(8_000_000), before.digest()));
    assert!(forced.voters().iter().all(|voter| !before.voters()[..3].contains(voter)));
    assert_eq!((forced.voters().len(), forced.votes_needed()), (3, 2));
    assert!(forced.has_same_nodes(&before));
    let again = forced.forced(&lost, &all, 0).unwrap();
    assert!(again.epoch() > forced.epoch());
    let everybody: Vec<Name> = before.nodes().iter().map(|node| node.name.clone()).collect();
    assert!(before.forced(&everybody, &all, 0).is_err());
    assert!(before.forced(&[name("nobody")], &all, 0).is_err());
}

#[test]
fn a_node_that_never_came_gets_no_vote_by_force() {
    let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    let all: Vec<_> = founded().node_indices().map(|node| (node, directory)).collect();
    let weigh = Edit::Weigh { node: name("extra"), capacity: 100 };
    let before = founded().after(&[add("extra", &dc(), "h:1"), weigh]).unwrap();
    let lost: Vec<Name> = founded().nodes()[1..].iter().map(|node| node.name.clone()).collect();
    let forced = before.forced(&lost[1..], &all, 0).unwrap();
    assert_eq!((forced.voters().len(), forced.votes_needed()), (1, 1));
    let (extra, _) = before.node_by_name(&name("extra")).unwrap();
    let forced = before.forced_preferring(&[extra], &lost[1..], &all, 0).unwrap();
    assert!(forced.voters().len() == 1 && forced.voters() != [extra]);
}

#[test]
fn force_prefers_serving_nodes_and_balances_them() {
    let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    let all: Vec<_> = founded().node_indices().map(|node| (node, directory)).collect();
    let before = founded().after(&[Edit::Directories(all.clone())]).unwrap();
    let names = |text: &str| text.split_whitespace().map(name).collect::<Vec<_>>();
    let nodes = |text: &str| {
        names(text).iter().map(|node| before.node_by_name(node).unwrap().0).collect::<Vec<_>>()
    };
    for (lost, serving, voters) in [
        ("eu-2 us-1 us-2 us-3", "eu-3", "eu-3"),
        ("eu-1", "eu-1 eu-3 us-2 us-3", "eu-3 us-2 us-3"),
        ("us-1", "eu-1 eu-2 eu-3 us-3", "eu-1 eu-2 us-3"),
        ("us-1 us-2 us-3", "us-1", "eu-1 eu-2 eu-3"),
    ] {
        let forced = before.forced_preferring(&nodes(serving), &names(lost), &all, 0).unwrap();
        assert_eq!(forced.voters(), nodes(voters), "without {lost}");
    }
    let everybody = "eu-1 eu-2 eu-3 us-1 us-2 us-3";
    assert!(before.forced_preferring(&nodes(everybody), &names(everybody), &all, 0).is_err());
}

#[test]
fn voters_are_few_and_spread() {
    let topology = |dcs: &[usize]| {
        let mut text = "cluster = \"test\"\n".to_owned();
        for (dc, nodes) in dcs.iter().enumerate() {
            text += &format!("[[dc]]\nname = \"d{dc}\"\n");
            for node in 0..*nodes {
                let rack = node % 3;
                text += &format!(
                    "[[node]]\nid = \"n{dc}-{node}\"\ndc = \"d{dc}\"\nrack = \"r{rack}\"\n"
                );
            }
        }
        TopologyFile::parse(&text).unwrap().check(Addresses::Optional).unwrap()
    };
    for (dcs, expected) in [
        (&[1][..], &[1][..]),
        (&[2], &[1]),
        (&[3], &[3]),
        (&[9], &[5]),
        (&[1, 1], &[1, 0]),
        (&[3, 3], &[3, 2]),
        (&[2, 6], &[2, 3]),
        (&[3, 3, 3], &[2, 2, 1]),
        (&[1, 1, 1, 1, 1, 1], &[1, 1, 1, 1, 1, 0]),
    ] {
        let topology = topology(dcs);
        let of_dc = |dc| {
            let voters = topology.voters().iter();
            voters.filter(|&&voter| topology.node(voter).unwrap().dc == dc).count()
        };
        let dealt: Vec<usize> = topology.dc_indices().map(of_dc).collect();
        assert_eq!(dealt, expected, "{dcs:?}");
        assert_eq!(topology.votes_needed(), topology.voters().len(), "all make the first decision");
    }
    let nine = topology(&[9]);
    let racks = nine.voters().iter().map(|&voter| nine.node(voter).unwrap().rack.clone());
    let mut racks: Vec<Name> = racks.collect();
    racks.sort();
    racks.dedup();
    assert_eq!(racks.len(), 3, "each rack has one");
    let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    let named = nine.voters().iter().map(|&voter: &NodeIndex| (voter, directory)).collect();
    assert_eq!(nine.after(&[Edit::Directories(named)]).unwrap().votes_needed(), 3);
}
