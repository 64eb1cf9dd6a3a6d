//! Compares requests with the same frames over bare QUIC, in one run.
//!
//! Client and nodes share the machine, as the two sides of the ceiling do. Rounds alternate, and medians are printed.

mod backups;
mod clients;
mod scans;
mod transfers;
mod ceiling;
mod commit;

use std::path::PathBuf;
use std::time::Duration;

use atoll_client::Level;
use clap::{Parser, ValueEnum};
use mimalloc::MiMalloc;
use rig::{CpuTime, DevCluster, Failure, Load, NODE_MEMORY, Wan, median};
use rustix::process::Pid;

use ceiling::{Ceiling, Echo, Exchange};

/// That of `atoll` and `loadgen`, for both sides of the ceiling.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Bytes of a frame around key, context and value: the header and the other fields of the message.
const FRAME_BYTES: usize = 128;

/// Streams of the ceiling: two to eight cost the same.
const LANES: usize = 4;

/// The warm-up of puts, in which `loadgen` reads the contexts of nearly all of the default 10,000 keys.
const PUT_WARM_UP: Duration = Duration::from_secs(3);

/// Measures requests against bare QUIC
#[derive(Debug, Parser)]
enum Arguments {
    /// Run the benchmark
    Run(RunArguments),
    /// The other side of the ceiling
    #[command(hide = true)]
    Echo,
}

#[derive(Debug, clap::Args)]
struct RunArguments {
    /// What to measure [default: node, periodic and fsync]
    #[arg(value_enum)]
    cases: Vec<Case>,
    /// The binary
    #[arg(long, default_value = "target/release/atoll")]
    atoll: PathBuf,
    /// Folder of the clusters; must not exist
    #[arg(long, default_value = "wire-clusters")]
    dir: PathBuf,
    /// Requests in flight
    #[arg(long, alias = "under-way", default_value_t = 64)]
    in_flight: usize,
    /// Rounds, each of the ceiling and of every request
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Value size in bytes
    #[arg(long, default_value_t = 1_024)]
    value_bytes: usize,
    /// Number of keys
    #[arg(long, default_value_t = 10_000)]
    keys: u64,
}

/// A cluster and its load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Case {
    /// One node, gets at ONE
    Node,
    /// Three nodes, RF 3, puts and gets at QUORUM, `periodic` durability
    Periodic,
    /// Three nodes, RF 3, puts at QUORUM, `fsync` durability, against bare logs
    Fsync,
    /// Three nodes, RF 3, scans of everything, and requests beside them; only if it is named
    Scans,
    /// Three nodes, RF 3, gets over HTTP and from Python; only if it is named
    Clients,
    /// Three nodes, RF 3, backups, a restore, and requests beside a backup; only if it is named
    Backups,
    /// A fourth node joins, idle and under load; only if it is named
    Joins,
}

/// A kind of request, and the ceiling that it is compared with.
#[derive(Clone, Copy, Debug)]
struct Request {
    name: &'static str,
    operation: Operation,
    level: Level,
    against: Against,
    /// Exchanges of frames that one request is made of.
    exchanges: f64,
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Get,
    Put,
}

#[derive(Clone, Copy, Debug)]
enum Against {
    /// The frames alone.
    Echo,
    /// Three logs alone.
    Logs,
}

/// One measurement.
struct Measured {
    rate: f64,
    p50: f64,
    p99: f64,
    cpu_micros: f64,
    errors: u64,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    match Arguments::parse() {
        Arguments::Echo => ceiling::serve().await,
        Arguments::Run(arguments) => rig::until_signal(run(&arguments)).await,
    }
}

async fn run(arguments: &RunArguments) -> Result<(), Failure> {
    std::fs::create_dir(&arguments.dir)?;
    let all = [Case::Node, Case::Periodic, Case::Fsync];
    println!(
        "{} in flight, values of {} bytes, {} rounds of {} s; medians",
        arguments.in_flight, arguments.value_bytes, arguments.rounds, arguments.seconds
    );
    if arguments.cases.is_empty() || arguments.cases.iter().any(|case| all.contains(case)) {
        println!(
            "request               rate/s   p50 us   p99 us  CPU us  errors  ceiling/s  ceiling p99 us  ratio  p99 ratio"
        );
    }
    for &case in if arguments.cases.is_empty() { &all[..] } else { &arguments.cases } {
        measure(arguments, case).await?;
    }
    std::fs::remove_dir_all(&arguments.dir)?;
    Ok(())
}

impl RunArguments {
    /// The duration of one measurement.
    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// Writes all keys.
    async fn fill(&self, cluster: &DevCluster, in_flight: usize) -> Result<(), Failure> {
        let keyspace = cluster.client().await?.keyspace("default");
        rig::fill(&keyspace, 0..self.keys, self.value_bytes, in_flight).await
    }

    /// A load on all keys, without a rate.
    fn load(&self, cluster: &DevCluster, operation: Operation, level: Level) -> Load {
        let Self { keys, value_bytes, .. } = self;
        let options = format!("--keys {keys} --value fixed:{value_bytes} --level {level}");
        let load = cluster.load().with(&options);
        match operation {
            Operation::Get => load.with("--mix get=1"),
            Operation::Put => load.with("--mix put=1").warm_up(PUT_WARM_UP),
        }
    }

    /// The same in a closed loop.
    fn closed_loop(&self, cluster: &DevCluster, operation: Operation, level: Level) -> Load {
        self.load(cluster, operation, level).with(&format!("--closed {}", self.in_flight))
    }
}

impl Case {
    fn topology(self) -> String {
        rig::one_datacenter(if self == Self::Node { 1 } else { 3 })
    }

    fn requests(self) -> Vec<Request> {
        let (put, get) = (Operation::Put, Operation::Get);
        match self {
            Self::Scans | Self::Clients | Self::Backups | Self::Joins => Vec::new(),
            Self::Node => vec![Request {
                name: "get ONE, 1 node",
                operation: get,
                level: Level::One,
                against: Against::Echo,
                exchanges: 1.0,
            }],
            Self::Periodic => vec![
                Request {
                    name: "put QUORUM, 3 nodes",
                    operation: put,
                    level: Level::Quorum,
                    against: Against::Echo,
                    exchanges: 3.0,
                },
                Request {
                    name: "get QUORUM, 3 nodes",
                    operation: get,
                    level: Level::Quorum,
                    against: Against::Echo,
                    exchanges: 2.0,
                },
            ],
            Self::Fsync => vec![Request {
                name: "put QUORUM, fsync",
                operation: put,
                level: Level::Quorum,
                against: Against::Logs,
                exchanges: 1.0,
            }],
        }
    }
}

async fn start_cluster(
    arguments: &RunArguments,
    case: Case,
    folder: &str,
) -> Result<DevCluster, Failure> {
    let (topology, dir) = (arguments.dir.join("topology.toml"), arguments.dir.join(folder));
    std::fs::write(&topology, case.topology())?;
    let cluster = DevCluster::start(&arguments.atoll, (&topology, Wan::None), &dir).await?;
    let durability = if matches!(case, Case::Fsync | Case::Joins) { "fsync" } else { "periodic" };
    let settings = format!("durability = \"{durability}\"\n{NODE_MEMORY}");
    cluster.configure("storage", &settings).await?;
    Ok(cluster)
}

async fn measure(arguments: &RunArguments, case: Case) -> Result<(), Failure> {
    let mut cluster = start_cluster(arguments, case, "cluster").await?;
    let measured = match case {
        Case::Scans => scans::measure(arguments, &cluster).await,
        Case::Backups => backups::measure(arguments, &cluster).await,
        Case::Joins => transfers::joins(arguments, &cluster).await,
        Case::Clients => clients::measure(arguments, &cluster).await,
        _ => measure_cluster(arguments, case, &cluster).await,
    };
    cluster.stop().await?;
    std::fs::remove_dir_all(arguments.dir.join("cluster"))?;
    measured
}

async fn measure_cluster(
    arguments: &RunArguments,
    case: Case,
    cluster: &DevCluster,
) -> Result<(), Failure> {
    let pids = cluster.pids()?;
    arguments.fill(cluster, arguments.in_flight).await?;
    for request in case.requests() {
        let load = arguments.closed_loop(cluster, request.operation, request.level);
        let (mut ceilings, mut ours) = (Vec::new(), Vec::new());
        for _ in 0..arguments.rounds {
            ceilings.push(ceiling_of(arguments, request).await?);
            ours.push(measure_ours(&load, arguments.duration(), &pids).await?);
        }
        report(request, &ceilings, &ours);
    }
    Ok(())
}

async fn ceiling_of(arguments: &RunArguments, request: Request) -> Result<Measured, Failure> {
    let duration = arguments.duration();
    let long = arguments.value_bytes + FRAME_BYTES;
    match request.against {
        Against::Echo => {
            let exchange = match request.operation {
                Operation::Get => Exchange { request: FRAME_BYTES, reply: long },
                Operation::Put => Exchange { request: long, reply: FRAME_BYTES },
            };
            let echo = Echo::start().await?;
            let ceiling = echo.measure(exchange, (arguments.in_flight, LANES), duration).await?;
            let Ceiling { rate, micros, cpu_micros } = ceiling;
            let [p50, p99] = [0.5, 0.99].map(|quantile| micros.value_at_quantile(quantile) as f64);
            Ok(Measured { rate, p50, p99, cpu_micros, errors: 0 })
        }
        Against::Logs => {
            let (dir, in_flight) = (arguments.dir.join("logs"), arguments.in_flight);
            let logs = move || commit::measure(&dir, (in_flight, long), duration);
            let rate = tokio::task::spawn_blocking(logs).await??;
            Ok(Measured { rate, p50: 0.0, p99: 0.0, cpu_micros: 0.0, errors: 0 })
        }
    }
}

async fn measure_ours(load: &Load, duration: Duration, pids: &[Pid]) -> Result<Measured, Failure> {
    let running = load.start(duration).await?;
    let before = CpuTime::of(pids)?;
    let report = running.finish().await?;
    let spent = CpuTime::of(pids)?.micros_since(&before) + report.cpu_micros;
    if let Some(error) = report.errors.first() {
        println!("first error: {error}");
    }
    if report.context_reads > report.requests / 10 {
        let percent = 100 * report.context_reads / report.requests.max(1);
        println!(
            "{percent}% of the puts read their context first: lower --keys, or raise --seconds"
        );
    }
    Ok(Measured {
        rate: report.rate,
        p50: report.p50_micros,
        p99: report.p99_micros,
        cpu_micros: report.per_request(spent),
        errors: report.failed,
    })
}

fn report(request: Request, ceilings: &[Measured], ours: &[Measured]) {
    let median_of = |all: &[Measured], figure: fn(&Measured) -> f64| median(all.iter().map(figure));
    let ratios = ours
        .iter()
        .zip(ceilings)
        .map(|(ours, ceiling)| ours.rate * request.exchanges / ceiling.rate);
    let tails = ours.iter().zip(ceilings).map(|(ours, ceiling)| ours.p99 / ceiling.p99);
    // Bare logs are measured by their rate alone.
    let (ceiling_p99, tail) = match request.against {
        Against::Echo => (
            format!("{:.0}", median_of(ceilings, |round| round.p99)),
            format!("{:.1}", median(tails)),
        ),
        Against::Logs => ("-".to_owned(), "-".to_owned()),
    };
    println!(
        "{:<20} {:>7.0} {:>8.0} {:>8.0} {:>7.1} {:>7} {:>10.0} {:>15} {:>6.2} {:>10}",
        request.name,
        median_of(ours, |round| round.rate),
        median_of(ours, |round| round.p50),
        median_of(ours, |round| round.p99),
        median_of(ours, |round| round.cpu_micros),
        ours.iter().map(|round| round.errors).sum::<u64>(),
        median_of(ceilings, |round| round.rate) / request.exchanges,
        ceiling_p99,
        median(ratios),
        tail,
    );
}
