//! The model of one server: its load, latency and copy rate.

use std::time::Duration;

use atoll_protocol::bottleneck::Resource;
use atoll_protocol::ids::Name;
use atoll_protocol::scale::{Kind, Signals};
use atoll_protocol::time::MonoTime;

use super::ServerModel;
use crate::runtime::pacer::{Pacer, WorkClass};

/// Caps the load in the latency formula, which diverges at 1. Excess requests are refused.
const LOAD_MAX: f64 = 0.99;

/// Latency samples fed to the pacer per second, if the server gets at least that many requests.
const SAMPLES: u32 = 50;

/// One server.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) name: Name,
    pub(super) rack: Name,
    pub(super) kind: Kind,
    /// The server is down until this time, and then recovers with its data.
    pub(super) dead_until: Duration,
    /// The server does not report its load until this time.
    pub(super) silent_until: Duration,
    pub(super) stage: Stage,
    /// The requests per second routed to this server.
    pub(super) asked: f64,
    /// The fraction of CPU spent on copying in the last step.
    pub(super) copying: f64,
    /// A resource that runs out before the CPU, and the requests per second that it allows.
    pub(super) limit: Option<(Resource, f64)>,
    pacer: Pacer,
}

/// Whether a server is staying, or handing over its data in order to leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Serving,
    Leaving,
}

impl Server {
    pub(super) fn new(name: Name, rack: Name, kind: Kind) -> Self {
        Self {
            name,
            rack,
            kind,
            dead_until: Duration::ZERO,
            silent_until: Duration::ZERO,
            stage: Stage::Serving,
            asked: 0.0,
            copying: 0.0,
            limit: None,
            pacer: Pacer::default(),
        }
    }

    pub(super) fn lives(&self, now: Duration) -> bool {
        self.dead_until <= now
    }

    /// The fraction of CPU that requests need; above 1 under overload.
    pub(super) fn load(&self, model: &ServerModel) -> f64 {
        self.admitted() / model.requests_max
    }

    /// The resource other than the CPU that limits this server, if the request rate exceeds what it allows.
    pub(super) fn bottleneck(&self) -> Option<Resource> {
        self.limit.filter(|(_, rate)| self.asked > *rate).map(|(resource, _)| resource)
    }

    /// The requests per second routed to this server, capped at the rate that its limiting resource allows.
    fn admitted(&self) -> f64 {
        self.limit.map_or(self.asked, |(_, rate)| self.asked.min(rate))
    }

    /// The fraction of requests that are refused.
    pub(super) fn refused(&self, model: &ServerModel) -> f64 {
        let capacity = self.limit.map_or(model.requests_max, |(_, rate)| rate);
        (1.0 - 1.0 / (self.asked / capacity).max(1.0)).clamp(0.0, 1.0)
    }

    /// The p99 latency of accepted requests, which queue behind other requests and copying.
    pub(super) fn p99(&self, model: &ServerModel) -> Duration {
        let load = (self.load(model) + self.copying).min(LOAD_MAX);
        model.p99_idle.div_f64(1.0 - load)
    }

    /// The fraction of requests that are refused or take longer than `objective`.
    pub(super) fn slow(&self, model: &ServerModel, objective: Duration) -> f64 {
        let refused = self.refused(model);
        let late = (-objective.as_secs_f64() / self.p99(model).as_secs_f64() * 100_f64.ln()).exp();
        refused + (1.0 - refused) * late
    }

    /// The server's load report; `None` while it is down or silent.
    pub(super) fn signals(&self, model: &ServerModel, now: Duration) -> Option<Signals> {
        if now < self.silent_until || !self.lives(now) {
            return None;
        }
        let refused = self.refused(model);
        let share = (self.load(model) * 1_000.0).min(1_000.0);
        Some(Signals {
            processors: whole(share),
            served: whole(self.asked * (1.0 - refused)),
            refused: whole(self.asked * refused),
            p99: self.p99(model),
            ..Signals::default()
        })
    }

    /// Feeds this second's request latencies to the pacer.
    pub(super) fn note_requests(&self, model: &ServerModel, now: Duration) {
        let (at, p99) = (MonoTime::ZERO.after(now), self.p99(model));
        let samples = if self.asked < f64::from(SAMPLES) { 0 } else { SAMPLES };
        for sample in 0..samples {
            self.pacer.note_latency(at, if sample == 0 { p99 } else { p99 / 4 });
        }
    }

    /// The fraction of CPU available for copying.
    pub(super) fn may_copy(&self, model: &ServerModel, now: Duration) -> f64 {
        // The model assumes the slower case, in which data is copied record by record.
        let percent = self.pacer.share(WorkClass::Repair, MonoTime::ZERO.after(now));
        let free = (1.0 - self.load(model)).max(0.0);
        free * f64::from(percent) / 100.0
    }
}

/// Truncates `number` to an integer.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "it is cut to the range"
)]
pub(super) fn whole(number: f64) -> u64 {
    number.clamp(0.0, 1e15) as u64
}
