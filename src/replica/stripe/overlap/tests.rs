//! A stripe whose write does not end: the only thread that may block is held.

use std::sync::Arc;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::CellBody;
use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::replica::tests::{Bench, FAR, blind, key};
use crate::replica::{MintError, MintRequest, Minted, Minter, WriteOutcome};

/// What a put is told.
#[derive(Debug, PartialEq, Eq)]
enum Told {
    /// Its record has so many siblings.
    Minted(&'static str, usize),
    Durable(&'static str),
}

struct Named(&'static str, mpsc::Sender<Told>);

impl Minter for Named {
    fn minted(self: Arc<Self>, minted: Result<Minted, MintError>) {
        self.1.try_send(Told::Minted(self.0, minted.unwrap().record.sibling_count())).unwrap();
    }

    fn settled(self: Arc<Self>, outcome: WriteOutcome) {
        assert_eq!(outcome, WriteOutcome::Durable);
        self.1.try_send(Told::Durable(self.0)).unwrap();
    }
}

#[test]
fn other_keys_are_minted_during_a_sync_and_the_same_key_after_it() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let (release, held) = std::sync::mpsc::sync_channel::<()>(0);
    runtime.spawn_blocking(move || held.recv());
    runtime.block_on(async {
        let bench = Bench::on(TempDir::new().unwrap());
        let (sender, mut told) = mpsc::channel(6);
        let put = |name| {
            let (key, body) = (key(name), CellBody::Value(Bytes::from_static(b"new")));
            let (conflict, context) = (Conflict::Siblings, blind(&key));
            let request = MintRequest { conflict, body, context, expiry: None, deadline: FAR };
            bench.replica.mint(key, request, Arc::new(Named(name, sender.clone()))).unwrap();
        };
        put("a");
        assert_eq!(told.recv().await, Some(Told::Minted("a", 1)));
        put("a");
        put("b");
        assert_eq!(told.recv().await, Some(Told::Minted("b", 1)));
        drop(release);
        let rest =
            [Told::Durable("a"), Told::Minted("a", 2), Told::Durable("b"), Told::Durable("a")];
        for expected in rest {
            assert_eq!(told.recv().await, Some(expected));
        }
    });
}
