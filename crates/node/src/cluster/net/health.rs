//! Peer health: the inputs and results of failure detection.
//!
//! Kept here because every request asks for it; failure detection itself is in `cluster/membership`.

use std::sync::atomic::{AtomicU8, Ordering};

use atoll_protocol::time::MonoTime;

/// State of a peer as failure detection sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerHealth {
    /// There is no sign of failure.
    #[default]
    Up,
    /// The peer missed probes and has not yet refuted the suspicion. Requests try it last.
    Suspect,
    /// Several nodes cannot reach the peer. Requests skip it.
    Down,
}

impl PeerHealth {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Down => "down",
        }
    }
}

/// This node's latest contact with a peer, for failure detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastContact {
    /// Whether a link to it is open.
    pub is_linked: bool,
    /// The time of the last contact.
    pub heard: MonoTime,
}

/// Whether a message is the peer's first on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Greeting {
    /// It is the first.
    First,
    /// The peer has already identified itself, or the link is closed.
    Another,
}

/// An atomic [`PeerHealth`].
#[derive(Debug, Default)]
pub(super) struct AtomicPeerHealth(AtomicU8);

impl AtomicPeerHealth {
    pub(super) fn load(&self) -> PeerHealth {
        match self.0.load(Ordering::Relaxed) {
            0 => PeerHealth::Up,
            1 => PeerHealth::Suspect,
            _ => PeerHealth::Down,
        }
    }

    pub(super) fn store(&self, health: PeerHealth) {
        let byte = match health {
            PeerHealth::Up => 0,
            PeerHealth::Suspect => 1,
            PeerHealth::Down => 2,
        };
        self.0.store(byte, Ordering::Relaxed);
    }
}
