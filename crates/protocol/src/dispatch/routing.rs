//! Node selection, as a pure function of the candidates.
//!
//! 1. Rank by health, then place, then readiness, and keep the best class.
//! 2. Join an open burst (`crate::burst`), unless its node is the busiest even without
//!    that burst.
//! 3. Otherwise pick two candidates at random and take the one with the lower round-trip time ×
//!    requests in flight (power of two choices). This spreads load and keeps clients from
//!    converging on one node.
//!
//! ```text
//! health     connected, dialling or idle  <  let a request time out just now, or was lost  <  last dial failed
//! place      own datacenter: replica, other node  <  other datacenters by distance: replica, other node
//! readiness  connected  <  avoided  <  dialling  <  idle
//! ```
//!
//! Invariants
//! - A remote datacenter is chosen only if the request allows it.
//! - A remote datacenter is chosen only if the local one has no healthy node.
//!
//! Source: Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing", 2001.

use std::time::Duration;

use smallvec::SmallVec;

use super::Access;
use crate::collections::sort;
use crate::ids::{DcIndex, NodeIndex};
use crate::quorum::Level;
use crate::topology::Topology;
use crate::wire::Request;

/// The distance assumed for an unmeasured datacenter: greater than any measured one.
const UNKNOWN_DISTANCE: Duration = Duration::from_secs(3_600);

/// Whether other datacenters may serve a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reach {
    /// Only the local datacenter.
    OwnDc,
    /// Any datacenter.
    AllDcs,
}

/// A node's connection state, as used for routing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// Connected.
    Up {
        /// Round-trip time.
        rtt: Duration,
        /// Requests that wait for their replies.
        inflight: usize,
        /// The number of requests in the node's current burst (a run of requests sent together); 0 if a new one would start.
        burst: usize,
    },
    /// Connected, but impaired or failing.
    Avoided,
    /// Connected, and a request timed out a moment ago.
    Suspect,
    /// A dial is in progress.
    Dialing,
    /// No request has needed a connection yet, or the backoff has expired.
    Idle,
    /// The connection was lost and is not yet restored. The node may be permanently down.
    Away,
    /// The last dial failed a moment ago.
    Down,
}

/// Which of the reachable nodes a request prefers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Preference {
    /// The least loaded replica.
    Balanced,
    /// The first replica, which need not forward the request.
    First,
    /// Only this node; `None` if it is not in the topology.
    Only(Option<NodeIndex>),
}

/// A client's current view of the cluster, for one request.
pub trait Nodes {
    /// The topology.
    fn topology(&self) -> &Topology;
    /// The client's datacenter.
    fn own_dc(&self) -> Option<DcIndex>;
    /// The replicas of the request's key in `dc`; empty if it has no key.
    fn replicas(&self, dc: DcIndex) -> &[NodeIndex];
    /// Whether the client knows the request's keyspace.
    fn knows_keyspace(&self) -> bool;
    /// The datacenters that may serve the request.
    fn reach(&self) -> Reach;
    /// The nodes that the request prefers.
    fn preference(&self) -> Preference;
    /// The state of the connection to `node`.
    fn condition(&self, node: NodeIndex) -> Condition;
    /// Starts to connect to `node` in the background.
    fn connect(&self, node: NodeIndex);
    /// Some recently connected nodes of the client's datacenter. Trying these first avoids a search of all nodes.
    fn neighbours(&self) -> Vec<NodeIndex> {
        Vec::new()
    }
}

/// A candidate's location. Lower is preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Location {
    /// In the local datacenter.
    Own(Holds),
    /// In a remote datacenter, with its round-trip time.
    Other(Duration, Holds),
}

/// Whether a candidate holds the key. Lower is preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holds {
    /// The node is a replica of the key.
    Replica,
    /// The node is not a replica, and would have to contact one.
    Nothing,
}

/// A node that could be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) node: NodeIndex,
    pub(super) location: Location,
    pub(super) condition: Condition,
}

impl Reach {
    /// The datacenters that may serve a request at `level` when datacenter failover is off.
    pub fn of(level: Level) -> Self {
        if level.is_local() || matches!(level, Level::LocalQuorumPlus(_)) {
            Self::OwnDc
        } else {
            Self::AllDcs
        }
    }
}

impl Preference {
    /// Chooses the preference for a request that has keys. Batches and serial writes go to the first replica, which is the same
    /// for all keys of a batch. Other requests are balanced across the replicas.
    pub fn of(request: &Request, access: Access, is_serial: impl FnOnce() -> bool) -> Self {
        let is_batch = matches!(request, Request::Contexts(_) | Request::Puts(_));
        if is_batch || access == Access::Write && is_serial() {
            Self::First
        } else {
            Self::Balanced
        }
    }
}

impl Condition {
    /// Whether the node is expected to respond.
    pub(super) fn is_responsive(self) -> bool {
        self.rank().0 == 0
    }

    /// The sort key (health, readiness); lower is better. A connected node that routing avoids still sorts before an unconnected
    /// one, because it forwards or rejects a request in less time than connecting takes.
    fn rank(self) -> (u8, u8) {
        match self {
            Self::Up { .. } => (0, 0),
            Self::Avoided => (0, 1),
            Self::Dialing => (0, 2),
            Self::Idle => (0, 3),
            Self::Suspect => (1, 0),
            Self::Away => (1, 1),
            Self::Down => (2, 0),
        }
    }
}

/// Chooses a candidate; `random` is a random number.
pub(super) fn choose(candidates: &[Candidate], random: u64) -> Option<NodeIndex> {
    if let [only] = candidates {
        return Some(only.node);
    }
    let best = candidates.iter().map(class).min()?;
    let class_members: SmallVec<&Candidate, 3> =
        candidates.iter().filter(|c| class(c) == best).collect();
    if let Some(node) = join_burst(&class_members) {
        return Some(node);
    }
    let count = u64::try_from(class_members.len()).ok()?;
    let draw = |number: u64, among: u64| usize::try_from(number.checked_rem(among)?).ok();
    let first_at = draw(random, count)?;
    let first = class_members.get(first_at)?;
    let Some(step) = draw(random >> 32, count - 1) else { return Some(first.node) };
    // An offset in 1..count guarantees a different candidate.
    let second = class_members.get((first_at + 1 + step) % class_members.len())?;
    debug_assert_ne!(first.node, second.node, "the two choices differ");
    Some(if score(second) < score(first) { second.node } else { first.node })
}

/// The replicas in the local datacenter.
pub(super) fn own_replicas(nodes: &impl Nodes) -> SmallVec<Candidate, 3> {
    let Some(own) = nodes.own_dc() else { return SmallVec::new() };
    let location = Location::Own(Holds::Replica);
    nodes
        .replicas(own)
        .iter()
        .map(|&node| Candidate { node, location, condition: nodes.condition(node) })
        .collect()
}

/// The [neighbours](Nodes::neighbours) that are still connected. Only a healthy local replica is a better choice.
pub(super) fn connected_neighbours(nodes: &impl Nodes) -> Vec<Candidate> {
    let location = Location::Own(Holds::Nothing);
    let candidate = |node| Candidate { node, location, condition: nodes.condition(node) };
    let all = nodes.neighbours().into_iter().map(candidate);
    all.filter(|candidate| matches!(candidate.condition, Condition::Up { .. })).collect()
}

/// Every node that may be asked, in index order. Cost: reads all of them; the shortcuts are [`own_replicas`] and
/// [`connected_neighbours`].
pub(super) fn all_candidates(nodes: &impl Nodes) -> Vec<Candidate> {
    let mut all: Vec<_> = reachable_dcs(nodes).flat_map(|dc| candidates_in(nodes, dc)).collect();
    sort::by_key(&mut all, |candidate| candidate.node);
    all
}

/// The datacenters that may serve the request.
pub(super) fn reachable_dcs(nodes: &impl Nodes) -> impl Iterator<Item = DcIndex> {
    let only = nodes.own_dc().filter(|_| nodes.reach() == Reach::OwnDc);
    nodes.topology().dc_indices().filter(move |dc| only.is_none_or(|own| own == *dc))
}

fn candidates_in(nodes: &impl Nodes, dc: DcIndex) -> Vec<Candidate> {
    let holders = nodes.topology().holders_in(dc);
    let conditions: Vec<_> = holders.map(|node| (node, nodes.condition(node))).collect();
    let distance = (nodes.own_dc() != Some(dc)).then(|| distance(nodes, dc, &conditions));
    let replicas = nodes.replicas(dc);
    let candidate = |(node, condition): (NodeIndex, Condition)| {
        let holds = if replicas.contains(&node) { Holds::Replica } else { Holds::Nothing };
        let location = distance.map_or(Location::Own(holds), |rtt| Location::Other(rtt, holds));
        Candidate { node, location, condition }
    };
    conditions.into_iter().map(candidate).collect()
}

/// The round-trip time to `dc`: measured if possible, otherwise from the topology.
fn distance(nodes: &impl Nodes, dc: DcIndex, conditions: &[(NodeIndex, Condition)]) -> Duration {
    debug_assert_ne!(nodes.own_dc(), Some(dc), "only remote datacenters have a distance");
    let measured = conditions.iter().filter_map(|(_, condition)| {
        if let Condition::Up { rtt, .. } = condition { Some(*rtt) } else { None }
    });
    let described = || nodes.own_dc().map(|own| nodes.topology().rtt(own, dc));
    measured.min().or_else(described).filter(|rtt| !rtt.is_zero()).unwrap_or(UNKNOWN_DISTANCE)
}

/// The least busy of the `members` whose current burst of requests can still be joined. `None` if there is none, or if it is
/// busier than every other member.
fn join_burst(members: &[&Candidate]) -> Option<NodeIndex> {
    let is_open =
        |member: &&&Candidate| matches!(member.condition, Condition::Up { burst: 1.., .. });
    let open = members.iter().filter(is_open).min_by_key(|member| score(member))?;
    let is_no_better = |other: &&Candidate| other.node != open.node && score(other) >= score(open);
    members.iter().any(is_no_better).then_some(open.node)
}

/// The sort key of a candidate node: its health, its location, and the state of its connection. Lower is better.
fn class(candidate: &Candidate) -> (u8, Location, u8) {
    let (health, readiness) = candidate.condition.rank();
    (health, candidate.location, readiness)
}

/// A candidate's load, excluding the burst of requests that a new one would join. Lower is better.
fn score(candidate: &Candidate) -> u128 {
    match candidate.condition {
        Condition::Up { rtt, inflight, burst } => {
            rtt.as_micros() * (inflight.saturating_sub(burst) as u128 + 1)
        }
        Condition::Avoided
        | Condition::Suspect
        | Condition::Dialing
        | Condition::Idle
        | Condition::Away
        | Condition::Down => 0,
    }
}

/// Whether any candidate is healthy, in which case the search can stop.
pub(super) fn has_healthy(candidates: &[Candidate]) -> bool {
    candidates.iter().any(|candidate| candidate.condition.is_responsive())
}

/// The first of the best-ranked `replicas`. Nodes choose the proposer of a serial key in the same order, so this replica does not
/// have to forward the request.
pub(super) fn first(replicas: &[Candidate]) -> Option<NodeIndex> {
    replicas.iter().min_by_key(|candidate| class(candidate)).map(|candidate| candidate.node)
}
