//! Builds a plan from the options: reads the profile, reports all invalid options together, connects, and resolves the
//! datacenters.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use atoll_client::{Client, Level, ProfileFile, find_profile};

use super::args::{
    ChoiceArgs, ExtentArgs, MeasuredArgs, PaceArgs, TargetArgs, WatchArgs, WorkloadArgs,
};
use crate::agent::connect;
use crate::clock;
use crate::controller::{NodeSource, check_nodes};
use crate::error::Error;
use crate::plan::{Answers, Extent, Kind, Pace, Plan, ShortRuns, Target, Workload, Writes};
use crate::workload::keys::Distribution;
use crate::workload::levels::Levels;
use crate::workload::mix::{Mix, Op, ycsb};

/// 2020-01-01T00:00:00Z as Unix time. A run's number is its start time in seconds since then.
const EPOCH_SECONDS: u64 = 1_577_836_800;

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
        })
    }
}

/// The operation mix, key distribution and write mode.
pub(super) struct Choice {
    mix: Mix,
    distribution: Distribution,
    writes: Writes,
}

impl Choice {
    /// The workload of `load`: insert every key once.
    pub(super) fn load() -> Self {
        let (mix, distribution) = (Mix::only(Op::Insert), Distribution::Uniform);
        Self { mix, distribution, writes: Writes::Informed }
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
        Ok(Self { mix, distribution: args.dist.unwrap_or(law), writes: args.blind })
    }
}

/// The run length from `--ops` or `--duration`.
fn extent(args: &ExtentArgs) -> Extent {
    args.ops.map_or(Extent::Seconds(args.duration.as_secs_f64()), Extent::Ops)
}

/// Builds the plan and, except with `--no-cluster`, connects a client for status queries.
///
/// Whatever can be checked without a cluster is checked first.
pub(super) async fn prepare(
    options: PlanOptions<'_>,
) -> Result<(Arc<Plan>, Option<Client>), Error> {
    let known = match options.target.answers {
        Answers::Generator => None,
        Answers::Cluster => {
            let profile = find_profile(options.target.profile.as_deref())?;
            let file = ProfileFile::load(&profile)?;
            Some((profile, file))
        }
    };
    let (profile, file) = known.unzip();
    let dcs = &options.target.client_dc;
    let first = dcs.first().cloned();
    let level = file.as_ref().and_then(|file| file.level);
    let mut plan = draft(&options, profile.unwrap_or_default(), level)?;
    let mut problems = plan.check(options.short_runs);
    for (place, dc) in dcs.iter().enumerate() {
        if dcs.iter().take(place).any(|other| other == dc) {
            problems.push(format!("--client-dc: `{dc}` is named twice"));
        }
    }
    if !problems.is_empty() {
        return Err(Error::Usage { problems });
    }
    let control = match &file {
        Some(file) => Some(connect(file, first.as_deref(), options.target.deadline).await?),
        None => None,
    };
    if plan.target.dcs.is_empty() {
        let dc =
            control.as_ref().map_or_else(|| NO_DC.to_owned(), |client| client.dc().to_string());
        plan.target.dcs = vec![dc];
    }
    Ok((Arc::new(plan), control))
}

fn draft(options: &PlanOptions<'_>, profile: PathBuf, level: Option<Level>) -> Result<Plan, Error> {
    let PlanOptions { workload, target, spread, choice, .. } = options;
    let default = level.unwrap_or(Level::LocalQuorum);
    let levels = Levels::new(&workload.levels, default).map_err(Error::usage)?;
    let run = clock::wall().as_secs().saturating_sub(EPOCH_SECONDS);
    Ok(Plan {
        kind: options.kind,
        pace: options.pace,
        extent: options.extent,
        warmup_seconds: options.warmup.as_secs_f64(),
        inflight_max: spread.max_inflight,
        processes: spread.processes,
        workload: Workload {
            mix: choice.mix.clone(),
            keys: workload.keys,
            distribution: choice.distribution,
            lengths: workload.value,
            levels,
            check: workload.validate,
            writes: choice.writes,
        },
        target: Target {
            profile: std::path::absolute(&profile).unwrap_or(profile),
            keyspace: target.keyspace.clone(),
            dcs: target.client_dc.clone(),
            deadline_seconds: target.deadline.map(|deadline| deadline.as_secs_f64()),
            answers: target.answers,
        },
        seed: workload.seed,
        run: u32::try_from(run).unwrap_or(u32::MAX),
    })
}

/// The local node processes whose CPU and memory usage is sampled during the run.
pub(super) fn nodes(args: &WatchArgs) -> Result<Vec<NodeSource>, Error> {
    let mut sources: Vec<NodeSource> =
        args.node_pids.iter().map(|pid| NodeSource::Pid(*pid)).collect();
    sources.extend(args.dev.iter().map(|folder| NodeSource::Roster(folder.join("nodes.json"))));
    check_nodes(&sources)?;
    Ok(sources)
}

/// The output directory: the given one, or `out/TIMESTAMP`.
pub(super) fn folder(asked: Option<PathBuf>) -> PathBuf {
    asked.unwrap_or_else(|| {
        let now = std::time::UNIX_EPOCH + clock::wall();
        let text = humantime::format_rfc3339_seconds(now).to_string();
        PathBuf::from("out").join(text.replace(':', ""))
    })
}
