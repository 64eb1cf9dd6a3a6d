//! The epochs on frames: those that this node sends, and the latest that it has received.

use std::sync::atomic::Ordering;

use atoll_protocol::ids::Epoch;

use super::peers::Peers;
use crate::mutants::{Mutant, seeded_bug};

impl Peers {
    /// The epoch for a request's frames: always the one in which it was planned. Owners reject it if it is too old.
    pub(super) fn epoch_of(&self, planned: Epoch) -> Epoch {
        if seeded_bug(Mutant::FrameSaysNewestEpoch) { self.epoch() } else { planned }
    }

    /// The epoch that frames are sent with. A view that is loaded afterwards is at least this recent.
    pub fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::Acquire))
    }

    /// Records a peer's epoch. Returns true if it is newer than this node's.
    pub fn hear_epoch(&self, epoch: Epoch) -> bool {
        let is_later = epoch > self.epoch();
        if is_later {
            self.latest_epoch.fetch_max(epoch.0, Ordering::Relaxed);
        }
        is_later
    }

    /// Whether a later topology than `planned` exists.
    pub(crate) fn is_outdated(&self, planned: Epoch) -> bool {
        self.latest_epoch() > planned
    }

    /// The latest epoch that this node or a peer is known to have.
    pub fn latest_epoch(&self) -> Epoch {
        self.epoch().max(Epoch(self.latest_epoch.load(Ordering::Relaxed)))
    }
}
