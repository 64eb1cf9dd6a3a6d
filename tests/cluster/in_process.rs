//! A client in the node's own process passes the same checks as a QUIC client.

use atoll_client::{Client, ErrorKind, Level};
use atoll_node::cluster::net::FaultPolicy;
use atoll_node::healing::data_dir::Founding;
use atoll_node::runtime::env::RealEnv;
use atoll_node::server::config::ConfigFile;
use atoll_node::server::node::{LocalConnector, Node, NodeOptions, Purpose, Wan};
use atoll_protocol::identity::Role;
use futures_util::future::{join_all, try_join_all};

use crate::harness::{Cluster, PATIENCE, Seats, connected, name};

/// A cluster of two nodes, the first of which runs in this process.
async fn start() -> (Cluster, Node) {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 2)], &[]).await;
    assert!(cluster.stop(0).await.success());
    let config = ConfigFile::load(&cluster.config("eu-0")).unwrap();
    let options =
        NodeOptions { faults: FaultPolicy::Refused, wan: Wan::Real, purpose: Purpose::Production };
    let node = options
        .start(RealEnv::create(), &config.node, config.network, Founding::Allowed)
        .await
        .unwrap();
    connected(&cluster.profile(), &["eu-0", "eu-1"]).await;
    (cluster, node)
}

async fn connect(node: &LocalConnector, client: &str) -> Result<Client, atoll_client::Error> {
    let caller = Role::Client { name: name(client) };
    atoll_gateway::local::connect(node, caller, Client::builder().deadline(PATIENCE)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn grants_and_limits_apply_to_the_caller() {
    let (cluster, node) = start().await;
    // With one replica, half of the keys are on the other node.
    for command in ["create carts --rf eu=1", "grant carts shop write", "grant carts audit read"] {
        cluster.cli().ok(&format!("keyspace {command}").split(' ').collect::<Vec<_>>()).await;
    }
    let connector = node.local_connector();
    let carts = async |client| connect(&connector, client).await.unwrap().keyspace("carts");
    let (shop, audit, guest) = (carts("shop").await, carts("audit").await, carts("guest").await);
    for key in (0..32).map(|number| number.to_string()) {
        shop.set(&key, key.clone()).await.unwrap();
        assert_eq!(audit.get(&key).await.unwrap().bytes().unwrap(), &key);
    }
    assert_eq!(audit.set("0", "x").await.unwrap_err().kind(), ErrorKind::Denied);
    assert_eq!(guest.get("0").await.unwrap_err().kind(), ErrorKind::Invalid);
    assert_eq!(shop.put("0", vec![0; 512 * 1024]).await.unwrap_err().kind(), ErrorKind::Invalid);

    // More requests than the link has slots.
    let open = connect(&connector, "shop").await.unwrap().keyspace("default");
    let burst = (0..10_000).map(async |_| open.get("absent").level(Level::One).await);
    assert!(try_join_all(burst).await.unwrap().iter().all(|versions| versions.is_none()));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_stopping_node_leaves_no_write_with_an_unknown_outcome() {
    let (_cluster, node) = start().await;
    let connector = node.local_connector();
    let keyspace = connect(&connector, "shop").await.unwrap().keyspace("default");
    keyspace.put("first", "value").await.unwrap();
    let write_until_refused = async |writer| {
        for number in 0..100_000 {
            if let Err(error) = keyspace.put(format!("{writer}/{number}"), "value").await {
                return error;
            }
        }
        panic!("the node does not stop");
    };
    let (errors, stopped) = tokio::join!(join_all((0..8).map(write_until_refused)), node.stop());
    stopped.unwrap();
    assert!(errors.iter().all(|error| !error.may_have_applied()), "{errors:?}");
    assert_eq!(connect(&connector, "shop").await.unwrap_err().kind(), ErrorKind::Unreachable);
}
