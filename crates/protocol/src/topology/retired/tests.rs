use std::ops::Range;

use super::*;
use crate::topology::tests::fixtures::*;
use crate::topology::{Edit, TableEdit};

fn add_and_remove(topology: &Topology, numbers: Range<u32>) -> Topology {
    let removals = numbers.clone().map(|n| Edit::Remove { node: node(n) });
    let edits = add(numbers, 0).into_iter().zip(removals).flat_map(<[Edit; 2]>::from);
    topology.after_proposal(&edits.collect::<Vec<_>>()).unwrap()
}

fn drain_and_remove(topology: &Topology, number: u32) -> Topology {
    let draining = topology.after_proposal(&[Edit::Weigh { node: node(number), capacity: 0 }]);
    settled(&draining.unwrap()).after_proposal(&[Edit::Remove { node: node(number) }]).unwrap()
}

#[test]
fn old_removals_become_placeholders_and_no_index_shifts() {
    let grown = settled(&compact(4, 8).after_proposal(&add(4..5, 100)).unwrap());
    let shrunk = drain_and_remove(&drain_and_remove(&grown, 4), 0);
    let old = add_and_remove(&add_and_remove(&shrunk, 5..2_000), 2_000..2_200);
    let old = old.after_proposal(&add(2_200..2_201, 100)).unwrap();
    assert_eq!(old.node_by_name(&node(2_200)).unwrap().0, NodeIndex(2_200));
    let placeholders = (0..2_201).filter(|index| old.member(NodeIndex(*index)).is_placeholder());
    assert!(placeholders.eq(5..2_000));
    assert_eq!(old.nodes()[0].address.as_deref(), Some("n0:1"), "founders are still contacted");
    assert!(old.was_removed(&node(2_000)).is_some());
    assert_eq!(old.was_removed(&old.nodes()[5].name), None);
    let refusal = old.after(&[Edit::Revert { to: grown.epoch() }]).unwrap_err();
    assert!(refusal.found.contains("is gone"), "{refusal}");
    assert!(old.to_document().unwrap().len() < 20_000);
    assert_round_trip(&old);
    assert_eq!(
        Topology::from_document(&old.to_client_document().unwrap()).unwrap().nodes().len(),
        4
    );
}

#[test]
fn nothing_is_forgotten_before_version_3() {
    let old = add_and_remove(&add_and_remove(&founded(1, 8), 1..1_000), 1_000..1_200);
    assert!(!old.has_placeholders());
    assert!(old.after(&[finalize(ClusterVersion::V3)]).unwrap().has_placeholders());
}

#[test]
fn the_sections_of_version_3_have_the_golden_bytes() {
    let edits = [add(2..3, 100), vec![tables(TableEdit::Open([(EU, 4)].into()))]].concat();
    let mut topology = add_and_remove(&compact(1, 4), 1..2).after_proposal(&edits).unwrap();
    (topology.nodes[1], topology.membership.members[1]) = (placeholder(EU), PLACEHOLDER);
    let hex = hex::encode(topology.to_document().unwrap());
    assert_eq!(hex, include_str!("document.hex").trim());
    assert_round_trip(&topology);
    for map in [&[FULL_ENTRY; 2][..], &[FULL_ENTRY; 4]] {
        assert_eq!(topology.clone().insert_placeholders(map), None);
    }
}
