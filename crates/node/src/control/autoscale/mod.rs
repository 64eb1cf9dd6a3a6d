//! Autoscaling: adds and removes servers as the traffic of a datacenter changes.
//!
//! ```text
//! every node: meter.rs, how busy it is ◀─asked─ watch.rs ─▶ protocol::scale::decide ─▶ topology: servers wanted, leaving
//!                                                                                              │
//! provider.rs: the operator's command ◀── supply.rs ─▶ servers join, hand their data over, end ◀┘
//! ```
//!
//! 1. The first few live nodes of a datacenter poll the load of all its nodes and keep a day of history. Only the first one
//!    decides. If it dies, the next one already has the history and takes over immediately.
//! 2. Each decision is committed to the topology before it is executed, so a successor can finish whatever a crashed node
//!    started.
//! 3. The operator's command starts and terminates servers. It is called with the desired state until it reports that state.
//!
//! Invariants
//! - A datacenter whose operator has given it no rules (`atoll scale set`) never changes by itself.
//! - A server is terminated only after its node has handed over its data and been removed from the topology.

pub mod model;
mod meter;
mod cap;
mod event_times;
mod problems;
mod provider;
mod supply;
mod watch;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::scale::{DcScaling, Signals};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{ScaleReply, ScaleRequest, ScalingStatus};
use parking_lot::Mutex;

use crate::control::topology::{ChangeError, Epochs};
use crate::deps::Deps;
use crate::healing::handoff::Handoff;
use crate::telemetry::request_latency::RequestDurations;

use meter::LoadMeter;
use supply::Supplier;
use watch::Watcher;

pub use cap::RequestCap;
pub use provider::{
    Command, Machine, Order, Orders, PROVIDER_VERSION, Provider, ProviderAnswer, WantedMachine,
};

/// The number of nodes per datacenter that keep a load history, so that one can take over if the first dies.
const WATCHERS: usize = 3;

/// How long to wait for the voters to commit a scaling change.
const DECISION_MAX: Duration = Duration::from_secs(5);

/// The node-specific inputs of autoscaling.
#[derive(Clone, Default)]
pub struct ScalingParts {
    /// Starts and terminates servers; `None` if no command is configured on this node.
    pub provider: Option<Arc<dyn Provider>>,
    /// An optional limit on this node's requests per second.
    pub cap: Option<Arc<RequestCap>>,
    /// The data directory, if it is on a real disk.
    pub data_dir: Option<PathBuf>,
}

/// The autoscaling state of one node. Cheap to clone.
#[derive(Clone)]
pub struct Scaling {
    inner: Arc<Inner>,
}

struct Inner {
    deps: Deps,
    epochs: Epochs,
    handoff: Handoff,
    durations: Arc<RequestDurations>,
    cap: Option<Arc<RequestCap>>,
    meter: LoadMeter,
    provider: Option<Arc<dyn Provider>>,
    /// The latest decision and its inputs; `None` while another node decides.
    status: Mutex<Option<ScalingStatus>>,
    /// The current provider error, if any.
    trouble: Mutex<Option<String>>,
}

impl Scaling {
    /// Starts the autoscaling workers. They are idle while this node's datacenter has no scaling rules.
    pub fn start(deps: &Deps, epochs: Epochs, handoff: Handoff, parts: ScalingParts) -> Self {
        let (ScalingParts { provider, cap, data_dir }, durations) = (parts, Arc::default());
        let inner = Inner {
            deps: deps.clone(),
            epochs,
            handoff,
            meter: LoadMeter::new(deps.clone(), Arc::clone(&durations), cap.clone(), data_dir),
            durations,
            cap,
            provider,
            status: Mutex::default(),
            trouble: Mutex::default(),
        };
        let scaling = Self { inner: Arc::new(inner) };
        deps.workers.start(&deps.tasks, "scale-watch", Watcher::new(scaling.clone()));
        deps.workers.start(&deps.tasks, "scale-supply", Supplier::new(scaling.clone()));
        scaling
    }

    /// The latencies of client requests, which the service records.
    pub fn durations(&self) -> &RequestDurations {
        &self.inner.durations
    }

    /// Whether the request cap admits a client request that arrived at `at`.
    pub fn admits(&self, at: MonoTime) -> bool {
        self.inner.cap.as_ref().is_none_or(|cap| cap.admits(at))
    }

    /// Whether the request cap admits a write whose preceding read was admitted. Such a write may exceed the cap slightly.
    pub(crate) fn admits_overwrite(&self, at: MonoTime) -> bool {
        self.inner.cap.as_ref().is_none_or(|cap| cap.admits_overwrite(at))
    }

    /// Answers a peer's request for this node's load or scaling status.
    pub async fn answer(&self, request: ScaleRequest) -> ScaleReply {
        match request {
            ScaleRequest::Signals => ScaleReply::Signals(self.signals().await),
            ScaleRequest::Status => ScaleReply::Status(self.status()),
        }
    }

    /// The recent CPU utilization of requests, in thousandths.
    pub fn load_lately(&self) -> u64 {
        self.inner.meter.load_lately()
    }

    /// This node's load signals.
    async fn signals(&self) -> Signals {
        self.inner.meter.signals().await
    }

    /// The scaling status of this datacenter; `None` unless this node makes the decisions.
    pub fn status(&self) -> Option<ScalingStatus> {
        let status = self.inner.status.lock().clone()?;
        Some(ScalingStatus { trouble: self.inner.trouble.lock().clone(), ..status })
    }

    /// The scaling rules and state that the topology holds for this node's datacenter.
    fn agreed<'a>(&self, topology: &'a Topology) -> Option<&'a DcScaling> {
        let dc = topology.dc(self.inner.deps.cluster.own_dc())?;
        topology.scaling().of(&dc.name)
    }

    /// This node's position among the live nodes of its datacenter.
    fn rank(&self, topology: &Topology) -> Option<usize> {
        let cluster = &self.inner.deps.cluster;
        let mut living = topology.nodes_in(cluster.own_dc()).filter(|node| self.lives(*node));
        living.position(|node| node == cluster.own())
    }

    fn lives(&self, node: NodeIndex) -> bool {
        let Deps { cluster, peers, .. } = &self.inner.deps;
        node == cluster.own() || peers.liveness(node) == Liveness::Alive
    }

    /// Proposes `edits`, if any, provided that the topology is still `planned`. Otherwise they may be stale: another node may
    /// have cancelled a server that this node is requesting.
    async fn change(&self, planned: &Topology, edits: Vec<Edit>) -> Result<(), ChangeError> {
        if edits.is_empty() {
            return Ok(());
        }
        let until = self.inner.deps.env.mono().after(DECISION_MAX);
        self.inner.epochs.change_planned(planned, edits, until).await
    }
}
