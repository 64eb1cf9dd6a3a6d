//! Servers come and go with the traffic of a datacenter.
//!
//! ```text
//! every node: meter.rs, how busy it is ◀─asked─ watch.rs ─▶ protocol::scale::decide ─▶ topology: servers wanted, leaving
//!                                                                                              │
//! provider.rs: the operator's command ◀── supply.rs ─▶ servers join, hand their data over, end ◀┘
//! ```
//!
//! 1. The first nodes of a datacenter that live watch how busy all of them are, for a day. The very first one decides; another one takes
//!    over at once if that dies, and knows the past.
//! 2. What is decided stands in the topology before anything is done. So a node that dies in the middle of it leaves nothing behind that
//!    the next one does not know.
//! 3. The operator's command starts and ends servers. It is told what there is to be, again and again, until it says that it is so.
//!
//! Invariants
//! - A datacenter whose operator has given it no rules (`atoll scale set`) never changes by itself.
//! - A server is ended only after the topology has removed its node, which then has no data.

pub mod model;
mod meter;
mod event_times;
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

pub use meter::RequestCap;
pub use provider::{
    Command, Machine, Order, Orders, PROVIDER_VERSION, Provider, ProviderAnswer, WantedMachine,
};

/// Nodes of a datacenter that watch it: if the first one dies, the next one knows the past.
const WATCHERS: usize = 3;

/// Longest wait for the voters.
const DECISION_MAX: Duration = Duration::from_secs(5);

/// What scaling works with.
#[derive(Clone, Default)]
pub struct ScalingParts {
    /// Starts and ends servers; `None` if this node has no command for that.
    pub provider: Option<Arc<dyn Provider>>,
    /// Requests that this node carries out in a second, if that is limited.
    pub cap: Option<Arc<RequestCap>>,
    /// The data directory, if it is on a real disk.
    pub data_dir: Option<PathBuf>,
}

/// Scaling at one node. Cheap to clone.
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
    /// What was decided last, and by what; `None` while another node decides.
    status: Mutex<Option<ScalingStatus>>,
    /// Why servers cannot be started or ended, if so.
    trouble: Mutex<Option<String>>,
}

impl Scaling {
    /// Watches this node's datacenter from now on, if that is to scale.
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

    /// How long the requests of clients take: the service tells it.
    pub fn durations(&self) -> &RequestDurations {
        &self.inner.durations
    }

    /// Whether this node is to carry out one more request of a client that came at `at`.
    pub fn admits(&self, at: MonoTime) -> bool {
        self.inner.cap.as_ref().is_none_or(|cap| cap.admits(at))
    }

    /// Answers another node.
    pub async fn answer(&self, request: ScaleRequest) -> ScaleReply {
        match request {
            ScaleRequest::Signals => ScaleReply::Signals(self.signals().await),
            ScaleRequest::Status => ScaleReply::Status(self.status()),
        }
    }

    /// The part of its processors that requests took in the last seconds, in thousandths.
    pub fn load_lately(&self) -> u64 {
        self.inner.meter.load_lately()
    }

    /// How busy this node is.
    async fn signals(&self) -> Signals {
        self.inner.meter.signals().await
    }

    /// How its datacenter scales; `None` if another node decides that, or none.
    pub fn status(&self) -> Option<ScalingStatus> {
        let status = self.inner.status.lock().clone()?;
        Some(ScalingStatus { trouble: self.inner.trouble.lock().clone(), ..status })
    }

    /// What was agreed for this node's datacenter.
    fn agreed<'a>(&self, topology: &'a Topology) -> Option<&'a DcScaling> {
        let dc = topology.dc(self.inner.deps.cluster.own_dc())?;
        topology.scaling().of(&dc.name)
    }

    /// This node's place among those of its datacenter that live.
    fn rank(&self, topology: &Topology) -> Option<usize> {
        let cluster = &self.inner.deps.cluster;
        let mut living = topology.nodes_in(cluster.own_dc()).filter(|node| self.lives(*node));
        living.position(|node| node == cluster.own())
    }

    fn lives(&self, node: NodeIndex) -> bool {
        let Deps { cluster, peers, .. } = &self.inner.deps;
        node == cluster.own() || peers.liveness(node) == Liveness::Alive
    }

    /// Has the voters decide on `edits`, if there are any. They follow from `planned`: a server that this node asks for may have been
    /// given up by another one meanwhile.
    async fn change(&self, planned: &Topology, edits: Vec<Edit>) -> Result<(), ChangeError> {
        if edits.is_empty() {
            return Ok(());
        }
        let until = self.inner.deps.env.mono().after(DECISION_MAX);
        self.inner.epochs.change_planned(planned, edits, until).await
    }
}
