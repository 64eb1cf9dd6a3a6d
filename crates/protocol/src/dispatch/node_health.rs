//! A client's view of the health of a connected node.

use std::time::Duration;

use super::{Condition, Silence};
use crate::backoff::Backoff;
use crate::health::Avoidance;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;
use crate::wire::Failure;

/// How long a node is suspect after a timeout, unless it replies. QUIC's idle timeout of 4 s closes a dead connection first.
const SUSPICION: Duration = Duration::from_secs(5);

/// If a node has not replied for this long, it is probed before it gets a write. This bounds how long after a crash writes are
/// still sent to the dead node.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// The delays between failed dials. A restarted node is found within the longest: 50 ms × 2^5, rounded.
const REDIAL: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// The round trips that a probe may always take: its own, and two for a lost packet.
const PROBE_ROUND_TRIPS: u32 = 3;

const _: () = assert!(IDLE_AFTER.as_secs() < SUSPICION.as_secs());

/// The health of one connected node.
#[derive(Clone, Copy, Debug)]
pub struct NodeHealth {
    heard: MonoTime,
    /// The last timeout since the last reply.
    timed_out: Option<MonoTime>,
    /// When a watched request sent a probe, unless a reply has arrived since.
    probed: Option<MonoTime>,
    avoidance: Avoidance,
}

/// What a watched request does while it has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watch {
    /// Wait this long, and ask again.
    Wait(Duration),
    /// Send a probe, wait this long, and ask again.
    Probe(Duration),
    /// Hedge the request: the node has not answered the probe.
    Hedge,
}

impl NodeHealth {
    /// A connection that was established at `now`.
    pub fn new(now: MonoTime) -> Self {
        Self { heard: now, timed_out: None, probed: None, avoidance: Avoidance::default() }
    }

    /// A reply has arrived, even if its request was abandoned.
    pub fn on_heard(&mut self, now: MonoTime) {
        self.heard = now;
        self.timed_out = None;
        self.probed = None;
    }

    /// The last reply says that the node is impaired.
    pub fn on_impaired(&mut self) {
        self.avoidance.on_impaired(self.heard);
    }

    /// Records a reply that does not report an impairment. `failure` is the request's error, if any.
    pub fn on_result(&mut self, failure: Option<&Failure>) {
        match failure {
            None => self.avoidance.on_success(),
            // A lock says nothing about the node.
            Some(Failure::Deadline { needed: 0, .. }) => {}
            Some(
                Failure::Unavailable { .. }
                | Failure::Unknown { .. }
                | Failure::Deadline { .. }
                | Failure::Storage { .. }
                | Failure::NotServing { .. },
            ) => self.avoidance.on_failure(self.heard),
            Some(_) => {}
        }
    }

    /// A request or a probe has timed out, or a hedge was answered first.
    pub fn on_timeout(&mut self, now: MonoTime) -> Silence {
        let silence = if self.is_suspect(now) { Silence::Lasts } else { Silence::Begins };
        self.timed_out = Some(now);
        self.avoidance.on_failure(now);
        silence
    }

    /// Handles a read that has had no reply for `waited`. A node that still answers other requests is only slow, and stays in
    /// use.
    pub fn on_overdue(&mut self, now: MonoTime, waited: Duration) -> Silence {
        if self.silence(now) < waited / 2 {
            return Silence::Begins;
        }
        self.timed_out = Some(now);
        Silence::Lasts
    }

    /// Tells a slow request from a silent node. After half of `silence_max` without any reply, the node is probed, and has the other
    /// half to answer. All requests at the node share that probe.
    pub fn watch(&mut self, now: MonoTime, silence_max: Duration, rtt: Duration) -> Watch {
        let half = silence_max / 2;
        let patience = half.max(rtt * PROBE_ROUND_TRIPS);
        match self.probed {
            Some(at) if now.since(at) >= patience => Watch::Hedge,
            Some(at) => Watch::Wait(patience.saturating_sub(now.since(at))),
            None if self.silence(now) < half => Watch::Wait(half.saturating_sub(self.silence(now))),
            None if seeded_bug(Mutant::SlowNodeCountsAsSilent) => Watch::Hedge,
            None => {
                self.probed = Some(now);
                Watch::Probe(patience)
            }
        }
    }

    /// The node's condition, unless it is [up](Condition::Up).
    pub fn degraded(&self, now: MonoTime) -> Option<Condition> {
        if self.is_suspect(now) {
            return Some(Condition::Suspect);
        }
        self.avoidance.is_active(now).then_some(Condition::Avoided)
    }

    /// The time since the last reply, or since the connection was established.
    pub fn silence(&self, now: MonoTime) -> Duration {
        now.since(self.heard)
    }

    /// Whether there are no recent observations of the node.
    pub(super) fn is_idle(&self, now: MonoTime) -> bool {
        self.silence(now) > IDLE_AFTER && !self.is_suspect(now)
    }

    fn is_suspect(&self, now: MonoTime) -> bool {
        self.timed_out.is_some_and(|at| now.since(at) < SUSPICION)
    }
}

/// The delay after a failed dial that follows `failures` others.
pub fn redial_backoff(failures: u32) -> Duration {
    REDIAL.delay(failures)
}
