//! One of three nodes is sick. The simulator checks how soon requests avoid it; these tests check the real SDK, disk and probes.

use std::time::Duration;

use atoll_client::{Client, Level, Role};
use rustix::process::Signal;

use crate::grants::run;
use crate::harness::{Cluster, Seats, Strace, admin_port, http, until};
use crate::topology::decided;

/// Three nodes with the serial keyspace `s`, and the admin port of the first.
async fn start() -> (Cluster, String) {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &["--allow-faults"]).await;
    decided(&cluster.cli()).await;
    run(&cluster.cli(), "keyspace create s --conflict serial").await.expect_code(0);
    let admin = admin_port(&cluster.cli(), 0).await;
    (cluster, admin)
}

async fn wait_for_probe(admin: &str, path: &str, status: u16, word: &str) {
    until("the probe changes", async || {
        let page = http(admin, &format!("GET {path}")).await;
        if page.0 == status && page.1.contains(word) { Ok(()) } else { Err(page.1) }
    })
    .await;
}

/// Writes enough keys that every node is the first replica of some.
async fn write_all(client: &Client, round: i64) {
    for key in (0..20).map(|number| format!("k{number}")) {
        assert_eq!(client.keyspace("s").add(&key, 1).await.unwrap().sum(), round);
        client.keyspace("default").set(&key, "v").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_isolated_node_fails_its_probe_and_no_request() {
    let (cluster, admin) = start().await;
    let client = cluster.client().await;
    write_all(&client, 1).await;
    cluster.cli().ok(&["fault", "partition", &cluster.members[0].id]).await;
    wait_for_probe(&admin, "/trafficz", 503, "isolated").await;
    assert_eq!(http(&admin, "GET /readyz").await.0, 200);
    write_all(&client, 2).await;
    cluster.cli().ok(&["fault", "heal"]).await;
    wait_for_probe(&admin, "/trafficz", 200, "ok").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_hung_disk_is_reported_and_fails_no_request() {
    let Some(strace) = Strace::find() else { return };
    let (cluster, admin) = start().await;
    let client = cluster.client().await;
    write_all(&client, 1).await;
    client.keyspace("default").put("last", "v").level(Level::All).await.unwrap();
    let hung = strace.hang_syncs(cluster.node(0), &cluster.path("")).await;
    // It starts the I/O that hangs, and may itself time out.
    run(&cluster.cli(), "put first v --deadline 3s").await;
    wait_for_probe(&admin, "/trafficz", 503, "stalled").await;
    write_all(&client, 2).await;
    let status = run(&cluster.cli(), "status --check").await;
    assert!(status.code != Some(0) && status.text().contains("disk operations hang"), "{status}");
    let metrics = http(&admin, "GET /metrics").await.1;
    assert!(
        metrics.lines().any(|line| line.starts_with("atoll_disk_stalled") && line.ends_with(" 1"))
    );
    hung.lift().await;
    wait_for_probe(&admin, "/trafficz", 200, "ok").await;
    write_all(&client, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_removed_node_fails_both_probes() {
    let (cluster, admin) = start().await;
    cluster.node(0).signal(Signal::STOP);
    until("the node is declared lost", async || {
        let lost = cluster.cli().run(&["topology", "lost", &cluster.members[0].id]).await;
        if lost.code == Some(0) { Ok(()) } else { Err(lost.to_string()) }
    })
    .await;
    cluster.node(0).signal(Signal::CONT);
    wait_for_probe(&admin, "/readyz", 503, "removed").await;
    wait_for_probe(&admin, "/trafficz", 503, "removed").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_client_leaves_its_dead_datacenter_after_one_dial() {
    let mut cluster = Cluster::start(Seats::one().await, &[("us", 3), ("eu", 1)], &[]).await;
    (0..3).for_each(|index| cluster.kill(index));
    let builder = Client::from_profile(&cluster.profile(), Role::Client).unwrap();
    // The deadline is too short for three dials.
    let builder = builder.attempt_timeout(Duration::from_millis(1_500));
    let client = builder.deadline(Duration::from_millis(4_400)).connect().await.unwrap();
    client.keyspace("default").put("k", "v").level(Level::One).await.unwrap();
    client.close().await;
}
