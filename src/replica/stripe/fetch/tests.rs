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

use crate::replica::tests::{Bench, FAR, blind, key};
use crate::replica::{
    JoinRecords, MintError, MintRequest, Minted, Minter, Reach, ReplicaError, StoredKey,
    WriteOutcome,
};

/// More than is looked for in the system's page cache, so that the value counts as on the disk although it was just written.
const VALUE_BYTES: usize = 64 * 1_024;

/// Tells which put was minted, and how many siblings its record has.
struct Named(&'static str, mpsc::Sender<(&'static str, usize)>);

impl Minter for Named {
    fn minted(self: Arc<Self>, minted: Result<Minted, MintError>) {
        self.1.try_send((self.0, minted.unwrap().record.sibling_count())).unwrap();
    }

    fn settled(self: Arc<Self>, outcome: WriteOutcome) {
        assert_eq!(outcome, WriteOutcome::Durable);
    }
}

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
    let in_memory = bench.replica.read(&cold, Reach::Memory);
    assert!(matches!(in_memory, Err(ReplicaError::NotInMemory)), "{in_memory:?}");
    let (sender, mut minted) = mpsc::channel(3);
    // The stripe's task does not run before this one waits: all are in one batch.
    for (name, key) in [("cold", &cold), ("hot", &hot), ("cold again", &cold)] {
        let body = CellBody::Value(Bytes::from_static(b"new"));
        let (conflict, context) = (Conflict::Siblings, blind(key));
        let request = MintRequest { conflict, body, context, expiry: None, deadline: FAR };
        bench.replica.mint(key.clone(), request, Arc::new(Named(name, sender.clone()))).unwrap();
    }
    assert_eq!(minted.recv().await, Some(("hot", 1)));
    assert_eq!(minted.recv().await, Some(("cold", 2)), "joined with what the disk holds");
    assert_eq!(minted.recv().await, Some(("cold again", 3)));
}
