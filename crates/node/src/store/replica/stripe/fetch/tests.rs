//! A stripe whose batch needs a record that is on the disk only.

use std::sync::Arc;

use atoll_protocol::ids::Incarnation;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::{Cell, CellBody, Record};
use atoll_protocol::version::{Dot, Timestamp};
use atoll_storage::{Batch, Engine, Options, RealDisk};
use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::store::replica::tests::{Bench, Step, blind, key};
use crate::store::replica::{JoinRecords, ReadSource, ReplicaError, StoredKey};

/// Too large for an inline read from the OS page cache, so the value needs a disk read even though it was just written.
const VALUE_BYTES: usize = 64 * 1_024;

fn folder_with(key: &StoredKey) -> TempDir {
    let folder = TempDir::new().unwrap();
    let disk = Arc::new(RealDisk::new(folder.path()));
    let engine = Engine::open(disk, Options::default(), Arc::new(JoinRecords)).unwrap();
    let mut record = Record::empty(Conflict::Siblings);
    let body = CellBody::Value(Bytes::from(vec![7; VALUE_BYTES]));
    let cell = Cell { timestamp: Timestamp(1), expires_at: None, body };
    record.apply_put(Dot { incarnation: Incarnation(99), counter: 1 }, cell, &blind(key));
    let mut batch = Batch::new();
    batch.put(key.as_bytes(), &record.encode());
    engine.write(batch).unwrap();
    engine.close().unwrap();
    folder
}

#[tokio::test]
async fn a_batch_does_what_is_in_memory_first_and_then_all() {
    let (cold, hot) = (key("cold"), key("hot"));
    let bench = Bench::on(folder_with(&cold));
    let in_memory = bench.replica.read(&cold, ReadSource::Memory);
    assert!(matches!(in_memory, Err(ReplicaError::NotInMemory)), "{in_memory:?}");
    let (sender, mut steps) = mpsc::channel(6);
    // The stripe does not run until this task yields, so all puts land in one batch.
    for (name, key) in [("cold", &cold), ("hot", &hot), ("cold again", &cold)] {
        bench.begin_put(name, key.clone(), &sender);
    }
    assert_eq!(steps.recv().await, Some(Step::Minted("hot", 1)));
    assert_eq!(steps.recv().await, Some(Step::Durable("hot")));
    assert_eq!(steps.recv().await, Some(Step::Minted("cold", 2)), "joined with what is stored");
    assert_eq!(steps.recv().await, Some(Step::Minted("cold again", 3)));
}
