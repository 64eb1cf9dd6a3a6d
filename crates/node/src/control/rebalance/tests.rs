//! Tests the steps of a partition move, and the cleanup on the old owner.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DEFAULT_KEYSPACE_ID, Epoch, Incarnation};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::{Cell, CellBody, Record};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{Addresses, DcPartition, Edit, Topology, TopologyFile};
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::{Purged, RepairRequest};
use bytes::Bytes;

use super::mover::StepPlanner;
use super::plan::{near_first, next_copies};
use super::readiness::{Readiness, is_needed};
use super::seal::seal;
use super::stand_in::Confirmation;
use super::*;
use crate::deps::tests::first_of_three;
use crate::healing::data_dir::tests::serving;
use crate::healing::repair::RepairPacing;
use crate::runtime::env::Thresholds;
use crate::store::replica::StoredKey;

const NEWCOMER: NodeIndex = NodeIndex(3);

/// The topology in which a partition is being copied, the one in which it is joint, and that partition.
fn joining() -> (Topology, Topology, DcPartition) {
    let text = include_str!("../../../../../topology/single-dc.toml");
    let founded = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let [node, dc, rack] = ["eu-4", "eu", "a"].map(|name| name.parse().unwrap());
    let add = Edit::Add { node, dc, rack, address: "eu-4:1".to_owned(), capacity: 100 };
    let copying = founded.after(&[add]).unwrap();
    let (place, _) = copying.moves().next().unwrap();
    let joint = copying.after(&[Edit::Join(vec![place])]).unwrap();
    (copying, joint, place)
}

fn moves_of(deps: &Deps) -> Moves {
    let repair = Repair::new(deps, RepairPacing { cycle: Duration::MAX });
    Moves::new(deps, repair, Epochs::start(deps, serving(deps)))
}

fn at(seconds: u64) -> MonoTime {
    MonoTime::ZERO.after(Duration::from_secs(seconds))
}

#[test]
fn a_partition_takes_a_step_once_its_new_owner_is_ready() {
    let (copying, joint, place) = joining();
    let steps = |topology, progress: &MoveProgress, away| {
        let told = VecMap::from([(NEWCOMER, progress.clone())]);
        StepPlanner::default().next_steps(topology, &told, |node, _| Some(node) == away, at(0))
    };
    let mut progress = MoveProgress::default();
    assert_eq!(steps(&copying, &progress, None), []);
    progress.copied.push(place.1);
    assert_eq!(steps(&copying, &progress, None), [Edit::Join(vec![place])]);
    assert_eq!(steps(&copying, &progress, Some(NodeIndex(1))), [], "an owner is away");
    assert_eq!(steps(&joint, &progress, None), []);
    progress.complete.push((place.1, joint.epoch()));
    assert_eq!(steps(&joint, &progress, None), [Edit::Settle(vec![(place, joint.epoch())])]);
}

#[test]
fn a_step_is_dropped_if_an_added_node_takes_over_its_move() {
    let (planned, ..) = joining();
    let add = |name: &str, capacity| {
        let [node, dc, rack] = [name, "eu", "b"].map(|name| name.parse().unwrap());
        let add = Edit::Add { node, dc, rack, address: format!("{name}:1"), capacity };
        planned.after(&[add]).unwrap()
    };
    let join = Edit::Join(planned.moves().map(|(place, _)| place).collect());
    let grown = add("eu-5", 100);
    assert!(planned.moves().any(|(place, _)| grown.newcomers(place).contains(&NodeIndex(4))));
    assert!(!voters::is_still_valid(&join, &planned, &grown));
    assert!(voters::is_still_valid(&join, &planned, &add("edge", 0)));
}

#[test]
fn a_joint_partition_is_taken_back_if_an_owner_stays_away() {
    let (_, joint, place) = joining();
    let mut planner = StepPlanner::default();
    let mut steps = |seconds, away| {
        planner.next_steps(&joint, &VecMap::new(), |node, _| Some(node) == away, at(seconds))
    };
    assert_eq!([steps(0, Some(NEWCOMER)), steps(4, Some(NEWCOMER)), steps(5, None)], [[], [], []]);
    assert_eq!(steps(5, Some(NEWCOMER)), [Edit::TakeBack(vec![(place, joint.epoch())])]);
}

/// Adding a second node assigns owners for the unused replication factor of four. They include `eu-4`, which never started.
#[tokio::test]
async fn no_move_waits_for_a_node_that_never_started_and_is_to_leave() {
    let folder = tempfile::TempDir::new().unwrap();
    let cluster = first_of_three(&folder).cluster;
    let add = |name: &str| {
        let [node, dc, rack] = [name, "eu", "a"].map(|name| name.parse().unwrap());
        Edit::Add { node, dc, rack, address: format!("{name}:1"), capacity: 100 }
    };
    let leave = Edit::Weigh { node: "eu-4".parse().unwrap(), capacity: 0 };
    for edit in [add("eu-4"), add("eu-5"), leave] {
        cluster.change_topology(cluster.view().topology.after(&[edit]).unwrap()).unwrap();
    }
    let view = cluster.view();
    assert!(view.topology.holds_data(NEWCOMER));
    for (place, _) in view.topology.moves() {
        let needed = [1, NEWCOMER.0, 4].map(|node| is_needed(&view, NodeIndex(node), place));
        assert_eq!(needed, [true, false, true], "{place:?}");
    }
}

#[tokio::test]
async fn a_dead_node_holds_only_the_moves_of_its_own_data() {
    let folder = tempfile::tempdir().unwrap();
    let view = first_of_three(&folder).cluster.change_topology(joining().0).unwrap();
    let mut places = view.topology.moves().map(|(place, _)| place);
    let place = places.find(|place| !view.topology.handovers(*place, 3).is_empty()).unwrap();
    let mut readiness = Readiness::default();
    let mut missing = |seconds| {
        readiness.observe(&view, Thresholds::DEFAULT, |_| false, at(seconds));
        [0, 1, NEWCOMER.0].map(|node| readiness.is_missing(&view, NodeIndex(node), place))
    };
    assert_eq!([missing(0), missing(59), missing(60)], [[true; 3], [true; 3], [true, false, true]]);
}

#[tokio::test]
async fn a_broken_link_delays_a_new_owner_for_a_limited_time() {
    let folder = tempfile::tempdir().unwrap();
    let view = first_of_three(&folder).cluster.view();
    let mut readiness = Readiness::default();
    let is_reached = |seconds| {
        readiness.observe(&view, Thresholds::DEFAULT, |_| true, at(seconds));
        readiness.is_reached(NEWCOMER, || false)
    };
    assert_eq!([0, 29, 30].map(is_reached), [false, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_owner_reports_no_progress_until_its_directory_is_confirmed() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let moves = moves_of(&deps);
    // This changes owners only for replication factors that no keyspace uses, so there is nothing to copy.
    let weigh = Edit::Weigh { node: "eu-1".parse().unwrap(), capacity: 200 };
    deps.cluster.change_topology(deps.cluster.view().topology.after(&[weigh]).unwrap()).unwrap();
    assert_ne!(moves.progress().await.copied, []);
    assert!(Arc::ptr_eq(&moves.transfers().await, &moves.transfers().await), "planned once");
    deps.replica.set_standing(ServingState::Unconfirmed);
    assert_eq!(moves.progress().await.copied, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_node_takes_over_no_data() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    keep_one_replica(&deps);
    let moves = moves_of(&deps);
    let weigh = Edit::Weigh { node: "eu-1".parse().unwrap(), capacity: 200 };
    deps.cluster.change_topology(deps.cluster.view().topology.after(&[weigh]).unwrap()).unwrap();
    let without_data: Vec<Partition> = moves.progress().await.copied;
    let transfers = moves.transfers().await;
    for of in transfers.incoming.iter().flat_map(|incoming| &incoming.trees) {
        moves.inner.taken_over.copied.lock().extend([1, 2].map(|node| (of.tree, NodeIndex(node))));
    }
    assert!(moves.progress().await.copied.len() > without_data.len());
    deps.replica.set_refusing();
    assert_eq!(moves.progress().await.copied, without_data);
}

#[test]
fn the_largest_progress_report_fits_a_message() {
    let copied: Vec<_> = (0..65_536).map(Partition).collect();
    let complete =
        copied.iter().rev().take(4_096).map(|partition| (*partition, Epoch(u64::MAX))).collect();
    let encoded = atoll_protocol::codec::encode(&MoveProgress { copied, complete }).unwrap();
    assert!(encoded.len() < 1 << 19, "{}", encoded.len());
}

#[test]
fn two_sources_copy_different_partitions() {
    let trees = |partitions: &[u32]| -> Vec<_> {
        let tree =
            |index: &u32| MerkleTreeId { sets: PlacementGroup(0), partition: Partition(*index) };
        partitions.iter().map(tree).collect()
    };
    let of =
        |first, second| VecMap::from([(NodeIndex(1), trees(first)), (NodeIndex(2), trees(second))]);
    let next = |left| next_copies(left, 2, |_| true);
    assert_eq!(next(of(&[0, 1, 2, 3, 4], &[0, 1, 2, 3, 4])), of(&[0, 1], &[2, 3]));
    assert_eq!(next(of(&[2, 3, 4], &[0, 1, 4])), of(&[2, 3], &[0, 1]));
    assert_eq!(next(of(&[4], &[4])), of(&[4], &[]));
    let first_is_down = next_copies(of(&[4], &[4]), 2, |node| node == NodeIndex(2));
    assert_eq!(first_is_down, of(&[4], &[4]));
}

#[test]
fn a_partition_is_copied_from_a_near_source_first() {
    let tree = |index| MerkleTreeId { sets: PlacementGroup(0), partition: Partition(index) };
    let (near, far) = (NodeIndex(1), NodeIndex(2));
    let mut left = VecMap::from([(near, vec![tree(1)]), (far, vec![tree(0), tree(1)])]);
    near_first(&mut left, |node| node == near);
    assert_eq!(left, VecMap::from([(near, vec![tree(1)]), (far, vec![tree(0)])]));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_owner_that_has_everything_seals() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let (_, joint, (_, partition)) = joining();
    let asked = vec![(partition, joint.epoch())];
    assert_eq!(seal(&deps, asked.clone()).await, [], "it does not know that epoch yet");
    deps.cluster.change_topology(joint).unwrap();
    for standing in [ServingState::Undecided, ServingState::Unconfirmed, ServingState::Filling] {
        deps.replica.set_standing(standing);
        assert_eq!(seal(&deps, asked.clone()).await, [], "{standing:?}");
    }
    deps.replica.set_standing(ServingState::Serving);
    assert_eq!(seal(&deps, asked).await, [partition]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_disk_lets_the_puts_in_flight_end_before_it_seals() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let (copying, joint, (_, partition)) = joining();
    let mut sealing = std::pin::pin!(seal(&deps, vec![(partition, joint.epoch())]));
    deps.cluster.change_topology(joint).unwrap();
    deps.replica.set_standing(ServingState::Serving);
    deps.replica.note_slow_syncs();
    let is_admitted = || deps.cluster.admits(DEFAULT_KEYSPACE_ID, partition, copying.epoch());
    assert!(futures_util::FutureExt::now_or_never(&mut sealing).is_none() && is_admitted());
    assert_eq!(sealing.await, [partition]);
    assert!(!is_admitted());
}

/// Lowers the replication factor of the default keyspace from three to one.
fn keep_one_replica(deps: &Deps) {
    let keyspace = DEFAULT_KEYSPACE_ID;
    for edit in [
        Edit::Replicate { keyspace, factors: vec![("eu".parse().unwrap(), 1)] },
        Edit::JoinKeyspace(keyspace),
        Edit::SettleKeyspace(keyspace, Epoch(3)),
    ] {
        deps.cluster.change_topology(deps.cluster.view().topology.after(&[edit]).unwrap()).unwrap();
    }
}

/// If the frontier remained, a dropped record would be mistaken for a purged one when the node owns it again.
#[tokio::test(flavor = "multi_thread")]
async fn purge_frontiers_are_dropped_with_their_records() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let keyspace = DEFAULT_KEYSPACE_ID;
    keep_one_replica(&deps);
    let moves = moves_of(&deps);
    let view = deps.cluster.view();
    let is_owned = |partition: &Partition| {
        moves.owns(&view, view.keyspaces.by_id(keyspace).unwrap(), *partition)
    };
    let (owned, lost): (Vec<_>, Vec<_>) = view.topology.partitions().iter().partition(is_owned);
    for (partition, stays) in [(owned[0], true), (lost[0], false)] {
        deps.replica.frontiers().adopt([((keyspace, partition), PurgeFrontier::default())]);
        moves.drop_strays(partition, cleanup::Strays::All).await.unwrap();
        assert_eq!(deps.replica.frontiers().get(keyspace, partition).is_some(), stays);
    }
}

/// A write that was planned before the handover can still reach a partition that is empty at the first check.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_lost_before_the_first_check_are_queued_although_they_are_empty() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let moves = moves_of(&deps);
    let mut releaser = release::Releaser::new(moves.clone());
    keep_one_replica(&deps);
    let view = deps.cluster.view();
    releaser.look(&deps.cluster.take_replaced_views(), &view).await.unwrap();
    let keyspace = view.keyspaces.by_id(DEFAULT_KEYSPACE_ID).unwrap();
    assert!(releaser.leftovers.len() > 0);
    for partition in view.topology.partitions().iter() {
        let is_owned = moves.owns(&view, keyspace, partition);
        assert_eq!(releaser.leftovers.has_moved(partition), !is_owned, "{partition:?}");
    }
}

/// The dot of the write that [`receive_value`] delivers.
const WRITE: Dot = Dot { incarnation: Incarnation(7), counter: 1 };

/// Simulates receiving a value of `key` from a peer.
async fn receive_value(repair: &Repair, key: &StoredKey) {
    let mut record = Record::empty(Conflict::Siblings);
    let cell =
        Cell { timestamp: Timestamp(1), expires_at: None, body: CellBody::Value("v".into()) };
    record.apply_put(WRITE, cell, &Context::new(0));
    let record = record.encode();
    let length = u32::try_from(record.len()).unwrap();
    repair.take_in(&[key.bytes().clone()], &[length], record).await.unwrap();
}

/// A peer with a stale topology sends repairs for a partition that this node has dropped.
#[tokio::test(flavor = "multi_thread")]
async fn records_that_come_after_the_handover_are_noted_for_a_drop() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    keep_one_replica(&deps);
    let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
    let view = deps.cluster.view();
    let keyspace = view.keyspaces.by_id(DEFAULT_KEYSPACE_ID).unwrap();
    let mut seen = BTreeSet::new();
    for number in 0..20 {
        let key = StoredKey::new(keyspace.id, format!("key-{number}").as_bytes());
        let partition = key.partition(deps.replica.partitions());
        receive_value(&repair, &key).await;
        let is_owner = view.replicas(keyspace, partition).nodes[0].0 == deps.cluster.own();
        assert_eq!(repair.take_received().contains(&partition), !is_owner, "key-{number}");
        seen.insert(is_owner);
    }
    assert_eq!(seen.len(), 2, "it owns some of the keys");
}

/// The replication factor is raised again. In between, the owner deleted and purged a value of which this node kept a stale copy.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_complete_replica_keeps_a_value_that_a_peer_has_purged() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    keep_one_replica(&deps);
    let before = deps.cluster.view();
    let keyspace = before.keyspaces.by_id(DEFAULT_KEYSPACE_ID).unwrap();
    let raise =
        Edit::Replicate { keyspace: keyspace.id, factors: vec![("eu".parse().unwrap(), 3)] };
    deps.cluster.change_topology(before.topology.after(&[raise]).unwrap()).unwrap();
    let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
    let mut frontier = PurgeFrontier::default();
    frontier.raise(WRITE.incarnation, WRITE.counter);
    let mut seen = BTreeSet::new();
    for number in 0..20 {
        let key = StoredKey::new(keyspace.id, format!("key-{number}").as_bytes());
        let partition = key.partition(deps.replica.partitions());
        deps.replica.frontiers().forget(&[(keyspace.id, partition)]);
        receive_value(&repair, &key).await;
        deps.replica.frontiers().adopt([((keyspace.id, partition), frontier.clone())]);
        let purged = vec![Purged { key: key.bytes().clone(), dots: vec![WRITE] }];
        repair.answer(NodeIndex(1), RepairRequest::Forget { purged }, Bytes::new()).await.unwrap();
        let is_owner = before.replicas(keyspace, partition).nodes[0].0 == deps.cluster.own();
        assert_eq!(deps.replica.read_own(&key).await.unwrap().is_some(), is_owner, "key-{number}");
        seen.insert(is_owner);
    }
    assert_eq!(seen.len(), 2, "it owns some of the keys");
}

#[tokio::test]
async fn a_dead_new_owner_is_skipped_only_if_the_old_one_has_sealed_and_has_no_keyspace() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = first_of_three(&folder).cluster;
    let weigh = Edit::Weigh { node: "eu-1".parse().unwrap(), capacity: 200 };
    let view = cluster.change_topology(cluster.view().topology.after(&[weigh]).unwrap()).unwrap();
    let (place, _) = view.topology.moves().next().unwrap();
    let mut readiness = Readiness::default();
    for seconds in [0, 600] {
        readiness.observe(&view, Thresholds::DEFAULT, |_| false, at(seconds));
    }
    let joint = view.topology.after(&[Edit::Join(vec![place])]).unwrap();
    let moves = readiness.empty_moves(&joint);
    let completed = |sealed: &[Partition], used: &[u8]| {
        let answer = |node| {
            let used = used.iter().map(|factor| (place.0, *factor)).collect();
            (node, Confirmation { sealed: sealed.iter().copied().collect(), used })
        };
        let mut reports = stand_in::progress(&moves, &joint.node_indices().map(answer).collect());
        reports.remove(&NodeIndex(0)).unwrap_or_default().complete
    };
    assert_eq!(completed(&[place.1], &[3]), [(place.1, joint.epoch())]);
    assert_eq!(completed(&[], &[3]), []);
    assert_eq!(completed(&[place.1], &[1, 2, 3]), []);
    assert!(stand_in::progress(&moves, &VecMap::new()).is_empty());
}
