//! Nodes of large machines: they have a stripe for each thread, and several sockets.

use atoll_client::Level;

use crate::harness::{Cluster, Seats, until};

/// Enough that most stripes are likely to have some.
const KEYS: usize = 100;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nodes_with_many_threads_serve_and_find_each_other_after_a_kill() {
    let mut cluster = Cluster::start(Seats::all().await, &[("eu", 3)], &["--workers", "63"]).await;
    let keyspace = cluster.client().await.keyspace("default");
    let keys = || (0..KEYS).map(|number| format!("key-{number}"));
    for key in keys() {
        until("a put reaches all replicas", async || {
            let put = keyspace.put(key.clone(), key.clone()).level(Level::All);
            put.await.map_err(|error| error.to_string())
        })
        .await;
    }
    cluster.kill(0);
    cluster.restart(0).await;
    cluster.connected().await;
    for key in keys() {
        let found = until("all replicas answer a get", async || {
            keyspace.get(key.clone()).level(Level::All).await.map_err(|error| error.to_string())
        })
        .await;
        let [value] = found.values() else { panic!("{key}: {found:?}") };
        assert_eq!(value.bytes(), key.as_bytes());
    }
}
