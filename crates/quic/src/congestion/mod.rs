//! Congestion control: quinn's Cubic, adapted to the WAN for peers in other datacenters.
//!
//! The WAN controller hides random loss from Cubic (`loss`), bounds its queue in a deep buffer (`ceiling`), and keeps room in quinn's
//! window for ACKs and requests (`allowance`).
//!
//! quinn builds a controller before the handshake, and another when the peer moves to a new IP address. Each starts as the WAN
//! controller, which is safe on any path. [`choose`] switches to plain Cubic once the certificates show a local peer or a client.
//!
//! Invariants
//! - With [`Profile::ByPeer`], a connection between datacenters uses the WAN controller on every path.
//! - Unless the RTT has risen by over 250 ms, the WAN controller backs off only when plain Cubic would.

mod allowance;
mod ceiling;
mod loss;

#[cfg(test)]
mod tests;

use std::any::Any;
use std::cmp::Reverse;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use atoll_protocol::identity::{Identity, Role};
use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

use crate::congestion::allowance::Allowance;
use crate::congestion::ceiling::Ceiling;
use crate::congestion::loss::{LossFilter, Recent};

/// The minimum part of the congestion window, in packets, that channels leave free for ACKs, requests and retransmissions. With
/// only four, a connection on a crowded link can stay blocked after a few losses until it times out.
const HEADROOM_PACKETS: u64 = 6;

/// The kind of network that a connection crosses, which selects its congestion controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Within a datacenter or on one machine: plain Cubic.
    #[default]
    Lan,
    /// Between datacenters: Cubic that tolerates random loss.
    Wan,
    /// Chosen for each connection, once its peer is known: [`Profile::Wan`] between nodes of two datacenters.
    ByPeer,
}

impl Profile {
    /// Returns `Wan` if the two identities are nodes in different datacenters, and `Lan` in all other cases.
    pub(crate) fn between(own: &Identity, peer: &Identity) -> Self {
        match (&own.role, &peer.role) {
            (Role::Node { dc: here, .. }, Role::Node { dc: there, .. }) if here != there => {
                Self::Wan
            }
            _ => Self::Lan,
        }
    }
}

/// Builds the controllers of an endpoint with the given profile.
#[derive(Debug)]
pub(crate) struct Factory(pub(crate) Profile);

/// A congestion controller that wraps Cubic with the WAN adaptations, or is plain Cubic once [`Profile::Lan`] is chosen.
struct Selectable {
    /// The profile, once it is known. All clones share it, because quinn gives `choose` access only to a clone of the controller.
    chosen: Arc<OnceLock<Profile>>,
    cubic: Box<dyn Controller>,
    losses: LossFilter,
    ceiling: Ceiling,
    allowance: Arc<Allowance>,
    origin: Instant,
    /// When the window was last reduced. Losses of packets sent before then do not reduce it again.
    backed_off: Instant,
    mtu: u64,
    /// The most bytes in flight during the last round trip or two.
    in_flight: Recent<Reverse<u64>>,
    /// The bytes by which the window has yet to shrink after the last backoff. It shrinks gradually as ACKs arrive, because
    /// shrinking at once would pause sending and delay requests.
    deferred: u64,
    /// The newest send time and the total size of the packets in the current ACK frame.
    acked: Option<(Instant, u64)>,
}

/// Selects the controller of `connection`, if its endpoint has [`Profile::ByPeer`].
pub(crate) fn choose(connection: &quinn::Connection, profile: Profile) {
    if let Ok(controller) = connection.congestion_state().into_any().downcast::<Selectable>() {
        // Only the first choice takes effect.
        let _ = controller.chosen.set(profile);
    }
}

/// The profile whose controller `connection` uses now.
pub(crate) fn profile_of(connection: &quinn::Connection) -> Profile {
    if allowance_of(connection).is_some() { Profile::Wan } else { Profile::Lan }
}

/// The send budget of the channels on the current path; `None` unless `connection` uses the WAN controller.
pub(crate) fn allowance_of(connection: &quinn::Connection) -> Option<Arc<Allowance>> {
    let controller = connection.congestion_state().into_any().downcast::<Selectable>().ok()?;
    (!controller.is_lan()).then_some(controller.allowance)
}

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let cubic = Arc::new(CubicConfig::default()).build(now, mtu);
        let chosen = match self.0 {
            Profile::Lan => return cubic,
            Profile::Wan => Arc::new(OnceLock::from(Profile::Wan)),
            Profile::ByPeer => Arc::default(),
        };
        Box::new(Selectable {
            chosen,
            allowance: Arc::new(Allowance::new(cubic.window(), mtu)),
            cubic,
            losses: LossFilter::default(),
            ceiling: Ceiling::default(),
            origin: now,
            backed_off: now,
            mtu: mtu.into(),
            in_flight: Recent::default(),
            deferred: 0,
            acked: None,
        })
    }
}

impl Selectable {
    fn is_lan(&self) -> bool {
        self.chosen.get() == Some(&Profile::Lan)
    }

    fn in_flight_max(&self) -> u64 {
        self.in_flight.lowest().0
    }

    fn capped_window(&self) -> u64 {
        self.cubic.window().min(self.ceiling.bytes().max(2 * self.mtu))
    }

    /// The congestion window for channels (ordered bulk streams): they may send only while fewer bytes are in flight.
    fn channel_window(&self) -> u64 {
        self.capped_window() + self.deferred
    }

    /// The extra window, on top of `channel_window`, that is left for ACKs, requests and retransmissions.
    fn headroom(&self) -> u64 {
        self.capped_window() / 8 + HEADROOM_PACKETS * self.mtu
    }
}

impl Controller for Selectable {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        self.cubic.on_sent(now, bytes, last_packet_number);
        if !self.is_lan() {
            self.allowance.on_sent(bytes);
        }
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        if self.is_lan() {
            self.cubic.on_ack(now, sent, bytes, app_limited, rtt);
        } else if sent >= self.origin {
            // Only packets sent since this controller was created count. Older ones took the path from before a migration.
            let (newest, total) = self.acked.unwrap_or((sent, 0));
            self.acked = Some((newest.max(sent), total + bytes));
            // quinn does not see the data that channels hold back, so its `app_limited` is wrong. Instead, treat the window as
            // unused if less than half of it was recently in flight.
            let is_unused = self.cubic.window() > 2 * (self.in_flight_max().max(total) + self.mtu);
            self.cubic.on_ack(now, sent, bytes, is_unused, rtt);
        }
    }

    /// Takes one RTT sample per ACK frame, from its newest packet, and updates the send budget of the channels.
    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest_packet_num_acked: Option<u64>,
    ) {
        self.cubic.on_end_acks(now, in_flight, app_limited, largest_packet_num_acked);
        if self.is_lan() {
            return;
        }
        let acked = self.acked.take();
        if let Some((sent, bytes)) = acked {
            let rtt = now.saturating_duration_since(sent);
            let age = now.saturating_duration_since(self.origin);
            let in_flight_before = in_flight + bytes;
            self.losses.on_ack(age, rtt, bytes);
            self.in_flight.record(age, rtt, Reverse(in_flight_before));
            let (capped, used) =
                (self.capped_window(), self.channel_window().min(in_flight_before));
            self.ceiling.on_ack(age, rtt, bytes);
            // If the ceiling has moved the window, the bytes in use above it are released gradually.
            if self.capped_window() != capped {
                self.deferred = used.saturating_sub(self.capped_window());
            }
            // While the window shrinks, channels may send one byte for every two that are acknowledged.
            self.deferred = self.deferred.saturating_sub(bytes / 2);
        }
        let acked_bytes = acked.map_or(0, |(_, bytes)| bytes);
        self.allowance.on_ack(self.channel_window(), in_flight, acked_bytes);
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent_congestion: bool,
        lost_bytes: u64,
    ) {
        if self.is_lan() || is_persistent_congestion {
            self.cubic.on_congestion_event(now, sent, is_persistent_congestion, lost_bytes);
            self.deferred = 0;
            return;
        }
        let is_ecn_mark = lost_bytes == 0;
        if sent > self.backed_off
            && (is_ecn_mark || self.losses.on_loss(lost_bytes, self.cubic.window(), self.mtu))
        {
            let before = self.channel_window().min(self.in_flight_max());
            self.cubic.on_congestion_event(now, sent, false, lost_bytes);
            self.deferred = before.saturating_sub(self.capped_window());
            self.backed_off = now;
        }
        self.deferred = self.deferred.saturating_sub(lost_bytes);
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.mtu = new_mtu.into();
        self.cubic.on_mtu_update(new_mtu);
        self.allowance.set_mtu(new_mtu);
    }

    fn window(&self) -> u64 {
        if self.is_lan() { self.cubic.window() } else { self.channel_window() + self.headroom() }
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self {
            chosen: Arc::clone(&self.chosen),
            cubic: self.cubic.clone_box(),
            allowance: Arc::clone(&self.allowance),
            ..*self
        })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
