//! Settling: establishes the *settled time* of a partition, up to which this node may compact counters. A counter holds
//! *tallies*, each the running total of one writer. Compacting *folds* the old tallies into one sum.
//!
//! 1. A write that finds tallies to fold, or expired contents to drop, requests a settled time from its own node, which need not be the purge leader.
//! 2. The node runs a purge round. Every owner then has all writes up to the frontier's timestamp, and mints only later ones.
//! 3. It waits for `purge_after`. Every write that read its key before the end of the round has then been minted, or has timed out.
//! 4. It fetches these late writes from all owners. The frontier's timestamp is now its settled time.
//!
//! Invariant: a settled time describes only the local replica. It is never stored or sent, and a loss of records removes it.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::PURGE_PARTITIONS_MAX;

use super::{Family, Purge, owners_of};
use crate::cluster::state::View;

/// A keyspace in one partition.
type Range = (KeyspaceId, Partition);

/// The progress towards new settled times (up to which counters may be compacted), with at most one entry of each kind for a
/// range that this node owns.
#[derive(Default)]
pub(super) struct Settling {
    /// The ranges that need a round.
    requested: BTreeSet<Range>,
    /// The timestamp that the owners have agreed on, and when the late writes can be fetched.
    pub(super) agreed: BTreeMap<Range, (Timestamp, MonoTime)>,
}

impl Purge {
    /// Runs the steps that are due. The next call repeats those that fail.
    pub(super) async fn settle(&self, view: &View, families: &[Family]) {
        let mut settling: Settling = std::mem::take(&mut *self.inner.settling.lock());
        settling.requested.extend(self.deps().replica.frontiers().take_settling_requests());
        settling.requested.retain(|range| self.owns(view, families, *range));
        settling.agreed.retain(|range, _| self.owns(view, families, *range));
        for family in families {
            self.finish_settling(view, family, &mut settling).await;
            self.begin_settling(view, family, &mut settling).await;
        }
        *self.inner.settling.lock() = settling;
    }

    async fn begin_settling(&self, view: &View, family: &Family, settling: &mut Settling) {
        let Settling { requested, agreed } = settling;
        let ranges: Vec<Range> = requested
            .iter()
            .copied()
            .filter(|range| family.keyspaces.contains(&range.0) && !agreed.contains_key(range))
            .collect();
        let keyspaces: BTreeSet<KeyspaceId> =
            ranges.iter().map(|(keyspace, _)| *keyspace).collect();
        for partitions in partitions_of(&ranges).chunks(PURGE_PARTITIONS_MAX) {
            let (frontiers, due) = self.agree_on_time(view, family, &keyspaces, partitions).await;
            for range @ (_, partition) in &ranges {
                if let Some(frontier) = frontiers.get(partition) {
                    requested.remove(range);
                    agreed.insert(*range, (frontier.timestamp(), due));
                }
            }
        }
    }

    async fn finish_settling(&self, view: &View, family: &Family, settling: &mut Settling) {
        let now = self.deps().env.mono();
        let ranges: Vec<Range> = settling
            .agreed
            .iter()
            .filter(|((keyspace, _), (_, due))| family.keyspaces.contains(keyspace) && *due <= now)
            .map(|(range, _)| *range)
            .collect();
        for partitions in partitions_of(&ranges).chunks(PURGE_PARTITIONS_MAX) {
            let Some((cut, fetched)) = self.fetch_late_writes(view, family, partitions).await
            else {
                continue;
            };
            for range @ (keyspace, partition) in &ranges {
                if fetched.contains(partition)
                    && let Some(&(time, _)) = settling.agreed.get(range)
                    && self.deps().replica.frontiers().settle(cut, *keyspace, *partition, time)
                {
                    settling.agreed.remove(range);
                }
            }
        }
    }

    fn owns(&self, view: &View, families: &[Family], (keyspace, partition): Range) -> bool {
        let family: Option<&Family> =
            families.iter().find(|family| family.keyspaces.contains(&keyspace));
        family.is_some_and(|family| {
            owners_of(view, family, partition).contains(&self.deps().cluster.own())
        })
    }
}

fn partitions_of(ranges: &[Range]) -> Vec<Partition> {
    let distinct: BTreeSet<Partition> = ranges.iter().map(|(_, partition)| *partition).collect();
    distinct.into_iter().collect()
}
