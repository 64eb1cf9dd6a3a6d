//! Tests listing and waiting for changed keys, with and without the engine's ring buffer of recently written keys.

use std::time::Duration;

use atoll_protocol::ids::{Incarnation, KeyspaceId};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::merkle::record_digest;
use atoll_protocol::record::{CellBody, Record};
use atoll_protocol::scan::KeyFilter;
use atoll_protocol::token::{Partition, Token};
use atoll_storage::Batch;
use futures_util::FutureExt;

use super::*;
use crate::store::replica::tests::{Bench, KEYSPACE, blind, key};

fn selection(prefix: &'static str) -> Selection {
    let range = StoredKey::range((Token(0), Token(u64::MAX)));
    let keys = KeyFilter { prefix: prefix.into(), ..KeyFilter::default() };
    Selection { keyspace: KEYSPACE, range: range.start.into()..range.end.into(), keys }
}

fn deadline(bench: &Bench) -> MonoTime {
    bench.replica.inner.env.mono().after(Duration::from_hours(1))
}

async fn put(bench: &Bench, name: &str) {
    bench.put(&key(name), b"value", blind(&key(name))).await;
}

async fn ingest(bench: &Bench, name: &str) {
    let other = Bench::new();
    other.replica.begin_incarnation(Incarnation(8));
    let record = other.write(&key(name), CellBody::Tombstone, blind(&key(name))).await;
    let mut ingest = bench.replica.ingest();
    ingest.add(&key(name), record.bytes).unwrap();
    bench.replica.commit_ingest(ingest).await.unwrap();
}

/// The keys written after `since`, read in pages of two, and how many were examined.
async fn changed(bench: &Bench, since: u64) -> (Vec<Bytes>, u64) {
    let mut selection = selection("");
    let mut keys = Vec::new();
    let mut examined = 0;
    loop {
        let page =
            bench.replica.changed_keys(selection.clone(), since, 2, deadline(bench)).await.unwrap();
        examined += page.examined;
        for (stored, revision) in page.entries {
            let record = bench.replica.inner.engine.get(&stored).unwrap().unwrap();
            assert_eq!(revision.digest, record_digest(&record));
            keys.push(StoredKey::parse(stored).unwrap().user_key());
        }
        keys.sort();
        let Some(next) = page.next else { return (keys, examined) };
        selection.range.start = next;
    }
}

#[tokio::test]
async fn every_written_or_ingested_key_is_listed_once_with_its_whole_digest() {
    let bench = Bench::new();
    put(&bench, "old").await;
    put(&bench, "merged").await;
    assert_eq!(changed(&bench, 0).await.0, ["merged", "old"]);
    let since = bench.replica.sequence();
    for name in ["a", "b", "a", "c", "d", "e"] {
        put(&bench, name).await;
    }
    assert_eq!(changed(&bench, since).await.0, ["a", "b", "c", "d", "e"]);
    let since = bench.replica.sequence();
    ingest(&bench, "merged").await;
    assert_eq!(
        changed(&bench, since).await,
        (vec!["merged".into()], 1),
        "older tables are skipped"
    );
    put(&bench, "f").await;
    assert_eq!(changed(&bench, since).await.0, ["f", "merged"]);
}

#[tokio::test]
async fn a_wait_ends_on_a_matching_write_an_ingestion_or_its_replacement() {
    let bench = Bench::new();
    let wait = |prefix, id, replaces| {
        let since = bench.replica.sequence();
        let mut wait = Box::pin(bench.replica.wait_for_change(
            selection(prefix),
            since,
            id,
            replaces,
            deadline(&bench),
        ));
        assert!((&mut wait).now_or_never().is_none());
        wait
    };
    let users = wait("user/", 1, 0);
    let mut flags = wait("flag", 2, 0);
    put(&bench, "user/1").await;
    users.await.unwrap();
    assert!((&mut flags).now_or_never().is_none());
    let replacement = wait("flag", 3, 2);
    flags.await.unwrap();
    ingest(&bench, "flag/1").await;
    replacement.await.unwrap();
    let abandoned = wait("flag", 5, 0);
    bench.replica.end_wait(5);
    abandoned.await.unwrap();
    bench.replica.wait_for_change(selection("user/"), 0, 4, 0, deadline(&bench)).await.unwrap();
}

/// A listing caches the merged record of a key, and the next listing merges newer writes into it. No sibling may be lost that
/// way.
#[tokio::test]
async fn consecutive_listings_keep_all_siblings() {
    let bench = Bench::new();
    let mut expected = Record::empty(Conflict::Siblings);
    for writer in 10..16 {
        let other = Bench::new();
        other.replica.begin_incarnation(Incarnation(writer));
        let written = other.write(&key("k"), CellBody::Value("v".into()), blind(&key("k"))).await;
        expected.join(&Record::decode(written.bytes.clone()).unwrap());
        // Alternate between sending a record with all siblings so far and a record with only the new one.
        let sent = if writer % 2 == 0 { expected.encode() } else { written.bytes };
        let since = bench.replica.sequence();
        bench.replica.apply(key("k"), sent).await.unwrap();
        assert_eq!(changed(&bench, since).await.0, ["k"]);
        let stored = bench.replica.inner.engine.get(key("k").as_bytes()).unwrap();
        assert_eq!(stored, Some(expected.encode()));
    }
}

#[tokio::test]
async fn a_small_keyspace_is_listed_in_one_page_once_it_is_indexed() {
    let (bench, mut batch) = (Bench::new(), Batch::new());
    put(&bench, "old").await;
    let since = bench.replica.sequence();
    let names = ["a", "b", "c", "d", "e"];
    for name in names {
        put(&bench, name).await;
    }
    for number in 0..1_000_u32 {
        batch.put(StoredKey::new(KeyspaceId(2), &number.to_le_bytes()).as_bytes(), b"");
    }
    bench.replica.inner.engine.write(batch).unwrap();
    let first_page =
        |prefix| bench.replica.changed_keys(selection(prefix), since, 6, deadline(&bench));
    assert!(first_page("").await.unwrap().next.is_some());
    assert_eq!(changed(&bench, since).await.0, names);

    assert_eq!(bench.replica.index_page(Partition(0), None).unwrap().1, None);
    for (prefix, count) in [("", 5), ("c", 1), ("old", 0)] {
        let page = first_page(prefix).await.unwrap();
        assert_eq!((page.entries.len(), page.next), (count, None));
    }
    assert_eq!(changed(&bench, since).await.0, names);
}
