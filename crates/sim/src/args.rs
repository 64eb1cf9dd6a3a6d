//! Command-line arguments, and the result types of the commands.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use atoll_protocol::units::parse_span;
use atoll_sim::batch::mutants::needs;
use atoll_sim::plan::{FileError, Plan, Tier};
use atoll_sim::run::{FailureKind, Layout, Trace};
use clap::builder::PossibleValuesParser;
use clap::{Args, ColorChoice, Parser, Subcommand, ValueEnum};

/// The default CPU time limit of one run. The slowest known seed takes 200 s.
const RUN_LIMIT: &str = "5m";

/// Deterministic simulation of Atoll clusters under faults; each run is reproducible from its seed
#[derive(Debug, Parser)]
#[command(name = "atoll-sim", version, color = ColorChoice::Never, max_term_width = 110)]
#[command(disable_help_subcommand = true)]
#[command(after_help = "Exit codes: 0 all promises kept, 1 a violation, 2 usage.")]
pub(crate) struct Cli {
    /// Enable a seeded bug (needs a build that includes them: `cargo xtask sim … --mutant NAME`)
    #[arg(long, value_name = "NAME", global = true)]
    pub(crate) mutant: Option<String>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a batch of seeds, or a single seed
    Run(RunArgs),
    /// Replay a failure file or a plan file
    Replay(ReplayArgs),
    /// Minimize a failing plan; writes FILE.min.json
    Shrink(ShrinkArgs),
    /// Test storage recovery on the disk images that a crash can leave
    Enumerate(EnumerateArgs),
    /// Count the seeds needed to find each seeded bug
    Mutants(MutantsArgs),
    /// List the seeded bugs, with their sources and what finds them
    ListMutants,
    /// Simulate autoscaling, and compare Atoll's policy with a conventional ratio rule
    Scale(ScaleArgs),
    /// Run large clusters through a rack failure and a scale-out, and compare their traffic per node
    Large(LargeArgs),
    /// Run one real node among scripted peers, a third of which stop responding
    Scripted(ScriptedArgs),
    /// Inject overlapping failures, and recover from them as the manual says
    Recover(RecoverArgs),
    /// Worker process of a batch; reads jobs from standard input
    #[command(hide = true)]
    Worker,
}

/// The options of `run`.
#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// Number of seeds [default: 100, or as many as --time allows]
    #[arg(long, value_name = "N")]
    pub(crate) seeds: Option<u64>,
    /// First seed
    #[arg(long, value_name = "S", default_value_t = 0)]
    pub(crate) from: u64,
    /// Stop starting new seeds after this duration, such as `5m`
    #[arg(long, value_name = "SPAN", value_parser = parse_span)]
    pub(crate) time: Option<Duration>,
    /// Run every seed twice and compare the traces
    #[arg(long)]
    pub(crate) verify_all: bool,
    /// Faults and features that every plan must include
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = PossibleValuesParser::new(Plan::kinds()))]
    pub(crate) with: Vec<String>,
    /// Run only this seed, in the current process
    #[arg(long, value_name = "S", conflicts_with_all = ["seeds", "from", "time", "verify_all"])]
    pub(crate) seed: Option<u64>,
    /// Write the plan of --seed to this file instead of running it
    #[arg(long, value_name = "FILE", requires = "seed")]
    pub(crate) save: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) tracing: TraceArgs,
    /// Layer at which the network is simulated
    #[arg(long, value_enum, default_value_t = TierName::Messages)]
    pub(crate) tier: TierName,
    #[command(flatten)]
    pub(crate) workers: WorkerArgs,
}

impl RunArgs {
    /// The fault kinds that every plan includes: the requested ones, and those needed to trigger `mutant` reliably.
    pub(crate) fn needs(&self, mutant: Option<&str>) -> &'static [&'static str] {
        let asked = |kind: &&str| self.with.iter().any(|with| with == kind);
        let kinds = Plan::kinds().into_iter().filter(asked);
        kinds.chain(mutant.into_iter().flat_map(needs).copied()).collect::<Vec<_>>().leak()
    }
}

/// Worker processes.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WorkerArgs {
    /// Number of worker processes
    #[arg(long, value_name = "J", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(crate) jobs: u16,
    /// CPU time limit of each run; the wall-clock limit is 15 times as long
    #[arg(long, value_name = "SPAN", default_value = RUN_LIMIT, value_parser = parse_span)]
    pub(crate) limit: Duration,
}

#[derive(Debug, Args)]
pub(crate) struct ReplayArgs {
    /// A failure file or a plan
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) tracing: TraceArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The failures, in order [default: every ordered pair]
    #[arg(value_enum, value_name = "FAILURE", num_args = 1..=3, action = clap::ArgAction::Set)]
    pub(crate) kinds: Vec<FailureKind>,
    /// The clusters
    #[arg(long, value_enum, value_delimiter = ',', default_value = "three-nodes,two-dcs")]
    pub(crate) layout: Vec<Layout>,
    /// Random seed, which also selects the failing nodes
    #[arg(long, value_name = "S", default_value_t = 0)]
    pub(crate) seed: u64,
    #[command(flatten)]
    pub(crate) tracing: TraceArgs,
}

/// The tracing options.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct TraceArgs {
    /// Print every event of a single run, and the logs of its nodes, to standard error
    #[arg(long)]
    pub(crate) trace: bool,
}

impl TraceArgs {
    pub(crate) fn mode(self) -> Trace {
        if !self.trace {
            return Trace::Hash;
        }
        // The nodes' logs appear among the events. This fails only if they already do.
        let _ = tracing_subscriber::fmt()
            .without_time()
            .with_ansi(false)
            .with_writer(std::io::stderr)
            .try_init();
        Trace::Print
    }
}

#[derive(Debug, Args)]
pub(crate) struct ShrinkArgs {
    /// A failure file or a plan
    pub(crate) file: PathBuf,
    /// Maximum number of runs
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    pub(crate) runs: u32,
    /// CPU time limit of each run; the wall-clock limit is 15 times as long
    #[arg(long, value_name = "SPAN", default_value = RUN_LIMIT, value_parser = parse_span)]
    pub(crate) limit: Duration,
}

#[derive(Debug, Args)]
pub(crate) struct EnumerateArgs {
    /// Stop after this many crash images, once the current workload is complete
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    pub(crate) images: u64,
    /// Random seed for sampling
    #[arg(long, value_name = "S", default_value_t = 0)]
    pub(crate) seed: u64,
    /// Number of the first workload
    #[arg(long, value_name = "W", default_value_t = 0)]
    pub(crate) first_workload: u64,
}

#[derive(Debug, Args)]
pub(crate) struct ScaleArgs {
    /// Only print how long it takes to scale this many servers in three racks down to half
    #[arg(long, value_name = "SERVERS", value_parser = clap::value_parser!(u16).range(12..=900))]
    pub(crate) halve: Option<u16>,
    /// Number of seeds for each traffic pattern
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub(crate) seeds: u64,
    /// First seed
    #[arg(long, value_name = "S", default_value_t = 0)]
    pub(crate) from: u64,
    /// Number of threads
    #[arg(long, value_name = "J", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(crate) jobs: u16,
}

#[derive(Debug, Args)]
pub(crate) struct LargeArgs {
    /// Cluster sizes, ascending
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "64,128,256", value_parser = clap::value_parser!(u16).range(16..=1_000))]
    pub(crate) nodes: Vec<u16>,
    /// Partitions for each node; the total is rounded up to a power of two
    #[arg(long, value_name = "P", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) partitions_per_node: u16,
    /// Random seed
    #[arg(long, value_name = "S", default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Debug, Args)]
pub(crate) struct ScriptedArgs {
    /// Cluster size, including the real node
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(100..=1_024))]
    pub(crate) nodes: u16,
    /// Partitions for each node; the total is rounded up to a power of two
    #[arg(long, value_name = "P", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) partitions_per_node: u16,
    /// Random seed
    #[arg(long, value_name = "S", default_value_t = 1)]
    pub(crate) seed: u64,
}

#[derive(Debug, Args)]
pub(crate) struct MutantsArgs {
    /// Search only for these mutants
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(crate) only: Vec<String>,
    /// Search only for every tenth mutant, starting with number N (0 to 9)
    #[arg(long, value_name = "N", conflicts_with = "only", value_parser = clap::value_parser!(u8).range(0..10))]
    pub(crate) tenth: Option<u8>,
    /// Save each random plan that finds a mutant in crates/sim/plans/mutants
    #[arg(long)]
    pub(crate) save: bool,
    /// Maximum number of seeds per mutant
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    pub(crate) seeds: u64,
    /// Time limit per mutant
    #[arg(long, value_name = "SPAN", default_value = "30m", value_parser = parse_span)]
    pub(crate) time_per: Duration,
    /// Layer at which the network is simulated
    #[arg(long, value_enum, default_value_t = TierName::Messages)]
    pub(crate) tier: TierName,
    #[command(flatten)]
    pub(crate) workers: WorkerArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum TierName {
    /// Simulated delivery of whole frames, without QUIC
    Messages,
    /// Real QUIC over simulated UDP
    Quic,
}

impl From<TierName> for Tier {
    fn from(name: TierName) -> Self {
        match name {
            TierName::Messages => Self::Messages,
            TierName::Quic => Self::Quic,
        }
    }
}

/// Whether all invariants held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Kept,
    Violated,
}

/// A command's error.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Usage(String),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{0}")]
    Internal(String),
}

/// Prints a result. A closed pipe is no error.
pub(crate) fn say(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
