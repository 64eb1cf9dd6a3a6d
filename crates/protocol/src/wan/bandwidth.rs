//! Enforces a bandwidth limit that the nodes of a datacenter share.
//!
//! Each node announces its demand to its neighbours, takes its max-min fair share, and enforces that with a token bucket.

use std::time::Duration;

use crate::collections::sort;
use crate::sharing::TokenBucket;
use crate::time::MonoTime;

/// The demand that a node announces when the limit has delayed its traffic. It asks for as much bandwidth as possible.
pub const UNMET_DEMAND: u64 = u64::MAX;

/// The capacity of the token bucket, expressed as the time to refill it.
const BURST: Duration = Duration::from_millis(100);

/// The rate that a node may use of `limit`, given its last announced demand and those of its neighbours.
pub fn fair_share(limit: u64, own: u64, mut neighbours: Vec<u64>) -> u64 {
    let mut nodes = neighbours.len() as u64 + 1;
    let equal = limit / nodes;
    let mut left = limit;
    sort::ascending(&mut neighbours);
    for demand in neighbours {
        if demand >= left / nodes {
            break;
        }
        left -= demand;
        nodes -= 1;
    }
    // Cap the share at twice the node's own demand or an equal part, whichever is more. Without the cap, idle nodes that start
    // sending together would each take the whole limit.
    let share = (left / nodes).min(own.saturating_mul(2).max(equal));
    assert!((equal..=limit).contains(&share), "every node can get an equal part");
    share.max(1)
}

/// A node's share of the limit, and what it has used.
#[derive(Debug, Default)]
pub(super) struct Allowance {
    rate: Option<u64>,
    bucket: TokenBucket,
}

impl Allowance {
    /// Bytes per second; `None` is unlimited.
    pub(super) fn rate(&self) -> Option<u64> {
        self.rate
    }

    pub(super) fn set_rate(&mut self, rate: Option<u64>) {
        assert_ne!(rate, Some(0), "a limit never stops replication");
        self.rate = rate;
        if rate.is_none() {
            self.bucket = TokenBucket::default();
        }
    }

    pub(super) fn charge(&mut self, now: MonoTime, bytes: u64) {
        if let Some(rate) = self.rate {
            self.bucket.charge(now, bytes, rate);
        }
    }

    /// The earliest time to send, for traffic that may overdraw the bucket by the tokens that accrue in `debt`.
    pub(super) fn opens_at(&self, debt: Duration) -> MonoTime {
        self.bucket.opens_at(BURST + debt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_nodes_share_what_the_others_leave() {
        assert_eq!(fair_share(900, UNMET_DEMAND, vec![0, 0]), 900);
        assert_eq!(fair_share(900, UNMET_DEMAND, vec![UNMET_DEMAND, 100]), 400);
        assert_eq!(fair_share(900, UNMET_DEMAND, vec![UNMET_DEMAND, 800]), 300);
        assert_eq!(fair_share(900, 0, vec![0, 0]), 300, "its demand is not announced yet");
    }
}
