//! The current round-trip time to other datacenters, for the web console.
//!
//! QUIC's estimate moves by an eighth with each acknowledgement. An idle link has one per second, so the estimate needs a minute to
//! follow a change. Each summary therefore starts a probe, whose time the next summary reports.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::PeerRequest;
use parking_lot::Mutex;

use crate::deps::Deps;

/// The least time between two probes of a datacenter, however many consoles are open.
const PAUSE: Duration = Duration::from_millis(500);

/// Longer than a round trip with the longest delay that the console injects.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a measurement is reported. A console samples 1,000 nodes every 20 s.
const AGE_MAX: Duration = Duration::from_secs(30);

/// The probes of each datacenter.
#[derive(Default)]
pub(in crate::request) struct RoundTrips(Arc<Mutex<VecMap<DcIndex, Probes>>>);

#[derive(Default)]
struct Probes {
    next: MonoTime,
    /// When the newest answered probe was sent, and how long it took.
    answered: Option<(MonoTime, Duration)>,
}

impl RoundTrips {
    /// The time of a recent probe of `dc`, if there is one. Starts the next probe, of its node `target`.
    pub(super) fn measure(&self, deps: &Deps, dc: DcIndex, target: NodeIndex) -> Option<Duration> {
        let now = deps.env.mono();
        let mut all = self.0.lock();
        let probes = all.entry(dc).or_default();
        let recent = probes.answered.filter(|(sent, _)| now.since(*sent) < AGE_MAX);
        let is_due = now >= probes.next;
        if is_due {
            probes.next = now.after(PAUSE);
        }
        drop(all);
        if is_due {
            self.probe(deps, dc, target);
        }
        recent.map(|(_, took)| took)
    }

    fn probe(&self, deps: &Deps, dc: DcIndex, target: NodeIndex) {
        let (all, env, peers) = (self.0.clone(), deps.env.clone(), deps.peers.clone());
        deps.tasks.spawn_until_stopped("round-trip", async move {
            let sent = env.mono();
            if peers.invoke(target, &PeerRequest::Probe, sent.after(TIMEOUT)).await.is_ok() {
                let took = env.mono().since(sent);
                let mut all = all.lock();
                let probes = all.entry(dc).or_default();
                probes.answered = probes.answered.max(Some((sent, took)));
            }
        });
    }
}
