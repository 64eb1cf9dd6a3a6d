//! Rejects requests at a node whose view of the cluster may be wrong.
//!
//! A removed node gets no more topology updates, but client profiles may still list it as a seed. A node with a new data
//! directory knows only the initial topology file until it hears from a peer. Both direct the client to another node.

use atoll_protocol::wire::{Class, Failure};

use super::ClientService;
use crate::cluster::state::View;

impl ClientService {
    /// Whether requests of `class` must wait because the data directory is new.
    pub(super) fn is_on_hold(&self, class: Class) -> bool {
        class != Class::Discovery && self.parts.directory.is_on_hold()
    }

    /// Directs the client to another node if this one was removed or has a new data directory.
    ///
    /// # Errors
    /// [`Failure::NotServing`] for all that a removed node cannot answer correctly.
    pub(super) fn check_membership(&self, view: &View, class: Class) -> Result<(), Failure> {
        if self.is_on_hold(class) {
            return Err(self.parts.not_serving(self.parts.directory.hold_reason()));
        }
        if self.cluster.is_release_too_old() && class != Class::Discovery {
            return Err(self
                .parts
                .not_serving("its release is too old for the cluster; upgrade it"));
        }
        let has_links = || view.topology.holders().any(|node| self.peers.is_connected(node));
        let is_served = !self.cluster.is_removed()
            // A removed node still answers discovery requests, which direct the client to the current members.
            || class == Class::Discovery
            // It also serves data for the few seconds that its peer links stay open, if its topology names the new owners.
            || (class == Class::Data && has_links() && !view.topology.has(self.cluster.own()));
        if is_served {
            return Ok(());
        }
        Err(self.parts.not_serving("it was removed from the cluster"))
    }
}
