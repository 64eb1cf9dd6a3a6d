//! Clusters that were stopped in the middle of a failure.

use atoll_node::store::meta::Meta;
use atoll_protocol::topology::ClusterVersion;
use serde_json::json;

use super::{OLDEST, Stage, finalize, gateways, recorded, status};
use crate::grants::run;
use crate::harness::{Cluster, until};
use crate::topology::{settled, succeeds};

/// The keys in a quarantined block must stay errors, instead of becoming absent.
#[tokio::test(flavor = "multi_thread")]
async fn a_quarantine_and_a_lost_majority_of_4ed2fce9_are_still_reported() {
    const QUARANTINED: [u32; 24] = [
        6, 12, 13, 15, 33, 34, 35, 41, 44, 45, 51, 54, 56, 59, 61, 63, 67, 69, 75, 79, 80, 83, 87,
        98,
    ];
    let mut cluster = Cluster::unpack("tests/fixtures/data-4ed2fce9/failures.tar.gz").await;
    cluster.omit_default_access();
    gateways::configure(&cluster);
    for _ in 0..2 {
        cluster.restart_all().await;
        let http = gateways::http(&cluster).await;
        until("both conditions are reported", async || {
            let overview = http.send("GET /v1/admin/overview", "").await.json();
            let problems = overview["problems"].as_array().into_iter().flatten();
            let is_reported = [("files-damaged", "`damaged`"), ("majority-lost", "eu-1, eu-2")]
                .iter()
                .all(|(code, words)| {
                    problems.clone().any(|problem| {
                        problem["code"] == *code && problem["detail"].to_string().contains(words)
                    })
                });
            is_reported.then_some(()).ok_or_else(|| overview.to_string())
        })
        .await;
        gateways::serves(&http, "damaged/keys/key-0").await;
        for number in 0..100 {
            let get = format!("GET /v1/keyspaces/damaged/keys/key-{number}");
            let response = http.send(&get, "").await;
            if QUARANTINED.contains(&number) {
                response.is(503);
            } else {
                assert_eq!(
                    response.is(200).body,
                    format!("value of {number} ").repeat(8).as_bytes()
                );
            }
        }
        cluster.stop_all().await;
    }
}

/// Finalization needs every member, so the dead one must be removed by the rules of version 1.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_at_version_1_removes_a_dead_member_and_is_finalized() {
    let mut cluster = Cluster::unpack(OLDEST).await;
    cluster.omit_default_access();
    let cli = cluster.cli();
    cluster.restart(0).await;
    cluster.restart(1).await;
    cluster.connected().await;
    assert_eq!(status(&cluster).await["blockers"], json!(["eu-3"]));
    let refused = run(&cli, "upgrade finalize --confirm test").await;
    refused.expect_code(2).expect_words(&["eu-3 is not connected"]);

    // The first decision of a cluster needs all voters, and `3dc9da8` made none.
    succeeds(&cli, &["topology", "force", "--lost", "eu-3"]).await;
    succeeds(&cli, &["topology", "remove", "eu-3", "--lost"]).await;
    assert_eq!(settled(&cli).await, ["eu-1", "eu-2"].map(|node| (node.to_owned(), true)));
    finalize(&cluster, ClusterVersion::V1).await;
    recorded::values(&cluster, Stage::Finalized).await;
}

/// Only `eu-2` has installed the change. If the others computed another topology from their votes, the cluster would fork.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_accepted_vote_at_version_1_gives_the_topology_that_the_release_has_installed() {
    let mut cluster = Cluster::unpack("tests/fixtures/data-f64c48b9/vote.tar.gz").await;
    cluster.omit_default_access();
    let meta = |node| Meta::open(&cluster.path(node).join("meta.redb")).unwrap();
    let installed = meta("eu-2").topology().unwrap().unwrap();
    let accepted = meta("eu-1").vote().unwrap().unwrap().accepted.unwrap();
    let before = meta("eu-1").topology().unwrap().unwrap();
    assert_eq!(before.after_accepted(&accepted.edits).unwrap().digest(), installed.digest());

    let cli = cluster.cli();
    cluster.restart(0).await;
    cluster.restart(2).await;
    until("the other voters have completed the change", async || {
        let shown = run(&cli, "topology show -o json").await;
        let is_done = shown.code == Some(0) && shown.json()["nodes"][2]["capacity"] == 2.0;
        is_done.then_some(()).ok_or_else(|| shown.to_string())
    })
    .await;
    cluster.restart_all().await;
    settled(&cli).await;
    finalize(&cluster, ClusterVersion::V1).await;
    succeeds(&cli, &["status", "--check"]).await;
    recorded::values(&cluster, Stage::Finalized).await;
}
