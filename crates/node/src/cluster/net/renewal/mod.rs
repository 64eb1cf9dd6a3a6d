//! Replaces links after a certificate renewal, so that connected peers see the new certificate before the old one expires.
//!
//! 1. A link opened with an earlier certificate is outdated. `membership/dial.rs` then opens an additional one.
//! 2. Each side sends on the link that it registered last. If both dial at once, these may differ, so new links are opened until
//!    neither side uses an outdated one.
//! 3. An outdated link is closed once it has been silent long enough that nothing is in flight on it.

#[cfg(test)]
mod tests;

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;

use super::peers::{OpenLink, Peers};
use super::{LinkClose, PeerLink};

/// The time for both sides to switch to a new link: more than a few round trips plus a gossip interval.
const SWITCH: Duration = Duration::from_secs(3);

/// How long a link with this node's old certificate stays open after it is replaced.
const KEPT: Duration = Duration::from_secs(10);

/// A link with this node's old certificate counts as unused after this much silence. Peers gossip once a second.
const SILENCE: Duration = Duration::from_secs(6);

impl Peers {
    /// Records traffic from the peer on a link that was opened with this node's old certificate.
    pub(super) fn heard_on_outdated(&self, from: &PeerLink) {
        let mut state = self.slots[from.peer].state.write();
        if let Some(open) = state.links.iter_mut().find(|open| open.id == from.id) {
            open.used = Some(self.env.mono());
        }
    }

    /// Whether `peer` is connected, and all its links were opened with this node's current certificate.
    pub(crate) fn has_only_current_links(&self, peer: NodeIndex) -> bool {
        self.is_connected(peer)
            && self.slots[peer].state.read().links.iter().all(|open| !open.link.is_outdated())
    }

    /// Whether `peer` is connected, but needs a new link to see this node's current certificate.
    pub fn needs_renewal(&self, peer: NodeIndex) -> bool {
        let state = self.slots[peer].state.read();
        let open = || state.links.iter().filter(|open| !open.link.is_closed());
        let Some(newest) = open().next_back() else { return false };
        let switched = newest.adopted.after(SWITCH);
        let is_used = |open: &OpenLink| open.used.is_some_and(|used| used > switched);
        newest.link.is_outdated() || open().any(|open| open.link.is_outdated() && is_used(open))
    }

    /// Closes outdated links of `peer` that another one has replaced for long enough.
    pub fn close_outdated(&self, peer: NodeIndex) {
        let (state, now) = (self.slots[peer].state.read(), self.env.mono());
        // Wait until the newest link is `KEPT` old. Traffic on the outdated ones has then been tracked long enough to judge them.
        let newest = state.links.iter().rfind(|open| open.is_used_for(Duration::ZERO, now));
        let is_settled =
            newest.is_some_and(|open| !open.link.is_outdated() && open.is_used_for(KEPT, now));
        let is_over = |open: &&OpenLink| {
            let is_silent = open.used.is_none_or(|used| now.since(used) >= SILENCE);
            is_settled && open.link.is_outdated() && is_silent
        };
        let over: Vec<_> =
            state.links.iter().filter(is_over).map(|open| open.link.clone()).collect();
        drop(state);
        over.into_iter().for_each(|link| link.close(LinkClose::Replaced));
    }
}
