//! Backups beside faults of the cluster, killed commands, and the schedule.

use super::{Vault, fill, pairs, run, run_all, shop};
use crate::harness::{Cluster, Load, Seats, http, until};
use crate::topology::{Newcomer, decided};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_backup_under_load_beside_a_kill_and_a_move_restores_into_another_topology() {
    let vault = Vault::new().await;
    let mut source = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = vault.with(source.cli());
    decided(&cli).await;
    fill(&source, "default", 600).await;
    run_all(&cli, &["backup create"]).await;
    fill(&source, "default", 1_000).await;
    run_all(&cli, &["delete --prefix key-1 --yes"]).await;
    let (before, load) = (pairs(&cli, "default").await, Load::start(&source.client().await));
    assert_eq!(before.len(), 889);
    let newcomer = Newcomer::prepare(&source, ["eu", "new", "eu-9"]);
    let process = newcomer.start();
    process.prints(&["waiting to join"]).await;
    load.goes_on().await;

    let mut backup = vault.spawn(&cli, "backup create --rate 50kB", "backup.log");
    run_all(&cli, &[&format!("topology add eu/new/eu-9 {}", newcomer.address)]).await;
    source.kill(1);
    let (status, output) = backup.ended().await;
    assert!(status.success(), "{output}");
    // Requests that were in flight to the killed node have failed.
    load.failures().await;
    drop((process, source));

    let target = Cluster::start(Seats::one().await, &[("us", 1), ("ap", 1)], &[]).await;
    let cli = vault.with(target.cli());
    run(&cli, "backup restore").await.expect_code(0).expect_words(&["ap=1,us=1", "eu=3"]);
    let (restored, of_load): (Vec<_>, _) =
        pairs(&cli, "default").await.into_iter().partition(|pair| pair.starts_with("key-"));
    assert!(restored == before && !of_load.is_empty(), "{} keys", restored.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_killed_restore_stays_closed_and_resumes() {
    let (vault, cluster) = (Vault::new().await, Cluster::single().await);
    let (cli, shop) = (vault.with(cluster.cli()), shop(&cluster));
    fill(&cluster, "default", 6_000).await;
    run_all(&cli, &["backup create"]).await;
    let mut restore = vault.spawn(&cli, "backup restore --as copy --rate 20kB", "restore.log");
    let temporary = until("more than one window of batches is written", async || {
        let listed = run(&cli, "keyspace list -o json").await.json();
        let name = listed[0]["name"]
            .as_str()
            .filter(|name| name.starts_with("copy."))
            .ok_or(listed.to_string())?;
        let count = pairs(&cli, name).await.len();
        if count > 1_152 { Ok(name.to_owned()) } else { Err(count.to_string()) }
    })
    .await;
    restore.kill();
    for name in [&temporary, "copy"] {
        run(&shop, &format!("scan -k {name}")).await.expect_code(2);
    }
    let first = run(&cli, "backup list -o json").await.json()[0]["id"].as_str().unwrap().to_owned();
    run(&cli, "backup create").await.expect_code(0).expect_words(&[&temporary, "was left out"]);
    let report = run(&cli, &format!("backup restore --as copy -o json --backup {first}"))
        .await
        .expect_code(0)
        .json();
    assert!(report["keyspaces"][0]["resumed_keys"].as_u64() > Some(0), "{report}");
    assert!(pairs(&shop, "copy").await == pairs(&cli, "default").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_schedule_prunes_survives_an_outage_and_remembers_its_last_success() {
    let (vault, mut cluster) = (Vault::new().await, Cluster::single().await);
    let cli = vault.with(cluster.cli());
    run_all(&cli, &["set k v"]).await;
    let rises = async |output: String, name: &str| {
        let address = output.split("http://").nth(1).unwrap().split('/').next().unwrap();
        until(name, async || {
            let (_, page) = http(address, "GET /metrics").await;
            if page.contains(name) && !page.contains(&format!("{name} 0\n")) {
                Ok(())
            } else {
                Err(page)
            }
        })
        .await;
    };
    cluster.stop(0).await;
    let mut first = vault.spawn(
        &cli,
        "backup create --every 200ms --keep-last 2 --metrics 127.0.0.1:0 --deadline 1s",
        "first.log",
    );
    rises(first.prints(&["/metrics"]).await, "atoll_backup_failures_total").await;
    cluster.restart(0).await;
    first.prints(&["removed backup"]).await;
    assert!(first.terminate().await.success());

    let second = vault.spawn(&cli, "backup create --every 1h --metrics 127.0.0.1:0", "second.log");
    rises(second.prints(&["/metrics"]).await, "atoll_backup_last_success_timestamp_seconds").await;
    second.prints(&["the next one starts in"]).await;
}
