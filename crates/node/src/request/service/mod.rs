//! The service: understands requests, checks them, and has the coordinator or the replica carry them out.
//!
//! ```text
//! link ─frame─▶ Service::on_client_frame ─▶ authorize ─▶ check ─▶ coordinator │ keyspaces │ status, storage │ faults
//!      ─frame─▶ Service::on_peer_frame   ─▶ replica (apply, read, repair) │ coordinator (forwarded put)
//! ```
//!
//! 1. What memory can answer is answered where its frame arrives. Every other request runs in a task of its own, which owns
//!    it: a client that goes away loses only its answer.
//! 2. The remaining time budget in the frame becomes a deadline the moment the frame is read.
//! 3. `Request::access` gives the rule of every request. It is checked after decoding and before anything else: the role of the client
//!    in `admit.rs`, and its grants in `grants.rs`.
//!
//! Invariants
//! - Every request gets exactly one reply (`reply.rs`), unless its link is gone or its sender cancelled it.
//! - A client has a bounded number of requests under way, and fewer questions to all nodes; beyond, it is told so at once.
//! - A malformed message is answered with the reason; a malformed frame never gets here.

mod admit;
mod alterations;
mod availability;
mod cancelled;
mod check;
mod client;
mod control;
mod forward;
mod grants;
mod health;
mod introductions;
mod keyspaces;
mod peer;
mod apply;
mod removed;
mod reply;
mod reports;
mod scan;
mod stopping;
mod topology;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::{Epoch, Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use bytes::Bytes;

use crate::cluster::membership::{Detection, Input};
use crate::cluster::net::{ClientLink, Faults, Handler, Link, LinkChange, PeerLink};
use crate::control::autoscale::Scaling;
use crate::control::changes::Changes;
use crate::control::pki::reload::Certificates;
use crate::control::rebalance::Moves;
use crate::control::topology::Epochs;
use crate::deps::Deps;
use crate::healing::data_dir::Directory;
use crate::healing::handoff::Handoff;
use crate::healing::purge::Purge;
use crate::healing::repair::Repair;
use crate::healing::scrub::Scrub;
use crate::request::coordinator::Coordinator;
use crate::runtime::disk::SyncMeter;
use crate::telemetry::Arrival;

pub use availability::{Availability, NodeOverview, Overview};

use cancelled::Cancelled;
use client::RequestParams;
use reports::Reports;
use stopping::Stopping;

pub use reports::metric_definitions;

/// Time that a request gets when it brings no budget.
const BUDGET_DEFAULT: Duration = Duration::from_secs(1);

/// Longest time that a request may take, whatever its budget says.
const BUDGET_MAX: Duration = Duration::from_secs(60);

/// Facts about this process that `atoll status` shows.
#[derive(Clone, Debug)]
pub struct ProcessFacts {
    /// This node's name.
    pub node: Name,
    /// Version of the binary.
    pub version: String,
    /// Process id.
    pub pid: u32,
    /// Where the admin port is, if there is one.
    pub admin: Option<SocketAddr>,
    /// The data directory, if it is on a real disk.
    pub data_dir: Option<PathBuf>,
    /// When it started serving.
    pub started: MonoTime,
    /// Random number of this process; another one means a restart.
    pub boot: u64,
}

/// What the service works with.
pub struct ServiceParts {
    /// What all parts of a node have in common.
    pub deps: Deps,
    /// Runs operations.
    pub coordinator: Coordinator,
    /// Compares replicas and repairs them.
    pub repair: Repair,
    /// Hints for nodes that are away.
    pub handoff: Handoff,
    /// Forgets deletions.
    pub purge: Purge,
    /// This node's data directory among the others.
    pub directory: Directory,
    /// Decides on changes of the topology.
    pub epochs: Epochs,
    /// Carries out operator commands.
    pub changes: Changes,
    /// Data on its way to other nodes.
    pub moves: Moves,
    /// The door to the failure detector.
    pub detection: Detection,
    /// Finds damage and has it repaired.
    pub scrub: Scrub,
    /// Emulated links; refuses unless the node was started with `--allow-faults`.
    pub faults: Arc<dyn Faults>,
    /// This node's certificates, if it has any.
    pub certificates: Option<Certificates>,
    /// Facts about this process.
    pub facts: ProcessFacts,
    /// Where the storage engine's syncs are counted.
    pub syncs: Arc<SyncMeter>,
    /// Has servers come and go with the traffic.
    pub scaling: Scaling,
}

/// The service of one node. Cheap to clone.
#[derive(Clone)]
pub struct Service(Arc<Shared>);

/// What the clones of a [`Service`] share. Each request holds some: one counter of references serves for all of it.
pub struct Shared {
    parts: Arc<ServiceParts>,
    reports: Arc<Reports>,
    stopping: Stopping,
    cancelled: Cancelled,
    /// Exchanges of keyspaces in flight with peers that know other ones.
    exchanges: AtomicU32,
}

impl std::ops::Deref for Service {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Service {
    /// A service on `parts`.
    pub fn new(parts: ServiceParts) -> Self {
        let parts = Arc::new(parts);
        let reports = Reports { parts: parts.clone(), clients: AtomicU32::new(0) };
        Self(Arc::new(Shared {
            parts,
            reports: Arc::new(reports),
            stopping: Stopping::default(),
            cancelled: Cancelled::default(),
            exchanges: AtomicU32::default(),
        }))
    }

    /// When the patience of a request that is read now ends.
    fn deadline(&self, frame: &Frame) -> MonoTime {
        self.parts.deps.env.mono().after(budget_of(frame))
    }

    /// The terms of a client's request that is read now.
    fn params_of(&self, frame: &Frame) -> RequestParams {
        let at = self.parts.deps.env.mono();
        let (local, deadline) = (self.parts.deps.cluster.own_dc(), at.after(budget_of(frame)));
        RequestParams { local, deadline, arrival: Arrival { at, trace: None } }
    }
}

/// How long the sender of a request waits.
fn budget_of(frame: &Frame) -> Duration {
    frame.budget.unwrap_or(BUDGET_DEFAULT).min(BUDGET_MAX)
}

impl Handler for Service {
    fn on_client_frame(&self, client: &Arc<ClientLink>, frame: Frame) {
        self.serve_client(client, frame);
    }

    fn on_peer_frame(&self, from: &PeerLink, frame: Frame) {
        self.serve_peer(from, frame);
    }

    fn on_later_epoch(&self, peer: NodeIndex, epoch: Epoch) {
        self.parts.epochs.hear_of_later(peer, epoch);
    }

    fn on_peer_datagram(&self, from: &PeerLink, bytes: Bytes) {
        self.parts.detection.tell(Input::Datagram { from: from.peer, bytes });
    }

    fn on_peer_link(&self, to: &PeerLink) {
        self.introduce(to);
        let (directory, to) = (self.parts.directory.clone(), to.clone());
        self.parts.deps.tasks.spawn("introduce", async move { directory.introduce(&to).await });
    }

    fn on_peer_lost(&self, peer: NodeIndex) {
        self.parts.coordinator.operations().on_peer_lost(peer);
    }

    fn on_peer_closed(&self, reason: &str) {
        self.parts.epochs.hear_of_close(reason);
    }

    fn admit_peer(&self, identity: &Identity) -> Result<NodeIndex, String> {
        admit::admit_peer(&self.parts.deps.cluster, identity)
    }

    fn on_stranger(&self, link: Arc<dyn Link>) {
        let service = self.clone();
        self.parts
            .deps
            .tasks
            .spawn_until_stopped("stranger", async move { service.hear_stranger(&*link).await });
    }

    fn on_client_link(&self, change: LinkChange) {
        match change {
            LinkChange::Opened => self.reports.clients.fetch_add(1, Ordering::Relaxed),
            LinkChange::Closed => self.reports.clients.fetch_sub(1, Ordering::Relaxed),
        };
    }
}
