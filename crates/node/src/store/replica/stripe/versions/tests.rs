use atoll_protocol::ids::Incarnation;
use atoll_protocol::record::{Cell, CellBody, Term};
use atoll_protocol::serial::Vote;
use atoll_protocol::version::{Context, Dot, Timestamp};
use tokio::sync::oneshot;

use super::*;
use crate::store::replica::ReadSource;
use crate::store::replica::tests::{Bench, blind, key};

fn term(time: u64) -> Term {
    Term { time: Timestamp(time), incarnation: Incarnation(9) }
}

fn accept(time: u64, counter: u64) -> Record {
    let cell =
        Cell { timestamp: Timestamp(counter), expires_at: None, body: CellBody::Value("v".into()) };
    Record::proposing(RoundId { term: term(time), counter }, cell, [])
}

/// Asks the replica to vote on `offer`. The job is queued immediately, not when the returned future is first polled.
fn vote(bench: &Bench, offer: &Record) -> impl Future<Output = Vote> + use<> {
    let (sender, ballot) = oneshot::channel();
    bench.replica.vote_then(key("k"), offer.encode(), |voted| drop(sender.send(voted)));
    async { ballot.await.unwrap().unwrap().0 }
}

#[tokio::test]
async fn a_cached_round_hides_no_promise() {
    for way in ["vote", "same batch", "repair", "ingestion"] {
        let bench = Bench::new();
        assert_eq!(vote(&bench, &accept(1, 1)).await, Vote::Granted);
        let promise = Record::promising(term(5));
        match way {
            "vote" => assert_eq!(vote(&bench, &promise).await, Vote::Granted),
            "same batch" => drop(vote(&bench, &promise)),
            "repair" => drop(bench.replica.apply(key("k"), promise.encode()).await.unwrap()),
            _ => {
                let mut ingest = bench.replica.ingest();
                ingest.add(&key("k"), promise.encode()).unwrap();
                bench.replica.commit_ingest(ingest).await.unwrap();
            }
        }
        assert_eq!(vote(&bench, &accept(1, 2)).await, Vote::Outvoted(Timestamp(5)), "{way}");
    }
}

#[tokio::test]
async fn only_a_later_round_is_accepted_without_a_read() {
    let bench = Bench::new();
    let stored = || bench.replica.read(&key("k"), ReadSource::Memory).unwrap();
    let hits = || bench.replica.inner.engine.statistics().cache.values.hits;
    vote(&bench, &accept(1, 1)).await;
    for (counter, reads) in [(3, 0), (2, 1), (3, 1)] {
        // Load the record into the row cache, so that each later read shows up as a cache hit.
        stored();
        let before = hits();
        assert_eq!(vote(&bench, &accept(1, counter)).await, Vote::Granted);
        assert_eq!(hits() - before, reads);
        assert_eq!(stored(), Some(accept(1, 3)));
    }
}

/// Overwrites the key, so that its version is cached. Returns its context.
async fn overwritten(bench: &Bench) -> Context {
    let first = bench.put(&key("k"), b"first", blind(&key("k"))).await;
    bench.put(&key("k"), b"second", first.record.context(0)).await.record.context(0)
}

/// The record of another node's put. Its timestamp is far in the future.
fn foreign_put(writer: u64, context: &Context) -> Record {
    let body = CellBody::Value("foreign".into());
    let cell = Cell { timestamp: Timestamp(1 << 60), expires_at: None, body };
    let mut record = Record::empty(Conflict::Siblings);
    record.apply_put(Dot { incarnation: Incarnation(writer), counter: 1 }, cell, context);
    record
}

#[tokio::test]
async fn a_cached_version_hides_no_sibling() {
    for way in ["apply", "same batch", "ingestion", "put"] {
        for is_local in [true, false] {
            let (bench, key) = (Bench::new(), key("k"));
            let context: Context = overwritten(&bench).await;
            let sibling: Bytes = foreign_put(8, &blind(&key)).encode();
            match way {
                "apply" => drop(bench.replica.apply(key.clone(), sibling).await.unwrap()),
                "same batch" => bench.replica.apply_then(key.clone(), sibling, drop),
                "put" => drop(bench.put(&key, b"sibling", context.clone()).await),
                _ => {
                    let mut ingest = bench.replica.ingest();
                    ingest.add(&key, sibling).unwrap();
                    bench.replica.commit_ingest(ingest).await.unwrap();
                }
            }
            if is_local {
                bench.put(&key, b"third", context).await;
            } else {
                bench.replica.apply(key.clone(), foreign_put(9, &context).encode()).await.unwrap();
            }
            let stored: Record = bench.replica.read(&key, ReadSource::Disk).unwrap().unwrap();
            assert_eq!(stored.sibling_count(), 2, "{way}, {is_local}");
        }
    }
}

#[tokio::test]
async fn an_overwrite_without_a_read_mints_the_same_record() {
    let mut minted: Vec<Record> = Vec::new();
    for reads in [0, 1] {
        let (bench, key) = (Bench::new(), key("k"));
        let foreign: Record = foreign_put(8, &overwritten(&bench).await);
        bench.replica.apply(key.clone(), foreign.encode()).await.unwrap();
        if reads > 0 {
            // Pausing the stripes clears their version caches, so the next put has to read the record.
            bench.replica.pause_stripes().await.unwrap();
        }
        // Load the record into the row cache, so that a later read shows up as a cache hit.
        assert_eq!(bench.replica.read(&key, ReadSource::Memory).unwrap().unwrap(), foreign);
        let hits = || bench.replica.inner.engine.statistics().cache.values.hits;
        let before = hits();
        minted.push(bench.put(&key, b"third", foreign.context(0)).await.record);
        assert_eq!(hits() - before, reads);
    }
    assert_eq!(minted[0], minted[1]);
}
