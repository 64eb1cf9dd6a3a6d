//! Backups to a folder against `atoll export`, restores against puts, and the latency of requests beside a backup.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use atoll_client::{Keyspace, Level};
use futures_util::{StreamExt, TryStreamExt, stream};
use rig::{DevCluster, Failure, median, pause};
use serde_json::Value;
use tokio::process::Command;

use crate::scans::{RATE, SETTLE, medians, p99};
use crate::{Case, Operation, RunArguments, start_cluster};

/// Puts in flight for the rival of a restore: as many as a restore has.
const PUTS_IN_FLIGHT: usize = 1_024;

/// Time between two samples of a command's memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// Runs commands in the benchmark's folder.
struct Shell {
    atoll: PathBuf,
    dir: PathBuf,
}

/// A finished command.
struct Timed {
    seconds: f64,
    /// Peak resident memory in MiB after half of the time, and at the end.
    peak_mib: [u64; 2],
}

pub(crate) async fn measure(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    let RunArguments { keys, value_bytes, rounds, .. } = *arguments;
    let shell = Shell::new(arguments)?;
    shell.run("backup keygen key").await?;
    let keyspace = cluster.client().await?.keyspace("default");
    let began = Instant::now();
    arguments.fill(cluster, PUTS_IN_FLIGHT).await?;
    let put_seconds = began.elapsed().as_secs_f64();
    pause(SETTLE).await;
    let (mut against_export, mut against_full, mut bytes, mut memory) =
        (Vec::new(), Vec::new(), Vec::new(), [0; 2]);
    for version in (1..).take(rounds) {
        let export = shell.run("export --fast --level QUORUM").await?;
        let (full, full_bytes) = shell.full_backup().await?;
        overwrite(&keyspace, keys / 100, version, value_bytes).await?;
        // Until the nodes count as idle again.
        pause(Duration::from_secs(1)).await;
        let (incremental, added_bytes) = shell.backup().await?;
        against_export.push((export.seconds, full.seconds));
        against_full.push((incremental.seconds, full.seconds));
        bytes.push(added_bytes / full_bytes);
        memory = memory.max(full.peak_mib);
    }
    let ((export, full, ratio), (incremental, _, share)) =
        (medians(&against_export), medians(&against_full));
    println!(
        "full backup: {full:.2} s, export {export:.2} s, ratio of rates {ratio:.2}; peak MiB halfway and at the end: {memory:?}"
    );
    println!(
        "1% changed: {incremental:.2} s, {:.0}% of the time, {:.2}% of the bytes",
        share * 100.0,
        median(bytes) * 100.0
    );
    for operation in [Operation::Get, Operation::Put] {
        beside_requests(arguments, cluster, &shell, operation, full).await?;
    }
    // Into an empty cluster, as the puts were.
    let mut target = start_cluster(arguments, Case::Backups, "target").await?;
    let Timed { seconds, peak_mib } = shell
        .run("backup restore repository --key-file key --as copy --profile target/client.toml")
        .await?;
    println!(
        "restore: {seconds:.1} s, puts {put_seconds:.1} s, ratio of rates {:.2}; peak MiB halfway and at the end: {peak_mib:?}",
        put_seconds / seconds
    );
    target.stop().await
}

/// Gives the first `keys` keys a new value.
async fn overwrite(
    keyspace: &Keyspace,
    keys: u64,
    version: u32,
    value_bytes: usize,
) -> Result<(), Failure> {
    let set = async |number| {
        let value = rig::value(number, version, value_bytes);
        keyspace.set(rig::key(number), value).level(Level::Quorum).await.map(drop)
    };
    Ok(stream::iter(0..keys).map(Ok).try_for_each_concurrent(PUTS_IN_FLIGHT, set).await?)
}

/// Sends requests for as long as a full backup runs.
async fn beside_requests(
    arguments: &RunArguments,
    cluster: &DevCluster,
    shell: &Shell,
    operation: Operation,
    idle_seconds: f64,
) -> Result<(), Failure> {
    let load = arguments.load(cluster, operation, Level::Quorum).with(&format!("--rate {RATE}"));
    let (mut both, mut shares) = (Vec::new(), Vec::new());
    for _ in 0..arguments.rounds {
        let calm = p99(&load, arguments.duration()).await?;
        let ((backup, _), beside) = load.beside(shell.full_backup()).await?;
        both.push((beside.checked()?.p99_micros, calm));
        shares.push(idle_seconds / backup.seconds);
    }
    let (beside, calm, ratio) = medians(&both);
    println!(
        "{operation:?} beside a backup at {:.2} of its idle rate: p99 {beside:.0} us, calm {calm:.0} us, ratio {ratio:.2}",
        median(shares)
    );
    Ok(())
}

impl Shell {
    fn new(arguments: &RunArguments) -> Result<Self, Failure> {
        Ok(Self { atoll: arguments.atoll.canonicalize()?, dir: arguments.dir.clone() })
    }

    async fn full_backup(&self) -> Result<(Timed, f64), Failure> {
        let repository = self.dir.join("repository");
        if repository.exists() {
            tokio::fs::remove_dir_all(repository).await?;
        }
        self.backup().await
    }

    /// Also returns the uploaded bytes.
    async fn backup(&self) -> Result<(Timed, f64), Failure> {
        let timed = self.run("backup create repository --key-file key -o json").await?;
        let report: Value = serde_json::from_slice(&fs::read(self.dir.join("stdout"))?)?;
        Ok((timed, report["backup"]["uploaded_bytes"].as_f64().ok_or("the report has no size")?))
    }

    async fn run(&self, line: &str) -> Result<Timed, Failure> {
        let mut command = Command::new(&self.atoll);
        command
            .args(line.split(' '))
            .current_dir(&self.dir)
            .env("ATOLL_PROFILE", "cluster/client.toml");
        command
            .stdout(File::create(self.dir.join("stdout"))?)
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let (began, child, mut samples) = (Instant::now(), command.spawn()?, vec![0]);
        let status = format!("/proc/{}/status", child.id().unwrap_or(0));
        let mut ended = Box::pin(child.wait_with_output());
        let output = loop {
            match tokio::time::timeout(SAMPLE_INTERVAL, &mut ended).await {
                Ok(output) => break output?,
                Err(_) => samples.extend(peak_mib(&status)),
            }
        };
        if !output.status.success() {
            return Err(format!("atoll {line}: {}", String::from_utf8_lossy(&output.stderr)).into());
        }
        Ok(Timed {
            seconds: began.elapsed().as_secs_f64(),
            peak_mib: [samples[samples.len() / 2], samples[samples.len() - 1]],
        })
    }
}

fn peak_mib(status: &str) -> Option<u64> {
    let status = fs::read_to_string(status).ok()?;
    let kib = status.split_once("VmHWM:")?.1.split_whitespace().next()?;
    Some(kib.parse::<u64>().ok()? >> 10)
}
