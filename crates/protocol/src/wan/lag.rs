//! Bounds the replication lag of a datacenter, and estimates the time to catch up.
//!
//! A datacenter lacks a write if all replicas of the key there lack it. Such a write is no older than the oldest missing write of
//! any of these replicas. So one failed node causes no lag, and no state is kept per write.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::collections::sort;
use crate::ids::{DcIndex, NodeIndex};
use crate::time::{MonoTime, WallTime};

/// The period over which the drain rate is measured.
const RATE_PERIOD: Duration = Duration::from_secs(10);

/// The remote replica sets of the keys that a node coordinates. A former set is kept while it may lack a write.
#[derive(Debug, Default)]
pub struct ReplicaSets {
    /// For each replica set, the timestamp of the last write that may have used it; `WallTime::MAX` for a current set.
    sets: BTreeMap<(DcIndex, Vec<NodeIndex>), WallTime>,
}

impl ReplicaSets {
    /// Replaces the current replica sets at the time `now`.
    pub fn replace(
        &mut self,
        now: WallTime,
        current: impl IntoIterator<Item = (DcIndex, Vec<NodeIndex>)>,
    ) {
        self.sets.values_mut().for_each(|until| *until = now.min(*until));
        for (dc, mut nodes) in current {
            assert!(!nodes.is_empty(), "a datacenter without replicas lacks nothing");
            sort::ascending(&mut nodes);
            self.sets.insert((dc, nodes), WallTime::MAX);
        }
    }

    /// A lower bound on the time of the oldest write that `dc` lacks, given such a bound for each node.
    pub fn oldest_missing(
        &self,
        dc: DcIndex,
        of_node: impl Fn(NodeIndex) -> Option<WallTime>,
    ) -> Option<WallTime> {
        let sets = self.sets.iter().filter(|((set_dc, _), _)| *set_dc == dc);
        let missing = sets.filter_map(|((_, nodes), until)| {
            let newest = nodes
                .iter()
                .try_fold(WallTime::default(), |newest, node| Some(newest.max(of_node(*node)?)));
            newest.filter(|stamp| stamp <= until)
        });
        missing.min()
    }

    /// Drops the sets that no write since `stamp` has used.
    pub fn forget_before(&mut self, stamp: WallTime) {
        self.sets.retain(|_, until| *until >= stamp);
    }

    /// Whether a former set is still kept.
    pub fn has_former(&self) -> bool {
        self.sets.values().any(|until| *until < WallTime::MAX)
    }
}

/// Recent samples of the size of a replication backlog, from which the time to catch up is estimated.
#[derive(Debug, Default)]
pub struct DrainRate {
    samples: VecDeque<(MonoTime, u64)>,
}

impl DrainRate {
    /// Records the current size.
    pub fn sample(&mut self, now: MonoTime, backlog: u64) {
        debug_assert!(self.samples.back().is_none_or(|(at, _)| *at <= now), "samples are in order");
        self.samples.retain(|(at, _)| now.since(*at) <= RATE_PERIOD);
        self.samples.push_back((now, backlog));
    }

    /// The recent change of the size per minute.
    pub fn trend(&self) -> i64 {
        let (Some((from, before)), Some((to, after))) = (self.samples.front(), self.samples.back())
        else {
            return 0;
        };
        let change = (i128::from(*after) - i128::from(*before)) * 60_000;
        let trend = change.checked_div(to.since(*from).as_millis().cast_signed());
        trend.and_then(|trend| trend.try_into().ok()).unwrap_or(0)
    }

    /// The time until the backlog is empty; `None` unless it is shrinking.
    pub fn time_to_drain(&self) -> Option<Duration> {
        let (now, left) = *self.samples.back()?;
        let (peak_at, peak) = *self.samples.iter().max_by_key(|(_, backlog)| *backlog)?;
        let millis = (now.since(peak_at).as_millis() * u128::from(left))
            .checked_div((peak - left).into())?;
        Some(Duration::from_millis(u64::try_from(millis).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const US: DcIndex = DcIndex(1);

    fn oldest(sets: &ReplicaSets, of_nodes: [Option<u64>; 3]) -> Option<u64> {
        sets.oldest_missing(US, |node| of_nodes[usize::from(node.0)].map(WallTime::from_micros))
            .map(WallTime::as_micros)
    }

    #[test]
    fn a_write_is_missing_only_if_a_whole_set_lacks_it() {
        let mut sets = ReplicaSets::default();
        sets.replace(
            WallTime::default(),
            [[0, 1], [1, 2]].map(|set| (US, set.map(NodeIndex).to_vec())),
        );
        assert_eq!(oldest(&sets, [Some(5), None, Some(5)]), None);
        assert_eq!(oldest(&sets, [Some(5), Some(7), Some(9)]), Some(7));
    }

    #[test]
    fn a_new_owner_does_not_hide_what_the_old_one_missed() {
        let mut sets = ReplicaSets::default();
        sets.replace(WallTime::default(), [(US, vec![NodeIndex(0)])]);
        sets.replace(WallTime::from_micros(10), [(US, vec![NodeIndex(1)])]);
        assert_eq!(oldest(&sets, [Some(5), None, None]), Some(5));
        assert_eq!(oldest(&sets, [Some(11), None, None]), None);
        sets.forget_before(WallTime::from_micros(11));
        assert!(!sets.has_former());
    }

    #[test]
    fn the_estimate_uses_the_rate_since_the_peak() {
        let mut rate = DrainRate::default();
        let estimates = [(0, 500), (1, 1_000), (2, 900), (3, 800)].map(|(second, backlog)| {
            rate.sample(MonoTime::ZERO.after(Duration::from_secs(second)), backlog);
            rate.time_to_drain().map(|left| left.as_secs())
        });
        assert_eq!(estimates, [None, None, Some(9), Some(8)]);
    }
}
