mod failing_disk;

use std::time::Duration;

use atoll_protocol::ids::{Incarnation, KeyspaceId};
use atoll_protocol::keyspace::{Conflict, KeyspaceMap};
use atoll_protocol::merkle::record_digest;
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::{Cell, CellBody, Record};
use atoll_protocol::topology::Edit;
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::{
    Failure, HandoffReply, HandoffRequest, PeerReply, PeerRequest, RECORDS_MAX,
};
use atoll_storage::Options;
use tempfile::TempDir;

use super::page::Delivery;
use super::ship::Route;
use super::store::Hint;
use super::writer::{Claim, HintEnd, Settled, Sharing};
use super::*;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps;
use crate::deps::tests::{disk_of, foreign_write, with_peer};
use crate::healing::data_dir::tests::{change, coordinator_edits};
use crate::healing::repair::RepairPacing;
use crate::runtime::tasks::Tasks;
use crate::store::replica::ReadSource;

const TARGET: NodeIndex = NodeIndex(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// Node 0 of three, without connections.
struct Lab {
    folder: TempDir,
    handoff: Handoff,
    tasks: Tasks,
}

impl Lab {
    fn open(folder: TempDir, limits: HandoffLimits) -> Self {
        Self::with(&deps::tests::first_of_three(&folder), folder, limits)
    }

    fn with(deps: &Deps, folder: TempDir, limits: HandoffLimits) -> Self {
        let tasks = deps.tasks.clone();
        let repair = Repair::new(deps, RepairPacing { cycle: HOUR });
        let store = HintStore::open(&disk_of(&folder, "hints"), &Options::default()).unwrap();
        Self { folder, handoff: Handoff::start(deps, repair, store, limits), tasks }
    }

    fn new() -> Self {
        Self::open(TempDir::new().unwrap(), HandoffLimits { bytes_max: 1 << 20, age_max: HOUR })
    }

    /// Stops the node, closes its engines and returns its folder.
    async fn close(self) -> TempDir {
        self.tasks.stop().await;
        self.handoff.inner.store.close().unwrap();
        self.folder
    }

    /// Waits until everything that has queued up is written.
    async fn written(&self) {
        self.handoff.settle(Vec::new()).await;
    }

    fn waiting(&self) -> u64 {
        self.handoff.waiting()
    }

    fn overflowed(&self) -> u64 {
        self.handoff.inner.counters.get(Counter::HintsOverflowed)
    }

    async fn page(&self) -> Arc<[Hint]> {
        self.handoff.hints_after(TARGET, None).await.unwrap().into()
    }

    async fn claim(&self, hints: &[Hint]) -> Vec<Claim> {
        self.handoff.claim(TARGET, hints.to_vec(), Sharing::Alone).await
    }
}

fn key(number: usize) -> StoredKey {
    StoredKey::new(KeyspaceId(1), format!("key-{number}").as_bytes())
}

fn all(hints: &[Hint], end: HintEnd) -> Vec<Settled> {
    hints.iter().map(|hint| (TARGET, hint.key.clone(), end)).collect()
}

#[tokio::test]
async fn a_checkpoint_that_finds_the_queue_full_says_so_and_can_be_repeated() {
    let (lab, replicated) = (Lab::new(), WallTime::from_micros(7));
    let all_places = lab.handoff.inner.changes.reserve_many(CHANGES_MAX).await.unwrap();
    assert!(!lab.handoff.checkpoint(replicated));
    drop(all_places);
    assert!(lab.handoff.checkpoint(replicated));
    lab.written().await;
    let limits = HandoffLimits { bytes_max: 1 << 20, age_max: HOUR };
    let lab = Lab::open(lab.close().await, limits);
    assert_eq!(lab.handoff.inner.store.found().checkpoint.unwrap().replicated, replicated);
    lab.close().await;
}

#[tokio::test]
async fn there_is_one_hint_per_key_and_it_ends_once() {
    let lab = Lab::new();
    for _ in 0..3 {
        (0..4).for_each(|number| lab.handoff.miss(TARGET, &key(number)));
        lab.written().await;
    }
    assert_eq!(lab.waiting(), 4);
    let page = lab.page().await;
    assert_eq!(page.len(), 4);
    assert!(page.is_sorted_by_key(|hint| hint.since), "{page:?}");
    for _ in 0..2 {
        lab.claim(&page).await;
        lab.handoff.settle(all(&page[..3], HintEnd::Delivered)).await;
    }
    assert_eq!((lab.waiting(), lab.page().await.to_vec()), (1, page[3..].to_vec()));
    let status = lab.handoff.status();
    assert_eq!((status.written, status.delivered), (4, 3));
    let backlog = lab.handoff.inner.backlogs.of(TARGET).waiting();
    assert_eq!(backlog.bytes, store::bytes_of(&page[3].key, &[]));
    lab.close().await;
}

/// The hint must stay, because the record in flight was read earlier and may lack the newly missed write.
#[tokio::test]
async fn a_key_that_is_missed_again_while_its_hint_is_in_flight_keeps_it() {
    let lab = Lab::new();
    lab.handoff.miss(TARGET, &key(1));
    lab.handoff.miss(TARGET, &key(2));
    lab.written().await;
    let page = lab.page().await;
    lab.claim(&page).await;
    lab.handoff.miss(TARGET, &key(1));
    lab.handoff.settle(all(&page, HintEnd::Delivered)).await;
    let left: Vec<_> = lab.page().await.iter().map(|hint| hint.key.clone()).collect();
    assert_eq!(left, [key(1)]);
    assert!(lab.handoff.waits_since(TARGET) > Some(page[1].since), "only the new write is missing");
    lab.close().await;
}

/// A write that is missed just as a delivery completes was not part of it, so exactly one hint must remain.
#[tokio::test]
async fn a_hint_that_begins_anew_as_it_ends_has_one_place_in_the_order() {
    let lab = Lab::new();
    lab.handoff.miss(TARGET, &key(1));
    lab.written().await;
    let page = lab.page().await;
    lab.claim(&page).await;
    let (done, settled) = oneshot::channel();
    let change = Change::Settle { ends: all(&page, HintEnd::Delivered), done };
    lab.handoff.inner.changes.try_send(change).unwrap();
    lab.handoff.miss(TARGET, &key(1));
    settled.await.unwrap();
    lab.written().await;
    let again = lab.page().await;
    assert_eq!((again.len(), lab.waiting()), (1, 1), "{again:?}");
    lab.claim(&again).await;
    lab.handoff.settle(all(&again, HintEnd::Delivered)).await;
    assert_eq!((lab.page().await.len(), lab.waiting()), (0, 0));
    let status = lab.handoff.status();
    assert_eq!((status.written, status.delivered), (2, 2));
    lab.close().await;
}

#[tokio::test]
async fn hints_survive_a_restart() {
    let limits = HandoffLimits { bytes_max: 1 << 20, age_max: HOUR };
    let lab = Lab::new();
    (0..10).for_each(|number| lab.handoff.miss(TARGET, &key(number)));
    lab.handoff.miss(NodeIndex(2), &key(1));
    lab.written().await;
    let before = lab.handoff.status().waiting;
    let lab = Lab::open(lab.close().await, limits);
    let after = lab.handoff.status().waiting;
    let sizes = |waiting: &[HintsWaiting]| {
        let sizes =
            waiting.iter().map(|waiting| (waiting.target.clone(), waiting.hints, waiting.bytes));
        sizes.collect::<Vec<_>>()
    };
    assert_eq!(sizes(&after), sizes(&before));
    assert_eq!((after.len(), lab.waiting(), lab.handoff.found()), (2, 11, 11));
    assert_eq!(lab.page().await.len(), 10);
    lab.close().await;
}

#[tokio::test]
async fn what_does_not_fit_is_owed() {
    let room = 2 * store::bytes_of(&key(1), &[]);
    let limits = HandoffLimits { bytes_max: room, age_max: HOUR };
    let lab = Lab::open(TempDir::new().unwrap(), limits);
    for number in 0..5 {
        lab.handoff.miss(TARGET, &key(number));
        lab.written().await;
    }
    assert_eq!((lab.waiting(), lab.overflowed()), (2, 3));
    let owed = lab.handoff.inner.repair.command(atoll_protocol::wire::RepairCommand::Status);
    assert!(owed.pending > 0, "{owed:?}");
    lab.handoff.miss(TARGET, &key(0));
    lab.written().await;
    assert_eq!(lab.overflowed(), 3, "there is a hint already");
    lab.close().await;
}

#[tokio::test]
async fn dropped_hints_are_gone_and_owed() {
    let lab = Lab::new();
    (0..5).for_each(|number| lab.handoff.miss(TARGET, &key(number)));
    lab.handoff.miss(NodeIndex(2), &key(1));
    lab.written().await;
    let topology = lab.handoff.inner.cluster.view().topology.clone();
    let target = Some(topology.node(TARGET).unwrap().name.clone());
    let status = lab.handoff.command(HintsCommand::Drop { target }).await;
    assert_eq!((status.dropped, status.waiting.len(), lab.waiting()), (5, 1, 1));
    let owed = lab.handoff.inner.repair.command(atoll_protocol::wire::RepairCommand::Status);
    assert!(owed.pending > 0, "{owed:?}");
    let status = lab.handoff.command(HintsCommand::Drop { target: None }).await;
    assert_eq!((status.dropped, status.waiting.len()), (6, 0));
    lab.close().await;
}

#[tokio::test]
async fn what_is_too_old_ends_and_is_owed() {
    let limits = HandoffLimits { bytes_max: 1 << 20, age_max: Duration::ZERO };
    let lab = Lab::open(TempDir::new().unwrap(), limits);
    (0..5).for_each(|number| lab.handoff.miss(TARGET, &key(number)));
    lab.written().await;
    let backlog = lab.handoff.inner.backlogs.of(TARGET);
    while lab.handoff.status().expired < 5 {
        lab.handoff.expire(TARGET, backlog).await;
    }
    assert_eq!((lab.waiting(), lab.page().await.len()), (0, 0));
    let owed = lab.handoff.inner.repair.command(atoll_protocol::wire::RepairCommand::Status);
    assert!(owed.pending > 0, "{owed:?}");
    lab.close().await;
}

/// Dropping damaged hints is safe, because anti-entropy compares all partitions at startup.
#[tokio::test]
async fn a_damaged_store_is_emptied() {
    let limits = HandoffLimits { bytes_max: 1 << 20, age_max: HOUR };
    let lab = Lab::new();
    (0..100).for_each(|number| lab.handoff.miss(TARGET, &key(number)));
    lab.written().await;
    let folder = lab.close().await;
    let mut damaged = 0;
    for entry in std::fs::read_dir(folder.path().join("hints")).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        if path.extension().is_some_and(|ending| ending == "sst") {
            let middle = bytes.len() / 3;
            bytes[middle..middle + 64].iter_mut().for_each(|byte| *byte ^= 0xff);
            std::fs::write(&path, bytes).unwrap();
            damaged += 1;
        }
    }
    assert!(damaged > 0, "closing flushes");
    let lab = Lab::open(folder, limits);
    assert_eq!(lab.waiting(), 0);
    lab.handoff.miss(TARGET, &key(1));
    lab.written().await;
    assert_eq!(lab.page().await.len(), 1);
    lab.close().await;
}

/// An encoded record with one value, which is the first write of another node's incarnation.
fn record(value: &str) -> Bytes {
    let mut record = Record::empty(Conflict::Siblings);
    let body = CellBody::Value(Bytes::copy_from_slice(value.as_bytes()));
    let cell = Cell { timestamp: Timestamp(1), expires_at: None, body };
    record.apply_put(Dot { incarnation: Incarnation(7), counter: 1 }, cell, &Context::new(0));
    record.encode()
}

impl Lab {
    /// This node's reply to an offer of these keys and records.
    async fn offered(&self, from: u16, records: &[(usize, &str)]) -> HandoffReply {
        let keys = records.iter().map(|(number, _)| key(*number).bytes().clone()).collect();
        let digests = records.iter().map(|(_, value)| record_digest(&record(value))).collect();
        let offer = HandoffRequest::Offer { keys, digests };
        self.handoff.answer(NodeIndex(from), offer, Bytes::new()).await.unwrap()
    }

    async fn delivered(&self, from: u16, number: usize, value: &str) -> HandoffReply {
        let (keys, record) = (vec![key(number).bytes().clone()], record(value));
        let lengths = vec![u32::try_from(record.len()).unwrap()];
        let request = HandoffRequest::Deliver { keys, lengths };
        self.handoff.answer(NodeIndex(from), request, record).await.unwrap()
    }
}

/// The indices of the requested records, and of those that another node is delivering.
fn wanted(reply: &HandoffReply) -> (Vec<u16>, Vec<u16>) {
    match reply {
        HandoffReply::Wanted { lacks, coming, .. } => (lacks.clone(), coming.clone()),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_target_asks_one_holder_for_what_it_lacks() {
    let lab = Lab::new();
    let (a, b) = (1, 2);
    let offer = [(1, "one"), (2, "two")];
    assert_eq!(wanted(&lab.offered(a, &offer).await), (vec![0, 1], vec![]));
    assert_eq!(wanted(&lab.offered(b, &offer).await), (vec![], vec![0, 1]));
    assert!(matches!(lab.delivered(a, 1, "one").await, HandoffReply::Held { .. }));
    assert_eq!(wanted(&lab.offered(b, &offer).await), (vec![], vec![1]), "the first is held");
    assert_eq!(wanted(&lab.offered(a, &offer).await), (vec![1], vec![]));
    assert_eq!(wanted(&lab.offered(b, &[(1, "else")]).await), (vec![0], vec![]), "it differs");
    lab.close().await;
}

#[tokio::test]
async fn an_unreadable_key_postpones_only_its_own_hint() {
    let folder = deps::tests::folder_with_damaged(&key(2));
    let lab = Lab::open(folder, HandoffLimits { bytes_max: 1 << 20, age_max: HOUR });
    let offer = [(1, "one"), (2, "two"), (3, "three")];
    assert_eq!(wanted(&lab.offered(1, &offer).await), (vec![0, 2], vec![1]));
    assert!(matches!(lab.delivered(1, 3, "three").await, HandoffReply::Held { .. }));
    assert_eq!(wanted(&lab.offered(1, &offer).await), (vec![0], vec![1]));
    let alone = HandoffRequest::Offer { keys: vec![key(2).bytes().clone()], digests: vec![1] };
    let reply = lab.handoff.answer(NodeIndex(1), alone, Bytes::new()).await;
    assert!(matches!(reply, Err(Failure::Storage { .. })), "{reply:?}");
    lab.close().await;
}

#[tokio::test]
async fn a_hint_stays_if_its_target_does_not_answer() {
    let lab = Lab::new();
    lab.delivered(2, 1, "one").await;
    lab.handoff.miss(TARGET, &key(1));
    lab.written().await;
    let page = lab.handoff.read_page(TARGET, lab.claim(&lab.page().await).await, 0);
    assert_eq!(lab.handoff.ship_page(TARGET, page).await, Delivery::Failed);
    assert_eq!(lab.waiting(), 1);
    lab.close().await;
}

#[tokio::test]
async fn a_malformed_offer_is_refused() {
    let lab = Lab::new();
    let offer = |keys: Vec<Bytes>, digests| HandoffRequest::Offer { keys, digests };
    let good = key(1).bytes().clone();
    for (request, says) in [
        (offer(vec![good.clone()], vec![]), "a digest for each"),
        (offer(vec![good; RECORDS_MAX + 1], vec![0; RECORDS_MAX + 1]), "at most 256"),
        (offer(vec![Bytes::new()], vec![0]), "malformed key"),
    ] {
        let refused = lab.handoff.answer(NodeIndex(1), request, Bytes::new()).await.unwrap_err();
        assert!(refused.to_string().contains(says), "{refused}");
    }
    lab.close().await;
}

/// P1: hints for a former owner are forwarded to the current owners.
#[tokio::test]
async fn what_is_kept_for_an_earlier_owner_goes_to_the_present_ones() {
    let lab = Lab::new();
    let Inner { cluster, replica, backlogs, .. } = &*lab.handoff.inner;
    let numbers = 0..20;
    for number in numbers.clone() {
        lab.handoff.hold(TARGET, &key(number), record("kept")).await.unwrap();
    }
    // Two of the three nodes replicate each key from now on.
    let (keyspace, mut topology) = (KeyspaceId(1), (*cluster.view().topology).clone());
    let factors = vec![(topology.dcs()[0].name.clone(), 2)];
    topology = topology.after(&[Edit::Replicate { keyspace, factors }]).unwrap();
    topology = topology.after(&[Edit::JoinKeyspace(keyspace)]).unwrap();
    let since = topology.epoch();
    topology = topology.after(&[Edit::SettleKeyspace(keyspace, since)]).unwrap();
    cluster.change_topology(topology).unwrap();

    let left: Vec<_> =
        numbers.filter(|number| !lab.handoff.replicates(TARGET, &key(*number))).collect();
    assert!(!left.is_empty(), "it has left the owners of some");
    while backlogs.of(TARGET).waiting().hints > 20 - left.len() as u64 {
        lab.handoff.pass_on_oldest(TARGET).await;
    }
    lab.written().await;
    for number in &left {
        let own = replica.read_encoded(&key(*number), ReadSource::Disk).unwrap();
        assert_eq!(own, Some(record("kept")), "this node owns it");
    }
    assert_eq!(backlogs.of(NodeIndex(2)).waiting().hints, left.len() as u64, "so does the other");
    lab.close().await;
}

#[tokio::test]
async fn the_barrier_waits_for_earlier_hints_only() {
    let lab = Lab::new();
    lab.handoff.miss(TARGET, &key(1));
    let mut barrier = Box::pin(lab.handoff.barrier(NodeIndex(0), HOUR));
    assert_eq!(futures_util::FutureExt::now_or_never(&mut barrier), None, "a queued hint counts");
    lab.handoff.miss(TARGET, &key(2));
    lab.written().await;
    let page = lab.page().await;
    assert_eq!(lab.claim(&page).await.len(), 2);
    assert_eq!(lab.claim(&page).await.len(), 0, "they are in flight");
    lab.handoff.settle(all(&page[..1], HintEnd::Delivered)).await;
    assert_eq!((barrier.await, lab.waiting()), (Ok(Vec::new()), 1));
    lab.close().await;
}

#[tokio::test]
async fn checkpoint_format_1_is_read_and_its_marker_counts_once() {
    let mut lab = Lab::new();
    let mut batch = atoll_storage::Batch::new();
    batch.put(&[0xff, 0xff, 0xff, 0], &[0, 0, 0, 0, 0, 0, 0, 5, 1, 0, 0, 0, 0, 0, 0, 0]);
    batch.put(&[0xff, 0xff, 0xff, 1], &[]);
    lab.handoff.inner.store.write(batch).unwrap();
    let expected = store::Checkpoint {
        first: WallTime::from_micros(5),
        replicated: WallTime::from_micros(1 << 56),
    };
    for is_complete in [true, false] {
        lab = Lab::open(lab.close().await, HandoffLimits { bytes_max: 1 << 20, age_max: HOUR });
        let found = lab.handoff.inner.store.found();
        assert_eq!(
            (found.checkpoint, found.is_complete, lab.waiting()),
            (Some(expected), is_complete, 0)
        );
        assert!(
            lab.handoff.stamp() > expected.replicated,
            "stamps increase although the clock is behind"
        );
    }
    lab.close().await;
}

/// Invariant P6: late hints must not resurrect a purged value, even if the purge frontier has no counter for their incarnation.
#[tokio::test]
async fn a_node_without_data_resurrects_no_purged_lww_value() {
    let lab = Lab::new();
    let Inner { cluster, replica, .. } = &*lab.handoff.inner;
    let founded = cluster.view().topology.clone();
    let add = Edit::Add {
        node: "gateway".parse().unwrap(),
        dc: founded.dcs()[0].name.clone(),
        rack: founded.nodes()[0].rack.clone(),
        address: "gateway.example:7400".to_owned(),
        capacity: 0,
    };
    cluster.change_topology(founded.after(&[add]).unwrap()).unwrap();
    let frontier = PurgeFrontier::at(WallTime::from_micros(10));
    let partitions = replica.partitions();
    replica
        .frontiers()
        .adopt(partitions.iter().map(|partition| ((KeyspaceId(1), partition), frontier.clone())));
    let is_taken = async |from: u16, number: usize, written: u64, expiry: u64| {
        let mut record = Record::empty(Conflict::Lww);
        let expires_at = Some(WallTime::from_micros(expiry));
        let body = CellBody::Value(Bytes::new());
        let cell = Cell { timestamp: Timestamp(written), expires_at, body };
        let dot = Dot { incarnation: Incarnation(7), counter: written };
        record.apply_put(dot, cell, &Context::new(0));
        let record: Bytes = record.encode();
        let request = HandoffRequest::Deliver {
            keys: vec![key(number).bytes().clone()],
            lengths: vec![u32::try_from(record.len()).unwrap()],
        };
        let (reply, relayed) =
            lab.handoff.accept(NodeIndex(from), request, record.clone()).await.unwrap();
        assert!(matches!(reply, HandoffReply::Held { .. }), "{reply:?}");
        let stored = replica.read_encoded(&key(number), ReadSource::Disk).unwrap();
        assert_eq!(relayed.is_empty(), stored.is_none());
        stored == Some(record)
    };
    assert!(!is_taken(3, 1, 10, 100).await, "it was deleted and purged");
    assert!(is_taken(3, 1, 11, 100).await, "a later write");
    assert!(is_taken(1, 2, 5, 100).await, "purges wait for an owner's hints");
    assert!(is_taken(3, 2, 5, 200).await, "a touch of a stored value");
    lab.close().await;
}

#[tokio::test]
async fn a_full_target_is_sent_deletions_and_one_value_until_it_has_space() {
    let (lab, link) = (Lab::new(), FakeLink::create());
    let peers = &lab.handoff.inner.peers;
    peers.adopt(TARGET, link.clone());
    let route = Route { relay: TARGET, targets: vec![TARGET] };
    let deletion: Bytes = foreign_write(1, CellBody::Tombstone);
    let records = [(0, record("a")), (1, record("b")), (2, deletion.clone())]
        .map(|(number, record)| (key(number).bytes().clone(), record));
    // Whether the target is full, the records per message, and which records are stored.
    for (is_full, expected, stored) in [
        (true, vec![3], [false; 3]),
        (true, vec![1, 1], [false, false, true]),
        (false, vec![1, 2], [true; 3]),
        (false, vec![3], [true; 3]),
    ] {
        let (mut messages, rest) = (Vec::new(), Duration::ZERO);
        let answer = async |request: PeerRequest, payload: Bytes| {
            let PeerRequest::Handoff(HandoffRequest::Deliver { keys, .. }) = request else {
                let wanted = HandoffReply::Wanted { lacks: vec![0, 1, 2], coming: vec![], rest };
                return (PeerReply::Handoff(wanted), Bytes::new());
            };
            messages.push(keys.len());
            if is_full && payload != deletion {
                return (
                    PeerReply::Failed(Failure::Storage { detail: "full".into() }),
                    Bytes::new(),
                );
            }
            (PeerReply::Handoff(HandoffReply::Held { rest }), Bytes::new())
        };
        let results = with_peer(peers, &link, answer, lab.handoff.ship(&route, &records)).await;
        assert_eq!(messages, expected);
        assert_eq!(
            results.iter().map(|result| result.is_stored_by(TARGET)).collect::<Vec<_>>(),
            stored
        );
    }
    lab.close().await;
}

#[tokio::test]
async fn an_added_node_stores_no_record_until_its_start_is_recorded() {
    let folder = TempDir::new().unwrap();
    let mut deps = deps::tests::first_of_three(&folder);
    let ([add, start], view) = (coordinator_edits(), deps.cluster.view());
    let topology = Arc::new(view.topology.after(&[add]).unwrap());
    let (own, keyspaces) = ((NodeIndex(3), deps.cluster.own_dc()), KeyspaceMap::new(&topology));
    deps.cluster = Arc::new(Cluster::new(own, topology, keyspaces, deps.meta.clone()));
    let lab = Lab::with(&deps, folder, HandoffLimits { bytes_max: 1 << 20, age_max: HOUR });
    assert!(lab.handoff.delegates_hints(&key(1)));
    lab.handoff.hold(TARGET, &key(1), record("a")).await.unwrap_err();

    change(&deps, start);
    assert!(!lab.handoff.delegates_hints(&key(1)));
    lab.handoff.hold(TARGET, &key(1), record("a")).await.unwrap();
    lab.close().await;
}
