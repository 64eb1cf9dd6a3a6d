//! Node selection, as a pure function of the candidates.
//!
//! 1. Rank by health, then place, then readiness, and keep the best class.
//! 2. Join an open burst (`atoll_protocol::burst`), unless its node is the busiest even without
//!    that burst.
//! 3. Otherwise pick two candidates at random and take the one with the lower round-trip time ×
//!    requests in flight (power of two choices). This spreads load and keeps clients from
//!    converging on one node.
//!
//! ```text
//! health     connected, dialling or idle  <  let a request time out just now, or was lost  <  last dial failed
//! place      own datacenter: replica, other node  <  other datacenters by distance: replica, other node
//! readiness  connected  <  dialling  <  idle
//! ```
//!
//! Invariants
//! - A remote datacenter is chosen only if the request allows it.
//! - A remote datacenter is chosen only if the local one has no healthy node.
//!
//! Source: Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing", 2001.

use std::time::{Duration, Instant};

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::quorum::Level;
use smallvec::SmallVec;

use crate::cluster::{Key, Snapshot};
use crate::link::Condition;
use crate::profile::DcFailover;

/// Distance of a datacenter that nothing is known about: farther than any that was measured.
const UNKNOWN_DISTANCE: Duration = Duration::from_secs(3_600);

/// Whether other datacenters may serve a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Only the local datacenter.
    OwnDc,
    /// Any datacenter.
    AllDcs,
}

/// A candidate's location. Lower is preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Location {
    /// In the local datacenter.
    Own(Holds),
    /// In a remote datacenter, with its round-trip time.
    Other(Duration, Holds),
}

/// Whether a candidate holds the key. Lower is preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holds {
    /// It is a replica.
    Replica,
    /// It would forward.
    Nothing,
}

/// A node that could be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) node: NodeIndex,
    pub(crate) location: Location,
    pub(crate) condition: Condition,
}

/// Whether a request at `level` may leave the local datacenter.
pub(crate) fn reach(level: Level, failover: DcFailover) -> Reach {
    let counts_local = level.is_local() || matches!(level, Level::LocalQuorumPlus(_));
    match failover {
        DcFailover::Never if counts_local => Reach::OwnDc,
        DcFailover::Never | DcFailover::Allowed => Reach::AllDcs,
    }
}

/// Chooses a candidate; `random` is a random number.
pub(crate) fn choose(candidates: &[Candidate], random: u64) -> Option<NodeIndex> {
    let best = candidates.iter().map(class).min()?;
    let class_members: SmallVec<[&Candidate; 3]> =
        candidates.iter().filter(|c| class(c) == best).collect();
    if let Some(node) = join_burst(&class_members) {
        return Some(node);
    }
    let count = u64::try_from(class_members.len()).ok()?;
    let draw = |number: u64, among: u64| usize::try_from(number.checked_rem(among)?).ok();
    let first_at = draw(random, count)?;
    let first = class_members.get(first_at)?;
    let Some(step) = draw(random >> 32, count - 1) else { return Some(first.node) };
    // A step of 1..count from the first is always another one.
    let second = class_members.get((first_at + 1 + step) % class_members.len())?;
    Some(if score(second) < score(first) { second.node } else { first.node })
}

/// The replicas of `key` in the local datacenter.
pub(crate) fn own_replicas(
    snapshot: &Snapshot,
    key: Key<'_>,
    now: Instant,
) -> SmallVec<[Candidate; 3]> {
    let Some(own) = snapshot.own_dc() else { return SmallVec::new() };
    let candidate = |&node: &NodeIndex| {
        let condition = snapshot.peer(node)?.condition(now);
        Some(Candidate { node, location: Location::Own(Holds::Replica), condition })
    };
    snapshot.replicas(key, own).iter().filter_map(candidate).collect()
}

/// Every node that may be asked. Cost: reads all nodes; the shortcut for a healthy cluster is [`own_replicas`].
pub(crate) fn everyone(
    snapshot: &Snapshot,
    key: Option<Key<'_>>,
    reach: Reach,
    now: Instant,
) -> Vec<Candidate> {
    let own = snapshot.own_dc();
    let conditions: Vec<(NodeIndex, DcIndex, Condition)> = snapshot
        .nodes()
        .filter_map(|node| Some((node, snapshot.dc_of(node)?, snapshot.peer(node)?.condition(now))))
        .filter(|(_, dc, _)| reach == Reach::AllDcs || own.is_none() || own == Some(*dc))
        .collect();
    let candidate = |&(node, dc, condition): &(NodeIndex, DcIndex, Condition)| {
        let replicas = key.map(|key| snapshot.replicas(key, dc));
        let holds = match replicas {
            Some(replicas) if replicas.contains(&node) => Holds::Replica,
            Some(_) | None => Holds::Nothing,
        };
        let location = match own {
            Some(own) if own == dc => Location::Own(holds),
            Some(_) | None => Location::Other(distance(snapshot, dc, &conditions), holds),
        };
        Candidate { node, location, condition }
    };
    conditions.iter().map(candidate).collect()
}

/// The round-trip time to `dc`: measured if possible, otherwise from the topology.
fn distance(
    snapshot: &Snapshot,
    dc: DcIndex,
    conditions: &[(NodeIndex, DcIndex, Condition)],
) -> Duration {
    let measured = conditions.iter().filter(|(_, of, _)| *of == dc);
    let measured = measured.filter_map(|(_, _, condition)| match condition {
        Condition::Up { rtt, .. } => Some(*rtt),
        Condition::Suspect
        | Condition::Dialing
        | Condition::Idle
        | Condition::Away
        | Condition::Down => None,
    });
    let described = || snapshot.own_dc().map(|own| snapshot.topology().rtt(own, dc));
    measured.min().or_else(described).filter(|rtt| !rtt.is_zero()).unwrap_or(UNKNOWN_DISTANCE)
}

/// The least busy of `members` with an open burst, if two choices could have led to it.
fn join_burst(members: &[&Candidate]) -> Option<NodeIndex> {
    let is_open =
        |member: &&&Candidate| matches!(member.condition, Condition::Up { burst: 1.., .. });
    let open = members.iter().filter(is_open).min_by_key(|member| score(member))?;
    let is_no_better = |other: &&Candidate| other.node != open.node && score(other) >= score(open);
    members.iter().any(is_no_better).then_some(open.node)
}

/// The rank by health, place and readiness. Lower is better.
fn class(candidate: &Candidate) -> (u8, Location, u8) {
    let (health, readiness) = match candidate.condition {
        Condition::Up { .. } => (0, 0),
        Condition::Dialing => (0, 1),
        Condition::Idle => (0, 2),
        Condition::Suspect => (1, 0),
        Condition::Away => (1, 1),
        Condition::Down => (2, 0),
    };
    (health, candidate.location, readiness)
}

/// A candidate's load, excluding its open burst. Lower is better.
fn score(candidate: &Candidate) -> u128 {
    match candidate.condition {
        Condition::Up { rtt, inflight, burst } => {
            rtt.as_micros() * (inflight.saturating_sub(burst) as u128 + 1)
        }
        Condition::Suspect
        | Condition::Dialing
        | Condition::Idle
        | Condition::Away
        | Condition::Down => 0,
    }
}

/// True if `candidates` has one in good health, so that looking further is not needed.
pub(crate) fn has_healthy(candidates: &[Candidate]) -> bool {
    candidates.iter().any(|candidate| class(candidate).0 == 0)
}

/// The first of the best `replicas`. Nodes choose the proposer of a serial key in the same order, so it need not forward.
pub(crate) fn first(replicas: &[Candidate]) -> Option<NodeIndex> {
    replicas.iter().min_by_key(|candidate| class(candidate)).map(|candidate| candidate.node)
}
