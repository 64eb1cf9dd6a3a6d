//! Feeds beside many writers, and many watches on one client.

use std::collections::BTreeMap;

use atoll_client::Feed;
use futures_util::future::{join, join_all};
use futures_util::stream::{self, StreamExt};
use tokio::time::timeout;

use super::{create, pass, values};
use crate::harness::{Cluster, PATIENCE, Seats};

const WRITERS: usize = 64;
const KEYS_PER_WRITER: usize = 4;
const ROUNDS: usize = 10;
const WATCHES: usize = 100;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_consumer_beside_many_writers_gets_the_last_value_of_every_key() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let keys = create(&cluster, &cluster.client().await, "siblings").await;
    let mut feed = cluster.client().await.keyspace("siblings").changes();
    assert!(pass(&mut feed).await.is_empty());

    let write = async |writer: usize| {
        for round in 1..=ROUNDS {
            for key in 0..KEYS_PER_WRITER {
                keys.set(format!("{writer}/{key}"), round.to_string()).await.unwrap();
            }
        }
    };
    let follow = async {
        let (mut seen, last) = (BTreeMap::new(), ROUNDS.to_string());
        while seen.values().filter(|found| values(found) == [&last]).count()
            < WRITERS * KEYS_PER_WRITER
        {
            let page = feed.next_page().await.unwrap();
            seen.extend(page.states().iter().map(|state| state.clone().into_parts()));
        }
    };
    let writers = join_all((0..WRITERS).map(write));
    timeout(PATIENCE, join(writers, follow)).await.expect("the consumer catches up");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_of_many_watches_waits_for_its_own_key() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let keys = create(&cluster, &cluster.client().await, "siblings").await;
    let followed = cluster.client().await.keyspace("siblings");
    let open = async |number: usize| {
        let mut watch = followed.watch(number.to_string());
        assert!(pass(&mut watch).await.is_empty());
        (number, watch)
    };
    let watches: Vec<_> = stream::iter(0..WATCHES).map(open).buffered(WRITERS).collect().await;

    let wait = async |(number, mut watch): (usize, Feed)| {
        let mut states = Vec::new();
        while states.is_empty() {
            states = watch.next_page().await.unwrap().into_states();
        }
        let found: Vec<_> = states.iter().flat_map(|state| values(state.versions())).collect();
        assert_eq!(found, [format!("value {number}")]);
    };
    let write = async {
        keys.set("unwatched", "value").await.unwrap();
        let set = async |number: usize| {
            keys.set(number.to_string(), format!("value {number}")).await.unwrap();
        };
        stream::iter(0..WATCHES).for_each_concurrent(WRITERS, set).await;
    };
    let waiting = join_all(watches.into_iter().map(wait));
    timeout(PATIENCE, join(waiting, write)).await.expect("every watch gets its value");
}
