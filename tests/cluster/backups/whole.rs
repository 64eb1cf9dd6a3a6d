//! Every restore has whole transactions, although they never pause and span two keyspaces.
//!
//! `ATOLL_FULL_LENGTH=1` makes each test take about six minutes. `--nocapture` shows what they measure, and their `ATOLL_KILL_SEED`.

use std::time::Duration;

use atoll_backup::{RestoreTime, format_time};
use atoll_protocol::time::WallTime;
use futures_util::future::join;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::point_in_time::{FOLLOW, caught_up};
use super::transfers::{KEYSPACES, Ledger, Transfers, wall};
use super::{Vault, run};
use crate::harness::{Cli, Cluster, Process, Seats, Start, started};
use crate::kills::prng;
use crate::topology::{Newcomer, settled, succeeds};

/// After a kill, a watermark may lag for this long: a restarted follower skips points for about 20 s.
const RECOVERY: Duration = Duration::from_mins(1);

/// Two passes of a follower. A node is down for this long, and the transfers of a short run go on for as long between kills.
const MOMENT: Duration = Duration::from_secs(2);

/// In a full run, the time without kills before the first one, and after each recovery. Four of them are 40% of the run.
const CALM: Duration = Duration::from_secs(35);

/// How long backups are taken in a full run.
const BACKUPS_LAST: Duration = Duration::from_mins(5);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn restores_to_random_times_are_whole_under_kills_of_nodes_and_of_the_follower() {
    let (vault, mut random) = (Vault::new().await, prng());
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = vault.with(cluster.cli());
    let transfers = Transfers::start(&cluster, 100, &mut random).await;
    let mut follower = vault.spawn(&cli, FOLLOW, "follower.log");
    follower.prints(&["created backup"]).await;
    caught_up(&follower).await;

    let (rounds, restores, calm) = if is_full_length() { (3, 20, CALM) } else { (1, 5, MOMENT) };
    let (first, mut kills) = (wall(), Vec::new());
    transfers.go_on_for(calm).await;
    // The second round spares the follower, and the third the nodes.
    for round in 0..rounds {
        if round != 1 {
            kills.push(wall());
            follower.kill();
            follower = vault.spawn(&cli, FOLLOW, &format!("follower-{round}.log"));
        }
        for node in (0..3).filter(|_| round != 2) {
            kills.push(wall());
            cluster.kill(node);
            transfers.go_on_for(MOMENT).await;
            cluster.restart_all().await;
        }
        if is_full_length() {
            transfers.go_on_for(RECOVERY).await;
            transfers.go_on_for(CALM).await;
        }
        caught_up(&follower).await;
    }
    let last = wall();
    caught_up(&follower).await;
    let ledger = transfers.finish().await;
    follower.kill();
    drop(cluster);

    // One time from each equal slice of the run, so that calm periods get their share.
    let slice = (last.as_micros() - first.as_micros()) / restores;
    let times = (0..restores).map(|index| first.as_micros() + index * slice + random.below(slice));
    let times: Vec<_> = times.map(WallTime::from_micros).chain([last]).collect();
    let lags = restore_times(&vault, &ledger, &times, &kills).await;
    assert!(!is_full_length() || !lags.is_empty(), "every time is within a minute of a kill");
    if let Some(longest) = lags.iter().max() {
        let count = lags.len();
        eprintln!("longest lag of {count} times that follow no kill: {longest:.1?} (target: 5s)");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_backup_succeeds_with_a_hot_key_a_move_a_rolling_restart_and_a_follower() {
    let (vault, followed) = (Vault::new().await, Vault::new().await);
    let mut cluster = Cluster::start(Seats::all().await, &[("eu", 3)], &[]).await;
    let cli = vault.with(cluster.cli());
    // Four nodes with assertions cannot serve the full rate on two cores.
    let rate = if is_full_length() { 500 } else { 100 };
    let transfers = Transfers::start(&cluster, rate, &mut prng()).await;
    let newcomer = Newcomer::prepare(&cluster, ["eu", "r0", "eu-3"]);
    let mut joined = newcomer.start();
    transfers.go_on_for(MOMENT).await;

    // A short run has two backups: a full one beside the move, and an incremental one beside the restart and the follower.
    let length = if is_full_length() { BACKUPS_LAST } else { Duration::ZERO };
    let (began, mut follower, mut backups) = (Instant::now(), None, Vec::new());
    while follower.is_none() || began.elapsed() < length {
        let number = backups.len();
        if number > 0 && follower.is_none() && began.elapsed() >= length / 2 {
            follower = Some(followed.spawn(&followed.with(cluster.cli()), FOLLOW, "follower.log"));
            eprintln!("a follower starts");
        }
        let disturbance = async {
            if number == 0 {
                let address = newcomer.address.to_string();
                succeeds(&cli, &["topology", "add", "eu/r0/eu-3", &address]).await;
            } else if number % 4 == 1 {
                restart_in_turn(&mut cluster, &newcomer, &mut joined).await;
            }
        };
        let line = if number % 3 == 0 { "backup create --full" } else { "backup create" };
        backups.push(Box::pin(join(back_up(&cli, line), disturbance)).await.0);
    }
    caught_up(follower.as_ref().unwrap()).await;
    let ledger = transfers.finish().await;
    assert!(settled(&cli).await.contains(&("eu-3".to_owned(), true)), "no data has moved");
    drop((follower, joined, cluster));

    let target = Cluster::single().await;
    let cli = vault.with(target.cli());
    for (id, began, ended) in backups {
        let restore = format!("backup restore -k s,t --backup {id} -o json");
        assert_eq!(run(&cli, &restore).await.expect_code(0).json()["may_be_torn"], json!([]));
        let count = ledger.audit(&cli, [began; 2], ended).await;
        eprintln!("backup {id} has {count} whole transfers");
    }
}

fn is_full_length() -> bool {
    std::env::var_os("ATOLL_FULL_LENGTH").is_some()
}

/// Restores and audits each time. Returns how far the watermark lags for those that follow no kill within [`RECOVERY`].
async fn restore_times(
    vault: &Vault,
    ledger: &Ledger,
    times: &[WallTime],
    kills: &[WallTime],
) -> Vec<Duration> {
    let target = Cluster::single().await;
    let (cli, mut lags) = (vault.with(target.cli()), Vec::new());
    // The former option changes nothing.
    for (time, option) in times.iter().zip(["", " --whole"].iter().cycle()) {
        let at = format_time(*time);
        let follows_kill = kills.iter().any(|kill| (*kill..kill.after(RECOVERY)).contains(time));
        let outcome = run(&cli, &format!("backup restore -k s,t --at {at} -o json{option}")).await;
        let code = if follows_kill && outcome.code == Some(8) { 8 } else { 0 };
        let report = outcome.expect_code(code).json();
        assert_eq!(report["may_be_torn"], json!([]), "{report}");
        let marks = KEYSPACES.map(|keyspace| parse_time(&report["marks"][keyspace]));
        let lag = Duration::from_micros(time.as_micros() - marks[0].min(marks[1]).as_micros());
        let note = if follows_kill { ", after a kill" } else { "" };
        eprintln!("{at}: exit code {code}, and the watermark lags by {lag:.1?}{note}");
        eprintln!("  {} whole transfers", ledger.audit(&cli, marks, *time).await);
        lags.extend((!follows_kill).then_some(lag));
    }
    lags
}

fn parse_time(text: &Value) -> WallTime {
    match text.as_str().map(str::parse) {
        Some(Ok(RestoreTime::At(time))) => time,
        _ => panic!("{text} is not a time"),
    }
}

/// Returns the ID of the backup, and when its command began and ended.
async fn back_up(cli: &Cli, line: &str) -> (String, WallTime, WallTime) {
    let (began, clock) = (wall(), Instant::now());
    let report = run(cli, &format!("{line} -o json")).await.expect_code(0).json();
    eprintln!("`{line}` exits with 0 after {:.1?}", clock.elapsed());
    (report["backup"]["id"].as_str().unwrap().to_owned(), began, wall())
}

async fn restart_in_turn(cluster: &mut Cluster, newcomer: &Newcomer, joined: &mut Process) {
    for node in 0..3 {
        assert!(cluster.stop(node).await.success());
        cluster.restart_all().await;
    }
    assert!(joined.terminate().await.success());
    *joined = newcomer.start();
    assert!(matches!(started(joined).await, Start::Serving), "{}", joined.output());
    eprintln!("all nodes have restarted");
}
