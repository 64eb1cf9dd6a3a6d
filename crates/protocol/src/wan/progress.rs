//! Distinguishes a failed relay from a slow link. A slow link delays all nodes of a datacenter; a failure delays one.

use std::time::Duration;

use crate::time::MonoTime;

/// The minimum time between two probes of one peer.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// A peer counts as stalled if it has been silent this much longer than another node of its datacenter (1.5 heartbeat intervals).
const SILENCE_MAX: Duration = Duration::from_millis(1_500);

/// What a node has observed of a peer in another datacenter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerProgress {
    /// The time at which the oldest frame that the peer has not received was queued, within the traffic class being checked.
    pub undelivered_since: Option<MonoTime>,
    /// When anything last arrived from it.
    pub heard: MonoTime,
    /// When the newest answered probe was sent.
    pub confirmed: Option<MonoTime>,
    /// When the first probe since the last answer was sent.
    pub probed_since: Option<MonoTime>,
}

impl PeerProgress {
    /// Whether the peer has received a frame that was queued at or before `queued`.
    pub fn has_received(&self, queued: MonoTime) -> bool {
        self.undelivered_since.is_none_or(|oldest| oldest > queued)
    }

    /// Whether this peer makes no progress although `neighbour` does. A probe is overdue after `timeout`.
    pub fn is_stalled_beside(&self, neighbour: &Self, now: MonoTime, timeout: Duration) -> bool {
        let ignores_probes = self.probed_since.is_some_and(|probed| {
            now.since(probed) >= timeout
                && now.since(self.heard) >= timeout / 2
                && neighbour.confirmed.is_some_and(|sent| sent.after(PROBE_INTERVAL) >= probed)
        });
        ignores_probes || neighbour.heard.since(self.heard) > SILENCE_MAX
    }
}
