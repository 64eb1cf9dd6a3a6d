//! I32: a request succeeds before its deadline if enough replicas for its level are serving.
//!
//! A node *serves* a request if it and its link to the node that was asked had no outage from [`RECOVERY`] before the request to its
//! end. The other replicas may be in any state: dead for a millisecond, paused, or behind a link that loses frames.
//!
//! Not judged:
//! - Requests of a session, which may need one particular replica.
//! - A put at a node that has no replica of its key, unless all replicas serve or have been dead for a moment. It is forwarded to one
//!   of them, and cannot be sent twice. If it must go to a distant replica, that moment lasts until the replica counts as quiet.
//! - `Unavailable` for a touch. A replica refuses to extend a value that has expired by its own clock.
//!   If the replica that is asked in its place is silent, a touch ends with `Deadline` instead.
//! - Runs whose deadline is shorter than [`ROUND_TRIPS`], and refusals for a reason of their own, such as a limit.

use std::time::Duration;

use atoll_node::cluster::net::QUIET_AFTER;
use atoll_protocol::forward::PROBED_RTT_MAX;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Failure, Invalid};

use super::levels::satisfies;
use super::promise;
use crate::history::{Affected, History, Key, LossKind, Op, OpId, OpKind, Outcome, Violation};

/// Time after an outage until the nodes have connected again and withdrawn their suspicions.
const RECOVERY: Duration = Duration::from_secs(6);

/// The number of round trips between datacenters that a deadline must allow. A request may need three: a probe or a read, a wait
/// for a silent replica, and a read from another replica. Read repair may need three more.
const ROUND_TRIPS: u32 = 6;

/// Additional time that a deadline must allow: the minimum wait for a silent replica, and disk I/O.
const LOCAL_WORK: Duration = Duration::from_millis(300);

/// How long after a node's death its peers may still forward puts to it. They do not probe a node that they have just heard from,
/// and its last frames arrive up to half a round trip after it dies.
const JUST_HEARD: Duration = Duration::from_millis(200);

/// The run parameters that the checker needs.
#[derive(Clone, Debug)]
pub struct RunParams {
    /// The shortest deadline of any client.
    pub deadline: Duration,
    /// The round-trip time between two datacenters.
    pub round_trip: Duration,
    /// The initial nodes and their datacenters.
    pub founders: Vec<(NodeIndex, DcIndex)>,
}

/// Finds requests that failed although enough replicas were available for their consistency level.
pub fn unavailable(history: &History, params: &RunParams) -> Vec<Violation> {
    let ops = history.ops.iter().enumerate().map(|(at, op)| (Some(OpId(at)), op));
    let all = ops.chain(history.failed_pages.iter().map(|page| (None, page)));
    let violation = |(id, op): (Option<OpId>, &Op)| {
        let key = history.keys.get(op.key.0)?;
        let invariant = if is_wrongly_denied(history, params, op) {
            promise::DENIED
        } else {
            // A scan page (which has no `id`) needs the replicas of every partition, so add all initial nodes for it.
            let replicas: Vec<_> = key
                .all_owners()
                .chain(params.founders.iter().copied().filter(|_| id.is_none()))
                .collect();
            (has_time(params.deadline, params.round_trip)
                && has_failed(op)
                && !may_be_late_touch(history, id, op)
                && could_succeed(history, params, op, key, &replicas))
            .then_some(promise::UNAVAILABLE)?
        };
        let (what, node) = (id.map_or("a page of a scan", |_| "a request"), op.node.0);
        let detail = format!(
            "{what} at {} to node {node} at {:?} ended with {:?}",
            op.level, op.start, op.outcome
        );
        Some(Violation { invariant, key: Some(op.key), detail, ops: id.into_iter().collect() })
    };
    all.filter_map(violation).take(super::VIOLATIONS_MAX).collect()
}

/// Whether a request with this `deadline` has time to fall back from a failed replica to another.
pub(crate) fn has_time(deadline: Duration, round_trip: Duration) -> bool {
    deadline >= round_trip * ROUND_TRIPS + LOCAL_WORK
}

fn has_failed(op: &Op) -> bool {
    use Failure::{Deadline, NotServing, Unavailable, Unknown};
    match &op.outcome {
        Outcome::Failed(
            Unavailable { .. } | Unknown { .. } | Deadline { .. } | NotServing { .. },
        ) => !op.in_session,
        // Only an unanswered get counts as failed, because a successful put that only fallbacks hold is also recorded as
        // `NoAnswer`.
        Outcome::NoAnswer => !op.in_session && matches!(op.kind, OpKind::Get),
        _ => false,
    }
}

fn may_be_late_touch(history: &History, id: Option<OpId>, op: &Op) -> bool {
    id.is_some_and(|id| history.touches.contains(&id))
        && matches!(
            op.outcome,
            Outcome::Failed(Failure::Unavailable { .. } | Failure::Deadline { .. })
        )
}

/// Whether `op` failed with "unknown keyspace" although other nodes still have the keyspace's definition. That is a violation
/// because clients do not retry this error.
fn is_wrongly_denied(history: &History, params: &RunParams, op: &Op) -> bool {
    let only_it_forgot = history
        .forgettings
        .iter()
        .all(|lost| lost.node == op.node && lost.how == LossKind::Replaced);
    matches!(op.outcome, Outcome::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. })))
        && params.founders.len() > 1
        && only_it_forgot
}

/// Whether the serving `replicas` satisfy the level, at every replication factor that the key has had.
fn could_succeed(
    history: &History,
    params: &RunParams,
    op: &Op,
    key: &Key,
    replicas: &[(NodeIndex, DcIndex)],
) -> bool {
    let Some(end) = op.end else { return false };
    let recent = || {
        history
            .outages
            .iter()
            .filter(|outage| outage.from <= end && outage.to.after(RECOVERY) >= op.start)
    };
    let is_cut = |a, b| {
        recent()
            .any(|outage| outage.of == Affected::Link(a, b) || outage.of == Affected::Link(b, a))
    };
    let has_started = |node| history.started.get(&node).is_some_and(|at| *at <= op.start);
    let serves = |node| {
        has_started(node)
            && !is_cut(op.node, node)
            && recent().all(|outage| {
                outage.of != Affected::Node(node) && outage.of != Affected::Dead(node)
            })
    };
    let mut missing: Vec<_> = replicas.iter().filter(|(node, _)| !serves(*node)).collect();
    missing.sort_unstable();
    missing.dedup();
    let is_replica = key.earlier_owners.is_empty()
        && key.earlier_counts.is_empty()
        && replicas.iter().any(|(node, _)| *node == op.node);
    let is_forwarded = !matches!(op.kind, OpKind::Get)
        && (!is_replica || key.all_owners().all(|(node, _)| node != op.node));
    let founder = params.founders.iter().find(|(node, _)| *node == op.node);
    let has_local = replicas.iter().any(|(node, dc)| *dc == op.local && serves(*node));
    // A distant replica gets the put without a probe.
    let unnoticed_for = |dc: DcIndex| {
        let is_far =
            params.round_trip > PROBED_RTT_MAX && dc != founder.map_or(op.local, |own| own.1);
        if is_far && (dc == op.local || !has_local) { JUST_HEARD + QUIET_AFTER } else { JUST_HEARD }
    };
    let can_forward = || {
        missing.iter().all(|(node, dc)| is_dead(history, *node, unnoticed_for(*dc), op.start, end))
            && replicas.iter().all(|(a, _)| replicas.iter().all(|(b, _)| !is_cut(*a, *b)))
    };
    let is_met = |counts: &Vec<u8>| {
        let left = |(dc, count): (usize, &u8)| {
            let missing =
                missing.iter().filter(|(_, replica_dc)| usize::from(replica_dc.0) == dc).count();
            count.saturating_sub(u8::try_from(missing).unwrap_or(u8::MAX))
        };
        satisfies(
            counts,
            (op.level, op.local),
            &counts.iter().enumerate().map(left).collect::<Vec<_>>(),
        )
    };
    serves(op.node) && (!is_forwarded || can_forward()) && key.all_counts().all(is_met)
}

/// Whether `node` had no process from `margin` before `start` until `end`.
fn is_dead(
    history: &History,
    node: NodeIndex,
    margin: Duration,
    start: MonoTime,
    end: MonoTime,
) -> bool {
    let outages = || history.outages.iter();
    let Some(death) = outages().find(|outage| {
        outage.of == Affected::Dead(node) && outage.from.after(margin) <= start && outage.to >= end
    }) else {
        return false;
    };
    !outages().any(|outage| {
        outage.of == Affected::Node(node) && (death.from..=end).contains(&outage.from)
    })
}
