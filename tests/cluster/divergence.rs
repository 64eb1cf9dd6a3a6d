//! A replica whose purge frontier covers records that it never received, which release `4bece52` could produce.

use atoll_client::{Client, Level};
use atoll_node::store::meta::Meta;
use atoll_protocol::ids::DEFAULT_KEYSPACE_ID;
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::token::Token;
use atoll_protocol::wire::ReplicaState;

use crate::harness::{Cluster, Seats, now, until};

const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// The number of replicas, over all keys, that lack their record. Triggers no read repair.
async fn missing_copies(client: &Client) -> usize {
    let mut missing = 0;
    for key in KEYS {
        let replicas = client.explain("default", key).await.unwrap().replicas;
        let states = replicas.iter().map(|replica| &replica.state);
        missing += states.filter(|state| !matches!(state, ReplicaState::Present { .. })).count();
    }
    missing
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn refused_values_are_reported_and_restored_only_on_command() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    assert!(cluster.stop(2).await.success());
    let client = cluster.client().await;
    let keyspace = client.keyspace("default");
    let partitions = client.topology().await.unwrap().partitions();
    keyspace.set("deleted", "value").await.unwrap();
    keyspace.delete("deleted").await.unwrap();
    let mut frontiers = std::collections::BTreeMap::new();
    for key in KEYS {
        keyspace.put(key, "value").await.unwrap();
        let dot = keyspace.get(key).await.unwrap().values()[0].dot();
        let partition = partitions.partition_of(Token::of(DEFAULT_KEYSPACE_ID, key.as_bytes()));
        let frontier = frontiers.entry((DEFAULT_KEYSPACE_ID, partition));
        frontier.or_insert(PurgeFrontier::at(now())).raise(dot.incarnation, dot.counter);
    }
    let meta = Meta::open(&cluster.path("eu-2/meta.redb")).unwrap();
    meta.store_frontiers(&frontiers.into_iter().collect::<Vec<_>>()).unwrap();
    drop(meta);
    cluster.restart(2).await;

    let cli = cluster.cli();
    let status = async || cli.run(&["status", "-o", "json"]).await.text().to_owned();
    until("the difference is reported", async || {
        let status = status().await;
        if status.contains("replicas-differ") { Ok(()) } else { Err(status) }
    })
    .await;
    cli.run(&["status", "--check"]).await.expect_code(8);
    assert_eq!(missing_copies(&client).await, KEYS.len());

    until("all values are restored, and the condition is cleared", async || {
        cli.ok(&["repair", "restore"]).await;
        match (missing_copies(&client).await, status().await) {
            (0, status) if !status.contains("replicas-differ") => Ok(()),
            (missing, status) => Err(format!("{missing} copies are missing: {status}")),
        }
    })
    .await;
    for key in KEYS {
        assert_eq!(keyspace.get(key).level(Level::All).await.unwrap().bytes().unwrap(), "value");
    }
    assert!(keyspace.get("deleted").level(Level::All).await.unwrap().is_none());
}
