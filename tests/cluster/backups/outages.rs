//! Backups and a follower while one datacenter of three is cut off.

use super::point_in_time::{caught_up, now, periods, reports};
use super::{Vault, pairs, run, run_all};
use crate::harness::{Cluster, Seats};

async fn three_datacenters() -> Cluster {
    let datacenters = [("ap", 1), ("eu", 1), ("us", 1)];
    Cluster::start(Seats::one().await, &datacenters, &["--allow-faults"]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_backup_without_the_writes_of_a_cut_off_datacenter_is_saved_and_fails() {
    let (vault, cluster) = (Vault::new().await, three_datacenters().await);
    let cli = vault.with(cluster.cli());
    run_all(&cli, &["set first 1 --level ALL", "fault partition us", "set cut off --dc us"]).await;
    let failed = run(&cli, "backup create --dc eu --timeout 3s -o json").await.expect_code(4);
    let report = failed.expect_words(&["`us`", "--level QUORUM"]).json();
    let backup = &report["backup"];
    assert!(backup["status"] == "complete" && backup["level"] == "QUORUM", "{report}");
    assert!(backup["uncovered"].as_array().unwrap().contains(&"us".into()), "{report}");
    run_all(&cli, &["backup create --dc eu --level QUORUM", "fault heal"]).await;
    cluster.connected().await;
    let healed = run(&cli, "backup create --dc eu -o json").await.expect_code(0).json();
    assert!(
        healed["backup"]["level"] == "EACH_QUORUM" && healed["backup"]["keys"] == 2,
        "{healed}"
    );
    let id = backup["id"].as_str().unwrap();
    run_all(&cli, &[&format!("backup restore --backup {id} --as copy")]).await;
    assert_eq!(pairs(&cli, "copy").await, ["first=1"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_keeps_its_period_through_the_outage_of_one_datacenter() {
    let (vault, mut cluster) = (Vault::new().await, three_datacenters().await);
    let cli = vault.with(cluster.cli_with(|profile| profile.dc = Some(crate::harness::name("eu"))));
    let follow = "backup create --every 5s --follow --timeout 3s --metrics 127.0.0.1:0";
    let follower = vault.spawn(&cli, follow, "follower.log");
    caught_up(&follower).await;
    let from = periods(&cli, "default").await[0]["from"].clone();

    cluster.kill(2);
    reports(&follower, "uncovered_datacenters", |count| count > 0.0).await;
    run_all(&cli, &["set during outage --level QUORUM"]).await;
    caught_up(&follower).await;
    let during = now();
    cluster.restart(2).await;
    reports(&follower, "uncovered_datacenters", |count| count < 1.0).await;
    run_all(&cli, &["set after outage"]).await;
    caught_up(&follower).await;

    let periods = periods(&cli, "default").await;
    assert!(matches!(&periods[..], [only] if only["from"] == from), "{periods:?}");
    run_all(&cli, &[&format!("backup restore --at {during} --as copy")]).await;
    assert_eq!(pairs(&cli, "copy").await, ["during=outage"]);
}
