//! The command-line options.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{BoolishValueParser, TypedValueParser};
use clap::{ArgAction, Args, Parser, Subcommand, ValueEnum};

use crate::arrivals::Spacing;
use crate::controller::ScheduledEvent;
use crate::plan::{Answers, Check, Shard, ShortRuns, Writes};
use crate::search::Range;
use crate::slo::Objective;
use crate::traffic::Shape;
use crate::units;
use crate::workload::keys::Distribution;
use crate::workload::levels::LevelOption;
use crate::workload::mix::Mix;
use crate::workload::value::Lengths;

/// Open-loop load generator for Atoll, Redis and Valkey that avoids coordinated omission
#[derive(Debug, Parser)]
#[command(name = "loadgen", version = env!("ATOLL_BUILD_VERSION"), disable_help_subcommand = true)]
pub(super) struct Cli {
    #[command(subcommand)]
    pub(super) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Populate an empty keyspace, writing every key once
    Load(Box<LoadArgs>),
    /// Run a benchmark at a given request rate
    Run(Box<RunArgs>),
    /// Find the highest rate that meets the given SLOs
    Sweep(Box<SweepArgs>),
    /// Print the report of a run
    Show(ShowArgs),
    /// Compare two runs; exit with code 8 if the second is a regression
    Compare(CompareArgs),
    /// Join the reports of all shards of a run
    Merge(MergeArgs),
    /// Print the percentiles of an .hlog or .hgrm file
    Hdr(HdrArgs),
    /// Worker process of a run; started by the other commands
    #[command(hide = true)]
    Agent,
}

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Human-readable table.
    Table,
    /// One JSON document.
    Json,
}

/// The target cluster and the clients' datacenters.
#[derive(Debug, Args)]
#[command(next_help_heading = "Cluster")]
pub(super) struct TargetArgs {
    /// Client profile (addresses, certificates) [default: $ATOLL_PROFILE, ./.atoll/client.toml or ~/.config/atoll/client.toml]
    #[arg(long, value_name = "FILE")]
    pub(super) profile: Option<PathBuf>,
    /// Drive Redis, Valkey or a gateway of Atoll at a redis://, rediss://, http:// or https:// URL; repeatable. The password can
    /// also be in $LOADGEN_PASSWORD
    #[arg(long = "target", value_name = "URL", conflicts_with_all = ["client_dc", "answers"])]
    pub(super) urls: Vec<String>,
    /// Connections of each process to each --target; each carries one request at a time [default: 256, or the --closed clients]
    #[arg(long, value_name = "COUNT", requires = "urls", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) connections: Option<u16>,
    /// CA certificates that verify a --target, in PEM [default: those of the system]
    #[arg(long, value_name = "FILE", requires = "urls")]
    pub(super) tls_ca: Option<PathBuf>,
    /// Client certificate for a --target, in PEM
    #[arg(long, value_name = "FILE", requires_all = ["urls", "tls_key"])]
    pub(super) tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert, in PEM
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(super) tls_key: Option<PathBuf>,
    /// Keyspace name
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(super) keyspace: String,
    /// Datacenters for which each process runs a client, such as us,eu; requests are distributed round-robin
    #[arg(long, value_name = "DC,…", value_delimiter = ',')]
    pub(super) client_dc: Vec<String>,
    /// Request timeout, such as 500ms [default: from the profile, or 1s]
    #[arg(long, value_name = "DURATION", value_parser = units::positive_span)]
    pub(super) deadline: Option<Duration>,
    /// Answer requests locally and immediately, without a cluster, to measure the generator's own limit
    #[arg(
        long = "no-cluster",
        conflicts_with = "profile",
        action = ArgAction::SetTrue,
        value_parser = flag(Answers::Cluster, Answers::Generator)
    )]
    pub(super) answers: Answers,
}

/// The keys, values and consistency levels of the workload.
#[derive(Debug, Args)]
#[command(next_help_heading = "Workload")]
pub(super) struct WorkloadArgs {
    /// Number of keys, such as 10M
    #[arg(long, value_name = "COUNT", default_value = "100k", value_parser = units::count)]
    pub(super) keys: u64,
    /// Text at the start of every key
    #[arg(long, value_name = "TEXT", default_value = "user")]
    pub(super) key_prefix: String,
    /// Key size, including the prefix [default: the prefix and 12 digits]
    #[arg(long, value_name = "BYTES", value_parser = units::bytes)]
    pub(super) key_size: Option<u32>,
    /// TTL of every write, such as 30m; a counter gets it when it is created
    #[arg(long, value_name = "DURATION", value_parser = units::positive_span)]
    pub(super) ttl: Option<Duration>,
    /// Value size distribution, such as fixed:1k or uniform:100..4k for random bytes, json:1k or json:500..4k for JSON
    #[arg(long, value_name = "KIND", default_value = "fixed:1k")]
    pub(super) value: Lengths,
    /// Consistency level: LEVEL for all operations, or get=LOCAL_ONE:90,QUORUM:10; repeatable
    #[arg(long = "level", value_name = "LEVELS")]
    pub(super) levels: Vec<LevelOption>,
    /// Write self-verifying values, and check for corruption and stale reads
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Check::Nothing, Check::Values))]
    pub(super) validate: Check,
    /// Read all written keys back after the run, and exit with code 8 if an acknowledged write is missing; implies --validate
    #[arg(long)]
    pub(super) verify: bool,
    /// Random seed
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(super) seed: u64,
}

/// The operation mix and key distribution.
#[derive(Debug, Args)]
#[command(next_help_heading = "Workload")]
pub(super) struct ChoiceArgs {
    /// YCSB core workload: a, b, c, d, e or f
    #[arg(long, value_name = "NAME", conflicts_with = "mix")]
    pub(super) workload: Option<String>,
    /// Weighted operation mix, such as get=95,put=5; operations: get, put, insert, update, delete, scan, add, mget, mput, transfer, query, patch
    #[arg(long, value_name = "MIX")]
    pub(super) mix: Option<Mix>,
    /// Number of keys in an mget or mput
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub(super) batch: u16,
    /// Key distribution: uniform, zipf:0.99, latest or hotspot:0.2:0.8 [default: from the workload, or uniform]
    #[arg(long, value_name = "DISTRIBUTION")]
    pub(super) dist: Option<Distribution>,
    /// Write without contexts (blind writes); puts to the same key accumulate as siblings
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Writes::Informed, Writes::Blind))]
    pub(super) blind: Writes,
}

/// The request schedule and concurrency limits.
#[derive(Debug, Args)]
#[command(next_help_heading = "Load")]
pub(super) struct PaceArgs {
    /// Arrival process: constant or poisson
    #[arg(long, value_name = "SPACING", default_value_t = Spacing::Constant)]
    pub(super) arrivals: Spacing,
    /// Maximum number of requests in flight; the same number can be queued, and further ones are dropped. By default, twice the
    /// requests of one --deadline, and at least 1k
    #[arg(long, value_name = "COUNT", value_parser = units::count)]
    pub(super) max_inflight: Option<u64>,
    /// Number of load-generating processes
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    pub(super) processes: u64,
}

/// The length of a run.
#[derive(Debug, Args)]
#[command(next_help_heading = "Load")]
pub(super) struct ExtentArgs {
    /// Duration of the measurement phase [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = units::positive_span)]
    pub(super) duration: Option<Duration>,
    /// Number of requests to measure, instead of --duration
    #[arg(long, value_name = "COUNT", conflicts_with = "duration", value_parser = units::count)]
    pub(super) ops: Option<u64>,
    /// Duration of the warm-up phase, which is logged but excluded from the results
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = units::span)]
    pub(super) warmup: Duration,
    /// Allow a measurement phase shorter than 10s
    #[arg(
        long,
        action = ArgAction::SetTrue,
        value_parser = flag(ShortRuns::Refused, ShortRuns::Forced)
    )]
    pub(super) force: ShortRuns,
}

/// This machine's part of a run.
#[derive(Clone, Copy, Debug, Default, Args)]
#[command(next_help_heading = "Several machines")]
pub(super) struct ShardArgs {
    /// Generate part I of N, such as 1/3; all other options describe the whole run
    #[arg(long, value_name = "I/N", requires = "start_at")]
    pub(super) shard: Option<Shard>,
    /// Begin the warm-up at this time, such as 2027-03-01T12:00:00Z, or in Unix seconds
    #[arg(long, value_name = "TIME", value_parser = units::moment)]
    pub(super) start_at: Option<u64>,
}

/// The commands to run and the processes to monitor during a run.
#[derive(Debug, Args)]
#[command(next_help_heading = "Watching")]
pub(super) struct WatchArgs {
    /// Run a command at an offset into the measurement phase, such as 30s:'atoll fault partition us eu'; repeatable
    #[arg(long = "event", value_name = "TIME:COMMAND")]
    pub(super) events: Vec<ScheduledEvent>,
    /// Record CPU time and memory of this local node process; repeatable
    #[arg(long = "node-pid", value_name = "PID")]
    pub(super) node_pids: Vec<u32>,
    /// Record CPU time and memory of all nodes of the `atoll dev` cluster in this directory
    #[arg(long, value_name = "DIR")]
    pub(super) dev: Option<PathBuf>,
}

/// The report directory and output format.
#[derive(Debug, Args)]
#[command(next_help_heading = "Output")]
pub(super) struct OutputArgs {
    /// Report directory [default: out/TIMESTAMP, in UTC]
    #[arg(long, value_name = "DIR")]
    pub(super) out: Option<PathBuf>,
    /// Output format
    #[arg(short, long, value_enum, ignore_case = true, value_name = "FORMAT", default_value_t = Format::Table)]
    pub(super) output: Format,
}

/// The options of `load`.
#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    /// Total puts per second across all processes [default: as fast as the --closed clients can write]
    #[arg(long, value_name = "RATE", value_parser = units::count, help_heading = "Load")]
    pub(super) rate: Option<u64>,
    /// Number of closed-loop clients, used without --rate
    #[arg(
        long,
        value_name = "COUNT",
        default_value = "64",
        value_parser = units::count,
        help_heading = "Load"
    )]
    pub(super) closed: u64,
    #[command(flatten)]
    pub(super) pace: PaceArgs,
    #[command(flatten)]
    pub(super) workload: WorkloadArgs,
    #[command(flatten)]
    pub(super) target: TargetArgs,
    #[command(flatten)]
    pub(super) part: ShardArgs,
    #[command(flatten)]
    pub(super) watch: WatchArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

/// The options that `run` and `sweep` share.
#[derive(Debug, Args)]
pub(super) struct MeasuredArgs {
    #[command(flatten)]
    pub(super) pace: PaceArgs,
    #[command(flatten)]
    pub(super) extent: ExtentArgs,
    #[command(flatten)]
    pub(super) choice: ChoiceArgs,
    #[command(flatten)]
    pub(super) workload: WorkloadArgs,
    #[command(flatten)]
    pub(super) target: TargetArgs,
}

/// The options of `run`.
#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// Total requests per second across all processes
    #[arg(
        long,
        value_name = "RATE",
        required_unless_present_any = ["closed", "traffic", "rate_file"],
        conflicts_with = "closed",
        value_parser = units::count,
        help_heading = "Load"
    )]
    pub(super) rate: Option<u64>,
    /// Number of closed-loop clients, instead of --rate; latencies then differ from what users see (coordinated omission)
    #[arg(long, value_name = "COUNT", value_parser = units::count, help_heading = "Load")]
    pub(super) closed: Option<u64>,
    /// A rate that changes during --duration: ramp:1k..10k, steps:1k,2k,4k or spike:1k..4k:10s..20s
    #[arg(long, value_name = "SHAPE", conflicts_with_all = ["rate", "closed", "ops"], help_heading = "Load")]
    pub(super) traffic: Option<Shape>,
    /// CSV file with rows of SECONDS,REQUESTS_PER_SECOND; it sets the duration, or is scaled to --duration
    #[arg(long, value_name = "FILE", conflicts_with_all = ["rate", "closed", "ops", "traffic"], help_heading = "Load")]
    pub(super) rate_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) measured: MeasuredArgs,
    #[command(flatten)]
    pub(super) part: ShardArgs,
    #[command(flatten)]
    pub(super) watch: WatchArgs,
    /// Exit with code 8 if this SLO is missed, such as p99<10ms or errors<0.1%; repeatable
    #[arg(long = "slo", value_name = "OBJECTIVE", help_heading = "Output")]
    pub(super) objectives: Vec<Objective>,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

/// The options of `sweep`.
#[derive(Debug, Args)]
pub(super) struct SweepArgs {
    /// SLO that a rate must meet, such as p99<10ms or errors<0.1%; repeatable
    #[arg(long = "slo", value_name = "OBJECTIVE", required = true, help_heading = "Load")]
    pub(super) objectives: Vec<Objective>,
    /// Rates to try, such as 1k..200k:x1.25 or 10k..50k:+5k
    #[arg(long, value_name = "RANGE", help_heading = "Load")]
    pub(super) rates: Range,
    /// Bisect until the passing and failing rates are within this percentage
    #[arg(
        long,
        value_name = "PERCENT",
        default_value = "5%",
        value_parser = units::percent,
        help_heading = "Load"
    )]
    pub(super) resolution: f64,
    /// Repeat a step that misses the SLO up to this many times; the last run decides
    #[arg(long, value_name = "N", default_value_t = 1, help_heading = "Load")]
    pub(super) retries: u8,
    #[command(flatten)]
    pub(super) measured: MeasuredArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

/// The options of `show`.
#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    /// Directory of a run, or its report.json
    #[arg(value_name = "DIR")]
    pub(super) report: PathBuf,
    /// Output format
    #[arg(short, long, value_enum, ignore_case = true, value_name = "FORMAT", default_value_t = Format::Table)]
    pub(super) output: Format,
}

/// The options of `compare`.
#[derive(Debug, Args)]
pub(super) struct CompareArgs {
    /// Baseline run: a directory, or its report.json
    #[arg(value_name = "BEFORE")]
    pub(super) before: PathBuf,
    /// Run to compare with the baseline
    #[arg(value_name = "AFTER")]
    pub(super) after: PathBuf,
    /// Exit with code 8 if a metric shows a significant regression of more than this percentage
    #[arg(long, value_name = "PERCENT", default_value = "5%", value_parser = units::percent)]
    pub(super) fail_over: f64,
    /// Output format
    #[arg(short, long, value_enum, ignore_case = true, value_name = "FORMAT", default_value_t = Format::Table)]
    pub(super) output: Format,
}

/// The options of `merge`.
#[derive(Debug, Args)]
pub(super) struct MergeArgs {
    /// Directory of each shard, or its report.json
    #[arg(value_name = "DIR", required = true)]
    pub(super) reports: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

/// The options of `hdr`.
#[derive(Debug, Args)]
pub(super) struct HdrArgs {
    /// An interval log (.hlog) or a percentile distribution (.hgrm)
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Output format
    #[arg(short, long, value_enum, ignore_case = true, value_name = "FORMAT", default_value_t = Format::Table)]
    pub(super) output: Format,
}

/// A parser that yields `present` if a flag is given, and `absent` otherwise.
fn flag<T: Copy + Send + Sync + 'static>(
    absent: T,
    present: T,
) -> impl TypedValueParser<Value = T> {
    BoolishValueParser::new().map(move |is_given| if is_given { present } else { absent })
}
