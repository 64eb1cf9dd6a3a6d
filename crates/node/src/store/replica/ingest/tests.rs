//! Ingestion concurrent with puts and purges.

use std::time::Duration;

use atoll_protocol::ids::Incarnation;
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::CellBody;
use tokio::sync::mpsc;

use super::*;
use crate::store::replica::ReadSource;
use crate::store::replica::tests::{Bench, KEYSPACE, Step, blind, key};

/// An ingestion of one tombstone from another replica.
async fn foreign_tombstone(bench: &Bench, key: &StoredKey) -> RecordIngest {
    let (other, mut ingest) = (Bench::new(), bench.replica.ingest());
    other.replica.begin_incarnation(Incarnation(8));
    ingest.add(key, other.write(key, CellBody::Tombstone, blind(key)).await.bytes).unwrap();
    ingest
}

#[tokio::test]
async fn ingested_records_are_joined_and_marked() {
    let (bench, key) = (Bench::new(), key("a"));
    let (replica, partition, now) =
        (&bench.replica, key.partition(bench.replica.partitions()), WallTime::from_micros(1));
    bench.put(&key, b"own", blind(&key)).await;
    let marks = || [replica.marks().take(partition), replica.deletions().take(partition, now)];
    marks();
    assert_eq!(replica.commit_ingest(foreign_tombstone(&bench, &key).await).await.unwrap(), 1);
    assert_eq!(replica.read(&key, ReadSource::Disk).unwrap().unwrap().cells().count(), 2);
    assert_eq!(marks(), [[Leaf::of(key.token(), replica.partitions())]; 2]);
}

#[tokio::test]
async fn a_frontier_that_arrives_during_the_transfer_discards_it() {
    let (bench, key) = (Bench::new(), key("a"));
    let ingest = foreign_tombstone(&bench, &key).await;
    let mut frontier = PurgeFrontier::default();
    frontier.raise(Incarnation(8), 1);
    bench
        .replica
        .frontiers()
        .adopt([((KEYSPACE, key.partition(bench.replica.partitions())), frontier)]);
    assert!(bench.replica.commit_ingest(ingest).await.is_err());
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap(), None);
}

#[tokio::test]
async fn a_commit_waits_for_the_stripes() {
    let (bench, key) = (Bench::new(), key("a"));
    let (ingest, (steps, mut events)) = (foreign_tombstone(&bench, &key).await, mpsc::channel(2));
    let busy = bench.replica.pause_stripes().await.unwrap();
    bench.begin_put("a", key.clone(), &steps);
    let mut commit = Box::pin(bench.replica.commit_ingest(ingest));
    // The commit must stay blocked while a stripe is busy, so a slow machine cannot make this assertion fail.
    assert!(tokio::time::timeout(Duration::from_millis(500), &mut commit).await.is_err());
    assert!(events.is_empty(), "a paused stripe mints nothing");
    drop(busy);
    commit.await.unwrap();
    assert_eq!(
        [events.recv().await, events.recv().await],
        [Step::Minted("a", 1), Step::Durable("a")].map(Some)
    );
    assert_eq!(bench.replica.read(&key, ReadSource::Disk).unwrap().unwrap().cells().count(), 2);
}
