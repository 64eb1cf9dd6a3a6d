//! Counts the allocations and clock readings of client and nodes, with uprobes of `perf`. A probe makes each call a few
//! microseconds slower, so nothing else is measured meanwhile.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use rig::{AtollAsker, Failure, Loop, pause};
use rustix::process::{Pid, Signal, getpid, kill_process};

/// What Rust's `alloc`, `alloc_zeroed` and `realloc` call in mimalloc.
const ALLOCATING: [&str; 3] = ["mi_malloc_aligned", "mi_zalloc_aligned", "mi_realloc_aligned"];

/// Time that `perf stat` gets to attach to all threads.
const ATTACH: Duration = Duration::from_secs(1);

/// Probes in the kernel; they are removed when this is dropped.
pub(crate) struct Probes {
    /// The common first part of their names.
    group: String,
}

/// Calls per request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Calls {
    pub(crate) allocations: f64,
    pub(crate) clock_readings: f64,
}

/// A running `perf stat`.
struct Counting(tokio::process::Child);

impl Probes {
    /// Sets them in `atoll`, in this program and in the C library.
    pub(crate) fn set(atoll: &Path) -> Result<Self, Failure> {
        let probes = Self { group: format!("wire_{}", std::process::id()) };
        for (side, program) in [("nodes", atoll), ("client", &std::env::current_exe()?)] {
            for function in ALLOCATING {
                probes.add(program, &format!("{side}_{function}={function}"))?;
            }
        }
        probes.add(&c_library()?, "clock=clock_gettime")?;
        Ok(probes)
    }

    fn add(&self, file: &Path, probe: &str) -> Result<(), Failure> {
        let mut perf = Command::new("perf");
        perf.args(["probe", "--exec"])
            .arg(file)
            .args(["--add", &format!("{}:{probe}", self.group)]);
        let output = perf.output().map_err(|error| format!("--count needs perf: {error}"))?;
        if output.status.success() {
            return Ok(());
        }
        let why = String::from_utf8_lossy(&output.stderr);
        Err(format!("--count needs root, and a kernel with uprobes: {why}").into())
    }

    /// Runs `lap`; the calls of this process, and those of all `nodes` together.
    pub(crate) async fn count(
        &self,
        lap: &Loop,
        askers: &mut Vec<AtollAsker>,
        nodes: &[Pid],
    ) -> Result<[Calls; 2], Failure> {
        let (client, nodes) = (self.begin(&[getpid()])?, self.begin(nodes)?);
        pause(ATTACH).await;
        let requests = lap.run(askers).await?.micros.len().max(1) as f64;
        Ok([client.end(requests).await?, nodes.end(requests).await?])
    }

    fn begin(&self, pids: &[Pid]) -> Result<Counting, Failure> {
        let pids: Vec<_> = pids.iter().map(|pid| pid.as_raw_nonzero().to_string()).collect();
        let mut perf = tokio::process::Command::new("perf");
        perf.args(["stat", "-x,", "-e", &format!("{}:*", self.group), "-p", &pids.join(",")]);
        Ok(Counting(perf.stderr(Stdio::piped()).kill_on_drop(true).spawn()?))
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        // `perf probe --list` shows what is left.
        _ = Command::new("perf").args(["probe", "--del", &format!("{}:*", self.group)]).output();
    }
}

impl Counting {
    async fn end(self, requests: f64) -> Result<Calls, Failure> {
        let pid = self.0.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        kill_process(pid.ok_or("perf stat has ended")?, Signal::INT)?;
        let output = String::from_utf8(self.0.wait_with_output().await?.stderr)?;
        let per_request = |event: &str| {
            let lines = output.lines().filter(|line| line.contains(event));
            let counts = lines.filter_map(|line| line.split(',').next()?.parse::<f64>().ok());
            let sum = counts.reduce(|sum, count| sum + count);
            sum.map(|sum| sum / requests).ok_or_else(|| format!("perf stat says: {output}"))
        };
        Ok(Calls { allocations: per_request("_mi_")?, clock_readings: per_request(":clock")? })
    }
}

/// The file of the C library that this process uses.
fn c_library() -> Result<PathBuf, Failure> {
    let maps = std::fs::read_to_string("/proc/self/maps")?;
    let file = maps.split_whitespace().find(|word| word.contains("/libc.so"));
    Ok(file.ok_or("no C library is mapped")?.into())
}
