//! Congestion control that is chosen when the peer is known.
//!
//! quinn makes the controller with the first packet, before anybody has said who they are. So a connection begins with both, and
//! [`choose`] keeps one once the certificates have been seen. Until then the window is that of Cubic.
//!
//! Invariant: both controllers see every event until one is dropped, so that the one that stays knows all packets.

#[cfg(test)]
mod tests;

use std::any::Any;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use atoll_protocol::identity::{Identity, Role};
use quinn::congestion::{BbrConfig, Controller, ControllerFactory, ControllerMetrics, CubicConfig};
use quinn_proto::RttEstimator;

/// What kind of path a connection takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Within a datacenter or on one machine: Cubic.
    #[default]
    Lan,
    /// Between datacenters: BBR, which does not take random loss for congestion.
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

/// Makes controllers that wait for [`choose`].
#[derive(Debug, Default)]
pub(crate) struct ByPeer;

/// Cubic, BBR, or both while that is open.
struct Undecided {
    controllers: Vec<(Profile, Box<dyn Controller>)>,
    /// Shared by all clones: quinn gives out no other.
    chosen: Arc<OnceLock<Profile>>,
}

/// Uses the controller of `profile` on `connection` from now on, if that waits for it.
pub(crate) fn choose(connection: &quinn::Connection, profile: Profile) {
    if let Ok(undecided) = connection.congestion_state().into_any().downcast::<Undecided>() {
        // The first choice stands.
        let _ = undecided.chosen.set(profile);
    }
}

impl ControllerFactory for ByPeer {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let lan = Arc::new(CubicConfig::default()).build(now, mtu);
        let wan = Arc::new(BbrConfig::default()).build(now, mtu);
        let controllers = vec![(Profile::Lan, lan), (Profile::Wan, wan)];
        Box::new(Undecided { controllers, chosen: Arc::default() })
    }
}

impl Undecided {
    fn each(&mut self, event: impl Fn(&mut dyn Controller)) {
        if self.controllers.len() > 1
            && let Some(chosen) = self.chosen.get()
        {
            self.controllers.retain(|(profile, _)| profile == chosen);
        }
        for (_, controller) in &mut self.controllers {
            event(&mut **controller);
        }
    }

    fn current(&self) -> &dyn Controller {
        let first = self.controllers.first();
        &**first.map(|(_, controller)| controller).expect("one controller is never dropped")
    }
}

impl Controller for Undecided {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        self.each(|it| it.on_sent(now, bytes, last_packet_number));
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.each(|it| it.on_ack(now, sent, bytes, app_limited, rtt));
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest_packet_num_acked: Option<u64>,
    ) {
        self.each(|it| it.on_end_acks(now, in_flight, app_limited, largest_packet_num_acked));
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent_congestion: bool,
        lost_bytes: u64,
    ) {
        self.each(|it| it.on_congestion_event(now, sent, is_persistent_congestion, lost_bytes));
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.each(|it| it.on_mtu_update(new_mtu));
    }

    fn window(&self) -> u64 {
        self.current().window()
    }

    fn metrics(&self) -> ControllerMetrics {
        self.current().metrics()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        let controllers = self.controllers.iter().map(|(profile, it)| (*profile, it.clone_box()));
        Box::new(Self { controllers: controllers.collect(), chosen: Arc::clone(&self.chosen) })
    }

    fn initial_window(&self) -> u64 {
        self.current().initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
