//! Bursts: more requests at once than the queues hold. Each is answered, and no answer says that a node is down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_client::Role;
use atoll_protocol::ids::Epoch;
use atoll_protocol::quorum::Level;
use atoll_protocol::wire::{
    self, Envelope, Failure, GetRequest, PutBody, PutRequest, QuorumKind, Reply, Request,
};
use atoll_quic::{Alpn, Connection};
use bytes::Bytes;

use crate::harness::{Cluster, PATIENCE, Seats, name, raw};

/// More than the outboxes of a connection and of two peers hold together.
const REQUESTS: u64 = 20_000;

/// Time that the nodes may take for each: long, because the test shares its processors.
const BUDGET: Duration = Duration::from_secs(30);

fn key(number: u64) -> Bytes {
    Bytes::from(format!("key-{}", number % 1_000))
}

fn get(number: u64) -> Request {
    let level = [Level::Quorum, Level::One, Level::All][usize::try_from(number % 3).unwrap()];
    Request::Get(GetRequest { keyspace: name("default"), key: key(number), level, at_least: None })
}

fn put(number: u64) -> Request {
    Request::Put(PutRequest {
        keyspace: name("default"),
        key: Bytes::from(format!("new-{number}")),
        level: Level::Quorum,
        context: None,
        body: PutBody::Value,
        ttl: None,
        quorum: QuorumKind::Strict,
        at_least: None,
    })
}

/// Sends so many requests as fast as they go, and counts the replies by what they say; each request has exactly one.
async fn burst(
    connection: &Connection,
    count: u64,
    request: impl Fn(u64) -> Request,
) -> BTreeMap<&'static str, u64> {
    let sending = async {
        for number in 0..count {
            let envelope = Envelope { request: number, epoch: Epoch(1), budget: Some(BUDGET) };
            let request = request(number);
            let value = if matches!(request, Request::Put(_)) { "value" } else { "" };
            let frame = wire::to_frame(&request, Bytes::from_static(value.as_bytes()), envelope);
            connection.send_wait(frame.unwrap()).await.unwrap();
        }
    };
    let receiving = async {
        let mut waiting: BTreeSet<u64> = (0..count).collect();
        let mut said = BTreeMap::new();
        while !waiting.is_empty() {
            let frame = connection.recv().await.expect("the connection lasts");
            assert!(waiting.remove(&frame.request), "a request is answered once");
            let word = match wire::from_frame::<Reply>(&frame).unwrap() {
                Reply::Get { .. } | Reply::Put(_) | Reply::Status(_) => "done",
                Reply::Failed(Failure::Overloaded { retry_after, .. }) => {
                    assert!(!retry_after.is_zero());
                    "overloaded"
                }
                other => panic!("all nodes live and have time: {other:?}"),
            };
            *said.entry(word).or_default() += 1;
        }
        said
    };
    let both = async { tokio::join!(sending, receiving).1 };
    tokio::time::timeout(2 * PATIENCE, both).await.expect("every request is answered")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_request_of_a_burst_is_answered_and_truly() {
    // Four nodes: one in four keys has no replica at the node that is asked.
    let cluster = Cluster::start(Seats::all().await, &[("eu", 4)], &[]).await;
    let address = cluster.members[0].address;
    let paths = cluster.profile().credentials(Role::Client).unwrap();
    let (_endpoint, connection) = raw::connect(address, &paths, Alpn::Client).await.unwrap();
    for request in [get as fn(u64) -> Request, put] {
        let said = burst(&connection, REQUESTS, request).await;
        assert!(said.contains_key("done"), "{said:?}");
    }

    // Each of these is work for every node: few are taken at a time, and an operator's is among them.
    let paths = cluster.profile().credentials(Role::Admin).unwrap();
    let (_endpoint, admin) = raw::connect(address, &paths, Alpn::Client).await.unwrap();
    let status = |_| Request::Status;
    let (applications, operator) =
        tokio::join!(burst(&connection, 2_000, status), burst(&admin, 1, status));
    assert!(applications.contains_key("overloaded"), "{applications:?}");
    assert_eq!(operator.get("done"), Some(&1));
}
