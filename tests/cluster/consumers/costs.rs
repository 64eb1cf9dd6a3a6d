//! What a feed repeats, examines and takes from writers, in counts.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_client::{Feed, Keyspace, Level};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};

use super::{THREE_NODES, healthy, join};
use crate::harness::{DevCluster, PATIENCE, Seats, counter, until};

const KEYS: usize = 2_000;

const TWO_DATACENTERS: &str = r#"
cluster = "reef"
partitions = 16
dc = [{ name = "eu" }, { name = "us" }]
node = [{ id = "eu-1", dc = "eu", rack = "a" }, { id = "eu-2", dc = "eu", rack = "b" }, { id = "us-1", dc = "us", rack = "a" }]
"#;

/// The result of one pass.
#[derive(Default)]
struct Pass {
    keys: BTreeSet<Bytes>,
    examined: u64,
}

async fn pass(feed: &mut Feed) -> Pass {
    let mut pass = Pass::default();
    loop {
        let page = feed.next_page().await.unwrap();
        pass.keys.extend(page.states().iter().map(|state| state.key().clone()));
        pass.examined += page.examined();
        if page.mark().is_some() {
            return pass;
        }
    }
}

/// Writes the first `count` keys to all replicas, and returns them.
async fn write(keyspace: &Keyspace, count: usize) -> BTreeSet<Bytes> {
    let keys: BTreeSet<Bytes> = (0..count).map(|number| format!("key-{number}").into()).collect();
    stream::iter(&keys)
        .for_each_concurrent(64, async |key| {
            drop(keyspace.put(key, "value").level(Level::All).await.unwrap())
        })
        .await;
    keys
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_join_repeats_at_most_one_percent_of_the_keys() {
    let cluster = DevCluster::start(Seats::all().await, THREE_NODES, &[]).await;
    healthy(&cluster.cli()).await;
    let keyspace = cluster.client("eu").await.keyspace("default");
    let written: BTreeSet<Bytes> = write(&keyspace, KEYS).await;
    let mut live = keyspace.changes().from_start().wait(Duration::from_millis(200));
    assert_eq!(pass(&mut live).await.keys, written);
    let mut paused = keyspace
        .changes()
        .after(live.next_page().await.unwrap().cursor().clone())
        .wait(Duration::ZERO);

    let cli = cluster.cli();
    let mut repeated: usize = 0;
    let follow = async {
        loop {
            repeated += live.next_page().await.unwrap().states().len();
        }
    };
    tokio::select! {
        () = join(&cli) => {}
        () = follow => {}
    }
    repeated += pass(&mut live).await.keys.len();
    assert!(repeated <= KEYS / 100, "{repeated} repeats during the join");
    let after: Pass = pass(&mut paused).await;
    assert!(after.examined > KEYS as u64 / 10, "the new node lists its keys");
    assert!(after.keys.len() <= KEYS / 100, "{} repeats after the join", after.keys.len());
    eprintln!("repeats: {repeated} during and {} after the join", after.keys.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn catching_up_on_one_percent_examines_at_most_ten() {
    let cluster = DevCluster::start(Seats::all().await, THREE_NODES, &[]).await;
    healthy(&cluster.cli()).await;
    write(&cluster.client("eu").await.keyspace("default"), KEYS).await;
    // Each restart flushes the memtables, and empties the ring of recent keys.
    let cluster: DevCluster = cluster.start_again().await;
    healthy(&cluster.cli()).await;
    let client = cluster.client("eu").await;
    // Level 0 is compacted as a whole, which would mix these keys with the later changes.
    until("level 0 is empty", async || {
        let reports = client.storage().await.unwrap();
        let mut nodes = reports.iter().map(|report| report.told.as_ref());
        let is_empty = nodes.all(|told| told.is_ok_and(|status| status.levels[0].files == 0));
        if is_empty { Ok(()) } else { Err(format!("{reports:?}")) }
    })
    .await;
    let keyspace = client.keyspace("default");
    let start = keyspace.changes().level(Level::All).next_page().await.unwrap();
    let changed: BTreeSet<Bytes> = write(&keyspace, KEYS / 100).await;

    let check = async |cluster: &DevCluster, place: &str| {
        healthy(&cluster.cli()).await;
        let keyspace = cluster.client("eu").await.keyspace("default");
        let Pass { keys, examined } =
            pass(&mut keyspace.changes().level(Level::All).after(start.cursor().clone())).await;
        assert_eq!(keys, changed);
        eprintln!("examined {examined} of {KEYS} keys in {place}");
        assert!((changed.len() as u64..=KEYS as u64 / 10).contains(&examined));
    };
    check(&cluster, "memtables").await;
    check(&cluster.start_again().await, "tables").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_remote_consumer_adds_at_most_five_prepares_per_hundred_writes() {
    const WRITES: u64 = 300;
    let cluster = DevCluster::start(Seats::all().await, TWO_DATACENTERS, &[]).await;
    healthy(&cluster.cli()).await;
    cluster.cli().ok(&["keyspace", "create", "counters", "--conflict", "serial"]).await;
    cluster.cli().ok(&["fault", "delay", "10ms", "eu", "us"]).await;
    let writer = cluster.client("eu").await;
    // Each key's first write needs a prepare, and its other writes need none unless a reader takes the term.
    let prepares = async |prefix: &str| {
        let before = counter(&writer, "serial_prepares").await;
        for number in 0..WRITES {
            writer.keyspace("counters").add(format!("{prefix}-{}", number / 10), 1).await.unwrap();
        }
        counter(&writer, "serial_prepares").await - before
    };
    let alone = prepares("alone").await;

    let mut feed = cluster.client("us").await.keyspace("counters").changes().prefix("followed");
    feed.next_page().await.unwrap();
    let consume = async {
        let mut finished: BTreeSet<Bytes> = BTreeSet::new();
        while (finished.len() as u64) < WRITES / 10 {
            let page = feed.next_page().await.unwrap();
            let last = page
                .states()
                .iter()
                .filter(|state| state.versions().bytes().is_some_and(|value| value == "10"));
            finished.extend(last.map(|state| state.key().clone()));
        }
    };
    let (followed, consumed) =
        tokio::join!(prepares("followed"), tokio::time::timeout(PATIENCE, consume));
    consumed.expect("the consumer gets the last value of every counter");
    eprintln!("prepares for {WRITES} writes: {alone} alone, {followed} with a consumer");
    assert!(followed <= alone + WRITES / 20);
}
