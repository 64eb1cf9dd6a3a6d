use atoll_protocol::ids::Incarnation;
use atoll_protocol::record::{Cell, CellBody, Term};
use atoll_protocol::serial::Vote;
use atoll_protocol::version::Timestamp;
use tokio::sync::oneshot;

use super::*;
use crate::store::replica::ReadSource;
use crate::store::replica::tests::{Bench, key};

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

#[test]
fn the_cache_is_bounded_and_never_confuses_keys() {
    let mut cache = RoundCache::new(NODE_SLOTS_MAX / 256);
    let keys = Vec::from_iter((1..=1_000).map(|number: u64| (number, key(&number.to_string()))));
    keys.iter().for_each(|(number, key)| cache.on_write(key, Some(&accept(1, *number))));
    let cached = Vec::from_iter(
        keys.iter().filter_map(|(number, key)| Some(cache.get(key)?.counter == *number)),
    );
    assert!((200..=256).contains(&cached.len()) && !cached.contains(&false));
}
