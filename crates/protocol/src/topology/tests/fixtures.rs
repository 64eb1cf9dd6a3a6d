//! Builds topologies for the tests of cluster version 3.

use std::ops::Range;

use crate::ids::{DcIndex, DirectoryId, Name};
use crate::topology::{
    ClusterVersion, DirectoryVersion, Edit, SectionEdit, TableEdit, Topology, TopologyFile,
};

pub(crate) const EU: DcIndex = DcIndex(0);

pub(crate) fn node(number: u32) -> Name {
    format!("n{number}").parse().unwrap()
}

/// A cluster at version 2, with the nodes `0..nodes` in one datacenter.
pub(crate) fn founded(nodes: u32, partitions: u32) -> Topology {
    let mut file = format!("cluster = 'c'\npartitions = {partitions}\ndc = [{{ name = 'eu' }}]\n");
    for n in 0..nodes {
        file += &format!("[[node]]\nid = 'n{n}'\ndc = 'eu'\nrack = 'a'\naddress = 'n{n}:1'\n");
    }
    let first = TopologyFile::read(&file).unwrap();
    let ids = (1..).map(|id| DirectoryVersion { id: DirectoryId(id), generation: 0 });
    let directories = Edit::Directories(first.node_indices().zip(ids).collect());
    first.after(&[directories, finalize(ClusterVersion::V2)]).unwrap()
}

/// Like `founded`, but at cluster version 3, and with only the placement tables that a new cluster has.
pub(crate) fn compact(nodes: u32, partitions: u32) -> Topology {
    let edits = [finalize(ClusterVersion::V3), tables(TableEdit::DropClosed)];
    founded(nodes, partitions).after(&edits).unwrap()
}

pub(crate) fn finalize(version: ClusterVersion) -> Edit {
    SectionEdit::Finalize { version }.to_edit()
}

pub(crate) fn tables(edit: TableEdit) -> Edit {
    SectionEdit::Tables(edit).to_edit()
}

pub(crate) fn add(numbers: Range<u32>, capacity: u32) -> Vec<Edit> {
    let add = |n| {
        let (dc, rack) = ("eu".parse().unwrap(), "a".parse().unwrap());
        Edit::Add { node: node(n), dc, rack, address: format!("n{n}:1"), capacity }
    };
    numbers.map(add).collect()
}

/// Completes all moves.
pub(crate) fn settled(topology: &Topology) -> Topology {
    let places: Vec<_> = topology.moves().map(|(place, _)| place).collect();
    let joint = topology.after(&[Edit::Join(places.clone())]).unwrap();
    joint
        .after(&[Edit::Settle(places.into_iter().map(|place| (place, joint.epoch())).collect())])
        .unwrap()
}

pub(crate) fn assert_round_trip(topology: &Topology) {
    let read = Topology::from_document(&topology.to_document().unwrap()).unwrap();
    assert_eq!((read.digest(), &read), (topology.digest(), topology));
}
