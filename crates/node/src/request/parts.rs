//! The subsystems that requests are served by, and the checks that all kinds of request share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::Failure;

use crate::cluster::membership::Detection;
use crate::cluster::net::Faults;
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
use crate::mutants::{Mutant, seeded_bug};
use crate::request::changes::KeyChanges;
use crate::request::coordinator::Coordinator;
use crate::request::feed::Feeds;
use crate::request::scan::Scans;
use crate::runtime::disk::SyncMeter;
use crate::telemetry::request_latency::RequestKind;

/// How long a request may wait for a starting node to connect to its peers. Live peers connect within a few round trips, even
/// across datacenters and under load. An unreachable peer must not delay requests for long.
const START_MAX: Duration = Duration::from_secs(1);

/// Facts about this process that `atoll status` shows.
#[derive(Clone, Debug)]
pub struct ProcessFacts {
    /// This node's name.
    pub node: Name,
    /// Version of the binary.
    pub version: String,
    /// Process id.
    pub pid: u32,
    /// The address of the admin port, if any.
    pub admin: Option<SocketAddr>,
    /// The data directory, if it is on a real disk.
    pub data_dir: Option<PathBuf>,
    /// When it started serving.
    pub started: MonoTime,
    /// A random boot ID, which changes with every restart.
    pub boot: u64,
}

/// The components that the service uses.
pub struct ServiceParts {
    /// The handles shared by all components of the node.
    pub deps: Deps,
    /// Runs operations.
    pub coordinator: Coordinator,
    /// Runs the writes that depend on a key's value, and transactions.
    pub key_changes: KeyChanges,
    /// Compares replicas and repairs them.
    pub repair: Repair,
    /// Stores and delivers hints for unreachable nodes.
    pub handoff: Handoff,
    /// Purges tombstones.
    pub purge: Purge,
    /// Verifies this node's data directory with its peers.
    pub directory: Directory,
    /// Decides on changes of the topology.
    pub epochs: Epochs,
    /// Carries out operator commands.
    pub changes: Changes,
    /// Moves partitions between nodes.
    pub moves: Moves,
    /// The handle of the failure detector.
    pub detection: Detection,
    /// Finds damaged files and triggers their repair.
    pub scrub: Scrub,
    /// Emulated links; refuses unless the node was started with `--allow-faults`.
    pub faults: Arc<dyn Faults>,
    /// This node's certificates, if it has any.
    pub certificates: Option<Certificates>,
    /// Facts about this process.
    pub facts: ProcessFacts,
    /// The storage engine's fsync statistics.
    pub syncs: Arc<SyncMeter>,
    /// Autoscaling.
    pub scaling: Scaling,
}

impl ServiceParts {
    pub(super) fn feeds(&self) -> Feeds<'_> {
        Feeds {
            deps: &self.deps,
            coordinator: &self.coordinator,
            changes: &self.key_changes,
            directory: &self.directory,
            boot: self.facts.boot,
            purge_after: self.purge.announced_delay(),
        }
    }

    pub(super) fn scans(&self) -> Scans<'_> {
        Scans { deps: &self.deps, coordinator: &self.coordinator }
    }

    pub(super) fn not_serving(&self, reason: &str) -> Failure {
        Failure::NotServing { node: self.facts.node.clone(), reason: reason.to_owned() }
    }

    /// Records the latency of a client request that started at `begun`.
    pub(super) fn record_latency(
        &self,
        asked: RequestKind,
        begun: MonoTime,
        failure: Option<&Failure>,
    ) {
        self.scaling.durations().record(asked, self.deps.env.mono().since(begun), failure);
    }

    /// [`wait_for_peers`](Self::wait_for_peers) for a client. If that could use up the deadline, the request is rejected while there is
    /// still time to retry it elsewhere.
    pub(super) async fn wait_for_start(&self, deadline: MonoTime) -> Result<(), Failure> {
        let now = self.deps.env.mono();
        let left = deadline.since(now);
        if left > START_MAX || seeded_bug(Mutant::UnconnectedCountsAsDown) {
            self.wait_for_peers(deadline).await;
            return Ok(());
        }
        self.wait_for_peers(now.after(left / 2)).await;
        match self.deps.replica.standing() {
            ServingState::Undecided => Err(self.not_serving("it is starting")),
            _ => Ok(()),
        }
    }

    /// Whether all keyspaces are hidden from `caller`, because the cluster is new and has not recorded yet that they are closed.
    pub(super) fn hides_all_keyspaces(&self, topology: &Topology, caller: &Identity) -> bool {
        matches!(caller.role, Role::Client { .. }) && self.epochs.starts_closed(topology)
    }

    /// Waits for the first peer connections after startup, so that live peers are not reported to clients as down.
    pub(super) async fn wait_for_peers(&self, deadline: MonoTime) {
        if seeded_bug(Mutant::UnconnectedCountsAsDown) {
            return;
        }
        let latest = self.deps.env.mono().after(START_MAX);
        self.deps.replica.decided(deadline.min(latest)).await;
    }
}
