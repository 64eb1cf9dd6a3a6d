//! The attempts of one request: which node is next, when a read is hedged, and when to give up.
//!
//! Invariant: every pass over the nodes makes an attempt or ends the request, so a request is bounded even without its deadline.

use std::time::Duration;

use smallvec::SmallVec;

use super::budget::Cause;
use super::retry::{self, KeyspaceHere, Verdict};
use super::{
    Access, AttemptError, Condition, NodeHealth, Nodes, Preference, RetryBudget, Silence, routing,
};
use crate::backoff::Backoff;
use crate::forward::PROBED_RTT_MAX;
use crate::ids::{DcIndex, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;
use crate::wire::Failure;

/// The pause before all nodes are asked again. It doubles up to 16 times.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(10 << 16));

/// The maximum number of liveness probes per request. Each takes at most a quarter of the remaining time.
const PROBES_MAX: u32 = 2;

/// The retry state of one request.
#[derive(Debug)]
pub struct Dispatch {
    access: Access,
    deadline: Duration,
    attempt_timeout: Duration,
    /// For a watched request: how long its node may be silent.
    silence_max: Option<Duration>,
    attempts_max: u32,
    /// The nodes already chosen in the current pass. A pass tries each node at most once.
    asked: SmallVec<NodeIndex, 4>,
    /// Datacenters that cannot serve the request.
    excluded: Vec<DcIndex>,
    attempts: u32,
    /// The number of attempts made before the current pass over the nodes began.
    attempts_before: u32,
    passes: u32,
    probes: u32,
    /// Whether a node has reported too few replicas.
    was_unavailable: bool,
    /// The number of overdue attempts that are still running beside a hedge (an extra attempt on another node).
    hedged: u32,
}

/// Further attempts of a request, which run beside an overdue one.
#[derive(Debug)]
#[must_use]
#[non_exhaustive]
pub struct Hedge {
    overdue: NodeIndex,
    cause: Cause,
    hedged_before: u32,
}

impl Hedge {
    /// Handles the success of the original, overdue attempt. A hedge against a node that seemed dead was not charged to `budget`
    /// when it began, so it is charged now.
    pub fn on_needless(&self, budget: &RetryBudget) {
        if self.cause == Cause::Silent {
            budget.charge_needless();
        }
    }
}

impl Dispatch {
    /// A request that may take `deadline` in total.
    pub fn new(
        access: Access,
        deadline: Duration,
        attempt_timeout: Duration,
        attempts_max: u32,
    ) -> Self {
        Self {
            access,
            deadline,
            attempt_timeout,
            silence_max: None,
            attempts_max,
            asked: SmallVec::new(),
            excluded: Vec::new(),
            attempts: 0,
            attempts_before: 0,
            passes: 0,
            probes: 0,
            was_unavailable: false,
            hedged: 0,
        }
    }

    /// Also hedges the request once its node has been silent for `silence_max`, if that is given. A write must have a request ID.
    #[must_use]
    pub fn watched(self, silence_max: Option<Duration>) -> Self {
        Self { silence_max, ..self }
    }

    /// The limit for [`NodeHealth::watch`] during the last attempt; `None` if it is not watched, or cannot be hedged.
    pub fn silence_max(&self, budget: &RetryBudget) -> Option<Duration> {
        self.silence_max.filter(|_| self.has_attempts_left(budget))
    }

    /// How often the request has been sent.
    pub fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Takes the best node that was not yet chosen in this pass.
    pub fn choose(&mut self, nodes: &impl Nodes, random: u64) -> Option<NodeIndex> {
        let node = self.best(nodes, random)?;
        debug_assert!(!self.asked.contains(&node), "a node is asked once in a pass");
        self.asked.push(node);
        Some(node)
    }

    /// The timeout of the probe that the chosen node must answer first, if any. A write to a node that has died unnoticed would
    /// have an unknown outcome.
    pub fn probe_timeout(
        &self,
        nodes: &impl Nodes,
        health: &NodeHealth,
        now: MonoTime,
        left: Duration,
    ) -> Option<Duration> {
        if self.access == Access::Read
            || !health.is_idle(now)
            || self.probes >= PROBES_MAX
            || seeded_bug(Mutant::IdleNodeNotProbed)
        {
            return None;
        }
        let timeout = self.attempt_timeout.min(left / 4);
        let is_far = matches!(nodes.condition(*self.asked.last()?), Condition::Up { rtt, .. } if rtt > PROBED_RTT_MAX.min(timeout / 2));
        (!is_far && self.best(nodes, 0).is_some()).then_some(timeout)
    }

    /// Records that the chosen node failed its probe. The caller chooses again, and may still get this node as a last resort.
    pub fn on_probe_failed(&mut self) {
        assert!(self.probes < PROBES_MAX, "only a requested probe fails");
        self.probes += 1;
        self.asked.pop();
    }

    /// Counts an attempt, and returns the time after which it is overdue. That is all the time `left` if it cannot be hedged.
    pub fn begin_attempt(&mut self, budget: &RetryBudget, left: Duration) -> Duration {
        debug_assert!(!self.asked.is_empty(), "a node was chosen");
        self.attempts += 1;
        let may_hedge = self.access == Access::Read && self.has_attempts_left(budget);
        if may_hedge { left.min(self.attempt_timeout) } else { left }
    }

    /// Starts a hedge of the last attempt, which is overdue, if there is another node and `budget` allows it.
    pub fn begin_hedge(
        &mut self,
        nodes: &impl Nodes,
        budget: &RetryBudget,
        silence: Silence,
    ) -> Option<Hedge> {
        assert!(
            self.access == Access::Read || self.silence_max.is_some(),
            "only requests that are safe to repeat are hedged"
        );
        let overdue: NodeIndex = *self.asked.last()?;
        let cause = if silence == Silence::Lasts { Cause::Silent } else { Cause::Slow };
        if !self.has_other_node(nodes) || !budget.allows(cause) {
            return None;
        }
        self.hedged += 1;
        Some(Hedge { overdue, cause, hedged_before: self.hedged - 1 })
    }

    /// Ends a hedge that has failed, and makes the original, overdue attempt the current attempt again.
    pub fn end_hedge(&mut self, hedge: &Hedge) {
        self.hedged = hedge.hedged_before;
        self.asked.retain(|node| *node != hedge.overdue);
        self.asked.push(hedge.overdue);
    }

    /// Whether the request continues after its last attempt has failed. If so, the retry is charged to `budget`.
    pub fn should_retry(
        &mut self,
        nodes: &impl Nodes,
        budget: &RetryBudget,
        error: AttemptError<'_>,
        left: Duration,
    ) -> bool {
        assert!(self.attempts > self.attempts_before, "an attempt was made in this pass");
        let keyspace =
            if nodes.knows_keyspace() { KeyspaceHere::Known } else { KeyspaceHere::Unknown };
        let verdict = retry::decide(error, self.access, keyspace);
        if verdict == Verdict::Stop || self.attempts >= self.attempts_max || left.is_zero() {
            return false;
        }
        let mut cause: Cause = cause_of(error);
        let is_too_late = cause == Cause::Slow && left < self.deadline / 10;
        if is_too_late || self.hedged > 0 && !self.has_other_node(nodes) {
            return false;
        }
        if verdict == Verdict::OtherDc {
            let dc = self.asked.last().and_then(|node| dc_of(nodes, *node));
            if self.asks_neighbour(nodes, dc, error, left) {
                cause = Cause::Gone;
            } else {
                self.excluded.extend(dc);
                if self.best(nodes, 0).is_none() {
                    return false;
                }
            }
        }
        let is_free = matches!(
            error,
            AttemptError::Impaired(_) | AttemptError::Failed(Failure::NotServing { .. })
        );
        is_free || budget.allows(cause)
    }

    /// Starts another pass over the nodes after all were tried, and returns the pause before it. Returns `None` if no node could
    /// be reached, or during a hedge, because a node must never run two attempts of one request at once.
    pub fn next_pass(&mut self, retry_after: Option<Duration>) -> Option<Duration> {
        if self.attempts == self.attempts_before || self.hedged > 0 {
            return None;
        }
        let pause = BACKOFF.delay(self.passes);
        self.passes += 1;
        self.attempts_before = self.attempts;
        self.asked.clear();
        debug_assert!(self.passes <= self.attempts, "every pass makes an attempt");
        Some(retry_after.unwrap_or(pause))
    }

    /// Whether to try a second node of `dc` after an `Unavailable` reply. The first node may be the only one there that reaches
    /// too few replicas.
    fn asks_neighbour(
        &mut self,
        nodes: &impl Nodes,
        dc: Option<DcIndex>,
        error: AttemptError<'_>,
        left: Duration,
    ) -> bool {
        let is_unavailable = matches!(
            error,
            AttemptError::Failed(Failure::Unavailable { .. })
                | AttemptError::Impaired(Failure::Unavailable { .. })
        );
        if !is_unavailable
            || std::mem::replace(&mut self.was_unavailable, true)
            || left < self.deadline / 2
            || seeded_bug(Mutant::UnavailableEndsDatacenter)
        {
            return false;
        }
        // The last attempt is reserved for another datacenter, unless the failing node has reported itself as impaired.
        let is_reserved = self.attempts + 1 == self.attempts_max
            && matches!(error, AttemptError::Failed(_))
            && routing::reachable_dcs(nodes).any(|other| {
                Some(other) != dc && nodes.topology().holders_in(other).next().is_some()
            });
        !is_reserved
            && self.best(nodes, 0).is_some_and(|next| {
                dc_of(nodes, next) == dc && nodes.condition(next).is_responsive()
            })
    }

    fn has_attempts_left(&self, budget: &RetryBudget) -> bool {
        self.attempts < self.attempts_max && budget.is_enabled()
    }

    fn has_other_node(&self, nodes: &impl Nodes) -> bool {
        self.best(nodes, 0).is_some_and(|node| nodes.condition(node) != Condition::Down)
    }

    fn best(&self, nodes: &impl Nodes, random: u64) -> Option<NodeIndex> {
        let preference = nodes.preference();
        if let Preference::Only(node) = preference {
            return node.filter(|node| !self.asked.contains(node));
        }
        let is_open = |node| {
            !self.asked.contains(&node)
                && !self.excluded.iter().any(|dc| dc_of(nodes, node) == Some(*dc))
        };
        let mut near = routing::own_replicas(nodes);
        // Connect to the other local replicas in the background, so that later requests can be spread over them.
        for unused in near
            .iter()
            .filter(|candidate| matches!(candidate.condition, Condition::Idle | Condition::Away))
        {
            nodes.connect(unused.node);
        }
        near.retain(|candidate| is_open(candidate.node));
        if routing::has_healthy(&near) {
            return if preference == Preference::First {
                routing::first(&near)
            } else {
                routing::choose(&near, random)
            };
        }
        let choose = |mut candidates: Vec<routing::Candidate>| {
            candidates.retain(|candidate| is_open(candidate.node));
            routing::choose(&candidates, random)
        };
        choose(routing::connected_neighbours(nodes))
            .or_else(|| choose(routing::all_candidates(nodes)))
    }
}

/// The node's time budget for an attempt: its `timeout` less one round trip and 5%, but at least half.
pub fn budget_for(timeout: Duration, rtt: Duration) -> Duration {
    timeout.saturating_sub(rtt).saturating_sub(timeout / 20).max(timeout / 2)
}

fn cause_of(error: AttemptError<'_>) -> Cause {
    match error {
        AttemptError::Lost | AttemptError::NotSent => Cause::Gone,
        AttemptError::TimedOut(_)
        | AttemptError::Failed(Failure::Deadline { .. } | Failure::Unknown { .. }) => Cause::Slow,
        AttemptError::Failed(Failure::Overloaded { .. }) => Cause::Refused,
        AttemptError::Failed(_) | AttemptError::Impaired(_) => Cause::Failed,
    }
}

fn dc_of(nodes: &impl Nodes, node: NodeIndex) -> Option<DcIndex> {
    nodes.topology().node(node).map(|node| node.dc)
}
