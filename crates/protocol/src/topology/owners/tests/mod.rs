//! Partition moves under edits in any order.

mod model;

use proptest::prelude::*;

use super::*;
use crate::ids::{DirectoryId, Name};
use crate::topology::{Addresses, DirectoryVersion, Edit, Placement, TopologyFile};

const FACTORS: std::ops::RangeInclusive<u8> = 1..=3;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn founded() -> Topology {
    let text = include_str!("../../../../../../topology/single-dc.toml");
    TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
}

fn add(number: usize) -> Edit {
    let rack = ["a", "b", "c"][number % 3];
    Edit::Add {
        node: name(&format!("new-{number}")),
        dc: name("eu"),
        rack: name(rack),
        address: format!("new:{}", number + 1),
        capacity: 100,
    }
}

fn weigh(node: &str, capacity: u32) -> Edit {
    Edit::Weigh { node: name(node), capacity }
}

fn places(topology: &Topology) -> Vec<DcPartition> {
    topology.moves().map(|(place, _)| place).collect()
}

/// Records a data directory for each node.
fn named(topology: &Topology) -> Topology {
    let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    let all = topology.node_indices().map(|node| (node, directory)).collect();
    topology.after(&[Edit::Directories(all)]).unwrap()
}

fn in_joint(topology: &Topology) -> Vec<(DcPartition, Epoch)> {
    topology.moves().filter_map(|(place, next)| Some((place, next.joint()?))).collect()
}

/// Completes all pending moves.
fn settled(topology: &Topology) -> Topology {
    let joint = topology.after(&[Edit::Join(places(topology))]).unwrap();
    joint.after(&[Edit::Settle(in_joint(&joint))]).unwrap()
}

/// The owners of each partition, in whatever order.
fn owners(topology: &Topology, factor: u8) -> Vec<BTreeSet<NodeIndex>> {
    let placement = Placement::compute(topology, [(DcIndex(0), factor)]);
    let row = |partition| placement.replicas(partition, DcIndex(0), factor).unwrap();
    topology.partitions().iter().map(|partition| row(partition).iter().copied().collect()).collect()
}

fn check(topology: &Topology) {
    let document = topology.to_document().unwrap();
    assert_eq!(Topology::from_document(&document).as_ref(), Ok(topology));
    for factor in FACTORS {
        let rows = owners(topology, factor);
        for (place, _) in topology.moves() {
            let row = &rows[place.1.0 as usize];
            for Handover { from, to } in topology.handovers(place, factor) {
                assert!(row.contains(&from) && !row.contains(&to), "{place:?} {factor}");
            }
        }
    }
}

#[test]
fn data_stays_where_it_is_until_it_has_moved() {
    let first = named(&founded());
    let before: Vec<_> = FACTORS.map(|factor| owners(&first, factor)).collect();
    assert!(!first.has_moved());
    let grown = first.after(&[add(0), add(1), add(2)]).unwrap();
    check(&grown);
    assert!(grown.has_moved() && grown.moves().len() > 0);
    let during: Vec<_> = FACTORS.map(|factor| owners(&grown, factor)).collect();
    assert_eq!(before, during, "a newcomer owns nothing yet");

    let done = named(&settled(&grown));
    check(&done);
    assert_eq!((done.moves().len(), done.voters().len()), (0, 5));
    for factor in FACTORS {
        let rows = owners(&done, factor);
        for node in 0..6 {
            let load = rows.iter().filter(|row| row.contains(&NodeIndex(node))).count();
            let fair = rows.len() * usize::from(factor) / 6;
            assert!(load.abs_diff(fair) <= 1, "node {node} has {load} of {fair}");
        }
    }
    // The founders leave again.
    let nodes = ["eu-1", "eu-2", "eu-3"];
    let shrinking = done.after(&nodes.map(|node| weigh(node, 0))).unwrap();
    let remove = |node| Edit::Remove { node: name(node) };
    let refused = shrinking.after(&[remove("eu-1")]).unwrap_err();
    assert!(refused.found.contains("replicates partitions"), "{refused}");
    let shrunk = settled(&shrinking);
    let left = shrunk.after(&nodes.map(remove)).unwrap();
    check(&left);
    assert_eq!(left.holders().collect::<Vec<_>>(), [3, 4, 5].map(NodeIndex));
    assert_eq!((left.voters(), left.votes_needed()), (&[3, 4, 5].map(NodeIndex)[..], 2));
    let refused = left.after(&[weigh("new-0", 0)]).unwrap_err();
    assert!(refused.found.contains("2 nodes for 3 replicas"), "{refused}");
}

#[test]
fn the_least_is_moved() {
    let grown = founded().after(&[add(0)]).unwrap();
    let moved: usize = grown.moves().map(|(place, _)| grown.handovers(place, 3).len()).sum();
    assert_eq!(moved, 256 / 2, "the new node takes half of what its rack has");
}

/// Nodes of different releases must compute the same owners, so these results must never change.
#[test]
fn owners_are_a_format() {
    let grown = founded().after(&[add(0), add(1), add(2)]).unwrap();
    let done = settled(&grown);
    let shrinking = done.after(&[weigh("eu-1", 0), weigh("new-1", 50)]).unwrap();
    let digests = [&grown, &done, &shrinking].map(Topology::digest);
    assert_eq!(
        digests,
        [10_371_893_018_768_230_517, 12_024_681_635_914_710_788, 14_837_008_397_442_432_617]
    );
}

/// An edit for an earlier attempt is ignored.
#[test]
fn a_partition_settles_only_if_it_has_been_joint_since_then() {
    let grown = founded().after(&[add(0)]).unwrap();
    let place = places(&grown)[0];
    let joint = grown.after(&[Edit::Join(vec![place])]).unwrap();
    let old = (place, joint.epoch());
    assert_eq!(joint.move_of(place).unwrap().joint(), Some(joint.epoch()));
    let again = joint.after(&[Edit::TakeBack(vec![old])]).unwrap();
    assert_eq!(again.move_of(place).unwrap().joint(), None);
    let again = again.after(&[Edit::Join(vec![place])]).unwrap();
    for edit in [Edit::Settle(vec![old]), Edit::TakeBack(vec![old])] {
        assert!(again.after(&[edit]).unwrap().has_same_nodes(&again));
    }
    // Another placement change restarts all moves.
    let more = again.after(&[add(1)]).unwrap();
    assert!(more.moves().all(|(_, next)| next.joint().is_none()));
}

#[test]
fn an_owner_hands_over_when_it_seals() {
    let grown = founded().after(&[add(0)]).unwrap();
    let place = places(&grown)[0];
    let Handover { from, to } = grown.handovers(place, 3)[0];
    let joint = grown.after(&[Edit::Join(vec![place])]).unwrap();
    let since = Some(joint.epoch());
    let settled = joint.after(&[Edit::Settle(vec![(place, joint.epoch())])]).unwrap();
    let back = joint.after(&[Edit::TakeBack(vec![(place, joint.epoch())])]).unwrap();
    let rows = [
        (&grown, from, None, false),
        (&grown, to, None, false),
        (&joint, from, None, false),
        (&joint, from, since, true),
        (&joint, to, None, false),
        (&settled, from, since, true),
        (&settled, to, None, false),
        (&back, from, since, false),
    ];
    for (topology, node, sealed, expected) in rows {
        let found = topology.has_handed_over(node, (place, 3), sealed);
        assert_eq!(found, expected, "{node:?} in {:?}, sealed {sealed:?}", topology.epoch());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Nodes join, leave and change capacity during moves. Each partition's owners stay valid, and the placement converges.
    #[test]
    #[ignore = "slow"]
    fn changes_in_any_order_end(steps in prop::collection::vec((0..5u8, 0..6usize, any::<u64>()), 1..24)) {
        let mut topology = founded();
        for (kind, node, chance) in steps {
            let some = |all: Vec<DcPartition>| -> Vec<DcPartition> {
                all.into_iter().filter(|place| (chance >> (place.1.0 % 64)) & 1 == 1).collect()
            };
            let edit = match kind {
                0 => add(node),
                1 => weigh(&format!("new-{node}"), u32::try_from(chance % 3).unwrap() * 100),
                2 => Edit::Join(some(places(&topology))),
                3 => Edit::Settle(in_joint(&topology)),
                _ => Edit::TakeBack(in_joint(&topology)),
            };
            if let Ok(next) = topology.after(&[edit]) {
                topology = next;
                check(&topology);
            }
        }
        let done = settled(&topology);
        prop_assert_eq!(done.moves().len(), 0);
        let holders: Vec<_> = done.candidates(DcIndex(0)).iter().map(|candidate| candidate.node).collect();
        prop_assert_eq!(done.holders().collect::<Vec<_>>(), holders);
    }
}
