use super::*;
use crate::ids::DirectoryId;
use crate::topology::{ClusterVersion, DirectoryVersion, Edit, SectionEdit, TopologyFile};

const DIRECTORY: DirectoryVersion = DirectoryVersion { id: DirectoryId(1), generation: 0 };

/// A finalized cluster with this many nodes in each datacenter.
fn cluster(dcs: &[u8], version: ClusterVersion) -> Topology {
    let mut text = "cluster = 'c'\npartitions = 8\n".to_owned();
    for (dc, nodes) in dcs.iter().enumerate() {
        text += &format!("[[dc]]\nname = 'd{dc}'\nreplication_factor = 1\n");
        for node in 1..=*nodes {
            text += &format!("[[node]]\nid = 'n{dc}-{node}'\ndc = 'd{dc}'\nrack = 'r{node}'\n");
            text += &format!("address = 'd{dc}:{node}'\n");
        }
    }
    let first = TopologyFile::read(&text).unwrap();
    let directories =
        Edit::Directories(first.node_indices().map(|node| (node, DIRECTORY)).collect());
    first.after(&[directories, SectionEdit::Finalize { version }.to_edit()]).unwrap()
}

/// The voters after each step of replacing `old`: the command, the new node's start, and the removal.
fn replace(mut topology: Topology, old: NodeIndex, serving: &[NodeIndex]) -> [Vec<NodeIndex>; 3] {
    let Node { name, dc, rack, .. } = topology.node(old).unwrap().clone();
    let (node, dc) = ("new".parse().unwrap(), topology.dc(dc).unwrap().name.clone());
    let new = NodeIndex(topology.nodes().len().try_into().unwrap());
    let add = Edit::Add { node, dc, rack, address: "new:1".to_owned(), capacity: 100 };
    let leave = if serving.contains(&old) {
        Edit::Weigh { node: name.clone(), capacity: 0 }
    } else {
        Edit::Lose { node: name.clone() }
    };
    let start = Edit::Directories(vec![(new, DIRECTORY)]);
    let serving = [serving, &[new]].concat();
    [vec![add, leave], vec![start], vec![Edit::Remove { node: name }]].map(|edits| {
        // No moves are planned, so the old node can be removed at once.
        topology = topology.edited(&edits).unwrap();
        topology.renew_voters(&serving);
        assert!(!topology.lacks_voters(&serving), "the choice is stable");
        topology.voters().to_vec()
    })
}

#[test]
fn a_replacement_keeps_a_serving_majority_whichever_nodes_are_down() {
    for dcs in [&[1][..], &[2], &[3], &[4], &[5], &[2, 2], &[3, 3], &[3, 1, 1]] {
        let before = cluster(dcs, ClusterVersion::V6);
        for down in 0..1_u32 << before.nodes().len() {
            let serves = |node: &NodeIndex| down >> node.0 & 1 == 0;
            let has_majority = |voters: &[NodeIndex]| {
                voters.iter().filter(|voter| serves(voter)).count() > voters.len() / 2
            };
            let serving: Vec<_> = before.node_indices().filter(serves).collect();
            for old in before.node_indices().filter(|_| has_majority(before.voters())) {
                let steps = replace(before.clone(), old, &serving);
                let case = format!("{dcs:?}, {old:?}, {serving:?}: {steps:?}");
                for voters in &steps {
                    assert!(has_majority(voters), "{case}");
                    assert!(voters.len() >= before.voters().len().min(3), "{case}");
                    assert!(
                        voters.iter().all(|voter| serves(voter) || before.voters().contains(voter))
                    );
                }
                assert!(!steps[2].contains(&old), "{case}");
            }
        }
    }
}

#[test]
fn the_released_choice_applies_until_finalization() {
    let serving = [0, 1, 2].map(NodeIndex);
    for (version, counts) in [(ClusterVersion::V5, [1, 3, 3]), (ClusterVersion::V6, [3; 3])] {
        let steps = replace(cluster(&[3], version), NodeIndex(1), &serving);
        assert_eq!(steps.map(|voters| voters.len()), counts);
    }
}

#[test]
fn an_outage_alone_moves_no_vote() {
    let topology = cluster(&[3, 3, 3], ClusterVersion::V6);
    let all: Vec<_> = topology.node_indices().collect();
    assert!((0..all.len()).all(|down| !topology.lacks_voters(&all[down..])));
}
