//! Reports the admin and gateway addresses of each node.

use atoll_protocol::wire::{ADMIN_LISTENER, ListenerStatus};

use super::Reports;

impl Reports {
    /// The sockets of this node.
    pub(crate) fn own_listeners(&self) -> Vec<ListenerStatus> {
        let admin = self.parts.facts.admin.map(|address| ListenerStatus {
            name: ADMIN_LISTENER.to_owned(),
            address: address.to_string(),
        });
        admin.into_iter().chain(self.protocols.listeners()).collect()
    }
}
