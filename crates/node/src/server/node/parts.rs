//! The dependencies from which a node is assembled.

use std::sync::Arc;

use atoll_protocol::directory::Progress;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::topology::Topology;
use atoll_storage::Engine;

use super::{Pacing, StartState};
use crate::cluster::leases::Leases;
use crate::cluster::net::{Faults, Peers, Transport};
use crate::cluster::state::Cluster;
use crate::control::autoscale::ScalingParts;
use crate::control::pki::reload::Loaded;
use crate::deps::{Closing, Deps};
use crate::healing::handoff::{HandoffLimits, HintStore};
use crate::healing::purge::PurgePacing;
use crate::healing::repair::RepairPacing;
use crate::request::service::ProcessFacts;
use crate::runtime::disk::SyncMeter;
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::runtime::throttle::RateLimit;
use crate::runtime::workers::Workers;
use crate::server::config::Durability;
use crate::store::frontiers::FrontierStore;
use crate::store::index::{IndexFolder, IndexParts, Indexes};
use crate::store::meta::Meta;
use crate::store::replica::Replica;
use crate::telemetry::Tracer;
use crate::telemetry::conditions::Conditions;

/// The dependencies and settings needed to start a node.
pub struct NodeParts {
    /// Clocks, randomness and task spawning.
    pub env: Env,
    /// The network.
    pub transport: Arc<dyn Transport>,
    /// Emulated links.
    pub faults: Arc<dyn Faults>,
    /// The storage engine, open.
    pub engine: Arc<Engine>,
    /// The metadata, with its owner verified.
    pub meta: Arc<Meta>,
    /// The initial incarnation and the state of the data directory.
    pub life: StartState,
    /// The initial topology.
    pub topology: Arc<Topology>,
    /// This node and its datacenter.
    pub own: (NodeIndex, DcIndex),
    /// The keyspaces as stored.
    pub keyspaces: KeyspaceMap,
    /// When it closes new keyspaces.
    pub closing: Closing,
    /// Its certificates, if its network has any.
    pub credentials: Option<Loaded>,
    /// Facts about the process.
    pub facts: ProcessFacts,
    /// When to sync.
    pub durability: Durability,
    /// How background work is paced.
    pub pacing: Pacing,
    /// How anti-entropy is paced.
    pub repair: RepairPacing,
    /// How purging is paced.
    pub purge: PurgePacing,
    /// The scrub's read rate limit.
    pub scrub: RateLimit,
    /// Where hints are kept.
    pub hints: HintStore,
    /// Where secondary indexes are kept.
    pub indexes: IndexFolder,
    /// The size and age limits of hints.
    pub hint_limits: HandoffLimits,
    /// The engine's fsync statistics.
    pub syncs: Arc<SyncMeter>,
    /// Records trace spans.
    pub tracer: Tracer,
    /// The inputs of autoscaling.
    pub scaling: ScalingParts,
}

/// Builds the handles that all components share, and starts the replica.
pub(super) fn deps(parts: &NodeParts) -> Deps {
    let NodeParts { env, engine, meta, topology, .. } = parts;
    let stopping = env.clone();
    meta.on_failure(move |error| stopping.exit(&error.to_string()));
    let [tasks, storage_tasks] = [(); 2].map(|()| Tasks::new(env.clone()));
    let (life, partitions) = (parts.life.life.clone().into(), topology.partitions());
    let replica = Replica::start(env.clone(), &storage_tasks, engine.clone(), partitions, life);
    let keyspaces = parts.keyspaces.clone();
    let cluster = Arc::new(Cluster::new(parts.own, topology.clone(), keyspaces, meta.clone()));
    // The store's sequence number is reported to peers.
    let stored = engine.clone();
    let sequence = move || stored.sequence();
    let frontiers = FrontierStore::new(env.clone(), replica.clone(), meta.clone());
    frontiers.load_partial().unwrap_or_else(|error| env.exit(&error.to_string()));
    let conditions = Conditions::new(env.clone());
    let peers =
        Arc::new(Peers::new(env.clone(), cluster.epoch(), topology.nodes().len(), sequence));
    let (workers, own) = (Workers::new(env.clone()), parts.life.directory.directory);
    let (directory, boot) = (own.id, parts.facts.boot);
    let indexes = Indexes::new(IndexParts {
        env: env.clone(),
        tasks: storage_tasks.clone(),
        workers: workers.clone(),
        conditions: conditions.clone(),
        meta: meta.clone(),
        replica: replica.clone(),
        folder: parts.indexes.clone(),
        start: Progress { directory, starts: own.starts, boot, sequence: own.sequence },
    });
    let defined = indexes.clone();
    cluster.observe(move |topology| defined.define(topology));
    Deps {
        indexes,
        leases: Leases::new(env, &tasks, &conditions, &cluster, &peers),
        tasks,
        storage_tasks,
        workers,
        counters: replica.counters().clone(),
        conditions,
        tracer: parts.tracer.clone(),
        meta: meta.clone(),
        peers,
        cluster,
        frontiers,
        closing: parts.closing,
        replica,
        env: env.clone(),
    }
}
