//! Recognizes gossip that newer gossip has overtaken, so that it does not bring back an old report of silent or impaired nodes.
//!
//! A remote peer repeats unchanged gossip only every ten seconds, so the old report would last that long. Gossip with equal stamps
//! has no order; its sender repeats it for longer instead (`membership/gossip.rs`).

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Epoch, NodeIndex};
use parking_lot::Mutex;

/// The sender's topology epoch and storage sequence number in a notice. Neither decreases from one round of gossip to the next.
/// The first message on a link has sequence number 0, so after a reconnection the report arrives with the next round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp {
    pub(super) epoch: Epoch,
    pub(super) sequence: u64,
}

/// The boot ID and stamp of each peer's newest gossip.
#[derive(Default)]
pub(super) struct GossipOrder(Mutex<VecMap<NodeIndex, (u64, Stamp)>>);

impl GossipOrder {
    /// Records gossip from the process `boot` of `peer`. Returns false if newer gossip has arrived before it.
    pub(super) fn accept(&self, peer: NodeIndex, boot: u64, stamp: Stamp) -> bool {
        let mut newest = self.0.lock();
        let is_newest =
            newest.get(&peer).is_none_or(|(last_boot, last)| *last_boot != boot || *last <= stamp);
        if is_newest {
            newest.insert(peer, (boot, stamp));
        }
        is_newest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_gossip_counts_only_from_another_process() {
        let order = GossipOrder::default();
        let accept = |peer, boot, epoch, sequence| {
            order.accept(NodeIndex(peer), boot, Stamp { epoch: Epoch(epoch), sequence })
        };
        assert!(accept(1, 7, 2, 68) && accept(1, 7, 2, 68));
        assert!(!accept(1, 7, 2, 32) && !accept(1, 7, 1, 68));
        assert!(accept(2, 7, 1, 0), "another peer");
        assert!(accept(1, 8, 1, 0), "a restart on an empty disk");
    }
}
