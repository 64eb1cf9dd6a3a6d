//! Readers of large values wait for memory, and one that stops reading holds only its share.

use atoll_client::{Level, Role};
use atoll_protocol::ids::Epoch;
use atoll_protocol::patch::Patch;
use atoll_protocol::serial::{Action, Change, Outcome, Precondition};
use atoll_protocol::wire::{
    self, Envelope, GetRequest, Reply, Request, SerialReply, SerialRequest,
};
use atoll_quic::Alpn;
use bytes::Bytes;
use futures_util::future::try_join_all;

use crate::harness::{Cluster, PATIENCE, admin_port, http, name, raw, until};

const VALUE_BYTES: usize = 900 << 10;

/// More than the buffers of both ends of a connection hold.
const READS: u64 = 200;

async fn gauge(port: &str, name: &str) -> f64 {
    let (_, text) = http(port, "GET /metrics").await;
    let line = text.lines().find(|line| line.starts_with(name)).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_stalled_reader_holds_its_share_and_no_read_fails() {
    let get =
        GetRequest { keyspace: name("big"), key: "k".into(), level: Level::One, at_least: None };
    stall(&Request::Get(get), Bytes::new(), |reply| matches!(reply, Reply::Get { .. })).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_replies_of_patches_hold_no_more_than_those_of_gets() {
    let patch = Patch::json("{}").unwrap();
    let request = SerialRequest {
        keyspace: name("big"),
        key: "k".into(),
        level: Level::Quorum,
        change: Change { condition: Precondition::Always, action: Action::from(&patch) },
        trace: None,
    };
    let is_applied = |reply: &Reply| {
        matches!(reply, Reply::Serial(SerialReply { outcome: Outcome::Applied(_), .. }))
    };
    stall(&Request::Serial(request), patch.text().clone(), is_applied).await;
}

/// Sends many copies of `request`, whose replies have a large value, and reads these only at the end.
async fn stall(request: &Request, payload: Bytes, is_expected: fn(&Reply) -> bool) {
    let cluster = Cluster::single().await;
    cluster.cli().ok(&["keyspace", "create", "big", "--record-bytes-max", "1MiB"]).await;
    let (port, big) = (admin_port(&cluster.cli(), 0).await, cluster.client().await.keyspace("big"));
    big.set("k", format!(r#"{{"a":"{}"}}"#, "7".repeat(VALUE_BYTES - 8))).await.unwrap();

    let paths = cluster.profile().credentials(Role::Client).unwrap();
    let (_endpoint, stalled) =
        raw::connect(cluster.members[0].address, &paths, Alpn::Client).await.unwrap();
    for number in 0..READS {
        let envelope = Envelope { request: number, epoch: Epoch(1), budget: Some(2 * PATIENCE) };
        stalled.send(wire::to_frame(request, payload.clone(), envelope).unwrap()).unwrap();
    }
    let wait_until = async |name, holds: fn(f64) -> bool| {
        let check = async || holds(gauge(&port, name).await).then_some(()).ok_or_else(String::new);
        until(name, check).await;
    };
    wait_until("atoll_memory_waiting_reads", |reads| reads > 0.0).await;
    assert!(gauge(&port, "atoll_memory_reads_bytes").await < 18e6);

    let found = try_join_all((0..64).map(|_| big.get("k").into_future())).await.unwrap();
    assert!(found.iter().all(|found| found.bytes().unwrap().len() == VALUE_BYTES));
    assert_eq!(big.scan().page().await.unwrap().items().len(), 1);
    assert!(gauge(&port, "atoll_memory_waiting_reads").await > 0.0, "it is still stalled");

    for _ in 0..READS {
        let reply = wire::from_frame::<Reply>(&stalled.recv().await.unwrap()).unwrap();
        assert!(is_expected(&reply), "{reply:?}");
    }
    wait_until("atoll_memory_reads_bytes", |bytes| bytes == 0.0).await;
}
