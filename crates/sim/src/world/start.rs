//! Starts the shipped node on a simulated disk and network, with the settings of the plan.

use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::net::{Faults, Transport};
use atoll_node::control::autoscale::ScalingParts;
use atoll_node::deps::Closing;
use atoll_node::healing::handoff::HandoffLimits;
use atoll_node::healing::purge::PurgePacing;
use atoll_node::healing::repair::RepairPacing;
use atoll_node::request::service::ProcessFacts;
use atoll_node::runtime::env::{Env, Thresholds};
use atoll_node::runtime::throttle::RateLimit;
use atoll_node::server::config::Durability;
use atoll_node::server::node::{
    Claim, Data, DataDisks, Node, NodeParts, Pacing, StartError, StartState,
};
use atoll_node::store::meta::{FirstStart, Meta, MetaError};
use atoll_node::telemetry::{TraceSettings, Tracer};
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::wire::{FaultCommand, RepairCommand};
use atoll_storage::{Durability as StorageDurability, Options};

use super::machines::SimProvider;
use super::member::DiskAge;
use super::scripts::BoundedAddition;
use super::{World, shape};
use crate::disk::SimDisk;
use crate::exec::Owner;
use crate::plan::{Audit, FaultKind, Healers, Knobs, Plan};
use crate::record::TapTransport;

/// The write rate limit of background work. A unit of work is a few hundred KiB, so pauses last milliseconds.
const COMPACTION_BYTES_PER_SECOND: u64 = 16 * 1_024 * 1_024;

/// Time in which anti-entropy compares every partition once: a run has a few cycles.
pub const REPAIR_CYCLE: Duration = Duration::from_secs(5);

/// The scrub's read rate limit. Files have a few KiB, so a cycle takes a few seconds.
const SCRUB_BYTES_PER_SECOND: u64 = 16 * 1_024;

/// The same where the scrub must find a damaged file among the megabytes of a WAN load.
const FAST_SCRUB_BYTES_PER_SECOND: u64 = 256 * 1_024;

/// The size limit of the hints for one target: room for a few dozen.
const HINT_BYTES: u64 = 4 * 1_024;

/// The age at which hints expire. Longer than most outages.
const HINT_AGE: Duration = Duration::from_secs(6);

impl World {
    pub(super) fn start_node(
        &self,
        number: usize,
        owner: Owner,
        env: &Env,
    ) -> Result<Node, StartError> {
        let Some(member) = self.nodes.get(number) else { unreachable!("the caller has it") };
        let (own, disk) = (member.own, &member.disk);
        let data = self.open_data(own.0, disk, env)?;
        let is_first_start = !self.recorder.state().history.incarnations.contains_key(&own.0);
        let founders = self.plan.shape.nodes();
        if is_first_start && founders > 1 && own.0.0 < founders {
            data.meta.store_first_start(FirstStart::NewCluster)?;
        }
        let (identity, _) = shape::identity_of(&self.topology, own.0).expect("a node of the plan");
        let transport = self.carrier.listen(&self.net, (owner, env), identity);
        let life = data.begin_incarnation(env)?;
        if member.age == DiskAge::Latest {
            self.recorder.check_counters(own.0, &life);
        }
        self.recorder.set_engine(own.0, Some((data.engine.clone(), disk.clone())));
        self.recorder.set_hints(own.0, Some((data.hints.clone(), disk.clone())));
        self.recorder.set_clock(own.0, Some(env.clone()));
        let mut state = self.recorder.state();
        state.history.incarnations.entry(own.0).or_default().push(life.life.incarnation);
        state.audit = self.plan.knobs.audit;
        drop(state);
        let tap = TapTransport::new(transport, self.recorder.clone(), own.0);
        let transport = Arc::new(tap.with_release(member.release));
        Ok(self.run_node((own, env), (data, life), transport))
    }

    /// Opens the data directory of a node on a disk.
    pub(super) fn open_data(
        &self,
        node: NodeIndex,
        disk: &SimDisk,
        env: &Env,
    ) -> Result<Data, StartError> {
        let (_, owner) = shape::identity_of(&self.topology, node)
            .expect("every node of the plan is in the topology");
        // An initial node is always configured with the initial topology, even after the cluster has changed.
        let topology =
            if node.0 < self.plan.shape.nodes() { &self.founding } else { &self.topology };
        let claim = Claim { owner, topology: topology.clone() };
        let places = DataDisks { root: Arc::new(disk.clone()), storage: Arc::new(disk.clone()) };
        let options = options(&self.plan.knobs);
        Data::open(env, places, options, |name: &str| open_meta(disk, name), claim)
    }

    /// Runs a node on its open data.
    pub(super) fn run_node(
        &self,
        (own, env): ((NodeIndex, DcIndex), &Env),
        (data, life): (Data, StartState),
        transport: Arc<dyn Transport>,
    ) -> Node {
        let knobs = &self.plan.knobs;
        let (_, owner) = shape::identity_of(&self.topology, own.0).expect("a node of the plan");
        let facts = ProcessFacts {
            node: owner.node,
            version: "sim".to_owned(),
            pid: 1,
            admin: None,
            data_dir: None,
            started: env.mono(),
            boot: data.boot(),
        };
        let provider = SimProvider { machines: self.machines.clone(), env: env.clone() };
        let parts = NodeParts {
            env: env.clone(),
            transport,
            faults: Arc::new(NoFaults),
            engine: data.engine,
            meta: data.meta,
            life,
            topology: data.topology,
            own,
            keyspaces: data.keyspaces,
            closing: Closing::Never,
            credentials: None,
            facts,
            durability: durability(knobs),
            pacing: Pacing::new(&options(knobs), COMPACTION_BYTES_PER_SECOND),
            repair: RepairPacing { cycle: REPAIR_CYCLE },
            purge: PurgePacing { after: purge_after(knobs) },
            scrub: scrub_rate(&self.plan),
            hints: data.hints,
            indexes: data.indexes,
            hint_limits: hint_limits(&self.plan),
            tracer: Tracer::new(env.clone(), TraceSettings::default(), data.syncs.clone()),
            syncs: data.syncs,
            scaling: ScalingParts { provider: Some(Arc::new(provider)), ..ScalingParts::default() },
        };
        let node = Node::start(parts, (knobs.audit == Audit::On).then_some(data.root));
        node.install_script_engine(Arc::new(BoundedAddition));
        if knobs.healers == Healers::Hints {
            node.repair().command(RepairCommand::Pause);
        }
        node
    }
}

/// The sizes at which the plan's nodes switch code paths.
pub(super) fn thresholds(plan @ Plan { knobs, seed, .. }: &Plan) -> Thresholds {
    let mut thresholds = Thresholds::DEFAULT;
    thresholds.founding_version_max =
        knobs.cluster_version.unwrap_or(thresholds.founding_version_max);
    if let Some(nodes) = knobs.small_nodes_max {
        thresholds.small_nodes_max = nodes.into();
        // One or two silent peers are then enough to abridge gossip.
        thresholds.listed_nodes_max = usize::from(seed % 3 == 0);
    }
    if let Some(bytes) = knobs.key_index_bytes {
        thresholds.key_index_bytes_max = usize::try_from(bytes).unwrap_or(usize::MAX);
    }
    // The values of simulated clients are short.
    if !seed.is_multiple_of(4) {
        thresholds.operand_bytes_min = 0;
    }
    if seed.is_multiple_of(3) {
        thresholds.inline_value_bytes = 0;
    }
    if damages_tables(plan) {
        thresholds.scrub_cycle_min = REPAIR_CYCLE;
    }
    thresholds
}

fn open_meta(disk: &SimDisk, name: &str) -> Result<Meta, MetaError> {
    let (disk, name) = (disk.clone(), name.to_owned());
    Meta::open_on(move || disk.backend(&name))
}

/// The size and age limits of hints, which are small enough for some runs to reach.
///
/// Hints are unlimited in plans without anti-entropy or with rate-limited WAN links. They are also unlimited in a single large
/// datacenter, where purges skip dead nodes: a bug there can resurrect a key only if a hint outlives the purge.
fn hint_limits(Plan { knobs, shape, .. }: &Plan) -> HandoffLimits {
    let skips_dead_nodes =
        knobs.purge_after_ms.is_some() && shape.dcs.len() == 1 && shape.nodes() > 7;
    match knobs.healers {
        Healers::All if knobs.wan.is_none() && !skips_dead_nodes => {
            HandoffLimits { bytes_max: HINT_BYTES, age_max: HINT_AGE }
        }
        Healers::All | Healers::Hints => {
            HandoffLimits { bytes_max: u64::MAX, age_max: Duration::MAX }
        }
    }
}

/// The purge delay. Plans without purges get one that is longer than any run.
fn purge_after(knobs: &Knobs) -> Duration {
    knobs.purge_after_ms.map_or(Duration::from_secs(24 * 60 * 60), Duration::from_millis)
}

fn durability(knobs: &Knobs) -> Durability {
    match knobs.periodic_ms {
        None => Durability::Fsync,
        Some(interval) => Durability::Periodic(Duration::from_millis(interval)),
    }
}

fn options(knobs: &Knobs) -> Options {
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    Options {
        memtable_bytes_max: knobs.memtable_bytes,
        wal_segment_bytes_max: knobs.segment_bytes,
        block_bytes: size(knobs.block_bytes),
        table_bytes: knobs.table_bytes,
        level_bytes_base: knobs.level_bytes,
        tables_l0_trigger: size(knobs.l0_trigger),
        tables_l0_max: size(knobs.l0_trigger) * 3,
        value_separation_bytes: knobs.separation_bytes,
        cache_bytes: knobs.cache_bytes,
        free_bytes_min: knobs.disk_bytes / 16,
        durability: match knobs.periodic_ms {
            None => StorageDurability::Fsync,
            Some(_) => StorageDurability::Periodic,
        },
        ..Options::default()
    }
}

/// Rejects link emulation commands, because the whole network is already simulated.
struct NoFaults;

impl Faults for NoFaults {
    fn command(&self, _command: &FaultCommand) -> Result<Vec<String>, String> {
        Err("a simulated node takes its faults from its world".to_owned())
    }
}

fn damages_tables(plan: &Plan) -> bool {
    plan.faults.iter().any(|fault| {
        matches!(fault.kind, FaultKind::TableDamage { .. } | FaultKind::BadSector { .. })
    })
}

fn scrub_rate(plan: &Plan) -> RateLimit {
    let is_fast = damages_tables(plan) && plan.knobs.wan.is_some();
    let rate = if is_fast { FAST_SCRUB_BYTES_PER_SECOND } else { SCRUB_BYTES_PER_SECOND };
    RateLimit { bytes_per_second_max: rate }
}
