//! The index store beside a real main store. The tests run the steps of the workers themselves.

use std::collections::BTreeMap;

use atoll_protocol::feed::{StartHistory, SyncMode};
use atoll_protocol::ids::{DirectoryId, Incarnation};
use atoll_protocol::index::Bounds;
use atoll_protocol::record::{Cell, CellBody, Record, RoundId, Term};
use atoll_protocol::scan::Order;
use atoll_protocol::token::Partitions;
use atoll_protocol::topology::IndexDefinition;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::Told;
use atoll_storage::{Batch, Engine, Options, RealDisk};
use bytes::Bytes;
use tempfile::TempDir;

use super::workers::{Remaining, Schedule};
use super::*;
use crate::deps::tests::{disk_of, foreign_write};
use crate::runtime::env::RealEnv;
use crate::store::meta::OwnDirectory;
use crate::store::replica::{JoinRecords, ReplicaStart, Span, StoredKey};

/// A keyspace with the default grouping.
const SHOP: KeyspaceId = KeyspaceId(7);

struct Bench {
    engine: Arc<Engine>,
    replica: Replica,
    indexes: Indexes,
    index: Arc<Index>,
    schedule: Schedule,
    tasks: Tasks,
}

impl Bench {
    /// The process number `starts` on `folder`, with one partition and an index of the field `n`.
    fn start(folder: &TempDir, keyspace: KeyspaceId, starts: u64) -> Self {
        let (env, partitions) = (RealEnv::create(), Partitions::new(1).unwrap());
        let options = Options { reserve_bytes: 0, ..Options::default() };
        let engine =
            Engine::open(disk_of(folder, "storage"), options.clone(), Arc::new(JoinRecords));
        let (engine, tasks) = (Arc::new(engine.unwrap()), Tasks::new(env.clone()));
        let life = ReplicaStart {
            incarnation: Incarnation(1),
            minted: BTreeMap::new(),
            frontiers: Vec::new(),
        };
        let replica = Replica::start(env.clone(), &tasks, engine.clone(), partitions, life);
        let meta = Arc::new(Meta::open(&folder.path().join("meta.redb")).unwrap());
        let start = Progress {
            directory: DirectoryId(1),
            starts,
            boot: starts,
            sequence: engine.sequence(),
        };
        let mut history: StartHistory = meta.start_history().unwrap();
        history.push(start, SyncMode::Periodic);
        let own = OwnDirectory {
            id: start.directory,
            generation: 0,
            starts,
            sequence: start.sequence,
            standing: atoll_protocol::directory::Opening::Blank.stored(),
            memory: atoll_protocol::directory::Memory::Complete,
        };
        meta.store_start(&own, &history).unwrap();
        let indexes = Indexes::new(IndexParts {
            tasks: tasks.clone(),
            workers: Workers::new(env.clone()),
            conditions: Conditions::new(env.clone()),
            env,
            meta,
            replica: replica.clone(),
            folder: IndexFolder::new(Arc::new(RealDisk::new(folder.path())), &[], &options),
            start,
        });
        let definition = IndexDefinition::new(vec!["n:number".parse().unwrap()]);
        let index = Arc::new(Index::new(keyspace, Name::new("by_n").unwrap(), definition));
        indexes.set_definitions([index.clone()].into());
        Self { engine, replica, indexes, index, schedule: Schedule::default(), tasks }
    }

    async fn stop(self) {
        self.indexes.close();
        self.tasks.stop().await;
        self.engine.close().unwrap();
    }

    fn key(&self, key: &str) -> StoredKey {
        StoredKey::new(self.index.keyspace, key.as_bytes())
    }

    fn store<'a>(&self, records: impl IntoIterator<Item = (&'a str, Bytes)>) {
        let mut batch = Batch::new();
        records.into_iter().for_each(|(key, record)| batch.put(self.key(key).as_bytes(), &record));
        self.engine.write(batch).unwrap();
    }

    fn put(&self, key: &str, number: u32) {
        self.store([(key, foreign_write(1, value(number)))]);
    }

    /// Writes keys for more than one page of a pass, and returns the one that is stored first.
    fn put_many(&self) -> String {
        let keys: Vec<_> = (0..1_100).map(|number| format!("k{number}")).collect();
        self.store(keys.iter().map(|key| (key.as_str(), foreign_write(1, value(1)))));
        keys.into_iter().min_by_key(|key| self.key(key)).unwrap()
    }

    fn step(&mut self) -> Remaining {
        self.indexes.advance(&mut self.schedule).unwrap()
    }

    /// Runs the indexer until it is idle, and compares the store with the records.
    #[track_caller]
    fn settle(&mut self) {
        while self.step() != Remaining::Nothing {}
        assert_eq!(self.indexes.verify(), Ok(()));
    }

    async fn list(&self, order: Order, keys_max: u32) -> EntryLists {
        let range = self.index.range(&Bounds::default()).unwrap().entries;
        let request = EntryRequest {
            keyspace: self.index.keyspace,
            index: self.index.id,
            range: range.start.into()..range.end.into(),
            order,
            group: None,
            spans: vec![Span {
                first: Partition(0),
                last: Partition(0),
                list: 0,
                told: Told::Records,
            }],
            keys_max,
            bytes_max: u32::MAX,
            lock_wait: Some(Duration::ZERO),
        };
        let deadline = self.indexes.inner.env.mono().after(Duration::from_secs(60));
        self.indexes.list(request, deadline).await.unwrap()
    }

    /// The listed keys; `None` if the partition is not built.
    async fn keys(&self, order: Order, keys_max: u32) -> Option<Vec<String>> {
        let lists = self.list(order, keys_max).await;
        let entries = lists.listed.lists.values().flat_map(|(list, _)| &list.entries);
        let keys =
            entries.map(|entry| self.index.key_in(&entry.key).unwrap().escape_ascii().to_string());
        lists.unbuilt.is_empty().then(|| keys.collect())
    }
}

fn value(number: u32) -> CellBody {
    CellBody::Value(format!(r#"{{"n":{number}}}"#).into())
}

fn files_with(folder: &TempDir, text: &[u8]) -> usize {
    let files = std::fs::read_dir(folder.path().join("indexes")).unwrap();
    let contents = files.map(|file| std::fs::read(file.unwrap().path()).unwrap());
    contents
        .filter(|bytes| text.is_empty() || bytes.windows(text.len()).any(|part| part == text))
        .count()
}

#[tokio::test]
async fn a_listing_has_every_write_before_it() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.put("a", 30);
    bench.put("b", 4);
    bench.settle();
    bench.put("c", 5);
    bench.put("a", 1);
    bench.store([("b", foreign_write(2, CellBody::Tombstone))]);
    assert_eq!(bench.keys(Order::Forward, 10).await.unwrap(), ["a", "c"]);
    assert_eq!(bench.keys(Order::Reverse, 1).await.unwrap(), ["c"]);
    assert!(bench.list(Order::Reverse, 1).await.listed.next.is_some());
    assert_eq!(bench.list(Order::Reverse, 2).await.listed.next, None);
}

#[tokio::test]
async fn a_build_is_not_listed_and_follows_writes_behind_it() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    let first = bench.put_many();
    assert_eq!(bench.step(), Remaining::Builds);
    assert_eq!(bench.keys(Order::Forward, 1).await, None);
    assert!(!bench.indexes.is_built(Some(Partition(0)), &|_| true));
    bench.put(&first, 0);
    bench.settle();
    assert_eq!(bench.keys(Order::Forward, 1).await.unwrap(), [first]);
}

#[tokio::test]
async fn a_write_behind_a_pass_is_left_to_the_next() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.settle();
    let first = bench.put_many();
    assert_eq!(bench.step(), Remaining::Writes);
    bench.put(&first, 0);
    bench.step();
    bench.settle();
}

#[tokio::test]
async fn a_page_of_a_pass_has_few_large_values() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.settle();
    let large = format!(r#"{{"n":1,"text":"{}"}}"#, "x".repeat(800 << 10));
    let record = foreign_write(1, CellBody::Value(large.into()));
    bench.store(["a", "b", "c", "d"].map(|key| (key, record.clone())));
    assert_eq!([bench.step(), bench.step()].map(|it| it == Remaining::Writes), [true, false]);
    bench.settle();
}

#[tokio::test]
async fn deleted_entries_are_passed_once_and_hide_no_new_one() {
    for order in [Order::Forward, Order::Reverse] {
        let folder = TempDir::new().unwrap();
        let mut bench = Bench::start(&folder, SHOP, 1);
        let keys: Vec<_> = (0..1_000).map(|number| format!("k{number}")).collect();
        bench.store((0..).zip(&keys).map(|(n, key)| (&**key, foreign_write(1, value(n)))));
        bench.settle();
        let closed = keys.iter().filter(|key| *key != "k500");
        bench.store(closed.map(|key| (&**key, foreign_write(2, CellBody::Tombstone))));
        let examined = || bench.indexes.counts().entries_examined.swap(0, Ordering::Relaxed);
        assert_eq!(bench.keys(order, 5).await.unwrap(), ["k500"]);
        assert!(examined() >= 1_000);
        assert_eq!(bench.keys(order, 5).await.unwrap(), ["k500"]);
        assert!(examined() <= 256);

        bench.put("low", 100);
        bench.put("high", 900);
        let mut expected = ["low", "k500", "high"];
        if order == Order::Reverse {
            expected.reverse();
        }
        assert_eq!(bench.keys(order, 5).await.unwrap(), expected);
        assert!(examined() <= 258);
        bench.settle();
    }
}

#[tokio::test]
async fn a_deleted_folder_is_built_again() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.put("a", 1);
    bench.settle();
    std::fs::remove_dir_all(folder.path().join("indexes")).unwrap();
    assert!(bench.indexes.begin_erasure(&BTreeSet::new()).is_err(), "it needs a new file");
    bench.settle();
    assert!(files_with(&folder, b"") > 0);
    assert_eq!(bench.keys(Order::Forward, 1).await.unwrap(), ["a"]);
}

#[tokio::test]
async fn a_lock_that_stays_is_reported_also_after_a_restart() {
    let (folder, serial) = (TempDir::new().unwrap(), SHOP.to_serial());
    let mut bench = Bench::start(&folder, serial, 1);
    let round =
        RoundId { term: Term { time: Timestamp(1), incarnation: Incarnation(9) }, counter: 1 };
    let cell = Cell { timestamp: Timestamp(1), expires_at: None, body: CellBody::Tombstone };
    let unlocked = Record::proposing(round, cell, []).encode();
    // The same record with a lock, in record version 4.
    bench.store([("k", [&[4], &unlocked[1..], &[1; 33]].concat().into())]);
    bench.settle();
    bench.stop().await;

    let mut bench = Bench::start(&folder, serial, 2);
    bench.step();
    assert_eq!(bench.list(Order::Forward, 1).await.locked, [bench.key("k").bytes().clone()]);
    bench.store([("k", unlocked)]);
    assert!(bench.list(Order::Forward, 1).await.locked.is_empty());
}

#[tokio::test]
async fn a_store_is_kept_only_if_the_records_have_survived() {
    let (folder, older) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let copy = Bench::start(&older, SHOP, 1);
    copy.put("a", 1);
    copy.stop().await;
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.put("a", 1);
    bench.put("a", 2);
    bench.put_many();
    bench.settle();
    bench.stop().await;

    let mut bench = Bench::start(&folder, SHOP, 2);
    bench.step();
    assert_eq!(bench.indexes.unbuilt_count(), 0, "a restart builds nothing");
    bench.stop().await;

    std::fs::remove_dir_all(folder.path().join("storage")).unwrap();
    std::fs::rename(older.path().join("storage"), folder.path().join("storage")).unwrap();
    Bench::start(&folder, SHOP, 3).settle();
}

#[tokio::test]
async fn a_damaged_store_is_built_again() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.put("a", 1);
    bench.settle();
    bench.stop().await;
    let files =
        std::fs::read_dir(folder.path().join("indexes")).unwrap().map(|file| file.unwrap().path());
    let tables: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|it| it == "sst")).collect();
    assert!(!tables.is_empty(), "closing flushes");
    tables.iter().for_each(|table| std::fs::write(table, "damaged").unwrap());
    Bench::start(&folder, SHOP, 2).settle();
}

#[tokio::test]
async fn an_unreadable_record_stops_listings_until_it_is_repaired() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.settle();
    bench.store([("a", Bytes::from_static(b"no record"))]);
    assert_eq!(bench.keys(Order::Forward, 1).await, None);
    assert_eq!(bench.step(), Remaining::Nothing, "the build waits");
    bench.put("a", 1);
    bench.schedule = Schedule::default();
    bench.settle();
}

#[tokio::test]
async fn salvages_and_ingestions_are_built_again() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.settle();
    let key = bench.key("a");
    let range = KeyRange { first: key.bytes().clone(), last: key.bytes().clone() };
    assert_eq!(bench.indexes.around_salvage(&[range], || bench.indexes.unbuilt_count()), Ok(1));
    bench.settle();

    let mut ingest = bench.replica.ingest();
    ingest.add(&key, foreign_write(1, value(1))).unwrap();
    bench.replica.commit_ingest(ingest).await.unwrap();
    assert!(!bench.indexes.is_built(None, &|_| true));
    bench.settle();
    assert_eq!(bench.keys(Order::Forward, 1).await.unwrap(), ["a"]);
}

#[tokio::test]
async fn removed_records_lose_their_entries() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.put("a", 1);
    bench.put("b", 2);
    bench.settle();
    bench.replica.drop_keys(&[bench.key("a")]).unwrap();
    bench.settle();
    bench
        .replica
        .drop_ranges(bench.replica.stored_range(Partition(0), Partition(0)).as_slice())
        .unwrap();
    bench.settle();
}

#[tokio::test]
async fn an_index_that_returns_has_the_writes_that_it_missed() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    let other =
        Arc::new(Index::new(SHOP, Name::new("other").unwrap(), bench.index.definition.clone()));
    bench.put("a", 1);
    bench.settle();
    bench.indexes.set_definitions([other.clone()].into());
    bench.put("a", 2);
    bench.settle();
    bench.indexes.set_definitions([bench.index.clone(), other].into());
    bench.settle();

    bench.indexes.set_definitions([].into());
    bench.settle();
    assert_eq!(files_with(&folder, b""), 0, "the last drop removes the store");
}

#[tokio::test]
async fn an_erasure_leaves_no_key_in_the_files() {
    let folder = TempDir::new().unwrap();
    let mut bench = Bench::start(&folder, SHOP, 1);
    bench.put("resident", 1);
    bench.settle();
    bench.replica.drop_keys(&[bench.key("resident")]).unwrap();
    assert!(files_with(&folder, b"resident") > 0);
    bench.indexes.begin_erasure(&[SHOP].into()).unwrap();
    while !bench.indexes.is_erased().unwrap() {
        bench.indexes.compact(MonoTime::default(), MonoTime::default()).unwrap();
    }
    assert_eq!(files_with(&folder, b"resident"), 0);
    bench.settle();
}
