//! `atoll node`: one node in this process, until it is asked to stop.
//!
//! 1. Log to stderr, as lines for people or as JSON.
//! 2. Listen for SIGTERM, SIGINT and, with `--watch-stdin`, for the end of stdin; only then start, or wait to join a cluster.
//! 3. Serve until one of them comes; at SIGHUP load the certificates again. Drain, flush, write the clean marker, exit 0.
//! 4. A second signal while stopping ends the process at once: the next start is a new incarnation.
//!
//! Invariants
//! - Stdout stays empty.
//! - SIGHUP never ends a node, whatever it is doing.
//! - A process that started this one can end it by closing its stdin, even by dying (`atoll dev` does).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use atoll_console::{DevCluster, web_console};
use atoll_gateway::BoundGateway;
use atoll_lua::LuaEngine;
use atoll_node::cluster::net::FaultPolicy;
use atoll_node::healing::data_dir::Founding;
use atoll_node::runtime::env::{Env, RealEnv, spare_processors, stop_at_panics};
use atoll_node::server::config::{Config, ConfigFile, GatewayConfig, ScaleConfig, check_log_level};
use atoll_node::server::node::{NodeOptions, Purpose, Wan};
use atoll_node::store::meta::FirstStart;
use atoll_protocol::redis::{NoScripts, ScriptEngine};
use atoll_quic::Stamp;
use clap::{ArgAction, Args};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use super::cluster_record::{ClusterRecord, RecordWhen};
use super::exit::Error;
use super::files;
use super::flags::flag;
use super::log::{self, Filter, LEVEL_DEFAULT, LogFormat};
use crate::dev::{WORKERS_VARIABLE, own_binary};

/// Most threads that serve requests.
const WORKERS_MAX: i64 = 256;

/// Time between two looks at the configuration.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Run one node
#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// Node configuration file (TOML)
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// Allow admins to inject network faults into this node at run time; never use in production
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(FaultPolicy::Refused, FaultPolicy::Allowed))]
    allow_faults: FaultPolicy,
    /// Emulate the round-trip times between the topology's datacenters
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Wan::Real, Wan::Emulated))]
    wan: Wan,
    /// Shut down when stdin is closed, as on SIGTERM
    #[arg(long)]
    watch_stdin: bool,
    /// Declare that the cluster does not exist yet, so that an empty founder waits neither 5 s nor for the other founders. It also
    /// ends the wait after meeting a peer whose release is too old. Use it only if no node has data, never in a service definition.
    /// Overrides --cluster-exists and the node's record of its cluster
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(FirstStart::FromFile, FirstStart::NewCluster))]
    new_cluster: FirstStart,
    /// Declare that the cluster exists, so that an empty founder waits until a member contacts it. In a service definition, set
    /// `ATOLL_CLUSTER_EXISTS=true` instead: older releases ignore it
    #[arg(long, env = "ATOLL_CLUSTER_EXISTS", hide_env_values = true)]
    #[arg(action = ArgAction::SetTrue, value_parser = flag(Founding::Allowed, Founding::Forbidden))]
    cluster_exists: Founding,
    /// When a founder records its cluster in the directory `state` beside the configuration. The record acts like --cluster-exists
    #[arg(long, value_enum, value_name = "WHEN", default_value_t = RecordWhen::Grown)]
    record_cluster: RecordWhen,
    /// Number of worker threads that serve requests [default: number of CPUs minus one]
    #[arg(long, value_name = "COUNT", env = WORKERS_VARIABLE, hide_env_values = true)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=WORKERS_MAX))]
    workers: Option<u16>,
    /// Directory of the `atoll dev` cluster that starts and stops servers, unless `scale.command` is configured
    #[arg(long, value_name = "DIR", hide = true)]
    dev_dir: Option<PathBuf>,
    /// Maximum requests per second on this node [default: from the configuration]
    #[arg(long, value_name = "PER_SECOND", hide = true)]
    requests_max: Option<u32>,
    /// Log format; auto selects human on a terminal and json otherwise
    #[arg(long, value_enum, ignore_case = true, value_name = "FORMAT", default_value_t = LogFormat::Human)]
    log_format: LogFormat,
    /// Log level, or filter directives such as info,atoll_quic=debug [default: from the configuration, or info]
    #[arg(long, value_name = "LEVEL", env = log::VARIABLE, value_parser = check_log_level)]
    log: Option<String>,
}

impl NodeArgs {
    /// Threads that serve requests.
    pub(super) fn workers(&self) -> usize {
        self.workers.map_or_else(|| spare_processors(1), usize::from)
    }

    fn purpose(&self) -> Purpose {
        if self.dev_dir.is_some() { Purpose::Development } else { Purpose::Production }
    }

    /// Whether this node may found a cluster. Logs if `--new-cluster` overrides that its cluster exists.
    fn founding(&self, record: &ClusterRecord) -> Founding {
        let evidence = if self.cluster_exists == Founding::Forbidden {
            Some("ATOLL_CLUSTER_EXISTS".to_owned())
        } else {
            record.path.exists().then(|| record.path.display().to_string())
        };
        match (self.new_cluster, evidence) {
            (FirstStart::NewCluster, None) => Founding::Declared,
            (FirstStart::NewCluster, Some(evidence)) => {
                tracing::warn!(
                    "--new-cluster overrides {evidence}: with a new data directory, this node founds a cluster"
                );
                Founding::Declared
            }
            (_, None) => Founding::Allowed,
            (_, Some(_)) => Founding::Forbidden,
        }
    }

    /// Has a node of `atoll dev` scale with its supervisor.
    fn adjust(&self, scale: &mut ScaleConfig) {
        scale.requests_per_second_max = self.requests_max.or(scale.requests_per_second_max);
        if let (true, Some(dir), Ok(program)) =
            (scale.command.is_empty(), &self.dev_dir, own_binary())
        {
            let words = [program.as_path(), "dev".as_ref(), "provide".as_ref(), "--dir".as_ref()];
            let words = words.into_iter().chain([dir.as_path()]);
            scale.command = words.map(|word| word.to_string_lossy().into_owned()).collect();
        }
    }
}

/// `atoll node`.
pub(super) async fn node(args: NodeArgs) -> Result<(), Error> {
    // A huge page for a few small values costs 2 MiB of memory. This refuses them to every allocation.
    atoll_platform::disable_huge_pages();
    let env = RealEnv::create();
    let level = args.log.as_deref().unwrap_or(LEVEL_DEFAULT);
    let filter = log::start_node(level, args.log_format, env.clone())?;
    stop_at_panics();
    let mut hangups = signal(SignalKind::hangup()).map_err(Error::io("listen for signals"))?;
    let ConfigFile { node: mut config, mut gateway, network, .. } =
        ConfigFile::load(&args.config).map_err(Error::Config)?;
    args.adjust(&mut config.scale);
    let mut level = LogLevel::begin(&args, filter, &config);
    let mut stops = Stops::listen(args.watch_stdin.then(watch_stdin))?;
    let options = NodeOptions { faults: args.allow_faults, wan: args.wan, purpose: args.purpose() };
    if args.new_cluster == FirstStart::NewCluster {
        atoll_node::server::node::declare_new_cluster(&config)?;
    }
    let mut stop = Box::pin(stops.next());
    tokio::select! {
        joined = crate::join::join(&env, &config, network) => joined?,
        reason = &mut stop => {
            tracing::info!(reason, "asked to stop while waiting to join");
            return Ok(());
        }
    }
    if args.dev_dir.is_some() {
        crate::dev::add_gateways(&mut gateway, &config);
    }
    let engine = script_engine(&gateway, env.clone());
    let gateway = BoundGateway::bind(&gateway).map_err(Error::Gateway)?;
    let record = ClusterRecord::of(files::parent(&args.config), &config.node);
    let founding = args.founding(&record);
    let node = options.start(env, &config, network, founding).await?;
    node.install_script_engine(engine);
    let console = web_console(&node.gateway_host(), args.dev_dir.as_deref().map(dev_cluster));
    let gateway = gateway
        .map(|bound| bound.with_console(console).serve(node.gateway_host()))
        .transpose()
        .map_err(Error::Gateway)?;
    let mut must_record =
        founding != Founding::Forbidden && !config.join && options.purpose == Purpose::Production;
    let reason = loop {
        tokio::select! {
            reason = &mut stop => break reason,
            () = record.write_when(&node, args.record_cluster), if must_record => must_record = false,
            _ = hangups.recv() => {
                tracing::info!("SIGHUP: loading certificates and log level again");
                node.reload();
                level.reload();
            }
            () = level.changed() => level.reload(),
        }
    };
    drop(stop);
    tracing::info!(reason, "asked to stop");
    let stopped = async {
        if let Some(gateway) = gateway {
            gateway.stop().await;
        }
        Ok(node.stop().await?)
    };
    unless_asked_again(stopped, &mut stops).await
}

/// Waits until the node has `stopped`, or for a second signal.
async fn unless_asked_again(
    stopped: impl Future<Output = Result<(), Error>>,
    stops: &mut Stops,
) -> Result<(), Error> {
    tokio::select! {
        stopped = stopped => stopped,
        reason = stops.next_signal() => {
            tracing::error!(reason, "asked again while stopping: ending at once");
            let source = io::Error::from(io::ErrorKind::Interrupted);
            Err(Error::Io { action: "stop cleanly".to_owned(), source })
        }
    }
}

fn dev_cluster(dir: &Path) -> DevCluster {
    let layout = crate::dev::Layout::at(dir);
    DevCluster {
        dir: layout.root().to_owned(),
        profile: layout.profile(),
        log_variable: log::VARIABLE,
    }
}

fn script_engine(gateway: &GatewayConfig, env: Env) -> Arc<dyn ScriptEngine> {
    if gateway.runs_lua() {
        Arc::new(LuaEngine::new(move || env.mono()))
    } else {
        Arc::new(NoScripts)
    }
}

/// What a node logs: what the command line says, or else the configuration, also when that changes.
struct LogLevel {
    filter: Filter,
    /// `None` if the command line says it.
    config: Option<PathBuf>,
    /// The configuration when it was last read.
    stamp: Stamp,
    current: Option<String>,
}

impl LogLevel {
    fn begin(args: &NodeArgs, filter: Filter, config: &Config) -> Self {
        let path = args.log.is_none().then(|| args.config.clone());
        let stamp = path.iter().map(PathBuf::as_path).collect();
        let mut level = Self { filter, config: path, stamp, current: None };
        level.set(config);
        level
    }

    /// Resolves when the configuration has changed.
    async fn changed(&self) {
        let Some(path) = &self.config else { return std::future::pending().await };
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if Stamp::from_iter([path.as_path()]) != self.stamp {
                return;
            }
        }
    }

    /// Reads the configuration again. All else in it counts from the next start on.
    fn reload(&mut self) {
        let Some(path) = &self.config else { return };
        self.stamp = Stamp::from_iter([path.as_path()]);
        match Config::load(path) {
            Ok(config) => self.set(&config),
            Err(error) => {
                tracing::warn!(%error, "the log level stays: the configuration cannot be read")
            }
        }
    }

    fn set(&mut self, config: &Config) {
        if self.config.is_none() || config.telemetry.log_level == self.current {
            return;
        }
        self.current.clone_from(&config.telemetry.log_level);
        let level = self.current.as_deref().unwrap_or(LEVEL_DEFAULT);
        // Before and after, so that one of both lines is seen.
        tracing::info!(level, "log level changes");
        // The configuration has been checked.
        let _ = self.filter.set(level);
        tracing::info!(level, "log level changed");
    }
}

/// What can ask a node or a backup to stop.
pub(super) struct Stops {
    terminate: Signal,
    interrupt: Signal,
    stdin_end: Option<oneshot::Receiver<()>>,
}

impl Stops {
    pub(super) fn listen(stdin_end: Option<oneshot::Receiver<()>>) -> Result<Self, Error> {
        let listen = |kind| signal(kind).map_err(Error::io("listen for signals"));
        let terminate = listen(SignalKind::terminate())?;
        let interrupt = listen(SignalKind::interrupt())?;
        Ok(Self { terminate, interrupt, stdin_end })
    }

    /// Resolves when the node is to stop, with the reason.
    async fn next(&mut self) -> &'static str {
        let stdin_end = self.stdin_end.take();
        let ended = async {
            match stdin_end {
                // A watcher that is gone has seen the end.
                Some(end) => drop(end.await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            reason = self.next_signal() => reason,
            () = ended => "end of stdin",
        }
    }

    pub(super) async fn next_signal(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

/// Reads stdin to its end on a thread of its own: a read that blocks cannot be cancelled, and must not keep the process
/// from ending.
fn watch_stdin() -> oneshot::Receiver<()> {
    let (sender, receiver) = oneshot::channel();
    std::thread::spawn(move || {
        // A stdin that cannot be read has ended, too.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        // The node may have stopped already.
        let _ = sender.send(());
    });
    receiver
}
