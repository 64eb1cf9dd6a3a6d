//! State of a peer: connected, heard lately, up or down.

use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;

use super::health::{LastContact, PeerHealth};
use super::peers::Peers;

/// Requests try a connected peer last after this much silence: two missed rounds of gossip, which is sent once a second.
pub const QUIET_AFTER: Duration = Duration::from_millis(2_200);

impl Peers {
    /// Whether `peer` can receive requests: it is connected and not down.
    pub fn liveness(&self, peer: NodeIndex) -> Liveness {
        let is_down = self.health(peer) == PeerHealth::Down;
        if !is_down && self.is_connected(peer) { Liveness::Alive } else { Liveness::Down }
    }

    /// Whether a link to `peer` is open, regardless of the peer's health.
    pub fn is_connected(&self, peer: NodeIndex) -> bool {
        self.newest_link(peer).is_some()
    }

    fn health(&self, peer: NodeIndex) -> PeerHealth {
        self.slots[peer].health.load()
    }

    /// Stores the failure detector's verdict on `peer`. The first message on a new link resets it to up.
    pub fn set_health(&self, peer: NodeIndex, health: PeerHealth) {
        self.slots[peer].health.store(health);
    }

    /// The latest contact with `peer`, for failure detection.
    pub fn last_contact(&self, peer: NodeIndex) -> LastContact {
        LastContact { is_linked: self.is_connected(peer), heard: self.last_heard(peer) }
    }

    /// When the last frame or datagram from `peer` arrived; zero if none has.
    pub fn last_heard(&self, peer: NodeIndex) -> MonoTime {
        MonoTime::from_nanos(self.slots[peer].heard_nanos.load(Ordering::Relaxed))
    }

    /// Records the arrival of a frame or datagram from `peer`.
    pub(super) fn heard(&self, peer: NodeIndex) {
        self.slots[peer].heard_nanos.store(self.env.mono().as_nanos(), Ordering::Relaxed);
    }

    /// Whether `peer` has been silent for [`QUIET_AFTER`] or is not up. It may still be alive, but requests try it last.
    pub fn is_quiet(&self, peer: NodeIndex, now: MonoTime) -> bool {
        let is_silent = now.since(self.last_heard(peer)) > QUIET_AFTER;
        is_silent || self.health(peer) != PeerHealth::Up
    }
}
