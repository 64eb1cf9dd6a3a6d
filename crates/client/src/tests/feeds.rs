//! How long polls are routed, limited and cancelled.

use std::time::Duration;

use atoll_protocol::wire::{Failure, Request};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::dispatch::inflight;
use super::fake::{Act, FakeCluster, up};
use super::{PATIENCE, within};
use crate::link::LONG_POLLS_MAX;
use crate::{Client, DcFailover, ErrorKind, Feed, Level};

fn is_call(request: &Request) -> bool {
    matches!(request, Request::Call(_))
}

fn resumed(client: &Client) -> Feed {
    client.keyspace("default").changes().after("AAAA".parse().unwrap())
}

fn polled_nodes(cluster: &FakeCluster) -> Vec<String> {
    let log = cluster.shared.log.borrow();
    log.iter().filter(|(_, request)| is_call(request)).map(|(node, _)| node.to_string()).collect()
}

#[tokio::test]
async fn a_long_poll_outlasts_timeouts_and_cancelled_calls() {
    let cluster = FakeCluster::three();
    let client = within(cluster.client()).await;
    cluster.script([Act::Silence]);
    let mut feed = resumed(&client).deadline(Duration::from_millis(10));
    tokio::select! {
        biased;
        page = feed.next_page() => panic!("{page:?}"),
        () = cluster.arrived(1, is_call) => {}
    }
    for _ in 0..12 {
        tokio::time::timeout(Duration::from_millis(100), feed.next_page()).await.unwrap_err();
    }
    assert_eq!(polled_nodes(&cluster).len(), 1);
    assert_eq!(client.counters().retries, 0);
    drop(feed);
    cluster
        .arrived(
            1,
            |request| matches!(request, Request::Call(call) if call.method == "feed.cancel"),
        )
        .await;
}

#[tokio::test]
async fn long_polls_leave_room_for_other_requests() {
    let cluster = FakeCluster::new(&[up("eu", "n1")], 1);
    let client = &within(cluster.client()).await;
    cluster.script(vec![Act::Silence; LONG_POLLS_MAX]);
    let mut polls: FuturesUnordered<_> =
        (0..LONG_POLLS_MAX).map(|_| async move { resumed(client).next_page().await }).collect();
    tokio::select! {
        biased;
        page = polls.next() => panic!("{page:?}"),
        () = cluster.arrived(LONG_POLLS_MAX, is_call) => {}
    }
    assert!(inflight(client) <= 1, "only a topology refresh counts as load");
    assert_eq!(resumed(client).next_page().await.unwrap_err().kind(), ErrorKind::Overloaded);
    client.keyspace("default").put("k", "v").deadline(PATIENCE).await.unwrap();
}

#[tokio::test]
async fn a_local_feed_does_not_fail_over() {
    let cluster = FakeCluster::new(&[up("eu", "n1"), up("us", "n2")], 1);
    let builder = cluster
        .builder()
        .dc("eu")
        .dc_failover(DcFailover::Allowed)
        .deadline(PATIENCE)
        .attempt_timeout(PATIENCE);
    let client = within(builder.connect()).await.unwrap();
    *cluster.shared.otherwise.lock() =
        Act::Fail(Failure::Unavailable { level: Level::Quorum, dc: None, needed: 2, alive: 1 });
    resumed(&client).next_page().await.unwrap_err();
    assert_eq!(polled_nodes(&cluster), ["n1"]);
    resumed(&client).level(Level::Quorum).next_page().await.unwrap_err();
    assert_eq!(polled_nodes(&cluster), ["n1", "n1", "n2"]);
}
