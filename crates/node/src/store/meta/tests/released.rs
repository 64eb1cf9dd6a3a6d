//! Metadata written by released versions is still fully readable.
//!
//! `2b82766.redb.zst` was written by a node of that commit, `eu-3` of three. It had voted on the third epoch, which added `eu-4`.

use atoll_protocol::ids::{Epoch, Incarnation, KeyspaceId};
use atoll_protocol::purge::{PartialFrontier, PurgeFrontier};
use atoll_protocol::time::WallTime;
use atoll_protocol::token::{Partition, Token};
use tempfile::TempDir;

use super::name;
use crate::store::meta::fact::{decode, encode};
use crate::store::meta::{Meta, StoredPartial};

const FIXTURE: &[u8] = include_bytes!("2b82766.redb.zst");

#[test]
fn a_changed_topology_and_a_vote_are_read() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("meta.redb");
    std::fs::write(&path, zstd::decode_all(FIXTURE).unwrap()).unwrap();
    let meta = Meta::open(&path).unwrap();
    let topology = meta.topology().unwrap().unwrap();
    assert_eq!((topology.epoch(), topology.votes_needed()), (Epoch(3), 2));
    let (index, node) = topology.node_by_name(&name("eu-4")).unwrap();
    assert_eq!((node.address.as_deref(), node.holds_data()), (Some("127.0.0.1:23104"), false));
    assert_eq!(topology.member(index).added, Some(Epoch(3)));
    let vote = meta.vote().unwrap().unwrap();
    assert_eq!((vote.parent.epoch, vote.parent.digest), (Epoch(2), topology.parent()));
    assert!(vote.accepted.is_some());
}

#[test]
fn a_partial_frontier_of_cluster_version_7_is_read() {
    let hex = include_str!("partial-frontier.hex").trim();
    let stored = hex::decode(hex).unwrap();
    let mut frontier = PurgeFrontier::at(WallTime::from_micros(5));
    frontier.raise(Incarnation(7), 9);
    let partial = PartialFrontier::new(frontier, vec![(Token(16), Token(32))]);
    let expected: StoredPartial = ((KeyspaceId(1), Partition(2)), partial);
    assert_eq!(encode(&expected).unwrap(), stored);
    assert_eq!(decode::<StoredPartial>("fixture", &stored).unwrap(), expected);
}
