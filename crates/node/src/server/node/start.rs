//! Makes a real node from its configuration.
//!
//! Order matters: no port is opened until the data directory is verified to be ours and readable, and the clean marker is durably
//! removed before the first request is served.

use std::path::Path;
use std::sync::Arc;

use atoll_protocol::directory::ServingState;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::Topology;
use atoll_quic::{
    BindError, CredentialPaths, Credentials, Endpoint, EndpointConfig, LinkEmulator, Revoked, Stamp,
};
use atoll_storage::{Options, RealDisk};
use opentelemetry_otlp::SpanExporter;

use super::data::{Claim, Data, DataDisks};
use super::emulation;
use super::error::StartError;
use super::open_files::raise_open_files;
use super::topology::find_own;
use super::{Node, NodeParts, Pacing, reset_secret, topology};
use crate::cluster::net::{FaultPolicy, QuicTransport};
use crate::control::autoscale::{Command, Provider, RequestCap, ScalingParts};
use crate::control::pki::reload::Loaded;
use crate::deps::Closing;
use crate::healing::data_dir::{FOUNDING_WAIT, Founding};
use crate::healing::handoff::HandoffLimits;
use crate::healing::purge::PurgePacing;
use crate::healing::repair::RepairPacing;
use crate::request::service::ProcessFacts;
use crate::runtime::disk::SmoothDisk;
use crate::runtime::disk::SyncMeter;
use crate::runtime::env::Env;
use crate::runtime::throttle::RateLimit;
use crate::server::admin::{AdminSocket, push_metrics};
use crate::server::config::{Config, NetworkConfig};
use crate::store::meta::{Meta, Owner};
use crate::telemetry::otlp::exporters;
use crate::telemetry::{Resource, SpanQueue, Tracer};

/// Startup options that are not in the configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeOptions {
    /// Whether it accepts fault commands.
    pub faults: FaultPolicy,
    /// Whether it emulates the topology's round-trip times.
    pub wan: Wan,
    /// What its cluster is for.
    pub purpose: Purpose,
}

/// What a cluster is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Its topology file decides whether new keyspaces are open.
    Production,
    /// It belongs to `atoll dev`, whose keyspaces are open.
    Development,
}

/// Whether the topology's round-trip times are emulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wan {
    /// Delays are injected at the UDP socket.
    Emulated,
    /// No delays are added.
    Real,
}

impl NodeOptions {
    /// Starts the node that `config` describes. Blocks on disk while it does. A founder with a new data directory may
    /// still be waiting for other nodes when this returns.
    ///
    /// # Errors
    /// [`StartError`]; nothing was listened on, and nothing of the data directory was changed unless it is ours.
    pub async fn start(
        self,
        env: Env,
        config: &Config,
        network: NetworkConfig,
        founding: Founding,
    ) -> Result<Node, StartError> {
        let (topology, closing_by_file) = topology::choose(config)?;
        let topology = Arc::new(topology);
        let own = find_own(config, &topology)?;
        let paths = credential_paths(config);
        let stamp = Stamp::of(&paths);
        let credentials = load_credentials(env.wall(), config, &topology)?;
        raise_open_files();
        if let Some(warning) = config.storage.memory_warning(env.memory().limit) {
            tracing::warn!("{warning}");
        }
        let storage = config.storage.options_of(own.0);
        let data = open_data(&env, config, (topology, &storage))?;
        let topology = data.topology.clone();
        let (stored, credentials) = with_revoked(&data.meta, credentials)?;
        let emulator = Arc::new(LinkEmulator::new(env.random_u64()));
        let faults = Arc::new(emulation::links(&topology, own.0, self, emulator.clone()).await);
        let endpoint = bind(&env, config, network, credentials.clone(), emulator)?;
        let closing = match self.purpose {
            Purpose::Production => topology::closing(closing_by_file, &data.meta, &topology)?,
            Purpose::Development => Closing::Never,
        };
        let life = data.begin_incarnation(&env)?;
        let admin = AdminSocket::bind(config.admin).await;
        let facts = process_facts(&env, config, admin.as_ref(), data.boot());
        let (tracer, spans) = tracer(&env, config, data.syncs.clone());
        let parts = NodeParts {
            env,
            transport: Arc::new(QuicTransport::new(endpoint.clone())),
            credentials: Some(Loaded { endpoint, paths, stamp, credentials, stored }),
            faults: faults.clone(),
            engine: data.engine,
            meta: data.meta,
            life,
            topology,
            own,
            keyspaces: data.keyspaces,
            closing,
            facts,
            durability: config.storage.durability,
            pacing: Pacing::new(&storage, config.storage.compaction_bytes_per_second_max),
            repair: RepairPacing { cycle: config.repair.cycle },
            purge: PurgePacing { after: config.repair.purge_after },
            scrub: RateLimit { bytes_per_second_max: config.storage.scrub_bytes_per_second_max },
            hints: data.hints,
            indexes: data.indexes,
            hint_limits: hint_limits(config),
            syncs: data.syncs,
            tracer,
            scaling: ScalingParts::of(config),
        };
        let node = Node::assemble(parts, Some(data.root), founding);
        node.directory.note_first_use(reset_secret::written_at(&config.data_dir));
        if let Some(admin) = admin {
            node.open_admin_port(admin);
        }
        emulation::follow_topology(&node.deps, faults, self);
        export_telemetry(&node, config, spans);
        node.founded().await;
        log_start(&node, config);
        Ok(node)
    }
}

/// Logs that the node serves: at once, or when it has stopped waiting for its cluster.
fn log_start(node: &Node, config: &Config) {
    let (deps, name, listen) = (node.deps.clone(), config.node.clone(), config.listen);
    let cluster = deps.cluster.clone();
    let log = move |state: &str| {
        tracing::info!(node = %name, %listen, epoch = %cluster.view().topology.epoch(), "{state}");
    };
    if !node.directory.awaits_cluster() {
        return log("serving");
    }
    log("waiting for the cluster");
    node.deps.tasks.spawn_until_stopped("start-log", async move {
        while deps.replica.standing() == ServingState::Undecided {
            deps.replica.decided(deps.env.mono().after(FOUNDING_WAIT)).await;
        }
        log("serving");
    });
}

fn process_facts(
    env: &Env,
    config: &Config,
    admin: Option<&AdminSocket>,
    boot: u64,
) -> ProcessFacts {
    ProcessFacts {
        data_dir: Some(config.data_dir.clone()),
        node: config.node.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        pid: std::process::id(),
        admin: admin.map(AdminSocket::address),
        started: env.mono(),
        boot,
    }
}

fn hint_limits(config: &Config) -> HandoffLimits {
    HandoffLimits { bytes_max: config.handoff.hint_bytes_max, age_max: config.handoff.hint_age_max }
}

impl ScalingParts {
    /// Builds the inputs of autoscaling from `config`.
    pub fn of(config: &Config) -> Self {
        let Config { scale, data_dir, .. } = config;
        let provider = |command| Arc::new(command) as Arc<dyn Provider>;
        Self {
            provider: Command::of(&scale.command).map(provider),
            cap: scale.requests_per_second_max.map(|most| Arc::new(RequestCap::new(most))),
            data_dir: Some(data_dir.clone()),
        }
    }
}

/// The node's sockets.
fn bind(
    env: &Env,
    config: &Config,
    network: NetworkConfig,
    credentials: Credentials,
    emulator: Arc<LinkEmulator>,
) -> Result<Endpoint, BindError> {
    let spawn_env = env.clone();
    let spawner = Arc::new(move |name, task| spawn_env.spawn(name, task));
    let sockets = if atoll_platform::USES_LINUX { env.sizing().sockets() } else { 1 };
    let endpoint = EndpointConfig {
        sockets: u8::try_from(sockets).unwrap_or(u8::MAX),
        emulator: Some(emulator),
        profile: network.profile(),
        segmentation_offload: network.offload(),
        reset_secret: reset_secret::keep(&config.data_dir, &config.key, config.listen),
        ..EndpointConfig::node(config.listen, credentials, spawner)
    };
    Endpoint::bind(endpoint)
}

/// The tracer; and its queue and exporter, if spans are exported.
fn tracer(
    env: &Env,
    config: &Config,
    syncs: Arc<SyncMeter>,
) -> (Tracer, Option<(SpanQueue, SpanExporter)>) {
    let (env, settings) = (env.clone(), config.telemetry.traces);
    let Some(exporter) = exporters::for_spans(config.telemetry.collector.as_ref()) else {
        return (Tracer::new(env, settings, syncs), None);
    };
    let (tracer, spans) = Tracer::exporting(env, settings, syncs);
    (tracer, Some((spans, exporter)))
}

fn export_telemetry(node: &Node, config: &Config, spans: Option<(SpanQueue, SpanExporter)>) {
    let (env, tasks, resource) = (&node.deps.env, &node.deps.tasks, resource(config));
    if let Some((queue, exporter)) = spans {
        queue.export(env.clone(), tasks, exporter, &resource);
    }
    let interval = config.telemetry.interval;
    if let Some(exporter) = exporters::for_metrics(config.telemetry.collector.as_ref(), interval) {
        push_metrics(env.clone(), tasks, node.service.clone(), exporter, &resource, interval);
    }
}

/// The OpenTelemetry resource attributes of this node.
fn resource(config: &Config) -> Resource {
    let facts = [
        ("service.name", "atoll"),
        ("service.version", env!("CARGO_PKG_VERSION")),
        ("service.instance.id", config.node.as_str()),
        ("atoll.node", config.node.as_str()),
        ("atoll.dc", config.dc.as_str()),
        ("atoll.rack", config.rack.as_str()),
    ];
    facts.map(|(name, text)| (name, text.to_owned())).to_vec()
}

pub(super) fn credential_paths(config: &Config) -> CredentialPaths {
    CredentialPaths {
        ca: config.ca.clone(),
        certificate: config.certificate.clone(),
        key: config.key.clone(),
    }
}

pub(super) fn load_credentials(
    now: WallTime,
    config: &Config,
    topology: &Topology,
) -> Result<Credentials, StartError> {
    let credentials = Credentials::load(&credential_paths(config), now)?;
    let expected = Identity {
        cluster: topology.cluster().clone(),
        role: Role::Node {
            dc: config.dc.clone(),
            rack: config.rack.clone(),
            node: config.node.clone(),
        },
    };
    if *credentials.identity() != expected {
        return Err(StartError::Identity {
            found: Box::new(credentials.identity().clone()),
            expected: Box::new(expected),
        });
    }
    Ok(credentials)
}

/// Loads the stored revocation lists and applies them to `credentials`. Invalid lists are logged and ignored.
fn with_revoked(
    meta: &Meta,
    credentials: Credentials,
) -> Result<(Revoked, Credentials), StartError> {
    let Some(stored) = meta.revoked()?.filter(|lists| !lists.is_empty()) else {
        return Ok((Revoked::default(), credentials));
    };
    let lists = Revoked::from_pem(stored.as_bytes());
    match lists.and_then(|lists| Ok((lists.clone(), credentials.clone().with_revoked(&lists)?))) {
        Ok(both) => Ok(both),
        Err(problem) => {
            tracing::error!(%problem, "the stored lists of revoked certificates are not used");
            Ok((Revoked::default(), credentials))
        }
    }
}

/// The expected owner of the data directory in `config`.
pub(super) fn owner(config: &Config, topology: &Topology) -> Owner {
    Owner {
        cluster: topology.cluster().clone(),
        dc: config.dc.clone(),
        rack: config.rack.clone(),
        node: config.node.clone(),
    }
}

fn open_data(
    env: &Env,
    config: &Config,
    (topology, options): (Arc<Topology>, &Options),
) -> Result<Data, StartError> {
    let data = &config.data_dir;
    let storage = data.join("storage");
    make_private_directory(data)?;
    make_private_directory(&storage)?;
    let claim = Claim { owner: owner(config, &topology), topology };
    let places = DataDisks {
        root: Arc::new(RealDisk::new(data)),
        storage: Arc::new(SmoothDisk::start(env, &storage)),
    };
    Data::open(env, places, options.clone(), |name: &str| Meta::open(&data.join(name)), claim)
}

/// Creates a directory and missing parents that only this user may enter; durable on return.
pub(super) fn make_private_directory(path: &Path) -> Result<(), StartError> {
    use std::os::unix::fs::DirBuilderExt;
    let is_missing = |folder: &&Path| !folder.as_os_str().is_empty() && !folder.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    let synced = made.and_then(|()| {
        let mut parents = missing.into_iter().filter_map(Path::parent);
        parents.try_for_each(|parent| {
            let here = parent.as_os_str().is_empty();
            std::fs::File::open(if here { Path::new(".") } else { parent })?.sync_all()
        })
    });
    synced.map_err(|error| StartError::DataDirectory {
        path: path.display().to_string(),
        detail: error.to_string(),
    })
}
