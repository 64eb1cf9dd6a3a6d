//! Sorted and compressed values in a cluster: conversion, repair of damage, and refills.

use std::fs;

use atoll_prng::{JsonProfiles, Prng};
use serde_json::{Value, json};

use crate::grants::run;
use crate::harness::{Cluster, Seats, until};

/// Enough values of 1,000 bytes to train a dictionary.
const KEYS: u64 = 1_500;

/// Three nodes that hold JSON values, and their export.
async fn loaded() -> (Cluster, Vec<u8>) {
    let cluster = Cluster::start_varied(Seats::one().await, &[("eu", 3)], &[], |raw| {
        raw.storage.memtable_bytes_max = Some(8 << 20)
    })
    .await;
    let profiles = JsonProfiles::default();
    let row = |key| {
        let mut value = Vec::new();
        profiles.write(&mut value, 1_000, &mut Prng::stream(key, "value"));
        format!("{}\n", json!({"key": key.to_string(), "value": str::from_utf8(&value).unwrap()}))
    };
    cluster.write("rows.jsonl", String::from_iter((0..KEYS).map(row)));
    run(&cluster.cli(), "load rows.jsonl --level ALL --deadline 30s").await.expect_code(0);
    let exported = export(&cluster, "ALL").await;
    (cluster, exported)
}

async fn export(cluster: &Cluster, level: &str) -> Vec<u8> {
    run(&cluster.cli(), &format!("export --level {level}")).await.expect_code(0).stdout
}

/// Waits until the storage report of `node` satisfies `is_done`.
async fn storage_until(
    cluster: &Cluster,
    node: usize,
    what: &str,
    is_done: impl Fn(&Value) -> bool,
) {
    until(what, async || {
        let report = run(&cluster.cli(), "status --storage -o json").await.expect_code(0).json();
        is_done(&report["nodes"][node]).then_some(()).ok_or_else(|| report.to_string())
    })
    .await;
}

/// Flushes the memtable of `node` by a restart, and waits for the rewrite.
async fn convert(cluster: &mut Cluster, node: usize) {
    assert!(cluster.stop(node).await.success());
    cluster.restart(node).await;
    cluster.connected().await;
    storage_until(cluster, node, "the values are compressed", is_compressed).await;
}

fn is_compressed(node: &Value) -> bool {
    node["unsorted_bytes"] == 0 && node["compression_ratio"].as_f64().unwrap() < 0.7
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_damaged_dictionary_and_value_are_repaired_from_other_replicas() {
    let (mut cluster, exported) = loaded().await;
    convert(&mut cluster, 2).await;
    assert!(cluster.stop(2).await.success());

    let mut paths =
        fs::read_dir(cluster.path("eu-2/storage")).unwrap().map(|entry| entry.unwrap().path());
    let path =
        paths.find(|path| path.extension().is_some_and(|extension| extension == "vlog")).unwrap();
    let mut bytes = fs::read(&path).unwrap();
    let dictionary = bytes.windows(10).position(|window| window == b"dictionary").unwrap();
    bytes[dictionary + 1_000] ^= 1;
    bytes[200] ^= 1;
    fs::write(&path, bytes).unwrap();

    cluster.restart(2).await;
    storage_until(&cluster, 2, "the file is repaired", |node| node["scrub"]["mended"] == 1).await;
    cluster.connected().await;
    cluster.kill(0);
    cluster.kill(1);
    assert!(export(&cluster, "ONE").await == exported);
    assert!(cluster.stop(2).await.success());
    run(&cluster.cli(), "storage verify eu-2").await.expect_code(0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_refill_arrives_in_bulk_and_compressed() {
    let (mut cluster, exported) = loaded().await;
    for node in [0, 1] {
        convert(&mut cluster, node).await;
    }
    cluster.kill(2);
    fs::remove_dir_all(cluster.path("eu-2")).unwrap();
    cluster.restart(2).await;
    let client = cluster.client().await;
    until("all records are ingested", async || {
        let reports = client.activity().await.map_err(|error| error.to_string())?;
        let ingested = reports[2].told.clone()?.counter("repair_records_ingested");
        (ingested == Some(KEYS)).then_some(()).ok_or_else(|| format!("{ingested:?}"))
    })
    .await;
    let reports = client.activity().await.unwrap();
    assert!(reports[2].told.as_ref().unwrap().counter("repair_bytes_saved") > Some(0));
    storage_until(&cluster, 2, "the values are compressed", is_compressed).await;
    cluster.connected().await;
    assert!(export(&cluster, "ALL").await == exported);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_fast_export_has_the_same_rows_in_the_same_order() {
    let cluster = Cluster::single().await;
    let row =
        |key: u64| format!("{}\n", json!({"key": key.to_string(), "value": "v".repeat(8_000)}));
    cluster.write("rows.jsonl", String::from_iter((0..KEYS).map(row)));
    let cli = cluster.cli();
    run(&cli, "load rows.jsonl --deadline 30s").await.expect_code(0);
    for export in ["export", "export 1", "export --segment 1/2"] {
        let rows = run(&cli, export).await.expect_code(0).stdout;
        assert!(run(&cli, &format!("{export} --fast")).await.expect_code(0).stdout == rows);
    }
}
