//! Readers of large values wait for memory, and one that stops reading holds only its share.

use atoll_client::{Level, Role};
use atoll_protocol::ids::Epoch;
use atoll_protocol::wire::{self, Envelope, GetRequest, Reply, Request};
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
    let cluster = Cluster::single().await;
    cluster.cli().ok(&["keyspace", "create", "big", "--record-bytes-max", "1MiB"]).await;
    let (port, big) = (admin_port(&cluster.cli(), 0).await, cluster.client().await.keyspace("big"));
    big.set("k", vec![7; VALUE_BYTES]).await.unwrap();

    let paths = cluster.profile().credentials(Role::Client).unwrap();
    let (_endpoint, stalled) =
        raw::connect(cluster.members[0].address, &paths, Alpn::Client).await.unwrap();
    for request in 0..READS {
        let get = GetRequest {
            keyspace: name("big"),
            key: "k".into(),
            level: Level::One,
            at_least: None,
        };
        let envelope = Envelope { request, epoch: Epoch(1), budget: Some(2 * PATIENCE) };
        stalled.send(wire::to_frame(&Request::Get(get), Bytes::new(), envelope).unwrap()).unwrap();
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
        assert!(matches!(reply, Reply::Get { .. }), "{reply:?}");
    }
    wait_until("atoll_memory_reads_bytes", |bytes| bytes == 0.0).await;
}
