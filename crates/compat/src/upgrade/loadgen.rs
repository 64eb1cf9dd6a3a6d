//! The old `loadgen`: a client that stays connected while nodes restart, and validates what it reads.

use atoll_launcher::{Process, until};
use rustix::process::Signal;
use serde_json::Value;

use super::cluster::{Build, Cluster};
use crate::Result;

/// Few requests in flight, so that it cannot overload debug builds on a busy machine.
const COMMAND: &str = "loadgen run --keys 100 --rate 25 --max-inflight 16 \
    --workload a --validate --level QUORUM --warmup 0s --duration 1h";

const EXIT_INTERRUPTED: i32 = 130;

pub(super) struct Loadgen {
    process: Process,
    /// The name of its keyspace, and of its report.
    name: &'static str,
}

impl Loadgen {
    /// The keyspace `name` must not be `lww`: there the earlier of two concurrent puts can win, which counts as a stale read.
    pub(super) fn start(cluster: &Cluster, name: &'static str) -> Result<Self> {
        let line = format!("{COMMAND} --keyspace {name} --out {name}");
        let mut command = cluster.programs(Build::Old).command(&cluster.home, &line);
        let process = Process::spawn(&mut command, &cluster.home.join("loadgen.log"))?;
        Ok(Self { process, name })
    }

    /// Waits for a new progress line with successful requests and no error.
    pub(super) async fn progress(&self) {
        let seen = self.process.output().lines().count();
        let is_served = |line: &str| line.contains(" errors 0 ") && !line.contains(" 0/s ");
        until("the old loadgen is served without errors", async || {
            let output = self.process.output();
            if output.lines().skip(seen).any(is_served) { Ok(()) } else { Err(output) }
        })
        .await;
    }

    /// Stops it, and checks its report.
    pub(super) async fn finish(&mut self, cluster: &Cluster) -> Result<()> {
        self.process.signal(Signal::INT);
        let (status, output) = self.process.ended().await;
        if status.code() != Some(EXIT_INTERRUPTED) {
            return Err(format!("loadgen ended early with {status}:\n{output}").into());
        }
        let line = format!("loadgen show {} -o json", self.name);
        let show = cluster.programs(Build::Old).stdout(&cluster.home, &line);
        let report: Value = serde_json::from_str(&show.await?)?;
        let series = report.get("series").and_then(Value::as_array);
        let sum = |name: &str| -> Option<u64> {
            series?.iter().map(|sample| sample.get("facts")?.get(name)?.as_u64()).sum()
        };
        if sum("stale") != Some(0) || sum("corrupt") != Some(0) || sum("bytes_read") < Some(1) {
            return Err(format!("loadgen read stale or corrupt values, or none:\n{output}").into());
        }
        Ok(())
    }
}
