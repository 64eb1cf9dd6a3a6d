//! Feeds the replies, timeouts and probes of a link into its [`NodeHealth`].

use std::time::{Duration, Instant};

use atoll_protocol::dispatch::{Condition, NodeHealth, Silence, Watch};
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Epoch;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{self, Envelope, Extended, Extensions, Failure, Reply, Request};
use bytes::Bytes;
use parking_lot::MutexGuard;

use super::Link;
use crate::runtime;

impl Link {
    pub(crate) fn health(&self) -> MutexGuard<'_, NodeHealth> {
        self.shared.health.lock()
    }

    pub(super) fn condition(&self, now: Instant) -> Condition {
        let age: MonoTime = self.age(now);
        let degraded = self.health().degraded(age);
        degraded.unwrap_or_else(|| Condition::Up {
            rtt: self.rtt(),
            inflight: self.inflight(),
            burst: self.burst.lock().open_requests(age),
        })
    }

    /// The time since the last reply; zero while a request is in flight.
    pub(crate) fn idle_time(&self, now: Instant) -> Duration {
        match self.shared.pending.count() {
            0 => self.health().silence(self.age(now)),
            _ => Duration::ZERO,
        }
    }

    pub(crate) fn on_reply(&self, extensions: &Extensions, failure: Option<&Failure>) {
        if extensions.is_impaired {
            self.health().on_impaired();
        } else {
            self.health().on_result(failure);
        }
    }

    pub(crate) fn on_overdue(&self, now: Instant, waited: Duration) -> Silence {
        self.health().on_overdue(self.age(now), waited)
    }

    pub(crate) fn on_timeout(&self) {
        self.health().on_timeout(self.age(runtime::now()));
    }

    /// How much longer a watched request waits before it asks again; `None` if the node is silent.
    pub(crate) fn watch(&self, now: Instant, silence_max: Duration) -> Option<Duration> {
        let rtt = self.rtt();
        let next = self.health().watch(self.age(now), silence_max, rtt);
        match next {
            Watch::Wait(pause) => Some(pause),
            Watch::Probe(pause) => {
                // The reader records any reply, even if its ticket is dropped.
                drop(self.send(probe_frame()));
                Some(pause)
            }
            Watch::Hedge => None,
        }
    }

    /// Whether the node replies within `timeout`, and is not impaired.
    pub(crate) async fn probe(&self, timeout: Duration) -> bool {
        let Ok(Some(reply)) = tokio::time::timeout(timeout, self.call(probe_frame())).await else {
            self.on_timeout();
            return false;
        };
        let is_impaired = wire::from_extended_frame::<Reply>(&reply)
            .is_ok_and(|reply| reply.extensions.is_impaired);
        if is_impaired {
            self.health().on_impaired();
        }
        !is_impaired && !self.is_stopping()
    }
}

fn probe_frame() -> Frame {
    let mut request = Extended::<&Request>::from(&Request::Features);
    request.extensions.accepts_extensions = true;
    let envelope = Envelope { request: 0, epoch: Epoch(0), budget: None };
    request.to_frame(Bytes::new(), envelope).expect("the message has ten bytes")
}
