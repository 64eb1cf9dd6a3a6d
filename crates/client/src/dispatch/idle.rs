//! Closes idle connections, so that a node's limit on clients is not the limit of its whole datacenter.
//!
//! Invariant: no request loses its connection. That includes the long polls of feeds.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Dispatcher;
use crate::runtime;

/// The time without a reply after which a connection is idle. Reopening it takes two round trips.
const IDLE_AFTER: Duration = Duration::from_secs(60);

/// Connections that stay open even if idle: all those to a small datacenter. Their keep-alives detect its failure.
pub(super) const KEPT_MIN: usize = 16;

impl Dispatcher {
    /// Closes the connections that are idle at `now`, those to other datacenters first, until `kept` are left.
    pub(crate) fn close_idle_links(&self, now: Instant, kept: usize) {
        let snapshot = self.snapshot();
        let open = snapshot.peers().iter().filter_map(|peer| Some((peer, peer.usable_link(now)?)));
        let mut open: Vec<_> = open.collect();
        // A node that was removed and added again is listed twice.
        open.sort_by_key(|(peer, _)| Arc::as_ptr(peer));
        open.dedup_by_key(|(peer, _)| Arc::as_ptr(peer));
        let surplus = open.len().saturating_sub(kept);
        open.retain(|(_, link)| link.idle_time(now) >= IDLE_AFTER);
        // Clients must not all keep the same nodes.
        runtime::shuffle(&mut open);
        open.sort_by_key(|(_, link)| *link.dc() == self.own_dc);
        for (peer, link) in open.into_iter().take(surplus) {
            peer.release(&link);
        }
    }
}
