//! Links that follow this node's certificate: a peer that is connected sees a new one before the old one ends.
//!
//! 1. A link that showed the peer an earlier certificate is outdated; `membership/dial.rs` then makes another one beside it.
//! 2. Each side sends on the link that it took into use last. If both dial at once, these may be different ones. So another link
//!    is made for as long as an outdated one is used by either side.
//! 3. An outdated link is closed when the peer has not been heard on it for some time: then nothing is under way there.

#[cfg(test)]
mod tests;

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;

use super::peers::{OpenLink, Peers};
use super::{LinkClose, PeerLink};

/// Time that both sides get to use a new link: more than some round trips, and the time between two notices of gossip.
const SWITCH: Duration = Duration::from_secs(3);

/// Time for which an outdated link is kept beside the one that has replaced it.
const KEPT: Duration = Duration::from_secs(10);

/// Silence on an outdated link after which the peer does not use it any more: it gossips once a second.
const SILENCE: Duration = Duration::from_secs(6);

impl Peers {
    /// Notes that the peer was heard on a link that is outdated.
    pub(super) fn heard_on_outdated(&self, from: &PeerLink) {
        let mut state = self.slots[from.peer].state.write();
        if let Some(open) = state.links.iter_mut().find(|open| open.id == from.id) {
            open.used = Some(self.env.mono());
        }
    }

    /// Whether `peer` is connected, and needs another link to see the certificate that this node has by now.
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
        // Since the newest was made, the others are outdated, and it is noted where the peer is heard.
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
