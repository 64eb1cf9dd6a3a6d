//! Which nodes a move waits for.
//!
//! 1. An old and a new owner count as one replica, so a coordinator that does not reach the new owner also loses the old one. A
//!    partition therefore becomes joint only when every live node hears its new owners.
//! 2. A move waits for any replica that is down, because it is probably restarting. After [`RESTART_MAX`], it waits only for nodes
//!    that send or receive its data.
//!
//! Both rules serve availability. Safety depends on neither, because a node can fail at any step.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::limits::REPLICATION_FACTOR_MAX;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{DcPartition, Topology};

use super::stand_in::EmptyMove;
use crate::cluster::state::View;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Thresholds;

/// The longest wait for all nodes to connect to a new owner, which allows several connection attempts. The wait is limited so
/// that one broken link cannot stop a scale-out.
const CONNECT_MAX: Duration = Duration::from_secs(30);

/// In a large cluster, the minimum wait for all nodes to connect to a new owner. Connection attempts are paced there, and a node
/// that has not connected yet takes some seconds to report the new owner as silent.
const CONNECT_MIN: Duration = Duration::from_secs(4);

/// How long a move waits for a replica that is down, if that replica neither sends nor receives the data.
const RESTART_MAX: Duration = Duration::from_secs(60);

/// What the mover has observed of the nodes since data began to move.
#[derive(Default)]
pub(super) struct Readiness {
    now: MonoTime,
    connect_min: Duration,
    /// The replication factors in use.
    factors: BTreeSet<(DcIndex, u8)>,
    down_since: VecMap<NodeIndex, MonoTime>,
    /// For each live new owner, when it became unreachable from some node; `None` once the wait has ended.
    unheard_since: VecMap<NodeIndex, Option<MonoTime>>,
}

impl Readiness {
    /// Records which nodes are down.
    pub(super) fn observe(
        &mut self,
        view: &View,
        thresholds: Thresholds,
        lives: impl Fn(NodeIndex) -> bool,
        now: MonoTime,
    ) {
        let down = view.topology.node_indices().filter(|node| !lives(*node));
        self.down_since =
            down.map(|node| (node, *self.down_since.get(&node).unwrap_or(&now))).collect();
        self.unheard_since.retain(|node, _| !self.down_since.contains_key(node));
        self.factors = view.keyspaces.pairs(&view.topology);
        self.connect_min =
            if thresholds.is_large(&view.topology) { CONNECT_MIN } else { Duration::ZERO };
        self.now = now;
    }

    /// Whether the wait for all nodes to connect to the new owner `newcomer` is over, so that it may be included in quorums.
    pub(super) fn is_reached(
        &mut self,
        newcomer: NodeIndex,
        all_hear: impl FnOnce() -> bool,
    ) -> bool {
        let since = self.unheard_since.entry(newcomer).or_insert(Some(self.now));
        *since = since.filter(|since| {
            let waited = self.now.since(*since);
            waited < self.connect_min || (waited < CONNECT_MAX && !all_hear())
        });
        since.is_none() || seeded_bug(Mutant::JointBeforeReached)
    }

    /// Whether the move of `place` needs `node`, and `node` is down.
    pub(super) fn is_missing(&self, view: &View, node: NodeIndex, place: DcPartition) -> bool {
        self.down_since.contains_key(&node)
            && !self.is_bypassed(&view.topology, node, place)
            && is_needed(view, node, place)
    }

    /// The moves that continue without their new owner, because it is down and has nothing to copy.
    pub(super) fn empty_moves(&self, topology: &Topology) -> Vec<EmptyMove> {
        let mut moves = Vec::new();
        for (place, next) in topology.moves().take_while(|_| !self.down_since.is_empty()) {
            let newcomers = topology.newcomers(place).into_iter();
            for newcomer in newcomers.filter(|node| self.is_bypassed(topology, *node, place)) {
                let source = |factor| {
                    let mut handovers = topology.handovers(place, factor).into_iter();
                    handovers
                        .find(|handover| handover.to == newcomer)
                        .map(|handover| (handover.from, factor))
                };
                let sources = (1..=REPLICATION_FACTOR_MAX).filter_map(source).collect();
                moves.push(EmptyMove { newcomer, place, joint: next.joint(), sources });
            }
        }
        moves
    }

    /// Whether the move of `place` continues without `node`. A node that never started must not become an owner, even for an
    /// unused factor.
    fn is_bypassed(&self, topology: &Topology, node: NodeIndex, place: DcPartition) -> bool {
        let factors = self.factors.iter().filter(|(dc, _)| *dc == place.0);
        let mut handovers = factors.flat_map(|(_, factor)| topology.handovers(place, *factor));
        self.down_since.get(&node).is_some_and(|since| self.now.since(*since) >= RESTART_MAX)
            && !topology.member(node).never_came()
            && handovers.all(|handover| handover.from != node && handover.to != node)
    }
}

/// Whether the move of `place` needs `node`, as a new owner or as a replica of some keyspace. The topology also lists owners for
/// unused replication factors, and these may include a node that has never started.
pub(super) fn is_needed(view: &View, node: NodeIndex, place: DcPartition) -> bool {
    let replicas =
        view.keyspaces.iter().flat_map(|keyspace| view.replicas(keyspace, place.1).nodes);
    replicas
        .map(|(replica, _)| replica)
        .chain(view.topology.newcomers(place))
        .any(|owner| owner == node)
        || seeded_bug(Mutant::UnusedOwnerAwaited)
}
