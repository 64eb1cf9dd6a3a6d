//! Restores of a keyspace that is larger than its quota.

use atoll_protocol::change::RestoreMarker;

use super::{Vault, fill, pairs, run_all};
use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, until};

async fn wait_until_all_full(cli: &Cli) {
    until("the keyspaces are full", async || {
        let listed = run(cli, "keyspace list -o json").await.json();
        let are_full = listed.as_array().unwrap().iter().all(|row| row["size"]["is_full"] == true);
        are_full.then_some(()).ok_or(listed.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restore_passes_a_quota_and_keeps_it() {
    let (vault, cluster) = (Vault::new().await, Cluster::single().await);
    let (cli, shop) = (vault.with(cluster.cli()), shop(&cluster));
    fill(&cluster, "default", 50).await;
    let saved = pairs(&cli, "default").await;
    // The 49 remaining keys exceed the quota, so `default` is full.
    run_all(
        &cli,
        &[
            "keyspace alter default --quota 1KiB --keep-deletions 1h",
            "keyspace grant default shop administer",
            "backup create",
            "delete key-0",
        ],
    )
    .await;
    wait_until_all_full(&cli).await;
    run(&shop, "keyspace alter default --quota none").await.expect_code(7);
    let refused = run(&cli, "backup restore --keyspace default --only-missing").await;
    refused.expect_code(2).expect_words(&["quota exceeded"]);

    run_all(&cli, &["delete --prefix key- --yes", "backup restore", "backup restore --as copy"])
        .await;
    wait_until_all_full(&cli).await;
    for keyspace in ["default", "copy"] {
        assert_eq!(pairs(&cli, keyspace).await, saved);
        let refused = run(&cli, &format!("set k v -k {keyspace}")).await;
        refused.expect_code(2).expect_words(&["quota exceeded"]);
    }
    // A grant that is named like the marker of a restore lifts no quota.
    run_all(&shop, &[&format!("keyspace grant copy {} read", RestoreMarker(1).name())]).await;
    run(&shop, "set k v -k copy").await.expect_code(2).expect_words(&["quota exceeded"]);
}
