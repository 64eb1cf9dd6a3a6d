//! Which peer each partition is being repaired with: one exchange per partition at a time, so that a replica that lost much is not
//! sent the same records by two peers.
//!
//! A claim is released by its exchange, or expires if it is not renewed, as when the peer has died.
//!
//! Invariant: claims never block reads or writes; they only avoid duplicate work.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use parking_lot::Mutex;

/// A partition's reservation for a repair expires after this time without renewal: twice the call timeout.
const LEASE: Duration = Duration::from_secs(10);

/// The partitions that this node has reserved, each for a repair with one peer.
#[derive(Default)]
pub(super) struct Claims {
    held: Mutex<BTreeMap<Partition, Claim>>,
}

/// This node's role in an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    /// This node started the exchange.
    Initiator,
    /// The peer started the exchange.
    Responder,
    /// This node started a bulk transfer.
    Bulk,
}

#[derive(Clone, Copy, Debug)]
struct Claim {
    peer: NodeIndex,
    side: Side,
    until: MonoTime,
}

impl Claims {
    /// Claims `partition` for an exchange with `peer`, or renews the claim; false if it is taken.
    pub(super) fn claim(
        &self,
        partition: Partition,
        (peer, side): (NodeIndex, Side),
        now: MonoTime,
    ) -> bool {
        let mut held = self.held.lock();
        let is_free = held
            .get(&partition)
            .is_none_or(|claim| claim.until <= now || (claim.peer, claim.side) == (peer, side));
        if is_free {
            held.insert(partition, Claim { peer, side, until: now.after(LEASE) });
        }
        is_free
    }

    /// Releases the claim on `partition`, if this peer and side hold it.
    pub(super) fn release(&self, partition: Partition, (peer, side): (NodeIndex, Side)) {
        let mut held = self.held.lock();
        if held.get(&partition).is_some_and(|claim| (claim.peer, claim.side) == (peer, side)) {
            held.remove(&partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: (NodeIndex, Side) = (NodeIndex(1), Side::Initiator);
    const B: (NodeIndex, Side) = (NodeIndex(2), Side::Responder);

    #[test]
    fn one_claim_at_a_time_until_released_or_void() {
        let claims = Claims::default();
        let (start, partition) = (MonoTime::from_nanos(0), Partition(3));
        assert!(claims.claim(partition, A, start));
        assert!(claims.claim(partition, A, start), "renewed");
        assert!(!claims.claim(partition, B, start));
        assert!(!claims.claim(partition, (A.0, Side::Responder), start), "both began it");
        assert!(claims.claim(Partition(4), B, start));
        claims.release(partition, B);
        assert!(!claims.claim(partition, B, start), "not his to release");
        claims.release(partition, A);
        assert!(claims.claim(partition, B, start));
        assert!(!claims.claim(partition, A, start.after(LEASE / 2)));
        assert!(claims.claim(partition, A, start.after(LEASE)));
    }
}
