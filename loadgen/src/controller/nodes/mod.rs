//! Samples the CPU and memory usage of local node processes once a second.
//!
//! Nodes are given by PID or by the `nodes.json` of an `atoll dev` cluster. That file is reread for each sample, because a
//! restarted node has a new PID.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Deserialize;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock;
use crate::error::Error;
use crate::report::{NodeSecond, NodeTrace};
use crate::system;

#[cfg(test)]
mod tests;

/// The sampling interval.
const PERIOD: Duration = Duration::from_secs(1);

/// A source of PIDs to monitor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodeSource {
    Pid(u32),
    /// The `nodes.json` of an `atoll dev`.
    Roster(PathBuf),
}

/// A node in `nodes.json`; the other fields are not needed.
#[derive(Debug, Deserialize)]
struct RosterEntry {
    id: String,
    pid: Option<u32>,
}

/// A handle to the sampling task.
pub(super) struct Watch {
    traces: Arc<Mutex<BTreeMap<String, NodeTrace>>>,
    over: CancellationToken,
}

/// Checks that every source can be read now.
///
/// # Errors
/// [`Error::File`] or [`Error::Usage`] for the first unreadable source.
pub(crate) fn check(sources: &[NodeSource]) -> Result<(), Error> {
    for source in sources {
        match source {
            NodeSource::Pid(pid) if system::usage(Some(*pid)).is_none() => {
                return Err(Error::usage(format!("--node-pid {pid}: there is no such process")));
            }
            NodeSource::Pid(_) => {}
            NodeSource::Roster(path) => {
                read(path).map_err(|problem| {
                    let fix = "--dev takes the folder of a running `atoll dev`, .atoll by default";
                    Error::file(path, format!("{problem}; {fix}"))
                })?;
            }
        }
    }
    Ok(())
}

impl Watch {
    /// Starts sampling at `from`. Sample times are relative to `zero`.
    pub(super) fn start(
        sources: Vec<NodeSource>,
        from: Instant,
        zero: Instant,
        tasks: &TaskTracker,
    ) -> Self {
        let watch = Self { traces: Arc::default(), over: CancellationToken::new() };
        if sources.is_empty() {
            return watch;
        }
        let (traces, over) = (Arc::clone(&watch.traces), watch.over.clone());
        tasks.spawn(async move {
            let mut last: BTreeMap<u32, (Instant, f64)> = BTreeMap::new();
            let mut ticks = tokio::time::interval_at(from.into(), PERIOD);
            loop {
                tokio::select! {
                    biased;
                    () = over.cancelled() => return,
                    _ = ticks.tick() => sample_usage(&sources, zero, &mut last, &traces),
                }
            }
        });
        watch
    }

    /// Stops sampling and returns the samples.
    pub(super) fn stop(self) -> Vec<NodeTrace> {
        self.over.cancel();
        std::mem::take(&mut *self.traces.lock()).into_values().collect()
    }
}

fn sample_usage(
    sources: &[NodeSource],
    zero: Instant,
    last: &mut BTreeMap<u32, (Instant, f64)>,
    traces: &Mutex<BTreeMap<String, NodeTrace>>,
) {
    for (name, pid) in sources.iter().flat_map(processes) {
        let Some(usage) = system::usage(Some(pid)) else { continue };
        let now = clock::now();
        let before = last.insert(pid, (now, usage.cpu_seconds));
        // The first sample of a process only sets the baseline.
        let Some((then, spent)) = before else { continue };
        let span = now.saturating_duration_since(then).as_secs_f64().max(1e-6);
        let ahead = now.saturating_duration_since(zero).as_secs_f64();
        let at = ahead - zero.saturating_duration_since(now).as_secs_f64();
        let cores = (usage.cpu_seconds - spent) / span;
        let second = NodeSecond { at, cores, memory_bytes: usage.memory_bytes };
        let mut traces = traces.lock();
        let trace =
            traces.entry(name.clone()).or_insert_with(|| NodeTrace { name, seconds: Vec::new() });
        trace.seconds.push(second);
    }
}

/// The name and PID of each process in `source`.
fn processes(source: &NodeSource) -> Vec<(String, u32)> {
    match source {
        NodeSource::Pid(pid) => vec![(format!("pid {pid}"), *pid)],
        // A temporarily missing file must not abort the run.
        NodeSource::Roster(path) => read(path).unwrap_or_default(),
    }
}

fn read(path: &Path) -> Result<Vec<(String, u32)>, String> {
    let bytes = fs::read(path).map_err(|error| error.to_string())?;
    let entries: Vec<RosterEntry> =
        serde_json::from_slice(&bytes).map_err(|error| format!("not a list of nodes: {error}"))?;
    Ok(entries.into_iter().filter_map(|entry| Some((entry.id, entry.pid?))).collect())
}
