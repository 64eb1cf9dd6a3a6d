mod catch_up;

use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace};
use atoll_protocol::record::CellBody;
use atoll_protocol::topology::Edit;
use atoll_protocol::wire::{PeerReply, PeerRequest};
use tempfile::TempDir;

use super::*;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps::tests::{first_of_three, foreign_write, with_peer};
use crate::healing::data_dir::tests::{change, coordinator_edits};
use crate::store::replica::{ReadSource, StoredKey};
use crate::telemetry::counters::Counter;

#[tokio::test]
async fn a_comparison_across_a_regrouping_closes_no_gap() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
    let schedule = repair.schedule();
    let peer = NodeIndex(1);
    let since = WallTime::from_micros(7);
    repair.compare_since(peer, None, since);

    let trees: Vec<_> = schedule.pending.take(peer).into_iter().collect();
    schedule.pending.begin(peer, &trees);
    let name = "carts".parse().unwrap();
    let mut carts = Keyspace { name, ..Keyspace::default_for(&deps.cluster.view().topology) };
    carts.id = carts.derive_id();
    deps.cluster.change_keyspaces(|keyspaces| keyspaces.insert_new(carts)).unwrap();
    schedule.close_gaps(peer, trees.into_iter());
    assert_eq!(repair.uncompared_since(peer), Some(since));

    let trees: Vec<_> = schedule.pending.take(peer).into_iter().collect();
    schedule.pending.begin(peer, &trees);
    schedule.close_gaps(peer, trees.into_iter());
    assert_eq!(repair.uncompared_since(peer), None);
}

#[tokio::test]
async fn comparisons_with_a_removed_node_are_not_pending() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
    let [add, _] = coordinator_edits();
    change(&deps, add);
    let (stays, leaves, tree) = (NodeIndex(1), NodeIndex(3), repair.owned_trees()[0].tree);
    let pending = || repair.command(RepairCommand::Status).pending;
    repair.compare_since(stays, Some(tree), WallTime::from_micros(7));
    repair.compare_since(leaves, Some(tree), WallTime::from_micros(7));
    repair.schedule().progress.note_pending(leaves, 5);
    assert_eq!(pending(), 7);

    let node = deps.cluster.view().node_name(leaves).unwrap().clone();
    change(&deps, Edit::Remove { node });
    assert_eq!(pending(), 1);
}

/// Repairs two replicas: replica 0 initiates, and the one with index `full` has a full disk. Returns the keys that still differ.
async fn differing_after_repair(full: usize) -> Vec<&'static str> {
    let folders = [(); 2].map(|()| TempDir::new().unwrap());
    let nodes = folders.each_ref().map(first_of_three);
    let repairs =
        nodes.each_ref().map(|deps| Repair::new(deps, RepairPacing { cycle: Duration::MAX }));
    let (peer, link) = (NodeIndex(1), FakeLink::create());
    for Deps { peers, .. } in &nodes {
        peers.adopt(peer, link.clone());
    }
    let key = |name: &str| StoredKey::new(DEFAULT_KEYSPACE_ID, name.as_bytes());
    let value = |counter| foreign_write(counter, CellBody::Value("v".into()));
    for (node, name, record) in [
        (full, "own", value(1)),
        (full, "changed", value(1)),
        (full, "deleted", value(1)),
        (1 - full, "changed", value(2)),
        (1 - full, "deleted", foreign_write(2, CellBody::Tombstone)),
        (1 - full, "new", value(2)),
    ] {
        nodes[node].replica.apply(key(name), record).await.unwrap();
    }
    nodes[full].replica.set_refusing();
    let answer = async |request: PeerRequest, payload: Bytes| {
        let PeerRequest::Tree(request) = request else { panic!("unexpected: {request:?}") };
        let (reply, payload) = repairs[1].answer(peer, request, payload).await.unwrap();
        (PeerReply::Tree(reply), payload)
    };
    let (initiator, names) = (&repairs[0].initiator, ["own", "changed", "deleted", "new"]);
    let sets = initiator.owned_trees()[0].tree.sets;
    let tree =
        |name| MerkleTreeId { sets, partition: key(name).partition(nodes[0].replica.partitions()) };
    let mut due = due::Due::default();
    let comparing = Box::pin(initiator.compare_all(peer, names.map(tree).into(), &mut due));
    with_peer(&nodes[0].peers, &link, answer, comparing).await;
    let read =
        |node: usize, name| nodes[node].replica.read_encoded(&key(name), ReadSource::Disk).unwrap();
    let differing: Vec<_> =
        names.into_iter().filter(|&name| read(0, name) != read(1, name)).collect();
    assert!(differing.iter().all(|&name| due.later.contains(&tree(name))), "they are retried");
    differing
}

#[tokio::test]
async fn a_full_replica_receives_only_deletions_and_supplies_everything() {
    for full in [0, 1] {
        assert_eq!(differing_after_repair(full).await, ["changed", "new"]);
    }
}

#[tokio::test]
async fn a_recovery_retries_only_the_busy_partitions() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
    let (peer, link) = (NodeIndex(1), FakeLink::create());
    deps.peers.adopt(peer, link.clone());
    let mut asked = Vec::new();
    let answer = async |request: PeerRequest, _| {
        let mut reply = RepairReply::Busy;
        if let PeerRequest::Tree(RepairRequest::Everything { partition, .. }) = request {
            asked.push(partition.0);
            if asked.len() != 2 {
                reply =
                    RepairReply::Everything { keys: Vec::new(), lengths: Vec::new(), more: false };
            }
        }
        (PeerReply::Tree(reply), Bytes::new())
    };
    let sets = repair.initiator.owned_trees()[0].tree.sets;
    let leaves = [0, 1, 2].map(Partition).map(|partition| {
        ((peer, MerkleTreeId { sets, partition }), [atoll_protocol::merkle::Leaf(0)].into())
    });
    let mut repaired = Default::default();
    let fetching = Box::pin(repair.initiator.fetch_leaves(leaves.into(), &[], &mut repaired));
    assert!(with_peer(&deps.peers, &link, answer, fetching).await.is_ok());
    assert_eq!(asked, [0, 1, 2, 1]);
}

#[tokio::test]
async fn a_transfer_to_a_slow_disk_does_not_pause_its_writes() {
    for (is_slow, ingested) in [(false, 600), (true, 0)] {
        let folders = [(); 2].map(|()| TempDir::new().unwrap());
        let nodes = folders.each_ref().map(first_of_three);
        let repairs =
            nodes.each_ref().map(|deps| Repair::new(deps, RepairPacing { cycle: Duration::MAX }));
        let (peer, link) = (NodeIndex(1), FakeLink::create());
        let Deps { peers, replica, counters, .. } = &nodes[0];
        peers.adopt(peer, link.clone());
        let records: Vec<_> = (1..=600_u64)
            .map(|number| {
                let key = StoredKey::new(DEFAULT_KEYSPACE_ID, &number.to_be_bytes());
                (key, foreign_write(number, CellBody::Value("v".into())))
            })
            .collect();
        assert!(nodes[1].replica.apply_together(&records).await.iter().all(Result::is_ok));
        let answer = async |request: PeerRequest, payload: Bytes| {
            let PeerRequest::Tree(request) = request else { panic!("unexpected: {request:?}") };
            let (reply, payload) = repairs[1].answer(peer, request, payload).await.unwrap();
            (PeerReply::Tree(reply), payload)
        };
        if is_slow {
            replica.note_slow_syncs();
        }
        let (initiator, all) = (&repairs[0].initiator, replica.partitions().iter().collect());
        let sets = initiator.owned_trees()[0].tree.sets;
        let progress = &CopyProgress::default();
        let job = CatchUp { peer, transfer: Transfer::Bulk, urgency: Urgency::Paced, progress };
        let copying = Box::pin(initiator.copy_in_bulk(job, sets, all));
        assert!(with_peer(peers, &link, answer, copying).await.unwrap());
        assert_eq!((counters.get(Counter::RecordsIngested), progress.keys()), (ingested, 600));
        for (key, record) in records {
            assert_eq!(replica.read_encoded(&key, ReadSource::Disk).unwrap(), Some(record));
        }
    }
}
