//! Joins against the disk and bare QUIC.

use std::path::Path;
use std::time::{Duration, Instant};

use atoll_client::{Client, Level};
use rig::{DevCluster, Failure, NODE_MEMORY, pause};
use tokio::process::Command;

use crate::ceiling::{Echo, Exchange};
use crate::scans::{medians, p99};
use crate::{FRAME_BYTES, Operation, RunArguments};

/// The node that joins in the first round.
const FIRST_NEWCOMER: usize = 4;

/// Time for the compactions that follow the previous step.
const SETTLE: Duration = Duration::from_secs(4);

/// The duration of each measurement of a peak rate. The p99 without a join takes three times as long.
const SAMPLE: Duration = Duration::from_secs(2);

/// In each round a fourth node joins an idle cluster and leaves, and another one does so under load.
pub(crate) async fn joins(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    arguments.fill(cluster, arguments.in_flight).await?;
    let admin = cluster.admin().await?;
    let (mut idle, mut busy, mut tails) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..arguments.rounds {
        let exchange = Exchange { request: FRAME_BYTES, reply: 1 << 20 };
        let quic = Echo::start().await?.measure(exchange, (3, 3), SAMPLE).await?.rate
            * f64::from(1 << 20)
            / 1e6;
        let disk = disk_rate(&arguments.dir).await?;
        println!("disk {disk:.0} MB/s, bare QUIC {quic:.0} MB/s");
        let node = add_paused(cluster, FIRST_NEWCOMER + 2 * round).await?;
        idle.push((join(cluster, &admin, &node).await?, disk.min(quic)));
        leave(cluster, &admin, &node).await?;
        let node = add_paused(cluster, FIRST_NEWCOMER + 2 * round + 1).await?;
        let peak =
            arguments.closed_loop(cluster, Operation::Get, Level::Quorum).run(SAMPLE).await?;
        let rate = peak.rate / 4.0;
        let load = arguments.load(cluster, Operation::Get, Level::Quorum);
        let load = load.with(&format!("--rate {rate:.0}"));
        let calm = p99(&load, 3 * SAMPLE).await?;
        let (megabytes_per_second, beside) = load.beside(join(cluster, &admin, &node)).await?;
        let beside = beside.checked()?.p99_micros;
        busy.push((megabytes_per_second, disk.min(quic)));
        println!("  at {rate:.0} gets/s: p99 {beside:.0} us, calm {calm:.0} us");
        tails.push((beside, calm));
        leave(cluster, &admin, &node).await?;
    }
    report("join, idle", &idle);
    report("join, at a quarter of the highest rate of gets", &busy);
    let (beside, calm, ratio) = medians(&tails);
    println!("p99 during these joins: {beside:.0} us, calm {calm:.0} us, ratio {ratio:.2}");
    Ok(())
}

/// Starts a node while moves are paused, so that its startup is not measured.
async fn add_paused(cluster: &DevCluster, number: usize) -> Result<String, Failure> {
    let node = format!("eu-{number}");
    cluster.command(&["topology", "pause"]).await?;
    cluster.control("add", &node).await?;
    cluster.edit_config(&node, "storage", NODE_MEMORY)?;
    cluster.control("stop", &node).await?;
    cluster.control("start", &node).await?;
    cluster.wait_until_up().await?;
    pause(SETTLE).await;
    Ok(node)
}

/// Resumes the moves to `node`. Returns the megabytes that it received per second until it owned all its partitions.
async fn join(cluster: &DevCluster, admin: &Client, node: &str) -> Result<f64, Failure> {
    let began = Instant::now();
    cluster.command(&["topology", "resume"]).await?;
    wait_for_moves(admin).await?;
    let seconds = began.elapsed().as_secs_f64();
    let activity = admin
        .activity()
        .await?
        .into_iter()
        .find(|report| report.node.as_str() == node)
        .ok_or("the node is missing")?
        .told?;
    let count = |name| activity.counter(name).unwrap_or(0) as f64;
    let (megabytes, copying) = (
        count("repair_bytes") / 1e6,
        (count("move_milliseconds") + count("move_milliseconds_beside_requests")) / 1e3,
    );
    println!(
        "{node} took {megabytes:.0} MB in {seconds:.1} s, of which it copied for {copying:.1} s"
    );
    Ok(megabytes / seconds)
}

async fn leave(cluster: &DevCluster, admin: &Client, node: &str) -> Result<(), Failure> {
    cluster.control("remove", node).await?;
    wait_for_moves(admin).await
}

async fn wait_for_moves(admin: &Client) -> Result<(), Failure> {
    while admin.topology().await?.moves().len() > 0 {
        pause(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Megabytes per second of `dd conv=fsync`.
async fn disk_rate(dir: &Path) -> Result<f64, Failure> {
    let began = Instant::now();
    let output = Command::new("dd")
        .args(["if=/dev/zero", "of=dd", "bs=1000000", "count=750", "conv=fsync"])
        .current_dir(dir)
        .output()
        .await?;
    let rate = 750.0 / began.elapsed().as_secs_f64();
    std::fs::remove_file(dir.join("dd"))?;
    if output.status.success() {
        Ok(rate)
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into())
    }
}

fn report(name: &str, rates: &[(f64, f64)]) {
    let (ours, ceiling, ratio) = medians(rates);
    println!("{name}: {ours:.0} MB/s, ceiling {ceiling:.0} MB/s, ratio {ratio:.2}");
}
