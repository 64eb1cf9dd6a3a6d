//! Builds a plan from the options: reads the profile, reports all invalid options together, connects, and resolves the
//! datacenters.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use atoll_client::Level;
use atoll_protocol::units::{Precision, format_timestamp};

use super::args::{
    ChoiceArgs, ExtentArgs, MeasuredArgs, PaceArgs, ShardArgs, TargetArgs, WatchArgs, WorkloadArgs,
};
use super::target;
use crate::clock;
use crate::controller::{Control, NodeSource, check_nodes};
use crate::driver;
use crate::error::Error;
use crate::interrupt::before_start;
use crate::plan::{Check, Extent, Kind, Pace, Plan, RUN_EPOCH, Shard, ShortRuns, Workload, Writes};
use crate::traffic::Traffic;
use crate::workload::key_format::KeyFormat;
use crate::workload::keys::Distribution;
use crate::workload::levels::Levels;
use crate::workload::mix::{Mix, Op, ycsb};

/// The default of `--duration`.
pub(super) const DURATION: Duration = Duration::from_secs(30);

/// A later `--start-at` is probably in milliseconds, or has a wrong date.
const START_AHEAD_MAX: Duration = Duration::from_hours(24);

/// The placeholder datacenter name for `--no-cluster`.
const NO_DC: &str = "nowhere";

/// The command-line settings from which a plan is built.
pub(super) struct PlanOptions<'a> {
    pub(super) kind: Kind,
    pub(super) pace: Pace,
    pub(super) extent: Extent,
    pub(super) warmup: Duration,
    pub(super) short_runs: ShortRuns,
    pub(super) spread: &'a PaceArgs,
    pub(super) workload: &'a WorkloadArgs,
    pub(super) target: &'a TargetArgs,
    pub(super) choice: Choice,
    pub(super) traffic: Option<Traffic>,
    pub(super) part: ShardArgs,
}

impl<'a> PlanOptions<'a> {
    /// The settings for a measured run at `pace`.
    ///
    /// # Errors
    /// Those of [`Choice::new`].
    pub(super) fn measured(args: &'a MeasuredArgs, pace: Pace) -> Result<Self, Error> {
        Ok(Self {
            kind: Kind::Run,
            pace,
            extent: extent(&args.extent),
            warmup: args.extent.warmup,
            short_runs: args.extent.force,
            spread: &args.pace,
            workload: &args.workload,
            target: &args.target,
            choice: Choice::new(&args.choice)?,
            traffic: None,
            part: ShardArgs::default(),
        })
    }
}

/// The operation mix, key distribution and write mode.
pub(super) struct Choice {
    mix: Mix,
    distribution: Distribution,
    pub(super) writes: Writes,
    batch: usize,
}

impl Choice {
    /// The workload of `load`: insert every key once.
    pub(super) fn load() -> Self {
        let (mix, distribution) = (Mix::only(Op::Insert), Distribution::Uniform);
        Self { mix, distribution, writes: Writes::Informed, batch: 1 }
    }

    /// The workload that the options select.
    fn new(args: &ChoiceArgs) -> Result<Self, Error> {
        let (mix, law) = match (&args.workload, &args.mix) {
            (Some(name), _) => {
                ycsb(name).map_err(|problem| Error::usage(format!("--workload: {problem}")))?
            }
            (None, Some(mix)) => (mix.clone(), Distribution::Uniform),
            (None, None) => {
                return Err(Error::usage(
                    "no operations: add --workload a (YCSB a, b, c, d, e or f), or --mix get=95,put=5",
                ));
            }
        };
        Ok(Self {
            mix,
            distribution: args.dist.unwrap_or(law),
            writes: args.blind,
            batch: args.batch.into(),
        })
    }
}

/// The run length from `--ops` or `--duration`.
fn extent(args: &ExtentArgs) -> Extent {
    args.ops.map_or(Extent::Seconds(args.duration.unwrap_or(DURATION).as_secs_f64()), Extent::Ops)
}

/// Builds the plan, and connects for questions about the store. Whatever can be checked without the store is checked first.
pub(super) async fn prepare(options: PlanOptions<'_>) -> Result<(Arc<Plan>, Control), Error> {
    let mut plan = draft(&options)?;
    let mut problems = plan.check(options.short_runs);
    problems.extend(target::problems(&options, &plan.target));
    problems.extend(plan.start_at.and_then(start_problem));
    if !problems.is_empty() {
        return Err(Error::Usage { problems });
    }
    let mut control = Control { client: None, driver: None };
    if !plan.target.profile.as_os_str().is_empty() {
        let dc = options.target.client_dc.first().map(String::as_str);
        control.client = Some(before_start(driver::connect_client(&plan.target, dc)).await?);
    }
    if !plan.target.endpoints.is_empty() {
        target::allow_many_connections();
        control.driver = Some(before_start(driver::connect(&plan, 0, 1)).await?);
    }
    if plan.target.dcs.is_empty() {
        let dc = control
            .client
            .as_ref()
            .map_or_else(|| NO_DC.to_owned(), |client| client.dc().to_string());
        plan.target.dcs = vec![dc];
    }
    Ok((Arc::new(plan), control))
}

fn start_problem(start: u64) -> Option<String> {
    let now = clock::wall();
    let is_valid =
        Duration::from_secs(start).checked_sub(now).is_some_and(|left| left <= START_AHEAD_MAX);
    let now = format_timestamp(std::time::UNIX_EPOCH + now, Precision::Seconds);
    (!is_valid).then(|| {
        format!("--start-at must be within the next 24 hours; this machine's clock shows {now}")
    })
}

fn draft(options: &PlanOptions<'_>) -> Result<Plan, Error> {
    let PlanOptions { workload, spread, choice, part, .. } = options;
    let (target, level) = target::resolve(options)?;
    let levels =
        Levels::new(&workload.levels, level.unwrap_or(Level::LocalQuorum)).map_err(Error::usage)?;
    let start = part.start_at.map_or_else(clock::wall, Duration::from_secs);
    let mut plan = Plan {
        kind: options.kind,
        pace: options.pace,
        extent: options.extent,
        warmup_seconds: options.warmup.as_secs_f64(),
        inflight_max: 0,
        processes: spread.processes,
        workload: Workload {
            mix: choice.mix.clone(),
            keys: workload.keys,
            distribution: choice.distribution,
            lengths: workload.value,
            levels: levels.for_mix(&choice.mix),
            check: if workload.verify { Check::Values } else { workload.validate },
            writes: choice.writes,
            key_format: KeyFormat::new(
                &workload.key_prefix,
                workload.key_size.map(|bytes| bytes as usize),
            ),
            ttl_millis: workload.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
            batch: choice.batch,
            verify: workload.verify,
            earlier_inserts: 0,
        },
        target,
        seed: workload.seed,
        run: u32::try_from(start.saturating_sub(RUN_EPOCH).as_secs()).unwrap_or(u32::MAX),
        traffic: options.traffic.clone(),
        shard: part.shard,
        start_at: part.start_at,
    };
    plan.limit_inflight(spread.max_inflight);
    Ok(plan)
}

/// The local node processes whose CPU and memory usage is sampled during the run.
pub(super) fn nodes(args: &WatchArgs) -> Result<Vec<NodeSource>, Error> {
    let mut sources: Vec<NodeSource> =
        args.node_pids.iter().map(|pid| NodeSource::Pid(*pid)).collect();
    sources.extend(args.dev.iter().map(|folder| NodeSource::Roster(folder.join("nodes.json"))));
    check_nodes(&sources)?;
    Ok(sources)
}

/// The output directory: the given one, or `out/TIMESTAMP`. Shards start together, so theirs also have their numbers.
pub(super) fn folder(asked: Option<PathBuf>, shard: Option<Shard>) -> PathBuf {
    asked.unwrap_or_else(|| {
        let now = std::time::UNIX_EPOCH + clock::wall();
        let text = format_timestamp(now, Precision::Seconds);
        let part = shard.map(|shard| format!("-shard-{}", shard.number)).unwrap_or_default();
        PathBuf::from("out").join(text.replace(':', "") + &part)
    })
}
