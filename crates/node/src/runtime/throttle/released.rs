//! Adapters that keep released names working on top of the [`Pacer`].

#![expect(deprecated, reason = "the adapters are defined here")]

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::report::activity::SAMPLES_MIN;
use atoll_protocol::time::MonoTime;

use crate::runtime::pacer::{Pacer, WorkClass};

/// The longest result of [`BackgroundThrottle::rest`].
const REST_MAX: Duration = Duration::from_secs(2);

/// A pacer for one class of work.
#[deprecated(note = "use `runtime::pacer::Pacer`")]
#[derive(Debug, Default)]
pub struct BackgroundThrottle(Pacer);

impl BackgroundThrottle {
    /// See [`Pacer::note_latency`].
    pub fn note(&self, now: MonoTime, took: Duration) {
        self.0.note_latency(now, took);
    }

    /// See [`Pacer::is_busy`].
    pub fn has_requests(&self, now: MonoTime) -> bool {
        self.0.is_busy(now)
    }

    /// See [`Pacer::timed_requests`].
    pub fn timed_requests(&self, now: MonoTime) -> u32 {
        self.0.timed_requests(now)
    }

    /// The pause after a step that ran alone. Without requests it is as long as the step.
    pub fn rest(&self, now: MonoTime, took: Duration) -> Duration {
        (took * 100 / self.0.share(WorkClass::Repair, now) - took).min(REST_MAX)
    }

    /// The pause after one of several concurrent steps.
    pub fn rest_in_turn(&self, now: MonoTime, took: Duration) -> Duration {
        self.0.pause(WorkClass::Handoff, now, took).max(self.rest(now, took))
    }
}

/// Detects traffic from a request counter.
#[deprecated(note = "use `runtime::pacer::Pacer`")]
#[derive(Debug, Default)]
pub struct Traffic {
    pacer: Pacer,
    requests: AtomicU64,
    asked_at: AtomicU64,
}

impl Traffic {
    /// Whether there is traffic, given that there were `requests` by `now`.
    pub fn is_present(&self, now: MonoTime, requests: u64) -> bool {
        let new = requests.saturating_sub(self.requests.swap(requests, Ordering::Relaxed));
        let span =
            now.as_nanos().saturating_sub(self.asked_at.swap(now.as_nanos(), Ordering::Relaxed));
        // Report the most recent of the new requests to the pacer, as if they had arrived at even intervals.
        for age in (0..new.min(SAMPLES_MIN.into())).rev() {
            self.pacer.note_request(MonoTime::from_nanos(now.as_nanos() - span / new * age));
        }
        self.pacer.has_clients(now)
    }
}
