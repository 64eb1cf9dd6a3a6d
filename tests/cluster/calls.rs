//! Administrative calls, and the keyspace settings that they carry.

use atoll_client::Role;
use atoll_client::admin::{AlterKeyspace, Change, KeyspaceEdit, RejectionReason};

use crate::grants::{run, shop};
use crate::harness::{Cluster, Seats, connect, name, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_setting_reaches_a_node_that_was_down_and_survives_its_restart() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = cluster.cli();
    until("the nodes have exchanged their features", async || {
        let builds = cluster.client().await.builds().await.unwrap();
        assert!(builds.values().all(|build| build.version == env!("CARGO_PKG_VERSION")));
        (builds.len() == 3).then_some(()).ok_or(format!("{builds:?}"))
    })
    .await;
    run(&cli, "keyspace create carts --conflict serial --comment first").await.expect_code(0);
    cluster.stop(2).await;
    run(&cli, "keyspace alter carts --comment second --ttl 1h").await.expect_code(0);
    cluster.restart(2).await;

    let address = cluster.members[2].address.to_string();
    let returned = cluster.cli_with(|profile| profile.seeds = vec![address]);
    let has_both = async || {
        let carts = run(&returned, "keyspace show carts -o json").await.expect_code(0).json();
        let has_both = carts["comment"] == "second" && carts["ttl_seconds"] == 3_600;
        has_both.then_some(()).ok_or(carts.to_string())
    };
    until("the node has both changes", &has_both).await;
    for node in 0..3 {
        cluster.stop(node).await;
    }
    cluster.restart(2).await;
    has_both().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_need_a_grant_and_an_invalid_one_changes_nothing() {
    let cluster = Cluster::single().await;
    let admin = cluster.cli();
    let shop = shop(&cluster);
    let long = "x".repeat(257);
    let refused = run(&admin, &format!("keyspace create carts --comment {long}")).await;
    refused.expect_code(2).expect_words(&["257 bytes", "256"]);
    let created = run(&admin, "keyspace create carts --comment first").await.expect_code(0);
    assert!(created.text().contains("comment: \"first\""));
    run(&admin, &format!("keyspace alter carts --ttl 1h --comment {long}")).await.expect_code(2);
    run(&admin, "keyspace alter carts").await.expect_code(2).expect_words(&["--ttl"]);
    run(&shop, "keyspace alter carts --comment mine").await.expect_code(7);
    let carts = &run(&shop, "keyspace list -o json").await.json()[0];
    assert!(carts["comment"] == "first" && carts["ttl_seconds"].is_null(), "{carts}");

    run(&admin, "keyspace grant carts shop administer").await.expect_code(0);
    let cleared = run(&shop, "keyspace alter carts --comment= -o json").await.expect_code(0);
    assert_eq!(cleared.json().get("comment"), None);
    run(&shop, "keyspace alter carts --comment mine --rf eu=1").await.expect_code(7);
    let other = connect(&cluster.profile(), Role::Client).await;
    assert_eq!(other.keyspace_settings().await.unwrap().len(), 1, "only `default`");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_for_an_earlier_epoch_is_rejected() {
    let cluster = Cluster::single().await;
    let client = connect(&cluster.profile(), Role::Admin).await;
    let planned = client.topology().await.unwrap().epoch();
    let mut between = AlterKeyspace::new(name("default"), Default::default());
    between.settings.record_bytes_max = Some(100);
    client.alter_keyspace(&between).await.unwrap();

    let edits = vec![KeyspaceEdit::RecordBytesMax(200)];
    let change = Change::Keyspace { keyspace: name("default"), edits, factors: Vec::new() };
    let error = client.change_at(planned, change.clone()).await.unwrap_err();
    let atoll_client::Error::Rejected(rejection) = error else { panic!("{error}") };
    assert_eq!(rejection.reason, RejectionReason::StalePlan);
    assert_eq!(client.keyspaces().await.unwrap()[0].record_bytes_max, 100);

    client.change_at(client.topology().await.unwrap().epoch(), change).await.unwrap();
    assert_eq!(client.keyspaces().await.unwrap()[0].record_bytes_max, 200);
}
