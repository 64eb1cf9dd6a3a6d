//! `backup create --follow` and `backup restore --at`.

use atoll_backup::format_time;
use atoll_node::runtime::env::RealEnv;
use serde_json::Value;

use super::disasters::{FUTURE, fence};
use super::{Vault, fill, pairs, run, run_all, shop, values};
use crate::harness::{Cli, Cluster, Process, Seats, http, until};

pub(super) const FOLLOW: &str = "backup create --every 1h --follow --metrics 127.0.0.1:0";

/// These times have a fixed width, so they compare as text.
pub(super) fn now() -> String {
    format_time(RealEnv::create().wall())
}

pub(super) async fn periods(cli: &Cli, keyspace: &str) -> Vec<Value> {
    let listed = run(cli, "backup list --windows -o json").await.expect_code(0).json();
    listed
        .as_array()
        .unwrap()
        .iter()
        .filter(|period| period["keyspace"] == keyspace)
        .cloned()
        .collect()
}

/// Waits until the follower's metric says that all earlier writes can be restored.
pub(super) async fn caught_up(follower: &Process) {
    let written = RealEnv::create().wall().as_micros() as f64 / 1e6;
    reports(follower, "restorable_timestamp_seconds", |mark| mark > written).await;
}

/// Waits until the value of the schedule's `metric` is as `expected`.
pub(super) async fn reports(schedule: &Process, metric: &str, expected: impl Fn(f64) -> bool) {
    let output = schedule.prints(&["/metrics"]).await;
    let address = output.split("http://").nth(1).unwrap().split('/').next().unwrap();
    let prefix = format!("atoll_backup_{metric} ");
    until(metric, async || {
        let (_, page) = http(address, "GET /metrics").await;
        let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
        if expected(value.unwrap().parse().unwrap()) { Ok(()) } else { Err(schedule.output()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restore_to_just_before_a_mass_deletion_survives_kills_of_follower_and_restore() {
    let vault = Vault::new().await;
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = vault.with(cluster.cli());
    fill(&cluster, "default", 500).await;
    let mut follower = vault.spawn(&cli, FOLLOW, "first.log");
    follower.prints(&["created backup"]).await;
    fill(&cluster, "default", 4_000).await;
    follower.kill();
    run_all(
        &cli,
        &["set key-1 changed", "delete key-2", "put key-3 sibling", "set key-4 expiring --ttl 1d"],
    )
    .await;
    let written = now();
    let mut follower = vault.spawn(&cli, FOLLOW, "second.log");
    let expected = values(&cli, "default").await;
    caught_up(&follower).await;
    let time = now();
    run_all(&cli, &["delete --prefix key- --yes", "set later value"]).await;
    caught_up(&follower).await;
    follower.kill();
    assert_eq!(vault.objects("backups").len(), 1);

    let restore = format!("backup restore --at {time} --as copy -o json");
    let mut slow = vault.spawn(&cli, &format!("{restore} --rate 20kB"), "restore.log");
    until("more than one window of batches is written", async || {
        let listed = run(&cli, "keyspace list -o json").await.json();
        let name = listed[0]["name"]
            .as_str()
            .filter(|name| name.starts_with("copy."))
            .ok_or(slow.output())?;
        let count = run(&cli, &format!("scan -k {name} -o json")).await.text().lines().count();
        if count > 1_152 { Ok(()) } else { Err(count.to_string()) }
    })
    .await;
    slow.kill();
    let report = run(&cli, &restore).await.expect_code(0).json();
    assert!(report["keyspaces"][0]["resumed_keys"].as_u64() > Some(0), "{report}");
    assert!(report["marks"]["default"].as_str() > Some(&written), "{report}");
    assert!(values(&cli, "copy").await == expected);

    let undo = format!("backup restore --at {time} -k default --prefix key-3999 --only-missing");
    run_all(
        &cli,
        &["backup verify", "backup restore --at latest --as newest", &undo, "get key-3999"],
    )
    .await;
    assert_eq!(pairs(&cli, "newest").await, ["later=value"]);
}

/// Restores a repository with the history of the next test.
pub(super) async fn check_history(vault: &Vault) -> Cluster {
    let cluster = Cluster::single().await;
    let cli = vault.with(cluster.cli());
    let shop = shop(&cluster);
    run_all(&cli, &["backup verify", "backup restore --at latest"]).await;
    assert_eq!(pairs(&cli, "default").await, ["kept=saved"]);
    assert_eq!(pairs(&shop, "mail").await, ["ada/1=hello"]);
    run(&shop, "set k v -k mail").await.expect_code(7);
    assert!(run(&cli, "password list").await.text().contains("shop"));
    assert!(fence(&cluster).await > FUTURE + 1);
    run(&cli, "keyspace show dropped").await.expect_code(2);
    run_all(&cli, &["backup restore --at latest -k dropped"]).await;
    assert_eq!(pairs(&cli, "dropped").await, ["last=write"]);
    for (line, code, words) in [
        ("restore --at 2027-01-31T18:00:00", 2, "no time zone"),
        ("restore --at 2001-01-31T18:00:00+01:00", 3, "the earliest time"),
        ("restore --at 2999-01-31T18:00:00Z", 3, "the latest time"),
        ("restore --at latest -k nothing", 3, "keyspace `nothing`"),
        ("create --follow", 2, "--every"),
    ] {
        run(&cli, &format!("backup {line}")).await.expect_code(code).expect_words(&[words]);
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn keyspaces_grants_passwords_and_versions_are_followed() {
    let vault = Vault::new().await;
    let cluster = Cluster::single().await;
    let cli = vault.with(cluster.cli());
    run_all(&cli, &["set kept saved", "set deleted saved", "keyspace create dropped"]).await;
    let mut follower = vault.spawn(&cli, FOLLOW, "follower.log");
    follower.prints(&["created backup"]).await;
    let locks = format!("keyspace create locks --conflict serial --version-floor {FUTURE}");
    run_all(
        &cli,
        &[
            "delete deleted",
            "set last write -k dropped",
            &locks,
            "keyspace create mail --conflict lww --group-by /",
            "set ada/1 hello -k mail",
        ],
    )
    .await;
    assert!(fence(&cluster).await > FUTURE);
    caught_up(&follower).await;
    run_all(
        &cli,
        &[
            "keyspace drop dropped --confirm dropped",
            "keyspace grant mail shop read",
            "password create shop",
        ],
    )
    .await;
    caught_up(&follower).await;
    assert!(follower.terminate().await.success());
    assert_eq!(vault.objects("backups").len(), 1);
    drop(cluster);
    check_history(&vault).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_expired_cursor_causes_a_backup_and_a_gap_in_its_keyspace_only() {
    let vault = Vault::new().await;
    let cluster = Cluster::start_varied(Seats::one().await, &[("eu", 1)], &[], |raw| {
        raw.repair.purge_after = Some("2s".to_owned())
    })
    .await;
    let cli = vault.with(cluster.cli());
    run_all(
        &cli,
        &[
            "keyspace create mail --keep-deletions 1h",
            "keyspace alter default --keep-deletions 1h",
            "set a 1 -k mail",
        ],
    )
    .await;
    let mut follower = vault.spawn(&cli, FOLLOW, "first.log");
    follower.prints(&["created backup"]).await;
    caught_up(&follower).await;
    follower.kill();
    let time = now();
    run_all(
        &cli,
        &["keyspace alter mail --keep-deletions 1s", "delete a -k mail", "set b 2 -k mail"],
    )
    .await;
    let client = cluster.client().await;
    let mail = client.keyspace("mail");
    let page = mail.changes().next_page().await.unwrap();
    until("even a later cursor has expired", async || {
        let mut feed = mail.changes().after(page.cursor().clone()).wait(std::time::Duration::ZERO);
        match feed.next_page().await {
            Err(error) if error.to_string().contains("has expired") => Ok(()),
            _ => Err("it is valid".to_owned()),
        }
    })
    .await;
    run_all(&cli, &["keyspace alter mail --keep-deletions 1h"]).await;
    let mut follower = vault.spawn(&cli, FOLLOW, "second.log");
    follower.prints(&["`mail` have a gap"]).await;
    caught_up(&follower).await;
    assert!(periods(&cli, "mail").await.iter().map(|period| &period["status"]).eq([
        "restorable",
        "gap",
        "restorable"
    ]));
    run(&cli, &format!("backup restore --at {time}"))
        .await
        .expect_code(3)
        .expect_words(&["`mail` has a gap"]);
    run_all(
        &cli,
        &[
            &format!("backup restore --at {time} -k default --as other"),
            "backup restore --at latest -k mail --as copy",
        ],
    )
    .await;
    assert_eq!(pairs(&cli, "copy").await, ["b=2"]);

    // Without the backups after the gap, `mail` ends before it.
    follower.kill();
    let backups = run(&cli, "backup list -o json").await.expect_code(0).json();
    for backup in &backups.as_array().unwrap()[1..] {
        let remove = format!("backup remove --backup {}", backup["id"].as_str().unwrap());
        run(&cli, &remove).await.expect_code(0).expect_words(&["was a base"]);
    }
    let restore = "backup restore --at latest -k mail --as early -o json";
    let report = run(&cli, restore).await.expect_code(8).json();
    assert!(report["left_out"]["mail"].is_string(), "{report}");
    assert_eq!(pairs(&cli, "early").await, ["a=1"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_plain_restore_has_the_recorded_changes() {
    let (vault, cluster) = (Vault::new().await, Cluster::single().await);
    let cli = vault.with(cluster.cli());
    run_all(&cli, &["keyspace create mail", "set a saved -k mail", "set b saved -k mail"]).await;
    let mut follower = vault.spawn(&cli, FOLLOW, "follower.log");
    follower.prints(&["created backup"]).await;
    run_all(&cli, &["delete a -k mail", "set c recorded -k mail"]).await;
    caught_up(&follower).await;
    follower.kill();
    let listed = run(&cli, "backup list -o json").await.json();
    let exact =
        format!("backup restore -k mail --as saved --backup {}", listed[0]["id"].as_str().unwrap());
    run_all(&cli, &[&exact, "keyspace drop mail --confirm mail", "backup restore -k mail"]).await;
    assert_eq!(pairs(&cli, "saved").await, ["a=saved", "b=saved"]);
    assert_eq!(pairs(&cli, "mail").await, ["b=saved", "c=recorded"]);
    run_all(&cli, &["backup restore -k mail --only-missing"]).await;
    assert_eq!(pairs(&cli, "mail").await, ["a=saved", "b=saved", "c=recorded"]);
}
