//! State of a peer: connected, heard lately, up or down.

use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;

use super::health::{LastContact, PeerHealth};
use super::peers::Peers;

/// Silence after which a connected peer is asked last: it gossips once a second, so that two rounds were lost.
pub const QUIET_AFTER: Duration = Duration::from_millis(2_200);

impl Peers {
    /// Whether `peer` can be asked: it is connected and not down.
    pub fn liveness(&self, peer: NodeIndex) -> Liveness {
        let is_down = self.health(peer) == PeerHealth::Down;
        if !is_down && self.is_connected(peer) { Liveness::Alive } else { Liveness::Down }
    }

    /// Whether a link to `peer` is open, whatever failure detection makes of it.
    pub fn is_connected(&self, peer: NodeIndex) -> bool {
        self.newest_link(peer).is_some()
    }

    fn health(&self, peer: NodeIndex) -> PeerHealth {
        self.slots[peer].health.load()
    }

    /// Takes over what failure detection makes of `peer`; the first word on a later link overrules it.
    pub fn set_health(&self, peer: NodeIndex, health: PeerHealth) {
        self.slots[peer].health.store(health);
    }

    /// What there is to judge `peer` by.
    pub fn last_contact(&self, peer: NodeIndex) -> LastContact {
        LastContact { is_linked: self.is_connected(peer), heard: self.last_heard(peer) }
    }

    /// When the last frame or datagram of `peer` came; the beginning of time if none ever did.
    pub fn last_heard(&self, peer: NodeIndex) -> MonoTime {
        MonoTime::from_nanos(self.slots[peer].heard_nanos.load(Ordering::Relaxed))
    }

    /// Notes that a frame or datagram of `peer` came.
    pub(super) fn heard(&self, peer: NodeIndex) {
        self.slots[peer].heard_nanos.store(self.env.mono().as_nanos(), Ordering::Relaxed);
    }

    /// True if `peer` has not been heard of for [`QUIET_AFTER`], or is suspected: it is asked last, though it may still
    /// be alive.
    pub fn is_quiet(&self, peer: NodeIndex, now: MonoTime) -> bool {
        let is_silent = now.since(self.last_heard(peer)) > QUIET_AFTER;
        is_silent || self.health(peer) != PeerHealth::Up
    }
}
