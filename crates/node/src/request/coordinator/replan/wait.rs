//! The wait that gets, puts, scans and feeds share: for a later topology, or for a connection to a replica.
//!
//! Invariants
//! - A request waits only if there is evidence that this node is behind. A dead replica is none.
//! - No request waits until this node can store a topology again.
//! - A node that is still behind after the wait never reports `Unavailable`, which clients do not retry within a datacenter.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::dispatch::Access;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use crate::cluster::state::{PerReplica, View};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Coordinator, Inner, STALE_TOPOLOGY, Target};
use crate::telemetry::counters::Counter;

/// How long a request waits for a newer topology that a peer has, unless its deadline is long. This allows for a slow round trip
/// between datacenters and a slow sync.
const TOPOLOGY_WAIT_MAX: Duration = Duration::from_secs(1);

/// The longest wait for a newer topology if the request has a long deadline. Busy nodes can lag by more than two seconds.
const PATIENT_WAIT_MAX: Duration = Duration::from_secs(4);

/// The maximum wait for a connection, and how often it is checked.
const CONNECTION_WAIT_MAX: Duration = Duration::from_secs(1);
const CONNECTION_POLL: Duration = Duration::from_millis(20);

/// After a replica has been unreachable for this long, its link is presumed broken and requests no longer wait for it.
const CONNECTING_MAX: Duration = Duration::from_secs(60);

/// The maximum number of live replicas whose gossip is checked to see whether they reach a node that this node does not. The
/// limit matters for a feed, which may involve a thousand nodes.
const WITNESSES_MAX: usize = 16;

/// What this node knew when it planned an attempt.
pub(crate) struct PlanBasis {
    view: Arc<View>,
    alive: PerReplica<NodeIndex>,
    down: PerReplica<NodeIndex>,
}

impl Coordinator {
    /// Records `view` and which of `nodes` are up, as known when an attempt is planned.
    pub(crate) fn plan_basis(
        &self,
        view: &Arc<View>,
        nodes: impl IntoIterator<Item = NodeIndex>,
    ) -> PlanBasis {
        let Inner { peers, cluster, .. } = &*self.inner;
        let others = nodes.into_iter().filter(|node| *node != cluster.own());
        let (alive, down) = others.partition(|node| peers.liveness(*node) == Liveness::Alive);
        PlanBasis { view: view.clone(), alive, down }
    }

    /// Records the view and which replicas of `target` are up, as known when an attempt is planned.
    pub(crate) fn basis_of(&self, target: &Target) -> PlanBasis {
        self.plan_basis(&target.view, target.replicas.nodes.iter().map(|(node, _)| *node))
    }

    /// Waits for a newer topology or a pending connection with which a retry may avoid `failure`. Returns the error for the
    /// client if neither is expected, or if it does not arrive in time.
    pub(crate) async fn wait_to_replan(
        &self,
        basis: &PlanBasis,
        failure: Failure,
        deadline: MonoTime,
    ) -> Result<(), Failure> {
        let Inner { env, peers, cluster, counters, .. } = &*self.inner;
        let (now, planned) = (env.mono(), basis.view.topology.epoch());
        let left = deadline.since(now);
        let has_caught_up = if left.is_zero() {
            false
        } else if self.needs_new_plan(basis) {
            let wait = (left * 3 / 4).clamp(TOPOLOGY_WAIT_MAX, PATIENT_WAIT_MAX).min(left);
            env.until(now.after(wait), cluster.can_store_later_epoch(planned)).await == Some(true)
        } else {
            let connected = async {
                while self.is_connecting(basis, &failure) {
                    // A new topology also ends the wait: it may have rolled back the move that needed the missing replica.
                    if cluster.view().topology.epoch() > planned
                        || basis.down.iter().any(|node| peers.liveness(*node) == Liveness::Alive)
                    {
                        return true;
                    }
                    env.sleep(CONNECTION_POLL).await;
                }
                false
            };
            // Wait for at most half of the remaining time, so that the client can still try another coordinator.
            env.until(now.after(CONNECTION_WAIT_MAX.min(left / 2)), connected).await == Some(true)
        };
        if !has_caught_up {
            return Err(self.blame_basis(basis, failure));
        }
        counters.increment(Counter::Replanned);
        Ok(())
    }

    /// Waits until a node that cannot store topologies has fetched a later one. Returns its view, but only for a read.
    pub(super) async fn wait_for_unstored(
        &self,
        basis: &PlanBasis,
        access: Access,
        deadline: MonoTime,
    ) -> Option<Arc<View>> {
        let Inner { env, cluster, counters, .. } = &*self.inner;
        let now = env.mono();
        let may_help = access == Access::Read
            && now < deadline
            && cluster.has_failed_to_store()
            && self.needs_new_plan(basis)
            && !seeded_bug(Mutant::UnstoredTopologyUnused);
        if !may_help {
            return None;
        }
        // Leave half of the time to a client that can ask another node.
        let until = now.after(TOPOLOGY_WAIT_MAX.min(deadline.since(now) / 2));
        let view =
            env.until(until, cluster.later_view_for_gets(basis.view.topology.epoch())).await?;
        counters.increment(Counter::Replanned);
        Some(view)
    }

    /// Replaces `Unavailable` with `NotServing` if this node is behind, and so cannot tell how many replicas are alive.
    pub(crate) fn blame_basis(&self, basis: &PlanBasis, failure: Failure) -> Failure {
        if matches!(failure, Failure::Unavailable { .. })
            && self.needs_new_plan(basis)
            && !seeded_bug(Mutant::StaleScanUnavailable)
        {
            self.not_serving(STALE_TOPOLOGY)
        } else if self.is_connecting(basis, &failure) {
            self.not_serving("it is still connecting to the replicas")
        } else {
            failure
        }
    }

    pub(super) fn needs_new_plan(&self, basis: &PlanBasis) -> bool {
        self.inner.peers.is_outdated(basis.view.topology.epoch())
            && !seeded_bug(Mutant::OldPlanKept)
    }

    /// Whether a replica that `failure` counts as down has connected since, or is likely to.
    pub(super) fn is_connecting(&self, basis: &PlanBasis, failure: &Failure) -> bool {
        let Failure::Unavailable { dc: short, .. } = failure else { return false };
        if seeded_bug(Mutant::ConnectingCountsAsDown) || seeded_bug(Mutant::UnconnectedCountsAsDown)
        {
            return false;
        }
        let dc_of = |node| basis.view.dc_name(basis.view.topology.node(node)?.dc);
        basis.down.iter().any(|&node| {
            // Check liveness last, so that a connection between the two checks is not missed.
            (short.is_none() || short.as_ref() == dc_of(node))
                && (self.is_expected(basis, node)
                    || self.inner.peers.liveness(node) == Liveness::Alive)
        })
    }

    /// Whether `node` is likely to connect soon: the first dial is pending, or a peer hears it while this node has never been
    /// connected to it or still has it marked down. A new node without any peer expects all nodes to connect.
    fn is_expected(&self, basis: &PlanBasis, node: NodeIndex) -> bool {
        let Inner { peers, cluster, replica, .. } = &*self.inner;
        let topology = &basis.view.topology;
        let is_undialled = !peers.was_tried(node) && !seeded_bug(Mutant::ScanFailsBeforeDial);
        let is_joining = topology.member(cluster.own()).never_came()
            && matches!(replica.standing(), ServingState::Undecided | ServingState::Unconfirmed);
        let mut witnesses = basis.alive.iter().take(WITNESSES_MAX).chain(topology.voters());
        (peers.last_heard(node) == MonoTime::ZERO || peers.is_connected(node))
            && peers.state(node).since < CONNECTING_MAX
            && (is_undialled
                || is_joining
                || witnesses.any(|witness| peers.reaches_through(*witness, node)))
    }
}
