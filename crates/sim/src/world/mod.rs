//! The world: nodes on simulated disks and a simulated network, and what starts, stops and breaks them.
//!
//! ```text
//! Plan ─▶ World::new ─▶ boot ─▶ Data::open on SimDisk, Node::start on Net   (the shipped node)
//!             │                        │ dies, exits, is killed
//!             ▼                        ▼
//!        nemesis.rs: begin and end each fault ─▶ image of the disk ─▶ boot again
//! ```
//!
//! 1. [`World::run_until`] steps the executor, and runs due commands between steps.
//! 2. A dead node restarts after a delay, from a valid crash image of its disk.
//! 3. A node that cannot recover from disk damage gets an empty disk, as it would from an operator, and the data loss
//!    is recorded.
//!
//! Invariants
//! - A node with an undamaged disk always restarts. A failure to do so is a violation.
//! - A panic is a violation.

mod copies;
mod hints;
mod lag;
mod life;
mod losses;
mod pubsub;
mod scripted;
mod start;
mod scripts;
mod second_faults;
mod nemesis;
mod refills;
mod salvages;
mod speculation;
mod upgrades;
mod verdicts;
mod situations;
mod tiers;
mod machines;
mod markers;
mod member;
mod newcomer;
mod observations;
mod outages;
mod shape;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_node::telemetry::counters::Counter;
use atoll_prng::Prng;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{DcIndex, KeyspaceId, Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Topology;
use parking_lot::Mutex;

use crate::disk::SimDisk;
use crate::exec::{ClockSetting, Exec, Owner, ProcessId, Trace};
use crate::history::LossKind;
use crate::net::{Dial, Net};
use crate::plan::{Plan, Release, Tier};
use crate::record::Recorder;

pub(crate) use losses::Running;
pub use newcomer::Newcomer;
pub(crate) use pubsub::{PUBSUB_DATABASE, SHARED_CHANNEL};
pub use start::REPAIR_CYCLE;

use machines::Machines;
pub(crate) use markers::Search;
use member::{ClonedNode, Member, Stop};
use observations::Observations;
use pubsub::Channels;
use second_faults::SecondFaults;
use shape::client_identity;
use tiers::Carrier;

/// The number of client machines that are assigned to datacenters in advance. A plan has 8 clients, and each phase adds a few
/// readers. A client beyond this number would be in no datacenter, and so be remote from every node.
const CLIENTS_MAX: usize = 64;

/// The supervisor's delay before it restarts a node that has exited.
const RESTART_AFTER: Duration = Duration::from_millis(700);

/// The maximum number of initial nodes in a random plan. Larger clusters get one simulated core per node, and their wait
/// conditions are evaluated only periodically.
const SMALL_NODES_MAX: u16 = 15;

/// An action that runs between two executor steps.
#[derive(Clone, Debug)]
enum Command {
    /// Start a node.
    Boot(usize),
    /// A node's clean stop is over.
    Stopped { node: usize, result: Result<(), String> },
    /// A fault begins.
    Begin(usize),
    /// A fault ends.
    End(usize),
    /// Sample the failure detectors.
    Look,
    /// Check whether work is in progress during which a fault should recur.
    CheckWork,
    /// Start a node that was added to the topology.
    Join(ProcessId),
    /// Terminate a node's machine.
    Retire(ProcessId),
    /// A founder's machine is lost.
    Lose { node: usize, how: LossKind },
    /// A lost machine comes back.
    Return(usize),
    /// Install a release on a node.
    Install(usize, Release),
}

/// A simulated cluster with its executor, network and recorder.
pub struct World {
    /// Time and tasks.
    pub exec: Exec,
    /// The network.
    pub net: Net,
    /// Records the history.
    pub recorder: Recorder,
    /// The topology.
    pub topology: Arc<Topology>,
    /// The topology of epoch 1.
    founding: Arc<Topology>,
    /// The interval between evaluations of a `run_until` condition, which may inspect every link.
    condition_interval: Duration,
    /// The nodes that were given a `KillAtDiskCall` fault, and whose disks must therefore be checked for having halted.
    halting: BTreeSet<usize>,
    plan: Plan,
    carrier: Carrier,
    nodes: Vec<Member>,
    commands: Arc<Mutex<VecDeque<Command>>>,
    machines: Machines,
    /// Faults that took effect, by kind.
    injected: BTreeMap<String, u64>,
    is_healing: bool,
    observations: Observations,
    channels: Channels,
    clones: Vec<ClonedNode>,
    second_faults: SecondFaults,
}

impl World {
    /// A world in which nothing runs yet.
    ///
    /// # Errors
    /// If the plan's shape is invalid.
    pub fn new(plan: &Plan, trace: Trace) -> Result<Self, String> {
        let topology = shape::topology(&plan.shape)?;
        let exec = Exec::new(plan.seed, trace);
        exec.set_thresholds(start::thresholds(plan));
        let is_large = plan.shape.nodes() > SMALL_NODES_MAX;
        if is_large {
            exec.set_cores(plan.shape.nodes());
        }
        let members = shape::members(&topology);
        let mut dcs: Vec<usize> = members.iter().map(|(_, dc)| usize::from(dc.0)).collect();
        // Assign datacenters in advance, because clients are added throughout the run.
        dcs.extend((0..CLIENTS_MAX).map(|client| client % plan.shape.dcs.len().max(1)));
        let rtt = Duration::from_millis(plan.shape.rtt_ms);
        let net = Net::new(exec.clone(), plan.seed, dcs, rtt);
        let nodes = members.into_iter().enumerate().map(|(number, own)| {
            let clock = ClockSetting {
                skew_ms: plan.knobs.skew_ms.get(number).copied().unwrap_or(0),
                drift_ppm: plan.knobs.drift_ppm.get(number).copied().unwrap_or(0),
            };
            let prng = |what: &str| Prng::stream(plan.seed, &format!("{what}/n{number}"));
            let process = exec.add_process(clock, prng("process"));
            let disk = SimDisk::new(prng("disk"), plan.knobs.disk_bytes);
            let old = plan.knobs.old_nodes.iter().find(|old| usize::from(old.node) == number);
            let release = old.map_or(Release::Current, |_| Release::Previous);
            Member { release, installed: release, ..Member::new(process, own, disk) }
        });
        let commands = Arc::default();
        Ok(Self {
            machines: Machines::new(exec.clone(), Arc::clone(&commands), plan.seed),
            nodes: nodes.collect(),
            carrier: Carrier::new(plan.tier, plan.seed, &net, &topology)?,
            recorder: Recorder::new(exec.clone()),
            net,
            exec,
            founding: topology.clone(),
            condition_interval: if is_large { verdicts::LOOK } else { Duration::ZERO },
            halting: BTreeSet::new(),
            topology,
            plan: plan.clone(),
            commands,
            injected: BTreeMap::new(),
            is_healing: false,
            observations: Observations::default(),
            channels: Channels::default(),
            clones: Vec::new(),
            second_faults: SecondFaults::default(),
        })
    }

    /// The plan.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Runs until `is_done` returns true. Returns false if time reaches `end`, or no events remain, before that.
    pub fn run_until(&mut self, end: MonoTime, mut is_done: impl FnMut(&Self) -> bool) -> bool {
        let mut due = MonoTime::ZERO;
        while let Some(now) = Some(self.exec.now()).filter(|now| *now < end) {
            if now >= due {
                if is_done(self) {
                    return true;
                }
                due = now.after(self.condition_interval);
            }
            if !self.exec.step() {
                return false;
            }
            self.carry_out_due();
        }
        is_done(self)
    }

    /// Runs `steps`, and keeps only their findings. If a loss of data in them stayed in the history, it would excuse writes that
    /// were lost earlier.
    pub(crate) fn outside_history(&mut self, steps: impl FnOnce(&mut Self)) {
        let before = self.recorder.state().history.clone();
        steps(self);
        self.note_salvages();
        let history = &mut self.recorder.state().history;
        let after = std::mem::replace(history, before);
        // A purge is permanent, so the check of the next restart must know it.
        (history.findings, history.purges) = (after.findings, after.purges);
    }

    /// Whether every node runs.
    pub fn all_up(&self) -> bool {
        self.present().all(|member| member.life.is_some() && member.stop == Stop::No)
    }

    /// Whether every node runs and is connected to every other one.
    pub fn is_connected(&self) -> bool {
        let others = self.present().count() - 1;
        self.all_up()
            && self.present().all(|member| self.peers_of(member) >= others)
            && self.present().all(|member| self.admitted_links(member.process) >= others)
    }

    /// The peer links of `process` that have passed the handshake.
    pub(crate) fn admitted_links(&self, process: ProcessId) -> usize {
        self.exec.tasks_of(process).get("peer-link").copied().unwrap_or(0)
    }

    /// The nodes that have a machine.
    fn present(&self) -> impl Iterator<Item = &Member> {
        self.nodes.iter().filter(|member| member.is_there())
    }

    /// The topology that each running node has.
    pub fn topologies(&self) -> Vec<Arc<Topology>> {
        let lives = self.nodes.iter().filter_map(|member| member.life.as_ref());
        lives.map(|(_, node)| node.topology()).collect()
    }

    /// Whether a running node has the definition of this keyspace.
    pub(crate) fn knows_keyspace(&self, id: KeyspaceId) -> bool {
        let mut lives = self.nodes.iter().filter_map(|member| member.life.as_ref());
        lives.any(|(_, node)| node.knows_keyspace(id))
    }

    /// The residency rules, as the running node with the highest epoch reports them.
    pub(crate) fn residency(&self) -> Vec<atoll_protocol::wire::methods::ResidencyReport> {
        let nodes = self.nodes.iter().filter_map(|member| Some(&member.life.as_ref()?.1));
        let newest = nodes.max_by_key(|node| node.topology().epoch());
        newest.map(|node| node.residency()).unwrap_or_default()
    }

    /// The topology with the highest epoch among the running nodes.
    pub(crate) fn newest_topology(&self) -> Option<Arc<Topology>> {
        self.topologies().into_iter().max_by_key(|topology| topology.epoch())
    }

    /// Whether all remaining nodes are up and the founders share one topology. That topology must record their data directories,
    /// unless it is an initial one that records none.
    pub fn has_one_topology(&self) -> bool {
        let founders = self.nodes.iter().take(usize::from(self.plan.shape.nodes()));
        let nodes = founders.filter_map(|member| member.life.as_ref());
        let nodes: Vec<_> = nodes.map(|(_, node)| (node.topology(), node.is_named())).collect();
        let first = nodes.first().map(|(topology, _)| topology);
        self.all_up() && nodes.iter().all(|(topology, named)| *named && Some(topology) == first)
    }

    /// The number of a node's connected peers. The QUIC tier can only count admitted links.
    fn peers_of(&self, member: &Member) -> usize {
        match self.plan.tier {
            Tier::Messages => self.net.peers_of(member.process),
            Tier::Quic => self.admitted_links(member.process),
        }
    }

    /// Describes each node's state, peer count and failed starts, for failure messages.
    pub fn describe_down(&self) -> String {
        let down = self.present().map(|member| {
            let peers = self.peers_of(member);
            let state = member.life.as_ref().map_or("down".to_owned(), |(_, node)| {
                let (standing, topology) = (node.replica().standing(), node.topology());
                let voters: Vec<_> = topology.voters().iter().map(|voter| voter.0).collect();
                format!("{standing:?} in epoch {} with voters {voters:?}", topology.epoch())
            });
            let (number, starts, damaged) =
                (member.own.0.0, member.failed_starts, member.damaged_files);
            let failures = format!("{starts} failed starts, {damaged} damaged files");
            format!("node {number} {state}, {peers} peers, {failures}")
        });
        down.collect::<Vec<_>>().join("; ")
    }

    /// The nodes and their datacenters, in the plan's order.
    pub fn members(&self) -> Vec<(NodeIndex, DcIndex)> {
        self.nodes.iter().map(|member| member.own).collect()
    }

    /// The running nodes as their gateways see them. A task of the owner ends with that node's process.
    pub(crate) fn gateway_hosts(&self) -> Vec<(Owner, atoll_node::server::node::GatewayHost)> {
        let running = self.nodes.iter().filter_map(|member| member.life.as_ref());
        running.map(|(owner, node)| (*owner, node.gateway_host())).collect()
    }

    /// The number of client processes created so far.
    pub fn count_clients(&self) -> usize {
        self.exec.processes().saturating_sub(self.nodes.len() + self.clones.len())
    }

    /// The datacenter of the next client.
    pub(crate) fn next_client_dc(&self) -> DcIndex {
        DcIndex(u8::try_from(self.count_clients() % self.plan.shape.dcs.len()).unwrap_or(0))
    }

    /// Creates a dialler for the client process `owner`.
    pub fn dialler(&self, owner: Owner, env: &Env) -> Option<Arc<dyn Dial>> {
        let identity = client_identity(&self.topology)?;
        self.carrier.dialler(&self.net, (owner, env), identity)
    }

    /// Like `dialler`, for a client called `name`. Nodes account for each client name separately.
    pub(crate) fn dialler_as(&self, name: &str, owner: Owner, env: &Env) -> Option<Arc<dyn Dial>> {
        let role = Role::Admin { name: Name::new(name).ok()? };
        let identity = Identity { cluster: self.topology.cluster().clone(), role };
        self.carrier.dialler(&self.net, (owner, env), identity)
    }

    /// Kills every process and drops its state.
    pub fn tear_down(&mut self) {
        for number in 0..self.nodes.len() {
            self.kill(number, crate::disk::Loss::ProcessKilled);
        }
        for process in 0..self.exec.processes() {
            self.exec.kill(ProcessId(process));
        }
    }

    /// A digest of all events, including disk operations.
    pub fn trace_hash(&self) -> u64 {
        let disks = self.nodes.iter().map(|member| member.disk.trace_hash() ^ member.old_disks);
        disks.fold(self.exec.notes().hash(), |hash, disk| hash.rotate_left(7) ^ disk)
    }

    /// Faults that took effect, by kind.
    pub fn injected(&self) -> BTreeMap<String, u64> {
        let mut all = self.injected.clone();
        let disks = self.nodes.iter().map(|member| member.disk.injected());
        for (kind, count) in disks.chain([self.net.injected()]).flatten() {
            *all.entry(kind.to_owned()).or_default() += count;
        }
        all
    }

    /// Tasks of each node, by name.
    pub fn tasks(&self) -> Vec<BTreeMap<&'static str, usize>> {
        self.nodes.iter().map(|member| self.exec.tasks_of(member.process)).collect()
    }

    /// The number of records that the running nodes have fetched and sent for anti-entropy, since each started.
    pub fn repaired(&self) -> u64 {
        self.total(Counter::RecordsFetched) + self.total(Counter::RecordsSent)
    }

    /// The number of keys that the running nodes have purged, since each started.
    pub fn purged(&self) -> u64 {
        self.total(Counter::KeysPurged)
    }

    /// The number of writes that the running nodes have refused as overloaded, since each started.
    pub(crate) fn shed(&self) -> u64 {
        [Counter::WritesShed, Counter::RemoteRequestsShed, Counter::DiskRequestsShed]
            .map(|counter| self.total(counter))
            .iter()
            .sum()
    }

    /// The number of attempts of transactions that the running nodes have begun to resolve, since each started.
    pub(crate) fn resolved_attempts(&self) -> u64 {
        self.total(Counter::TransactionsResolved)
    }

    fn total(&self, counter: Counter) -> u64 {
        let lives = self.nodes.iter().filter_map(|member| member.life.as_ref());
        lives.map(|(_, node)| node.counters().get(counter)).sum()
    }

    /// The latest decision of each running autoscaler.
    pub fn scaling_decisions(&self) -> Vec<String> {
        let lives = self.nodes.iter().filter_map(|member| member.life.as_ref());
        lives
            .filter_map(|(_, node)| node.scaling().status())
            .map(|status| status.decision)
            .collect()
    }

    /// The nodes and partitions whose Merkle trees do not match the stored data.
    pub fn impure_trees(&self) -> Vec<(usize, Vec<Partition>)> {
        let impure = |member: &Member| {
            let (_, node) = member.life.as_ref()?;
            let partitions = member.disk.observe(|| node.repair().impure_partitions());
            (!partitions.is_empty()).then_some(partitions)
        };
        let all = self.nodes.iter().enumerate();
        all.filter_map(|(number, member)| Some((number, impure(member)?))).collect()
    }

    /// The first difference between the indexes of a running member and its records.
    pub(crate) fn find_index_difference(&self) -> Option<String> {
        self.running().into_iter().find_map(|running| {
            let member = self.nodes.get(running.number)?;
            let (_, node) = member.life.as_ref()?;
            let difference = member.disk.observe(|| node.check_indexes()).err()?;
            Some(format!("node {}: {difference}", running.number))
        })
    }

    /// The running nodes that have a record which they coordinated but could not store.
    pub fn nodes_with_unwritten(&self) -> Vec<usize> {
        let has_any =
            |member: &Member| member.life.iter().any(|(_, node)| node.replica().has_unwritten());
        self.nodes
            .iter()
            .enumerate()
            .filter(|(_, member)| has_any(member))
            .map(|(node, _)| node)
            .collect()
    }

    fn carry_out_due(&mut self) {
        for death in self.exec.take_deaths() {
            self.on_death(&death);
        }
        let is_halted = |member: &Member| member.life.is_some() && member.disk.is_halted();
        let halted = self.halting.iter().filter(|at| self.nodes.get(**at).is_some_and(is_halted));
        let halted: Vec<usize> = halted.copied().collect();
        for number in halted {
            self.count("kill at a disk call");
            self.kill(number, crate::disk::Loss::PowerLost);
            self.boot_after(number, Duration::from_millis(300));
        }
        loop {
            let command = self.commands.lock().pop_front();
            let Some(command) = command else { return };
            self.execute(command);
        }
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::Boot(node) => self.boot(node),
            Command::Stopped { node, result } => self.on_stopped(node, result),
            Command::Begin(fault) => self.begin(fault),
            Command::End(fault) => self.end(fault),
            Command::Look => self.look(),
            Command::CheckWork => self.inject_second_faults(),
            Command::Join(process) => self.on_join(process),
            Command::Retire(process) => self.on_retire(process),
            Command::Lose { node, how } => self.lose_now(node, how),
            // Skip rollbacks after healing, because an operator may then finalize the upgrade.
            Command::Install(_, release) if self.is_healing && release < Release::Current => {}
            Command::Install(node, release) => self.install(node, release),
            Command::Return(node) => self.on_return(node),
        }
    }

    fn later(&self, delay: Duration, command: Command) {
        let commands = Arc::clone(&self.commands);
        self.exec.after(delay, None, move || commands.lock().push_back(command));
    }

    fn count(&mut self, kind: &str) {
        *self.injected.entry(kind.to_owned()).or_default() += 1;
    }
}

#[cfg(test)]
mod tests;
