//! Keyspaces are altered, counted, dropped, restored and erased.

use atoll_client::Level;
use serde_json::json;

use crate::harness::{Cluster, Seats, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_was_away_brings_no_old_definition_back() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = cluster.cli();
    for name in ["carts", "visits"] {
        cli.ok(&["keyspace", "create", name]).await;
    }
    cli.ok(&["keyspace", "alter", "carts", "--ttl", "2h"]).await;
    cluster.stop(2).await;
    cli.ok(&["keyspace", "alter", "carts", "--ttl", "1h", "--record-bytes-max", "100"]).await;
    cli.ok(&["keyspace", "drop", "visits", "--confirm", "visits"]).await;
    cluster.restart(2).await;
    cluster.connected().await;

    let address = cluster.members[2].address.to_string();
    let returned = cluster.cli_with(|profile| profile.seeds = vec![address]);
    let carts = until("the node that returned has both changes", async || {
        let listed = returned.ok(&["keyspace", "list", "-o", "json"]).await.json();
        match listed.as_array().unwrap().as_slice() {
            [carts, _] => Ok(carts.clone()),
            _ => Err(listed.to_string()),
        }
    });
    assert_eq!(carts.await["ttl_seconds"], 3_600);
    let long = "x".repeat(100);
    let refused = returned.run(&["set", "k", &long, "--keyspace", "carts"]).await;
    refused.expect_code(2).expect_words(&["100"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_keyspace_is_restored_beside_a_new_one_of_its_name() {
    let cluster = Cluster::single().await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    cli.ok(&["keyspace", "create", "carts", "--conflict", "lww"]).await;
    let carts = client.keyspace("carts");
    carts.set("k", "old").await.unwrap();

    let unconfirmed = cli.run(&["keyspace", "drop", "carts"]).await;
    unconfirmed.expect_code(2).expect_words(&["--confirm carts"]);
    cli.run(&["keyspace", "drop", "carts", "--confirm", "cart"]).await.expect_code(2);
    cli.run(&["keyspace", "drop", "default", "--confirm", "default"]).await.expect_code(2);
    let drop = ["keyspace", "drop", "carts", "--confirm", "carts"];
    cli.ok(&drop).await.expect_words(&["atoll keyspace restore carts"]);
    assert!(carts.get("k").await.is_err());
    assert!(cli.ok(&["keyspace", "list", "--dropped"]).await.text().contains("carts"));

    cli.ok(&["keyspace", "create", "carts"]).await;
    assert!(carts.get("k").await.unwrap().is_none());
    for value in ["first", "new"] {
        carts.set("k", value).await.unwrap();
    }
    assert_eq!(carts.get("k").await.unwrap().bytes().unwrap(), "new");

    cli.run(&["keyspace", "restore", "carts"]).await.expect_code(2).expect_words(&["--as NAME"]);
    cli.ok(&["keyspace", "restore", "carts", "--as", "earlier"]).await;
    assert_eq!(cli.ok(&["get", "k", "--keyspace", "earlier", "-o", "raw"]).await.text(), "old");
    let taken = cli.run(&["keyspace", "create", "earlier"]).await;
    taken.expect_code(2).expect_words(&["exists already"]);

    // Erasing never means the keyspace in use.
    let erase = ["keyspace", "erase", "carts", "--confirm", "carts"];
    cli.run(&erase).await.expect_code(2).expect_words(&["no dropped keyspace"]);
    cli.ok(&drop).await;
    cli.ok(&["keyspace", "create", "carts"]).await;
    carts.put("k", "third").await.unwrap();
    cli.ok(&erase).await;
    cli.run(&["keyspace", "restore", "carts", "--as", "second"]).await.expect_code(2);
    assert_eq!(carts.get("k").await.unwrap().bytes().unwrap(), "third");
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_takes_effect_after_a_change_of_the_conflict_mode() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    cli.ok(&["keyspace", "create", "carts", "--conflict", "lww"]).await;
    let client = cluster.client().await;
    cli.ok(&["keyspace", "drop", "carts", "--confirm", "carts"]).await;
    cli.ok(&["keyspace", "create", "carts"]).await;
    cli.ok(&["set", "k", "v", "--keyspace", "carts"]).await;
    let carts = client.keyspace("carts");
    carts.delete("k").await.unwrap();
    assert!(carts.get("k").await.unwrap().is_none());
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_bytes_are_counted_by_keyspace_and_group() {
    let cluster = Cluster::single().await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    cli.ok(&["keyspace", "create", "mail", "--group-by", "/"]).await;
    let mail = client.keyspace("mail");
    for (key, value) in [("a/1", "12345"), ("a/2", ""), ("b/1", "1"), ("b/2", "deleted")] {
        mail.set(key, value).level(Level::All).await.unwrap();
    }
    mail.delete("b/2").await.unwrap();
    let groups =
        json!([{"group": "a", "keys": 2, "bytes": 11}, {"group": "b", "keys": 1, "bytes": 4}]);
    let expected = json!([
        {"keyspace": "default", "keys": 0, "bytes": 0, "counted": 1.0, "largest_groups": []},
        {"keyspace": "mail", "keys": 3, "bytes": 15, "counted": 1.0, "largest_groups": groups},
    ]);
    assert_eq!(cli.ok(&["keyspace", "usage", "-o", "json"]).await.json(), expected);
    client.close().await;
}
