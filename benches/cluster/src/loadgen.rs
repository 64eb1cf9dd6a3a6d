//! Runs the `loadgen` program, and reads its report.
//!
//! A report is returned whatever its verdict: each benchmark decides what a failed request means.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::{Failure, pause};

/// The duration of a load that runs until it is stopped: longer than any benchmark.
pub const UNTIL_STOPPED: Duration = Duration::from_hours(24);

/// How often a starting load is checked for the end of its warm-up.
const START_POLL: Duration = Duration::from_millis(5);

/// The options of a load.
#[derive(Clone)]
pub struct Load {
    program: PathBuf,
    profile: PathBuf,
    options: Vec<String>,
    warm_up: Duration,
}

/// A `loadgen` process. Dropping it kills the process.
pub struct Running {
    process: Child,
    /// Its output and its report.
    dir: TempDir,
}

/// The result of a load. Only `warm_up_failed` and `errors` cover the warm-up.
#[derive(Debug)]
pub struct Report {
    /// Successful requests per second.
    pub rate: f64,
    /// All requests that were due.
    pub requests: u64,
    /// Requests that failed or were dropped, and gets that found no value.
    pub failed: u64,
    /// The same during the warm-up.
    pub warm_up_failed: u64,
    /// The median latency of successful requests; with several operations, the highest.
    pub p50_micros: f64,
    /// Their p99, in the same way.
    pub p99_micros: f64,
    /// The first error of each second that had one, without consecutive repeats.
    pub errors: Vec<String>,
}

impl Load {
    /// A load without options, and with a warm-up of one second.
    pub(crate) fn new(program: PathBuf, profile: PathBuf) -> Self {
        Self { program, profile, options: Vec::new(), warm_up: Duration::from_secs(1) }
    }

    /// The same with more `options`, which are separated by spaces.
    pub fn with(&self, options: &str) -> Self {
        let mut load = self.clone();
        load.options.extend(options.split_whitespace().map(str::to_owned));
        load
    }

    /// The same with another warm-up.
    pub fn warm_up(self, warm_up: Duration) -> Self {
        Self { warm_up, ..self }
    }

    /// Writes every key once with `loadgen load`, one at a time.
    pub async fn populate(&self) -> Result<(), Failure> {
        self.spawn(&["load", "--closed=1"])?.finish().await?.checked().map(drop)
    }

    /// Measures for `duration`, after the warm-up.
    pub async fn run(&self, duration: Duration) -> Result<Report, Failure> {
        self.start(duration).await?.finish().await
    }

    /// Measures for as long as `work` runs, which starts after the warm-up.
    pub async fn beside<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<(T, Report), Failure> {
        let running = self.start(UNTIL_STOPPED).await?;
        let result = work.await?;
        Ok((result, running.stop().await?))
    }

    /// Starts `loadgen run`, and returns when its warm-up is over.
    pub async fn start(&self, duration: Duration) -> Result<Running, Failure> {
        let warm_up = format!("--warmup={}ms", self.warm_up.as_millis());
        let duration = format!("--duration={}ms", duration.as_millis());
        let event = r#"--event=0s:touch "$MEASURING""#;
        let mut running = self.spawn(&["run", "--force", &warm_up, &duration, event])?;
        loop {
            let has_ended = running.process.try_wait()?.is_some();
            if running.dir.path().join("measuring").exists() {
                return Ok(running);
            }
            if has_ended {
                return Err(running.failure());
            }
            pause(START_POLL).await;
        }
    }

    fn spawn(&self, arguments: &[&str]) -> Result<Running, Failure> {
        let dir = TempDir::with_prefix("loadgen-")?;
        let process = Command::new(&self.program)
            .args(arguments)
            .args(&self.options)
            .args(["--output=json", "--out"])
            .arg(dir.path())
            .env("ATOLL_PROFILE", &self.profile)
            .env("MEASURING", dir.path().join("measuring"))
            .stdout(File::create(dir.path().join("summary.json"))?)
            .stderr(File::create(dir.path().join("log"))?)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| {
                let program = self.program.display();
                format!("cannot start {program}: {error}; build the package atoll-loadgen too")
            })?;
        Ok(Running { process, dir })
    }
}

impl Running {
    /// Waits until the duration of the load is over.
    pub async fn finish(mut self) -> Result<Report, Failure> {
        self.process.wait().await?;
        let read = |name| serde_json::from_slice(&fs::read(self.dir.path().join(name)).ok()?).ok();
        let (summary, report) =
            read("summary.json").zip(read("report.json")).ok_or_else(|| self.failure())?;
        Report::parse(&summary, &report).ok_or_else(|| "cannot parse the report of loadgen".into())
    }

    /// Ends the load early.
    pub async fn stop(self) -> Result<Report, Failure> {
        let pid = self.process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        kill_process(pid.ok_or_else(|| self.failure())?, Signal::INT)?;
        self.finish().await
    }

    fn failure(&self) -> Failure {
        let log = fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
        format!("loadgen failed: {}", log.trim()).into()
    }
}

impl Report {
    /// Returns an error if a request failed.
    pub fn checked(self) -> Result<Self, Failure> {
        match self.failed + self.warm_up_failed {
            0 => Ok(self),
            failed => {
                let cause = self.errors.first().map_or("dropped, or no value", String::as_str);
                Err(format!("{failed} requests failed: {cause}").into())
            }
        }
    }

    /// `micros` for each successful request.
    pub fn per_request(&self, micros: f64) -> f64 {
        micros / self.requests.saturating_sub(self.failed).max(1) as f64
    }

    /// `summary` is the output of `--output=json`, and `report` the file `report.json`.
    fn parse(summary: &Value, report: &Value) -> Option<Self> {
        let latency = |quantile: &str| {
            let mut all = summary["series"].as_array()?.iter();
            all.try_fold(0.0, |highest, series| {
                Some(f64::max(highest, series["latency_ms"][quantile].as_f64()? * 1e3))
            })
        };
        let (mut warm_up_failed, mut errors) = (0, Vec::new());
        for interval in report["intervals"].as_array()? {
            if interval["phase"] == "warmup" {
                warm_up_failed += failed(&interval["sample"])?;
            }
            let tallies = interval["sample"]["series"].as_object()?.values();
            errors.extend(tallies.filter_map(|tally| tally["first_error"].as_str()));
        }
        errors.dedup();
        let total = &report["total"];
        Some(Self {
            rate: summary["throughput"].as_f64()?,
            requests: total["arrivals"].as_u64()?,
            failed: failed(total)?,
            warm_up_failed,
            p50_micros: latency("p50")?,
            p99_micros: latency("p99")?,
            errors: errors.into_iter().map(str::to_owned).collect(),
        })
    }
}

/// The requests of `sample` that failed, were dropped or found no value.
fn failed(sample: &Value) -> Option<u64> {
    let mut failed = sample["dropped"].as_u64()?;
    for tally in sample["series"].as_object()?.values() {
        failed += tally["errors"].as_object()?.values().map(Value::as_u64).sum::<Option<u64>>()?;
        failed += tally["missing"].as_u64()?;
    }
    Some(failed)
}
