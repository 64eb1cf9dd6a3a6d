//! A dead region, and the loss of the whole cluster.

use super::{Vault, pairs, run, run_all};
use crate::gateway::Gateway;
use crate::harness::{Cluster, ROOT, Seats};
use crate::manual::commands;
use crate::topology::decided;

/// A version in the year 2223.
pub(super) const FUTURE: u64 = 8_000_000_000_000_000;

pub(super) async fn fence(cluster: &Cluster) -> u64 {
    let lease =
        run(&cluster.cli(), "lease run -k locks other --ttl 1m -- printenv ATOLL_LEASE_FENCE")
            .await;
    lease.expect_code(0).text().trim().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_disaster_recovery_of_the_manual_ends_with_a_login() {
    let vault = Vault::new().await;
    let lost = Cluster::single().await;
    let cli = vault.with(lost.cli());
    let password = run(&cli, "password create shop").await.expect_code(0).text().trim().to_owned();
    run_all(
        &cli,
        &[
            "keyspace create invoices",
            "keyspace grant invoices shop read",
            "set ada paid -k invoices",
            "set motd hello",
            "set mode live",
        ],
    )
    .await;
    // As after a clock that was ahead: only a deleted key still has such a version.
    run_all(&cli, &[&format!("keyspace create locks --conflict serial --version-floor {FUTURE}")])
        .await;
    let before = fence(&lost).await;
    run_all(&cli, &["keyspace alter locks --version-floor 0", "backup create"]).await;
    let created = run(&cli, "backup create --keep-last 1 -o json").await.expect_code(0).json();
    let id = created["backup"]["id"].as_str().unwrap();
    drop(lost);

    let mut rebuilt = Cluster::single().await;
    let gateway = Gateway::enable(&mut rebuilt, "").await.with_password(Some(&password));
    let cli = vault.with(rebuilt.cli());
    // The setup guide writes a key, and the schedule is still running.
    run_all(
        &cli,
        &["set hello world", "backup create --keep-last 1", "backup prune --keep-last 1"],
    )
    .await;
    run(&cli, "backup restore").await.expect_code(2).expect_words(&[id, "another cluster"]);

    let page = std::fs::read_to_string(format!("{ROOT}/docs/recover/cluster.md")).unwrap();
    for (_, command) in commands(&page) {
        run_all(&cli, &[&command.strip_prefix("atoll ").unwrap().replace("$ID", id)]).await;
    }
    assert_eq!(gateway.send("GET /v1/keyspaces/invoices/keys/ada", "").await.is(200).body, b"paid");
    assert_eq!(pairs(&cli, "default").await, ["hello=world", "mode=live", "motd=hello"]);
    assert!(before > FUTURE && fence(&rebuilt).await > before);
    assert!(!run(&cli, "backup list").await.text().contains(id));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_dead_region_costs_only_its_own_keyspace() {
    let vault = Vault::new().await;
    let mut source = Cluster::start(Seats::one().await, &[("eu", 2), ("us", 1)], &[]).await;
    let cli = vault.with(source.cli());
    decided(&cli).await;
    run_all(
        &cli,
        &[
            "keyspace create limits --rf eu=0,us=1",
            "set a 1 -k limits --level ALL",
            "set a old --level ALL",
            "backup create --level LOCAL_QUORUM",
        ],
    )
    .await;
    source.stop(2).await;
    run_all(&cli, &["set a new"]).await;
    run(&cli, "backup create --keep-last 1 --timeout 5s")
        .await
        .expect_code(4)
        .expect_words(&["lacks 1 keyspace: `limits`"]);
    let listed = run(&cli, "backup list -o json").await.json();
    assert!(listed[1]["status"] == "partial" && listed[1]["all_keyspaces"] == false, "{listed}");
    drop(source);

    let target = Cluster::single().await;
    let cli = vault.with(target.cli());
    run(&cli, "backup restore").await.expect_code(2).expect_words(&["restricted to us=1"]);
    let choice = format!("keyspace `limits`: backup {}", listed[0]["id"].as_str().unwrap());
    run(&cli, "backup restore --rf eu=1").await.expect_code(0).expect_words(&[&choice]);
    assert_eq!([pairs(&cli, "default").await, pairs(&cli, "limits").await], [["a=new"], ["a=1"]]);
}
