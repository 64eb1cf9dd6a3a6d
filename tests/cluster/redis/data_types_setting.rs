//! Which keyspaces can have data types, and how the command line shows them.

use atoll_client::admin::{AlterKeyspace, KeyspaceSettings};
use atoll_client::{Name, Role};

use super::{atoll, run, single_with_data_types};
use crate::harness::{Cluster, connect};

#[tokio::test(flavor = "multi_thread")]
async fn only_a_new_siblings_keyspace_gets_data_types() {
    let (cluster, _gateways) = single_with_data_types().await;
    let cli = cluster.cli();
    assert!(atoll(&cli, "redis list").await.text().contains("merged"));
    assert!(atoll(&cli, "keyspace show app").await.text().contains("data_types: true"));
    for (line, reason) in [
        ("keyspace create other --data-types --conflict lww", "conflict mode siblings"),
        ("keyspace create other --data-types --conflict serial", "conflict mode siblings"),
        ("redis create 1 default --available --data-types", "not merged"),
        ("redis create 0 app --kind serial", "not serial"),
        ("keyspace create other --kind merged --conflict lww", "--kind"),
        ("redis create 1 other --data-types", "--available"),
    ] {
        run(&cli, line).await.expect_code(2).expect_words(&[reason]);
    }

    let client = connect(&cluster.profile(), Role::Admin).await;
    let alter = async |name: &str, wanted: bool| {
        let mut settings = KeyspaceSettings::default();
        settings.data_types = Some(wanted);
        client.alter_keyspace(&AlterKeyspace::new(Name::new(name).unwrap(), settings)).await
    };
    for (name, is_set) in [("app", true), ("default", false)] {
        let refusal = alter(name, !is_set).await.unwrap_err().to_string();
        assert!(refusal.contains("cannot be changed"), "{refusal}");
        alter(name, is_set).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_kind_is_created_and_listed_by_its_name() {
    let (cluster, gateways) = single_with_data_types().await;
    let cli = cluster.cli();
    for (number, kind) in (1..).zip(["siblings", "lww", "merged", "serial"]) {
        atoll(&cli, &format!("keyspace create k{number} --kind {kind}")).await;
        atoll(&cli, &format!("redis create {number} r{number} --kind {kind}")).await;
        atoll(&cli, &format!("app create a{number} --kind {kind}")).await;
        let list = atoll(&cli, "keyspace list").await;
        for name in ["k", "r", "a"].map(|prefix| format!("{prefix}{number}")) {
            let is_row = |line: &str| line.split_whitespace().take(2).eq([name.as_str(), kind]);
            assert!(list.text().lines().any(is_row), "{list}");
        }
    }
    assert_eq!(atoll(&cli, "keyspace show k3 -o json").await.json()["conflict"], "siblings");
    run(&cli, "app create a3 --kind lww").await.expect_code(2).expect_words(&["not lww"]);
    gateways.database(1).await.check("INCR hits => -ERR …--kind merged").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_load_refuses_siblings_and_takes_a_map_above_the_limit() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    for line in [
        "keyspace create shop --kind merged",
        "put cart apples",
        "put cart pears",
        "export --file siblings.jsonl",
        &format!("edit cart -k shop --set note={}", "x".repeat(4_000)),
        "export -k shop --file large.jsonl",
        "keyspace alter shop --record-bytes-max 2KiB",
        "load large.jsonl -k shop --strict",
    ] {
        atoll(&cli, line).await;
    }
    run(&cli, "load siblings.jsonl -k shop").await.expect_code(2).expect_words(&["2 siblings"]);
}
