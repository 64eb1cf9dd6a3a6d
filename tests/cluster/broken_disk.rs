//! A node whose disk fails: real files, and system calls that fail as those of a broken, full or read-only disk do.

use std::process::ExitStatus;

use crate::harness::{Cluster, Seats, Strace, admin_port, http};

/// Calls that write to files and their names.
const WRITES: [&str; 2] = ["pwrite64", "ftruncate"];

/// The start of the reason for the stop. The writer or the maintenance thread may notice the failure first.
const STOPPED: &str = "stopping at once reason=\"storage";

/// A node with three acknowledged values, one of them larger than what tables keep.
async fn node_with_values() -> Cluster {
    with_values(Cluster::single().await).await
}

async fn with_values(cluster: Cluster) -> Cluster {
    for (key, value) in values() {
        cluster.cli().ok(&["put", key, &value]).await;
    }
    cluster
}

fn values() -> [(&'static str, String); 3] {
    [("a", "first".into()), ("b", "second".into()), ("large", "a large value ".repeat(200))]
}

async fn assert_values(cluster: &Cluster) {
    for (key, value) in values() {
        let got = cluster.cli().ok(&["get", key, "-o", "raw"]).await;
        assert_eq!(got.stdout, value.as_bytes(), "{key}");
    }
}

/// The node ends by itself because of what happens to a put, says `words`, and has every acknowledged value afterwards.
async fn stops_at_once_and_keeps_what_it_acknowledged(calls: &[&str], error: &str, words: &[&str]) {
    let Some(strace) = Strace::find() else {
        return;
    };
    let mut cluster = node_with_values().await;
    let strace = strace.only_log_in(&cluster.path(&cluster.members[0].id).join("storage"));
    let failing = strace.fail(cluster.node(0), calls, error, &cluster.path("")).await;
    let put = cluster.cli().run(&["put", "c", "third", "--deadline", "5s"]).await;
    assert_eq!(put.code, Some(5), "its outcome is unknown: {put}");
    let (status, said): (ExitStatus, String) = cluster.ended(0).await;
    assert_eq!(status.code(), Some(1), "{said}");
    assert!(words.iter().all(|word| said.contains(word)), "{words:?} in {said}");
    failing.lift().await;
    cluster.restart(0).await;
    assert_values(&cluster).await;
    cluster.cli().ok(&["put", "d", "fourth"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_whose_fsync_failed_stops() {
    let (syncs, words) = (["fdatasync", "fsync"], [STOPPED, "sync", "os error 5"]);
    stops_at_once_and_keeps_what_it_acknowledged(&syncs, "EIO", &words).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_whose_log_cannot_be_written_stops() {
    stops_at_once_and_keeps_what_it_acknowledged(&WRITES, "EIO", &[STOPPED, "os error 5"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_whose_disk_became_read_only_stops() {
    let words = [STOPPED, "Read-only file system"];
    stops_at_once_and_keeps_what_it_acknowledged(&WRITES, "EROFS", &words).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_whose_disk_is_full_serves_reads_and_heals_by_itself() {
    let Some(strace) = Strace::find() else {
        return;
    };
    let cluster = node_with_values().await;
    let failing = strace.fail(cluster.node(0), &["pwrite64"], "ENOSPC", &cluster.path("")).await;
    let refused = cluster.cli().run(&["put", "c", "third", "--deadline", "5s"]).await;
    // The coordinator keeps what it minted and may ship it later: the outcome is unknown, and said to be.
    refused.expect_code(5);
    cluster.node(0).prints(&["takes no writes", "the disk is full"]).await;
    let admin = admin_port(&cluster.cli(), 0).await;
    assert_eq!(http(&admin, "GET /readyz").await.0, 503);
    assert_eq!(http(&admin, "GET /trafficz").await.0, 200);
    assert_values(&cluster).await;
    failing.lift().await;
    cluster.cli().ok(&["put", "d", "fourth"]).await;
    assert_eq!(cluster.cli().ok(&["get", "d", "-o", "raw"]).await.stdout, b"fourth");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_unknown_outcome_decides_the_exit_code_of_a_batch() {
    let Some(strace) = Strace::find() else {
        return;
    };
    let cluster = node_with_values().await;
    let failing = strace.fail(cluster.node(0), &["pwrite64"], "ENOSPC", &cluster.path("")).await;
    let set = |key, value: &str| format!(r#"{{"op": "set", "key": "{key}", "value": "{value}"}}"#);
    let input = [set("long", &"x".repeat(20_000)), set("c", "third")].join("\n");
    let ran = cluster.cli().run_with_input(&["batch", "--deadline", "5s"], input.as_bytes()).await;
    let ran = ran.expect_code(5).expect_words(&["2 of 2 operations failed", "line 2"]);
    let may_have_applied = ran.text().lines().map(|line| {
        serde_json::from_str::<serde_json::Value>(line).unwrap()["error"]["may_have_applied"]
            .clone()
    });
    assert_eq!(may_have_applied.collect::<Vec<_>>(), [false, true]);
    failing.lift().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_value_that_cannot_be_read_is_an_error_and_never_absent() {
    let Some(strace) = Strace::find() else {
        return;
    };
    // After a clean stop, values are only in files. Without a cache, no read at startup brings them back into memory.
    let uncached = Cluster::start_varied(Seats::one().await, &[("eu", 1)], &[], |raw| {
        raw.storage.cache_bytes = Some(0);
    });
    let mut cluster = with_values(uncached.await).await;
    assert!(cluster.stop(0).await.success());
    cluster.restart(0).await;
    let failing =
        strace.fail(cluster.node(0), &["pread64", "preadv2"], "EIO", &cluster.path("")).await;
    let failed = cluster.cli().run(&["get", "large", "--deadline", "5s"]).await;
    failed.expect_code(4);
    cluster.node(0).prints(&["cannot read", "os error 5"]).await;
    failing.lift().await;
    assert_values(&cluster).await;
}
