//! The replica on a real engine in a temporary folder.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Incarnation, KeyspaceId};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::limits::Limit;
use atoll_protocol::purge::{PurgeFrontier, Trimmed};
use atoll_protocol::record::{Cell, CellBody, Record, RoundId, Term};
use atoll_protocol::redis::NoScripts;
use atoll_protocol::serial::lease::{LeaseMachine, LeaseRequest};
use atoll_protocol::serial::{Proposal, Version};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partitions;
use atoll_protocol::topology::IfAbsent;
use atoll_protocol::types::{EditAction, KeyEdit, Kind, RequestId, Round, Rules, Update};
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_storage::{Durability, Engine, Options, RealDisk};
use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::mint::{CounterHistory, Expiry, MintError, MintRequest, MintTime, mint};
use super::stripe::BATCH_JOBS_MAX;
use super::{
    Applied, JoinRecords, Minted, Minter, ReadSource, Replica, ReplicaStart, StoredKey,
    WriteOutcome,
};
use crate::runtime::env::RealEnv;
use crate::runtime::tasks::Tasks;
use crate::telemetry::counters::Counter;

const FAR: MonoTime = MonoTime::from_nanos(u64::MAX);
pub(super) const KEYSPACE: KeyspaceId = KeyspaceId(1);

pub(super) struct Bench {
    pub(super) replica: Replica,
    _folder: TempDir,
}

impl Bench {
    pub(super) fn new() -> Self {
        Self::on(TempDir::new().unwrap())
    }

    /// Opens a replica on `folder` with a cold cache.
    pub(super) fn on(folder: TempDir) -> Self {
        Self::with(folder, Options::default())
    }

    fn with(folder: TempDir, options: Options) -> Self {
        let disk = Arc::new(RealDisk::new(folder.path()));
        let engine = Engine::open(disk, options, Arc::new(JoinRecords)).unwrap();
        let env = RealEnv::create();
        let life = ReplicaStart {
            incarnation: Incarnation(7),
            minted: BTreeMap::new(),
            frontiers: Vec::new(),
        };
        let tasks = Tasks::new(env.clone());
        let partitions = Partitions::new(16).unwrap();
        let replica = Replica::start(env, &tasks, Arc::new(engine), partitions, life);
        Self { replica, _folder: folder }
    }

    /// Queues a put without a context. Its progress (minted, then durable) is reported on `steps`, labelled with `name`.
    pub(super) fn begin_put(&self, name: &'static str, key: StoredKey, steps: &mpsc::Sender<Step>) {
        let body = CellBody::Value(Bytes::from_static(b"new"));
        let (conflict, context) = (Conflict::Siblings, blind(&key));
        let request = MintRequest { conflict, body, context, expiry: None, deadline: FAR };
        let steps = steps.clone();
        let on_event = move |event| {
            let step = match event {
                MintEvent::Minted(minted) => {
                    Step::Minted(name, minted.unwrap().record.sibling_count())
                }
                MintEvent::Settled(WriteOutcome::Durable) => Step::Durable(name),
                MintEvent::Settled(refused) => panic!("{name}: {refused:?}"),
            };
            steps.try_send(step).unwrap();
        };
        self.replica.mint(key, request, Arc::new(Listener(on_event))).unwrap();
    }

    pub(super) async fn put(
        &self,
        key: &StoredKey,
        value: &'static [u8],
        context: Context,
    ) -> Minted {
        self.write(key, CellBody::Value(Bytes::from_static(value)), context).await
    }

    pub(super) async fn write(&self, key: &StoredKey, body: CellBody, context: Context) -> Minted {
        let request = MintRequest {
            conflict: Conflict::Siblings,
            body,
            context,
            expiry: None,
            deadline: FAR,
        };
        let (minter, mut events) = recording_minter();
        self.replica.mint(key.clone(), request, minter).unwrap();
        let minted = events.recv().await;
        assert!(matches!(events.recv().await, Some(MintEvent::Settled(WriteOutcome::Durable))));
        match minted {
            Some(MintEvent::Minted(minted)) => minted.unwrap(),
            other => panic!("not minted first: {other:?}"),
        }
    }
}

/// The callbacks that a put receives from its stripe, in order.
#[derive(Debug)]
enum MintEvent {
    Minted(Result<Minted, MintError>),
    Settled(WriteOutcome),
}

/// A step of a named put that succeeds.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The record was minted, with this number of siblings.
    Minted(&'static str, usize),
    Durable(&'static str),
}

struct Listener<F>(F);

impl<F: Fn(MintEvent) + Send + Sync> Minter for Listener<F> {
    fn minted(self: Arc<Self>, minted: Result<Minted, MintError>) {
        self.0(MintEvent::Minted(minted));
    }

    fn settled(self: Arc<Self>, outcome: WriteOutcome) {
        self.0(MintEvent::Settled(outcome));
    }
}

fn recording_minter() -> (Arc<dyn Minter>, mpsc::Receiver<MintEvent>) {
    let (sender, events) = mpsc::channel(2);
    (Arc::new(Listener(move |event| sender.try_send(event).unwrap())), events)
}

pub(super) fn key(name: &str) -> StoredKey {
    StoredKey::new(KEYSPACE, name.as_bytes())
}

pub(super) fn blind(key: &StoredKey) -> Context {
    Context::new(key.token().0)
}

fn foreign_record(conflict: Conflict, counter: u64, timestamp: u64) -> Record {
    let mut record = Record::empty(conflict);
    let cell = Cell {
        timestamp: Timestamp(timestamp),
        expires_at: None,
        body: CellBody::Value(Bytes::from(format!("foreign {counter}"))),
    };
    let dot = Dot { incarnation: Incarnation(99), counter };
    record.apply_put(dot, cell, &Context::new(0));
    record
}

#[tokio::test]
async fn a_blind_put_is_a_sibling_and_a_contextual_one_supersedes() {
    let bench = Bench::new();
    let key = key("k");
    bench.put(&key, b"one", blind(&key)).await;
    let two = bench.put(&key, b"two", blind(&key)).await;
    assert_eq!(two.record.sibling_count(), 2);
    let seen = two.record.context(key.token().0);
    let three = bench.put(&key, b"three", seen).await;
    assert_eq!(three.record.sibling_count(), 1);
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap(), Some(three.record));
}

#[tokio::test]
async fn who_follows_an_acknowledgement_leaves_what_it_did_not_read() {
    let bench = Bench::new();
    let key = key("k");
    let ann = bench.put(&key, b"ann", blind(&key)).await;
    let bob = bench.put(&key, b"bob", blind(&key)).await;
    let seen = bob.record.context_of_put(&blind(&key));
    let bob = bench.put(&key, b"bob again", seen).await;
    let values: Vec<_> = bob.record.cells().map(|(_, cell)| cell.body.clone()).collect();
    assert_eq!(values.len(), 2);
    assert!(ann.record.cells().all(|(_, cell)| values.contains(&cell.body)), "{values:?}");
    // Later mints continue above all these counters, even after a restart.
    assert_eq!(bench.replica.minted().into_values().collect::<Vec<_>>(), [3]);
}

#[tokio::test]
async fn puts_of_one_key_that_share_a_batch_see_each_other() {
    let bench = Bench::new();
    let key = key("hot");
    let puts = (0..64).map(|_| bench.put(&key, b"x", blind(&key)));
    let minted = futures_util::future::join_all(puts).await;
    let mut counts: Vec<_> = minted.iter().map(|m| m.record.sibling_count()).collect();
    counts.sort_unstable();
    assert_eq!(counts, (1..=64).collect::<Vec<_>>());
    let stored = bench.replica.read(&key, ReadSource::Disk).unwrap().unwrap();
    assert_eq!(stored.sibling_count(), 64);
    assert!(stored.duplicate_dots().is_empty());
}

#[tokio::test]
async fn blind_applies_join_with_what_is_minted_here() {
    let bench = Bench::new();
    let key = key("k");
    let own = bench.put(&key, b"own", blind(&key)).await;
    let mut expected = own.record;
    for counter in 1..=40 {
        let record = foreign_record(Conflict::Siblings, counter, counter);
        expected.join(&record);
        bench.replica.apply(key.clone(), record.encode()).await.unwrap();
    }
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap(), Some(expected));
}

#[tokio::test]
async fn lww_keeps_the_last_and_counts_the_loser() {
    let bench = Bench::new();
    let key = key("k");
    let newer = foreign_record(Conflict::Lww, 2, 200);
    let older = foreign_record(Conflict::Lww, 1, 100);
    bench.replica.apply(key.clone(), newer.encode()).await.unwrap();
    bench.replica.apply(key.clone(), older.encode()).await.unwrap();
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap(), Some(newer));
    assert_eq!(bench.replica.counters().get(Counter::LwwWritesDropped), 1);
}

#[tokio::test]
async fn what_is_not_a_record_of_this_key_is_refused() {
    let bench = Bench::new();
    let key = key("k");
    assert!(bench.replica.apply(key.clone(), Bytes::from_static(b"garbage")).await.is_err());
    bench.put(&key, b"own", blind(&key)).await;
    let other_mode = foreign_record(Conflict::Lww, 1, 1);
    assert!(bench.replica.apply(key.clone(), other_mode.encode()).await.is_err());
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap().unwrap().sibling_count(), 1);
}

#[test]
fn minting_continues_above_whatever_was_seen_of_us() {
    let us = Incarnation(7);
    let mut record = Record::empty(Conflict::Siblings);
    let mut context = Context::new(0);
    context.observe(us, 41);
    let request = MintRequest {
        conflict: Conflict::Siblings,
        body: CellBody::Tombstone,
        context,
        expiry: None,
        deadline: FAR,
    };
    let mut counter = 3;
    let history = mint(&mut record, &request, us, &mut counter, MintTime::default()).unwrap();
    assert_eq!((history, counter), (CounterHistory::RolledBack, 42));
    let blind = MintRequest { context: Context::new(0), ..request };
    let history = mint(&mut record, &blind, us, &mut counter, MintTime::default()).unwrap();
    assert_eq!((history, counter), (CounterHistory::Consistent, 43));
}

/// Derived incarnations share the base incarnation's counter, so a counter seen under any of them raises it.
#[test]
fn minting_continues_above_what_was_seen_of_a_derived_incarnation() {
    let (us, mut counter) = (Incarnation(7), 0);
    let mut record = Record::empty(Conflict::Siblings);
    let blind = MintRequest {
        conflict: Conflict::Siblings,
        body: CellBody::Tombstone,
        context: Context::new(0),
        expiry: None,
        deadline: FAR,
    };
    for expected in 1..=3 {
        let history = mint(&mut record, &blind, us, &mut counter, MintTime::default()).unwrap();
        assert_eq!((history, counter), (CounterHistory::Consistent, expected));
    }
    let last = record.context_of_put(&blind.context);
    assert!(last.counter(us).is_none(), "the first put was not read");
    counter = 1;
    let next = MintRequest { context: last, ..blind.clone() };
    let history = mint(&mut record, &next, us, &mut counter, MintTime::default()).unwrap();
    assert_eq!((history, counter), (CounterHistory::RolledBack, 4));
    counter = 2;
    let history = mint(&mut record, &blind, us, &mut counter, MintTime::default()).unwrap();
    assert_eq!((history, counter), (CounterHistory::RolledBack, 5), "the record names it, too");
}

#[test]
fn a_made_up_context_cannot_exhaust_counters_or_clocks() {
    let us = Incarnation(7);
    let mut far_counter = Context::new(0);
    far_counter.observe(us, u64::MAX);
    let mut far_clock = Context::new(0);
    far_clock.observe_timestamp(Timestamp(u64::MAX));
    for context in [far_counter, far_clock] {
        let request = MintRequest {
            conflict: Conflict::Lww,
            body: CellBody::Tombstone,
            context,
            expiry: None,
            deadline: FAR,
        };
        let (mut record, mut counter) = (Record::empty(Conflict::Lww), 5);
        let now = WallTime::from_micros(1_000_000);
        let refused =
            mint(&mut record, &request, us, &mut counter, MintTime { now, ..MintTime::default() });
        assert!(matches!(refused, Err(MintError::Context { .. })), "{refused:?}");
        assert_eq!((counter, record.is_empty()), (5, true));
    }
}

/// A key written while a clock was days ahead can still be updated after the clock is corrected, and gets a later timestamp.
#[test]
fn a_write_from_the_future_can_be_followed() {
    let future = Timestamp(30 * 24 * 60 * 60 * 1_000_000);
    for conflict in [Conflict::Siblings, Conflict::Lww] {
        let mut record = foreign_record(conflict, 1, future.0);
        let context = record.context(0);
        let (body, expiry) = (CellBody::Tombstone, None);
        let request = MintRequest { conflict, body, context, expiry, deadline: FAR };
        let now = WallTime::from_micros(1_000_000);
        let minted = mint(
            &mut record,
            &request,
            Incarnation(7),
            &mut 0,
            MintTime { now, ..MintTime::default() },
        );
        assert_eq!(minted, Ok(CounterHistory::Consistent));
        let left: Vec<&Cell> = record.cells().map(|(_, cell)| cell).collect();
        assert!(matches!(left[..], [Cell { body: CellBody::Tombstone, .. }]), "{left:?}");
        // Only `lww` needs the later timestamp, because timestamps do not decide which siblings are kept.
        assert!(left[0].timestamp > future || conflict == Conflict::Siblings);
    }
}

#[tokio::test]
async fn an_expired_put_is_dropped_at_dequeue() {
    let bench = Bench::new();
    let key = key("late");
    let request = MintRequest {
        conflict: Conflict::Siblings,
        body: CellBody::Tombstone,
        context: blind(&key),
        expiry: None,
        deadline: MonoTime::ZERO,
    };
    let (minter, mut events) = recording_minter();
    bench.replica.mint(key.clone(), request, minter).unwrap();
    assert!(matches!(events.recv().await, Some(MintEvent::Minted(Err(MintError::Expired)))));
    assert!(events.recv().await.is_none(), "nothing was written that could settle");
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap(), None);
}

#[test]
fn the_sibling_limit_refuses_blind_puts_and_lets_merges_through() {
    let us = Incarnation(7);
    let mut record = Record::empty(Conflict::Siblings);
    let mut counter = 0;
    let blind = MintRequest {
        conflict: Conflict::Siblings,
        body: CellBody::Tombstone,
        context: Context::new(0),
        expiry: None,
        deadline: FAR,
    };
    for _ in 0..64 {
        mint(&mut record, &blind, us, &mut counter, MintTime::default()).unwrap();
    }
    let refused = mint(&mut record, &blind, us, &mut counter, MintTime::default());
    assert_eq!(refused, Err(MintError::TooManySiblings { siblings: 64 }));
    assert_eq!(record.sibling_count(), 64, "a refusal changes nothing");
    let merge = MintRequest { context: record.context(0), ..blind };
    mint(&mut record, &merge, us, &mut counter, MintTime::default()).unwrap();
    assert_eq!(record.sibling_count(), 1);
}

#[test]
fn stored_keys_sort_by_token() {
    let mut keys: Vec<_> = (0..200).map(|n| key(&format!("key-{n}"))).collect();
    keys.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
    assert!(keys.windows(2).all(|pair| pair[0].token() <= pair[1].token()));
    let bytes = key("abc");
    assert_eq!(&bytes.as_bytes()[8..], b"\0\0\0\0\0\0\0\x01abc");
}

impl Bench {
    fn adopt(&self, key: &StoredKey, at: u64, counters: &[(u64, u64)]) -> Arc<PurgeFrontier> {
        let mut frontier = PurgeFrontier::at(WallTime::from_micros(at));
        counters.iter().for_each(|(actor, counter)| frontier.raise(Incarnation(*actor), *counter));
        let of = (KEYSPACE, key.partition(self.replica.partitions()));
        self.replica.frontiers().adopt([(of, frontier.clone())]);
        Arc::new(frontier)
    }

    async fn delete(&self, key: &StoredKey, context: Context) -> Minted {
        self.write(key, CellBody::Tombstone, context).await
    }
}

/// When joined siblings exceed a frame, puts that shrink the record are accepted, and only the new write is replicated.
#[tokio::test]
async fn a_key_that_outgrew_a_frame_can_be_merged_and_never_grows() {
    let bench = Bench::new();
    let (key, replica) = (key("key"), &bench.replica);
    for incarnation in 11..13 {
        let mut record = Record::empty(Conflict::Siblings);
        for counter in 1..=10 {
            let body = CellBody::Value(Bytes::from(vec![b'.'; 1_024 * 1_024]));
            let cell = Cell { timestamp: Timestamp(counter), expires_at: None, body };
            record.apply_put(
                Dot { incarnation: Incarnation(incarnation), counter },
                cell,
                &blind(&key),
            );
        }
        assert_eq!(replica.apply(key.clone(), record.encode()).await.unwrap(), Applied::Joined);
    }
    let held = replica.read(&key, ReadSource::Disk).unwrap().unwrap();
    assert_eq!(held.sibling_count(), 20);
    let grows = MintRequest {
        conflict: Conflict::Siblings,
        body: CellBody::Value(Bytes::from_static(b"blind")),
        context: blind(&key),
        expiry: None,
        deadline: FAR,
    };
    let (minter, mut events) = recording_minter();
    replica.mint(key.clone(), grows, minter).unwrap();
    let refused = events.recv().await;
    let is_refused = matches!(
        refused,
        Some(MintEvent::Minted(Err(MintError::TooManySiblings { siblings: 21 })))
    );
    assert!(is_refused, "{refused:?}");

    // The context covers three siblings; the rest still exceed a frame.
    let mut seen = blind(&key);
    seen.observe(Incarnation(11), 3);
    let put = bench.put(&key, b"merged", seen.clone()).await;
    assert_eq!(put.record.sibling_count(), 1, "the others are not sent");
    assert!(
        put.record.context_of_put(&seen).covers(Dot { incarnation: Incarnation(11), counter: 3 })
    );
    let left = replica.read(&key, ReadSource::Disk).unwrap().unwrap();
    assert_eq!(left.sibling_count(), 18);
    let mut elsewhere = held;
    elsewhere.join(&put.record);
    assert_eq!(elsewhere, left, "every replica of the put comes to the same");
}

/// Large concurrent records go into separate batches, because the engine limits the batch size.
#[tokio::test]
async fn long_records_that_come_together_are_all_written() {
    let bench = Bench::new();
    let replica = &bench.replica;
    let body = CellBody::Value(Bytes::from(vec![b'.'; 3 * 1_024 * 1_024]));
    let cell = Cell { timestamp: Timestamp(1), expires_at: None, body };
    let mut record = Record::empty(Conflict::Siblings);
    record.apply_put(Dot { incarnation: Incarnation(9), counter: 1 }, cell, &blind(&key("0")));
    let bytes = record.encode();
    let keys: Vec<_> = (0..40).map(|number| key(&format!("key-{number}"))).collect();
    let applied = keys.iter().map(|key| replica.apply(key.clone(), bytes.clone()));
    let applied = futures_util::future::join_all(applied).await;
    assert!(applied.iter().all(|applied| matches!(applied, Ok(Applied::Joined))), "{applied:?}");
}

/// A copy of a deleted value that arrives after its deletion was purged is refused; a new write is not.
#[tokio::test]
async fn what_was_purged_does_not_come_back() {
    let bench = Bench::new();
    let (key, replica) = (key("key"), &bench.replica);
    let put = bench.put(&key, b"value", blind(&key)).await;
    let deleted = bench.delete(&key, put.record.context(key.token().0)).await;
    let early = bench.adopt(&key, u64::MAX / 2, &[(7, 1)]);
    assert_eq!(replica.purge(key.clone(), &early, None).await.unwrap(), Trimmed::Nothing);
    let frontier = bench.adopt(&key, u64::MAX / 2, &[(7, 2)]);
    assert_eq!(replica.purge(key.clone(), &frontier, None).await.unwrap(), Trimmed::All);
    assert_eq!(replica.read(&key, ReadSource::Disk).unwrap(), None);
    assert_eq!(replica.purge(key.clone(), &frontier, None).await.unwrap(), Trimmed::Nothing);
    for late in [put.bytes, deleted.bytes] {
        let applied = replica.apply(key.clone(), late).await.unwrap();
        assert!(matches!(applied, Applied::Stripped(dots) if dots.len() == 1));
        assert_eq!(replica.read(&key, ReadSource::Disk).unwrap(), None);
    }
    let news = foreign_record(Conflict::Siblings, 1, 5);
    assert_eq!(replica.apply(key.clone(), news.encode()).await.unwrap(), Applied::Joined);
    assert_eq!(replica.read(&key, ReadSource::Disk).unwrap(), Some(news));
    let again = bench.put(&key, b"again", blind(&key)).await;
    let dots: Vec<u64> = again.record.cells().map(|(dot, _)| dot.counter).collect();
    assert_eq!(dots, [3, 1], "its counter goes on, and what arrived stands beside it");
}

/// A write in the same batch as a purge is ordered before or after it, and is never lost.
#[tokio::test]
#[ignore = "slow"]
async fn a_purge_and_a_write_at_once_keep_the_write() {
    let bench = Bench::new();
    let replica = &bench.replica;
    for number in 0..200 {
        let key = key(&format!("key {number}"));
        let put = bench.put(&key, b"value", blind(&key)).await;
        bench.delete(&key, put.record.context(key.token().0)).await;
        let frontier = bench.adopt(&key, 0, &[(7, u64::MAX)]);
        let news = foreign_record(Conflict::Siblings, 1, 5);
        let (purged, applied) = tokio::join!(
            replica.purge(key.clone(), &frontier, None),
            replica.apply(key.clone(), news.encode())
        );
        assert_eq!(applied.unwrap(), Applied::Joined);
        let left = replica.read(&key, ReadSource::Disk).unwrap().unwrap();
        assert!(left.cells().any(|cell| news.cells().any(|other| other == cell)), "{purged:?}");
    }
}

/// A cut (a request for a partition's last minted counter) is answered only after the writes up to that counter are durable.
#[tokio::test]
async fn a_cut_names_the_last_dot_of_its_partition() {
    let bench = Bench::new();
    let key = key("key");
    let partition = key.partition(bench.replica.partitions());
    assert_eq!(bench.replica.minted_durably(partition).await.unwrap(), 0);
    bench.put(&key, b"value", blind(&key)).await;
    bench.put(&key, b"value", blind(&key)).await;
    assert_eq!(bench.replica.minted_durably(partition).await.unwrap(), 2);
    let frontiers = bench.replica.frontiers();
    frontiers.begin_cut(5, &[partition]);
    assert_eq!(frontiers.is_later(5, partition, Timestamp(u64::MAX / 2)), Some(true));
    bench.put(&key, b"value", blind(&key)).await;
    assert_eq!(frontiers.is_later(5, partition, Timestamp(u64::MAX / 2)), Some(false));
    // New timestamps exceed the frontier, regardless of the clock.
    bench.adopt(&key, u64::MAX / 2, &[]);
    let minted = bench.put(&key, b"value", blind(&key)).await;
    assert!(minted.record.timestamp_max() > Timestamp(u64::MAX / 2));
}

#[tokio::test]
async fn a_later_expiry_is_refused_once_the_value_has_expired_here() {
    let (bench, key) = (Bench::new(), key("k"));
    let record = foreign_record(Conflict::Siblings, 1, 1);
    let extend =
        |before| bench.replica.extend(key.clone(), record.encode(), WallTime::from_micros(before));
    assert!(extend(1).await.is_err());
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap(), None);
    extend(u64::MAX).await.unwrap();
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap(), Some(record));
}

/// A replica whose disk has 7/8 of the free space that ordinary writes need.
fn nearly_full() -> Bench {
    let folder = TempDir::new().unwrap();
    let free = crate::runtime::disk::disk_space(folder.path()).unwrap().free;
    Bench::with(folder, Options { free_bytes_min: free / 7 * 8, ..Options::default() })
}

fn try_put(bench: &Bench, key: &StoredKey) -> mpsc::Receiver<MintEvent> {
    let (conflict, body) = (Conflict::Siblings, CellBody::Value(Bytes::from_static(b"v")));
    let request = MintRequest { conflict, body, context: blind(key), expiry: None, deadline: FAR };
    let (minter, events) = recording_minter();
    bench.replica.mint(key.clone(), request, minter).unwrap();
    events
}

#[tokio::test]
async fn a_full_disk_accepts_deletes_and_refuses_values() {
    let bench = nearly_full();
    let value = foreign_record(Conflict::Siblings, 1, 1);
    assert!(bench.replica.apply(key("a"), value.encode()).await.is_err());
    assert!(bench.replica.is_refusing());
    let answer = try_put(&bench, &key("a")).recv().await;
    assert!(
        matches!(answer, Some(MintEvent::Minted(Err(MintError::Storage { .. })))),
        "{answer:?}"
    );
    let deleted = bench.write(&key("a"), CellBody::Tombstone, blind(&key("a"))).await;
    let (refused, applied) = tokio::join!(
        bench.replica.apply(key("b"), value.encode()),
        bench.replica.apply(key("c"), deleted.bytes),
    );
    assert!(refused.is_err() && applied.is_ok(), "{refused:?}, {applied:?}");
    bench.replica.drop_keys(&[key("a")]).unwrap();
}

#[tokio::test]
async fn a_refused_put_does_not_block_cuts_on_a_full_disk() {
    let bench = nearly_full();
    let mut events = try_put(&bench, &key("a"));
    assert!(matches!(events.recv().await, Some(MintEvent::Minted(Ok(_)))));
    assert!(matches!(events.recv().await, Some(MintEvent::Settled(WriteOutcome::Refused))));
    let partition = key("a").partition(bench.replica.partitions());
    assert!(bench.replica.minted_durably(partition).await.is_err());
    bench.replica.write_refused().await;
    assert_eq!(bench.replica.minted_durably(partition).await.unwrap(), 1);
}

#[tokio::test]
async fn a_vote_is_synced_under_periodic_durability() {
    let options = Options { durability: Durability::Periodic, ..Options::default() };
    let bench = Bench::with(TempDir::new().unwrap(), options);
    bench.replica.set_standing(ServingState::Serving);
    let syncs = || bench.replica.inner.engine.statistics().fsyncs;
    let before = syncs();
    bench.put(&key("plain"), b"v", blind(&key("plain"))).await;
    assert_eq!(syncs(), before);

    let term = Term { time: Timestamp(5), incarnation: Incarnation(99) };
    let cell =
        Cell { timestamp: Timestamp(6), expires_at: None, body: CellBody::Value("v".into()) };
    let offers =
        [Record::promising(term), Record::proposing(RoundId { term, counter: 1 }, cell, [])];
    for (count, offer) in (1..).zip(offers) {
        let (voted, ballot) = tokio::sync::oneshot::channel();
        let key = StoredKey::new(KEYSPACE.to_serial(), b"k");
        bench.replica.vote_then(key, offer.encode(), |ballot| voted.send(ballot).unwrap());
        assert_eq!(ballot.await.unwrap().unwrap().0, atoll_protocol::serial::Vote::Granted);
        assert_eq!(syncs(), before + count);
    }
}

#[test]
fn a_backfill_loses_to_a_write_that_it_has_not_seen_whatever_the_clocks() {
    let put = |record: &Record, node, body, context, now| {
        let mut record = record.clone();
        let request =
            MintRequest { conflict: record.conflict(), body, context, expiry: None, deadline: FAR };
        let time = MintTime {
            now: WallTime::from_micros(now),
            later_than: Timestamp(100),
            ..MintTime::default()
        };
        mint(&mut record, &request, Incarnation(node), &mut 0, time).map(|_| record)
    };
    let shown =
        |record: &Record| atoll_protocol::types::Merged::new(record, WallTime::default()).cell.body;
    let [old, new] = ["old", "new"].map(|text| CellBody::Value(text.into()));
    for conflict in [Conflict::Siblings, Conflict::Lww] {
        let purged = Record::empty(conflict);
        let deleted = put(&purged, 1, CellBody::Tombstone, Context::new(0), 5_000).unwrap();
        for (missing, clock) in [(&purged, 0), (&purged, 6_000), (&deleted, 0), (&deleted, 6_000)] {
            let read = missing.context(0);
            let after = if conflict == Conflict::Lww { read.timestamp() } else { Timestamp(0) };
            let backfill = Context::decode(&read.backfill(after).encode(), 0).unwrap();
            let mut restored = put(missing, 3, old.clone(), backfill.clone(), 9_000).unwrap();
            assert!(!restored.context_of_put(&backfill).is_backfill());
            restored.join(missing);
            assert_eq!(shown(&restored), old);
            let written = put(missing, 2, new.clone(), read, clock).unwrap();
            restored.join(&written);
            assert_eq!(shown(&restored), new, "{conflict}, clock {clock}");
            assert!(put(&written, 3, old.clone(), backfill, 9_000).is_err());
        }
    }
}

#[tokio::test]
async fn a_backlog_refuses_serial_writes_but_no_lease_renewal() {
    let bench = Bench::new();
    let offer = |lease: &LeaseMachine, value: &Bytes| {
        let LeaseRequest::Write(change) = lease.request().1 else { panic!("a write is due") };
        let proposal = Proposal::new(vec![(change, value.clone())]);
        bench.replica.admit_offer(&key("k"), &proposal, MonoTime::ZERO, MonoTime::ZERO)
    };
    let mut lease = LeaseMachine::new(Duration::from_secs(10), 1, "holder");
    // The test never yields, so the stripe takes nothing from its queue.
    for _ in 0..BATCH_JOBS_MAX {
        assert_eq!(offer(&lease, lease.value()), Ok(()));
        bench.replica.vote_then(key("k"), Bytes::new(), drop);
    }
    assert_eq!(offer(&lease, lease.value()), Err(Limit::StripeQueue), "an acquisition");
    lease.on_written(MonoTime::ZERO, MonoTime::ZERO, Version(1));
    assert_eq!(offer(&lease, &Bytes::from_static(b"no lease")), Err(Limit::StripeQueue));
    assert_eq!(offer(&lease, lease.value()), Ok(()));
}

#[test]
fn a_request_id_is_not_minted_after_its_deadline() {
    let now = WallTime::from_micros(1_000_000_000);
    let id = RequestId::from_parts(now, 1);
    let rules = Rules {
        kind: Kind::Merged,
        if_absent: IfAbsent::Refuse,
        bytes_max: 100,
        default_ttl: None,
    };
    let mut record = Record::empty(Conflict::Siblings);
    let mut round = Round::new(&record, rules, now, Timestamp(0));
    let mut edit = KeyEdit::new(EditAction::Add(1));
    edit.request = Some(id);
    round.run(&[edit.into()], rules, &NoScripts);
    let context: Context = round.context(0);
    let Update::Put(body, _) = round.finish() else { panic!("an addition writes") };
    let request =
        MintRequest { conflict: Conflict::Siblings, body, context, expiry: None, deadline: FAR };

    // The purge frontier forces a timestamp after the request ID's deadline, although this node's clock has not reached it.
    let late =
        MintTime { now, later_than: Timestamp(id.deadline().as_micros()), ..MintTime::default() };
    assert_eq!(
        mint(&mut record, &request, Incarnation(1), &mut 0, late),
        Err(MintError::RequestExpired)
    );
    assert!(record.is_empty());
    mint(&mut record, &request, Incarnation(1), &mut 0, MintTime { now, ..MintTime::default() })
        .unwrap();
}

#[test]
fn an_update_keeps_the_later_expiry_of_the_value_that_it_replaces() {
    let at = WallTime::from_micros;
    for conflict in [Conflict::Siblings, Conflict::Lww] {
        let put = |before: &Record, context: Context, expiry: Option<Expiry>, node: u64| {
            let body = CellBody::Value("v".into());
            let request = MintRequest { conflict, body, context, expiry, deadline: FAR };
            let mut record = before.clone();
            mint(&mut record, &request, Incarnation(node), &mut 0, MintTime::default()).unwrap();
            record
        };
        let expiries = |record: Record| -> Vec<Option<WallTime>> {
            record.cells().map(|(_, cell)| cell.expires_at).collect()
        };
        let permanent = put(&Record::empty(conflict), Context::new(0), None, 1);
        let touched = put(&permanent, permanent.context(0), Some(Expiry::At(at(900))), 2);
        for (replica, sent, expected) in [
            (&touched, Expiry::AtLeast(at(200)), 900),
            (&touched, Expiry::AtLeast(at(950)), 950),
            (&touched, Expiry::At(at(200)), 200),
            // This replica has missed the value that was read.
            (&permanent, Expiry::AtLeast(at(200)), 200),
        ] {
            let updated = put(replica, touched.context(0), Some(sent), 3);
            assert_eq!(expiries(updated), [Some(at(expected))], "{conflict:?} {sent:?}");
        }
    }
}
