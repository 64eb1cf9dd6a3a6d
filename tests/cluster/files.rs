//! `atoll load` and `atoll export` against a node. The formats themselves are tested in `crates/rows`.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_load_counts_all_rows_and_an_expired_one_changes_nothing() {
    let cluster = Cluster::single().await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    let keyspace = client.keyspace("default");
    keyspace.set("live", "kept").await.unwrap();
    let rows = r#"{"key":"live","value":"old","atoll":{"expires_at":"2001-01-01T00:00:00Z"}}
        {"key":"own","value":"x","atoll":{"expires_at":"2100-01-01T00:00:00Z"}}
        {"key":"plain","value":"x"}
        {"key":""}"#;
    let (file, rejects) = (cluster.write("rows.jsonl", rows), cluster.path("rejects"));
    let words =
        ["load", file.to_str().unwrap(), "--ttl", "7d", "--rejects", rejects.to_str().unwrap()];
    cli.ok(&words)
        .await
        .expect_words(&["read 4 rows: 2 loaded, 1 rejected, 1 skipped (1 expired)"]);
    assert_eq!(cli.ok(&["get", "live", "-o", "raw"]).await.text(), "kept");
    let expiry = async |key: &str| keyspace.get(key).await.unwrap().values()[0].expires_at();
    assert_eq!(expiry("own").await, Some(UNIX_EPOCH + Duration::from_secs(4_102_444_800)));
    assert!(expiry("plain").await.is_some());

    let file = cluster.write("users.csv", "id,name\n7,Ada\n");
    cli.ok(&["load", file.to_str().unwrap(), "--whole-row"]).await;
    assert_eq!(cli.ok(&["get", "7", "-o", "raw"]).await.text(), r#"{"id":"7","name":"Ada"}"#);

    cli.ok(&["keyspace", "create", "orders", "--group-by", ":"]).await;
    let file = cluster.write("orders.csv", "id,order,value\nada,1,a\nbob,1,b\nada,2,c\n");
    let words = ["load", file.to_str().unwrap(), "-k", "orders", "--key-field", "id"];
    cli.run(&words).await.expect_code(2).expect_words(&["more than key and value: order"]);
    let chosen = [&words[..], &["--value-field", "value"]].concat();
    cli.run(&chosen).await.expect_code(2).expect_words(&["`ada` at line 4", "--lossy"]);
    cli.run(&["get", "bob", "-k", "orders"]).await.expect_code(3);
    cli.ok(&[&words[..], &["--lossy"]].concat()).await.expect_words(&["1 row(s) that replace"]);
    cli.run(&[&words[..], &["--key-separator", "/"]].concat()).await.expect_code(2);
    cli.ok(&[&words[..], &["--key-field", "order"]].concat()).await;
    assert_eq!(cli.ok(&["get", "ada:1", "-k", "orders", "-o", "raw"]).await.text(), "a");
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_to_a_file_is_complete_or_leaves_it_unchanged() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    let file = cluster.write("out.csv", "previous");
    let file = file.to_str().unwrap();
    cli.ok(&["set", "sum", "=1+1"]).await;
    cli.run(&["export", file]).await.expect_code(2).expect_words(&["prefix", "--file"]);
    cli.run(&["export", "--file", file, "--keyspace", "missing"]).await.expect_code(2);
    assert_eq!(fs::read_to_string(file).unwrap(), "previous");

    let refused = cli.run(&["export", "--file", file]).await.expect_code(2);
    refused.expect_words(&["`sum`", "--escape-formulas", "--raw"]);
    assert_eq!(fs::read_to_string(file).unwrap(), "previous");
    let printed = cli.run(&["export", "--format", "csv"]).await.expect_code(2);
    assert_eq!(printed.text(), "key,value,atoll\n");
    let raw = cli.ok(&["export", "--format", "csv", "--raw"]).await;
    assert_eq!(raw.text(), "key,value,atoll\nsum,\"=1+1\",\"\"\n");
    cli.ok(&["export", "--file", file, "--escape-formulas"]).await;
    assert!(fs::read_to_string(file).unwrap().starts_with("key,value,atoll\nsum,\"'=1+1\","));
    cli.ok(&["delete", "sum"]).await;
    cli.ok(&["load", file]).await;
    assert_eq!(cli.ok(&["get", "sum", "-o", "raw"]).await.text(), "=1+1");
}
