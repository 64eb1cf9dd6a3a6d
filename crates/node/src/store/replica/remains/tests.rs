//! A replica whose newest table is damaged, above a table with older records.

use atoll_protocol::ids::Incarnation;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::{Cell, CellBody};
use atoll_protocol::version::{Dot, Timestamp};
use atoll_storage::{Engine, Options, RealDisk, Salvaged, Survey};
use tempfile::TempDir;

use super::*;
use crate::store::replica::tests::{Bench, KEYSPACE, blind, key};
use crate::store::replica::{JoinRecords, KeyIndexer, ReadSource};

/// The keys, with the counters of their old values. The peers' frontier covers the counters up to 3.
const KEYS: [(&str, u64); 4] = [("purged", 1), ("rewritten", 2), ("shared", 3), ("only here", 4)];

fn record(name: &str, counter: u64) -> Record {
    let body = CellBody::Value(Bytes::from_static(b"value"));
    let cell = Cell { timestamp: Timestamp(counter), expires_at: None, body };
    let mut record = Record::empty(Conflict::Siblings);
    record.apply_put(Dot { incarnation: Incarnation(1), counter }, cell, &blind(&key(name)));
    record
}

/// The replica, its damaged table, and the lost range.
fn damaged() -> (Bench, String, KeyRange) {
    let (folder, mut older, mut newer) = (TempDir::new().unwrap(), Batch::new(), Batch::new());
    for (name, counter) in KEYS {
        let (key, record) = (key(name), record(name, counter).encode());
        older.put(key.as_bytes(), &record);
        match counter {
            1 | 2 => newer.delete(key.as_bytes()),
            _ => newer.merge(key.as_bytes(), &record),
        }
    }
    for batch in [older, newer] {
        let disk = Arc::new(RealDisk::new(folder.path()));
        let engine = Engine::open(disk, Options::default(), Arc::new(JoinRecords)).unwrap();
        engine.write(batch).unwrap();
        engine.close().unwrap();
    }
    let paths = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let path = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "sst"))
        .max()
        .unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[40] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let (bench, file) = (Bench::on(folder), path.file_name().unwrap().to_str().unwrap());
    let survey = bench.replica.inner.engine.survey(file, &mut |_| {}).unwrap();
    let Survey::Lost(mut lost) = survey else { panic!("{file} is in use") };
    (bench, file.to_owned(), lost.remove(0))
}

#[tokio::test]
async fn purged_values_stay_hidden_and_writes_that_only_this_node_has_survive() {
    let (bench, file, lost) = damaged();
    let replica = &bench.replica;
    let read = |name: &str| replica.inner.read(&key(name), ReadSource::Disk);
    let (keys, next) = replica.uncovered_keys(&lost, lost.first.clone()).unwrap();
    assert_eq!((keys.len(), next), (KEYS.len(), None));
    replica.apply(key("rewritten"), record("rewritten", 5).encode()).await.unwrap();
    assert!(KEYS.iter().all(|(name, _)| matches!(read(name), Err(ReplicaError::Damaged(_)))));

    let mut frontier = PurgeFrontier::default();
    frontier.raise(Incarnation(1), 3);
    let at_peers = keys.into_iter().map(|stored| PeerRecord {
        held: (stored == key("shared")).then(|| record("shared", 3)),
        frontier: Some(Arc::new(frontier.clone())),
        key: stored,
    });
    replica.overwrite_remains(at_peers.collect()).await.unwrap();
    let check = || {
        assert_eq!(read("purged").unwrap(), None);
        for (name, counter) in [("rewritten", 5), ("shared", 3), ("only here", 4)] {
            assert_eq!(read(name).unwrap(), Some(record(name, counter)), "{name}");
        }
    };
    check();
    assert_eq!(replica.inner.engine.salvage(&file, &[lost]).unwrap(), Salvaged::Done);
    check();
}

#[tokio::test]
async fn a_damaged_partition_is_measured_after_its_repair() {
    let (bench, file, lost) = damaged();
    let replica = &bench.replica;
    let mut indexer = KeyIndexer::new(replica.clone());
    while indexer.advance().await {}
    let partition = key("shared").partition(replica.partitions());
    assert!(replica.unmeasured_partitions().contains(&partition));
    replica.inner.engine.salvage(&file, &[lost]).unwrap();
    while indexer.advance().await {}
    assert!(replica.unmeasured_partitions().is_empty());
    assert_eq!(replica.estimate_size(KEYSPACE, |_| true).to_share(1).keys, KEYS.len() as u64);
}

#[tokio::test]
async fn a_purged_value_from_a_stale_peer_does_not_outlast_a_quarantine() {
    let (bench, file, _) = damaged();
    let (replica, engine) = (&bench.replica, &bench.replica.inner.engine);
    let lost = [KeyRange { first: Bytes::new(), last: vec![0xff; 9].into() }];
    engine.quarantine(&file, &lost, StoredKey::tags([KEYSPACE].into_iter())).unwrap();
    replica.apply(key("stale"), record("stale", 2).encode()).await.unwrap();
    let mut frontier = PurgeFrontier::default();
    frontier.raise(Incarnation(1), 3);
    let lacking = |key| PeerRecord { key, frontier: Some(Arc::new(frontier.clone())), held: None };
    let names = ["stale", "purged", "only here"];
    assert_eq!(
        names.map(|name| replica.has_purged_remains(&lacking(key(name))).unwrap()),
        [true, true, false]
    );
    let (keys, _) = replica.uncovered_keys(&lost[0], Bytes::new()).unwrap();
    replica.overwrite_remains(keys.into_iter().map(lacking).collect()).await.unwrap();
    let read = |name: &str| replica.inner.read(&key(name), ReadSource::Disk);
    assert!(matches!(read("only here"), Err(ReplicaError::Damaged(_))));
    engine.salvage(&file, &lost).unwrap();
    assert_eq!(names.map(|name| read(name).unwrap().is_some()), [false, false, true]);
}
