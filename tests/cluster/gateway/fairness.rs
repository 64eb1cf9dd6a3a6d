//! A client that floods, leaks connections and stalls its reads causes no failure for another one.

use futures_util::future::{join, join_all};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::{CACHES, Gateway, atoll, command, listener};
use crate::harness::{Cluster, until};

const KEYS: &str = "/v1/keyspaces/app/keys";
const CONNECTIONS_MAX: usize = 16;
const VALUE_BYTES: usize = 900_000;

/// A node with database 0, which has the keys `large` and `small`, and the light and the noisy client.
async fn shared_node() -> (Cluster, Gateway, Gateway) {
    let mut cluster = Cluster::single().await;
    let settings = format!(
        "{CACHES}memcached_client = 'noisy'\nidle_timeout = '1h'\nconnections_max = {CONNECTIONS_MAX}"
    );
    let light = Gateway::enable(&mut cluster, &settings).await;
    let noisy = light.login(&cluster.cli(), "noisy").await;
    // With concurrent pipelines, one connection can have the most requests in flight.
    atoll(&cluster.cli(), "redis create 0 app --available --pipelines concurrent").await;
    light.send(&format!("PUT {KEYS}/large"), vec![b'x'; VALUE_BYTES]).await.is(204);
    light.send(&format!("PUT {KEYS}/small"), "v").await.is(204);
    (cluster, light, noisy)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_light_http_client_has_no_failure_beside_a_noisy_one() {
    let (_cluster, light, noisy) = shared_node().await;
    let large = format!("{KEYS}/large");
    let get_small = format!("GET {KEYS}/small");
    let mut pooled = light.connect().await;
    light.send_on(&mut pooled, &get_small, b"").await.is(200);

    let mut leaked = Vec::new();
    for _ in 0..3 * CONNECTIONS_MAX {
        let mut stream = noisy.connect().await;
        noisy.send_on(&mut stream, &get_small, b"").await.is(200);
        leaked.push(stream);
    }
    let mut connections = JoinSet::new();
    let mut open = async || {
        let (client, connection) = h2::client::handshake(noisy.connect().await).await.unwrap();
        connections.spawn(connection);
        client
    };
    // No body is read, so the responses stay in the gateway's buffers.
    let mut stalled = open().await;
    let mut unread = Vec::new();
    while unread.last().is_none_or(|last: &hyper::Response<_>| last.status() == 200) {
        assert!(unread.len() < 200, "the buffers are bounded");
        unread
            .push(stalled.send_request(noisy.http2("GET", &large), true).unwrap().0.await.unwrap());
    }
    let flooding = open().await;
    let flood = async |_| {
        let mut client = flooding.clone().ready().await.unwrap();
        let request = noisy.http2("GET", &format!("{KEYS}/small"));
        client.send_request(request, true).unwrap().0.await.unwrap().into_body().data().await;
    };
    for _ in 0..5 {
        let requests = async {
            light
                .send_on(&mut pooled, &format!("PUT {large}"), &vec![b'y'; VALUE_BYTES])
                .await
                .is(204);
            assert_eq!(light.get(&large).await.is(200).body.len(), VALUE_BYTES);
        };
        join(join_all((0..200).map(flood)), requests).await;
    }
    noisy.get(&large).await.refused(503, "overloaded");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_light_redis_client_has_no_failure_beside_a_noisy_one() {
    let (cluster, light, noisy) = shared_node().await;
    let address = listener(&cluster, "redis").await;
    let mut pooled = light.redis(&address).await.unwrap();
    let mut leaked = Vec::new();
    for _ in 0..3 * CONNECTIONS_MAX {
        leaked.push(noisy.redis(&address).await.unwrap());
    }
    // Connections with unread replies are busy, and replace the idle ones.
    let flood = format!("MGET{}\r\nPING\r\n", " large".repeat(3)).repeat(500);
    for count in 1..=2 * CONNECTIONS_MAX {
        match noisy.redis(&address).await {
            Ok(mut stream) => {
                drop(stream.write_all(flood.as_bytes()).await);
                leaked.push(stream);
            }
            Err(refusal) => assert_eq!(refusal, "-ERR max number of clients reached"),
        }
        assert_eq!(command(&mut pooled, &format!("SET key{count} v")).await, "+OK");
    }
    for _ in 0..CONNECTIONS_MAX / 4 {
        let mut stream = light.redis(&address).await.unwrap();
        assert_eq!(command(&mut stream, "GET large").await, format!("${VALUE_BYTES}"));
        leaked.push(stream);
    }
    assert_eq!(command(&mut pooled, "STRLEN small").await, ":1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn pipelines_that_wait_for_a_rate_limit_lock_no_other_client_out() {
    let (cluster, light, noisy) = shared_node().await;
    atoll(&cluster.cli(), "client limit noisy 1").await;
    until("the limit applies", async || {
        let response = noisy.get(&format!("{KEYS}/small?timeout=100ms")).await;
        if response.status == 429 { Ok(()) } else { Err(response.head) }
    })
    .await;
    let address = listener(&cluster, "redis").await;
    let gets = noisy.head(&format!("GET {KEYS}/small")).repeat(16);
    let mut leaked = Vec::new();
    for _ in 0..3 * CONNECTIONS_MAX {
        // The gateways may refuse or close the noisy client's connections.
        let mut http = noisy.connect().await;
        drop(http.write_all(gets.as_bytes()).await);
        leaked.push(http);
        if let Ok(mut redis) = noisy.redis(&address).await {
            drop(redis.write_all("GET small\r\n".repeat(16).as_bytes()).await);
            leaked.push(redis);
        }

        light.get(&format!("{KEYS}/small")).await.is(200);
        let mut redis = light.redis(&address).await.unwrap();
        assert_eq!(command(&mut redis, "STRLEN small").await, ":1");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rate_limit_is_a_retryable_error_in_each_protocol() {
    let (cluster, light, noisy) = shared_node().await;
    atoll(&cluster.cli(), "client limit noisy 1").await;
    let put = format!("PUT {KEYS}/small");
    let answer = async |status: u16| {
        until("HTTP has the status", async || {
            // With a longer timeout, the gateway would wait for the limit.
            let response = noisy.send(&format!("{put}?timeout=1s"), "v").await;
            if response.status == status { Ok(response) } else { Err(response.head) }
        })
        .await
    };
    assert_ne!(answer(429).await.refused(429, "rate-limited").header("retry-after"), "");
    light.send(&put, "v").await.is(204);
    answer(204).await;

    let redis = noisy.redis(&listener(&cluster, "redis").await).await.unwrap();
    let memcached = TcpStream::connect(listener(&cluster, "memcached").await).await.unwrap();
    for (mut stream, request, replies) in [
        (redis, "STRLEN small", ["-TRYAGAIN", ":1"]),
        (memcached, "set k 0 0 1\r\nv", ["SERVER_ERROR TRYAGAIN", "STORED"]),
    ] {
        for expected in replies {
            until(expected, async || {
                let reply = command(&mut stream, request).await;
                assert!(replies.iter().any(|start| reply.starts_with(start)), "{reply}");
                if reply.starts_with(expected) { Ok(()) } else { Err(reply) }
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_command_with_more_keys_than_the_rate_limit_completes() {
    let (cluster, _, noisy) = shared_node().await;
    atoll(&cluster.cli(), "client limit noisy 20").await;
    let mut redis = noisy.redis(&listener(&cluster, "redis").await).await.unwrap();
    let missing = String::from_iter((0..24).map(|key| format!(" key{key}")));
    assert_eq!(command(&mut redis, &format!("EXISTS{missing} small")).await, ":1");
    assert_eq!(command(&mut redis, "FLUSHDB").await, "+OK");
}
