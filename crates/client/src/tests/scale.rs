//! Many seeds, many connections and large placement tables.

use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, Epoch};
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::TopologyFile;

use super::fake::{Act, FakeCluster, nowhere, up};
use super::{PATIENCE, is_get, within};
use crate::placement::{MISSES_MAX, Tables};
use crate::runtime;

#[tokio::test]
async fn one_live_seed_among_silent_ones_is_enough() {
    let cluster = FakeCluster::three();
    let silent = [(); 11].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    let live = cluster.endpoints["n1"].local_addr().unwrap();
    let seeds = silent.iter().map(|socket| socket.local_addr().unwrap()).chain([live]);
    within(cluster.builder().seeds(seeds.map(|seed| seed.to_string())).connect()).await.unwrap();
}

#[tokio::test]
async fn an_error_abbreviates_a_long_list_of_seeds() {
    let cluster = FakeCluster::new(&[up("eu", "n1")], 1);
    let error = within(cluster.builder().seeds((1..=40).map(nowhere)).connect()).await.unwrap_err();
    assert!(error.to_string().contains("; and 25 more"), "{error}");
}

#[tokio::test]
async fn idle_connections_close_and_reopen_and_busy_ones_stay() {
    let nodes = ["n1", "n2", "n3", "n4", "n5", "n6"].map(|node| up("eu", node));
    let cluster = FakeCluster::new(&nodes, 1);
    let builder = cluster.builder().deadline(PATIENCE).attempt_timeout(PATIENCE);
    let client = within(builder.connect()).await.unwrap();
    let (dispatcher, keys) = (client.dispatcher(), client.keyspace("default"));
    let get_all = || {
        futures_util::future::try_join_all(
            (0..60).map(|key| keys.get(format!("k{key}")).into_future()),
        )
    };
    let open_after = |time| {
        dispatcher.close_idle_links(runtime::now() + time, 3);
        dispatcher.snapshot().peers().iter().filter_map(|peer| peer.open_link()).count()
    };
    let long = Duration::from_secs(90);
    get_all().await.unwrap();
    assert_eq!(open_after(Duration::ZERO), 6);
    assert_eq!(open_after(long), 3);
    within(cluster.shared.ended.subscribe().wait_for(|ended| *ended >= 3)).await.unwrap();

    *cluster.shared.otherwise.lock() = Act::Silence;
    let check = async {
        cluster.arrived(120, is_get).await;
        assert_eq!(open_after(long), 6);
    };
    tokio::select! {
        result = get_all() => panic!("{result:?}"),
        () = within(check) => {}
    }
    assert_eq!(client.counters().retries, 0);
}

#[tokio::test]
async fn a_large_table_is_computed_on_demand_and_survives_a_new_epoch() {
    let node = |n| format!("{{ id = 'n{n}', dc = 'eu', rack = 'a', address = 'n{n}:1' }},");
    let nodes = String::from_iter((0..130).map(node));
    let file = format!(
        "cluster = 'c'\ndc = [{{ name = 'eu', replication_factor = 1 }}]\nnode = [{nodes}]"
    );
    let topology = TopologyFile::read(&file).unwrap();
    let keyspaces = KeyspaceMap::new(&topology);
    let is_known = |tables: &Tables| !tables.replicas(Partition(0), DcIndex(0), 1).is_empty();
    let tables = Tables::new(Arc::new(topology.clone()), &keyspaces, None);
    assert!((0..MISSES_MAX).all(|_| !is_known(&tables)));
    within(async {
        while !is_known(&tables) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert!(is_known(&Tables::new(
        Arc::new(topology.at_epoch(Epoch(2))),
        &keyspaces,
        Some(&tables)
    )));
}
