//! Congestion control that is chosen when the peer is known.
//!
//! quinn builds a controller before the handshake, and another when the peer moves to a new IP address. Each starts as the WAN
//! controller (`wan`), which is safe on any path. [`choose`] switches to Cubic once the certificates show a local peer or a client.
//!
//! Invariant: a connection between datacenters uses the WAN controller on every path.

mod allowance;
mod wan;

#[cfg(test)]
mod tests;

use std::any::Any;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use atoll_protocol::identity::{Identity, Role};
use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

use crate::congestion::allowance::Allowance;
use crate::congestion::wan::{Ack, Wan};

/// What kind of path a connection takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Within a datacenter or on one machine: Cubic.
    #[default]
    Lan,
    /// Between datacenters: backs off on queueing delay, and tolerates random loss.
    Wan,
    /// Chosen for each connection, once its peer is known: [`Profile::Wan`] between nodes of two datacenters.
    ByPeer,
}

impl Profile {
    /// The profile between two peers.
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

/// Passes quinn's events to the WAN controller, or to Cubic once [`Profile::Lan`] is chosen.
struct Selectable {
    /// Shared by all clones, because quinn exposes only clones.
    chosen: Arc<OnceLock<Profile>>,
    cubic: Box<dyn Controller>,
    wan: Wan,
    allowance: Arc<Allowance>,
    origin: Instant,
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

/// The allowance of the current path, if `connection` uses the WAN controller.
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
        let wan = Wan::new(mtu);
        let allowance = Arc::new(Allowance::new(wan.window(), mtu));
        Box::new(Selectable { chosen, cubic, wan, allowance, origin: now, acked: None })
    }
}

impl Selectable {
    fn is_lan(&self) -> bool {
        self.chosen.get() == Some(&Profile::Lan)
    }

    fn elapsed(&self, at: Instant) -> Duration {
        at.saturating_duration_since(self.origin)
    }
}

impl Controller for Selectable {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        if self.is_lan() {
            self.cubic.on_sent(now, bytes, last_packet_number);
        } else {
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
            // Older packets took the previous path.
            let (newest, total) = self.acked.unwrap_or((sent, 0));
            self.acked = Some((newest.max(sent), total + bytes));
        }
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest_packet_num_acked: Option<u64>,
    ) {
        if self.is_lan() {
            self.cubic.on_end_acks(now, in_flight, app_limited, largest_packet_num_acked);
            return;
        }
        let acked = self.acked.take();
        if let Some((sent, bytes)) = acked {
            let ack = Ack { sent: self.elapsed(sent), bytes, in_flight: in_flight + bytes };
            self.wan.on_ack(self.elapsed(now), ack);
        }
        self.allowance.on_ack(self.wan.window(), in_flight, acked.map_or(0, |(_, bytes)| bytes));
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent_congestion: bool,
        lost_bytes: u64,
    ) {
        if self.is_lan() {
            self.cubic.on_congestion_event(now, sent, is_persistent_congestion, lost_bytes);
        } else if is_persistent_congestion {
            self.wan.on_persistent_congestion(self.elapsed(now));
        } else if lost_bytes == 0 {
            // This is how quinn reports an ECN mark.
            self.wan.on_overload(self.elapsed(now), self.elapsed(sent));
        } else if sent >= self.origin {
            self.wan.on_loss(self.elapsed(now), self.elapsed(sent), lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.cubic.on_mtu_update(new_mtu);
        self.wan.set_mtu(new_mtu);
        self.allowance.set_mtu(new_mtu);
    }

    fn window(&self) -> u64 {
        if self.is_lan() { self.cubic.window() } else { self.wan.window() + self.wan.headroom() }
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self {
            chosen: Arc::clone(&self.chosen),
            cubic: self.cubic.clone_box(),
            wan: self.wan.clone(),
            allowance: Arc::clone(&self.allowance),
            ..*self
        })
    }

    fn initial_window(&self) -> u64 {
        if self.is_lan() { self.cubic.initial_window() } else { self.wan.initial_window() }
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
