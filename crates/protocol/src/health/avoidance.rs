//! Outlier detection: a node is avoided after consecutive failures, with exponential backoff.

use std::time::Duration;

use crate::backoff::Backoff;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// Consecutive failures before routing avoids a node. An overloaded node that still completes requests keeps getting them.
const FAILURES_MIN: u32 = 3;

/// The periods of avoidance. The first is one default request deadline. A recovered node is used again within the longest.
const PERIODS: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(8));

/// What one client or node has learned from its requests to another node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Avoidance {
    failures: u32,
    period: Duration,
    until: MonoTime,
}

impl Avoidance {
    /// Whether other nodes are preferred at `now`.
    pub fn is_active(&self, now: MonoTime) -> bool {
        now < self.until
    }

    /// A request has succeeded.
    pub fn on_success(&mut self) {
        *self = Self::default();
    }

    /// A request has failed for a reason that another node may not have.
    pub fn on_failure(&mut self, now: MonoTime) {
        self.failures = self.failures.saturating_add(1);
        if self.failures >= FAILURES_MIN && !seeded_bug(Mutant::FailuresNotLearned) {
            self.on_impaired(now);
        }
    }

    /// The node has reported that it is impaired.
    pub fn on_impaired(&mut self, now: MonoTime) {
        // Do not extend an active avoidance period: further reports come from requests that were already in flight.
        if !self.is_active(now) {
            self.period = PERIODS.after(self.period);
            self.until = now.after(self.period);
        }
        debug_assert!(self.is_active(now), "the period is not empty");
    }
}
