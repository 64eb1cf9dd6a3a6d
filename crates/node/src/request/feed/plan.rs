//! The nodes that a page of a feed queries, and which sets of them meet its level.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::quorum::{Level, Shortfall};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{Partition, Token};
use atoll_protocol::wire::{Failure, Invalid};
use parking_lot::Mutex;

use super::Feed;
use crate::cluster::state::{Replicas, View};
use crate::request::coordinator::{Target, quorum_of, shortfall};
use crate::store::replica::StoredKey;

/// The capacity of the [`QuorumChecks`] cache. A feed needs one entry, and at `QUORUM` one more for each datacenter.
const CHECKS_MAX: usize = 256;

/// Caches whether a set of nodes meets a consistency level in every partition. While a node is down, each page of a feed would
/// otherwise repeat the same checks.
#[derive(Default)]
pub(crate) struct QuorumChecks(Mutex<VecDeque<(Check, Option<Shortfall>)>>);

/// The inputs that determine a cached quorum check.
#[derive(PartialEq)]
struct Check {
    placement: (Epoch, u64),
    keyspace: KeyspaceId,
    partitions: RangeInclusive<u32>,
    level: Level,
    local: DcIndex,
    counted: Vec<NodeIndex>,
}

impl QuorumChecks {
    fn get_or_run(
        &self,
        check: Check,
        run: impl FnOnce() -> Option<Shortfall>,
    ) -> Option<Shortfall> {
        if let Some((_, result)) = self.0.lock().iter().find(|(known, _)| *known == check) {
            return *result;
        }
        let result = run();
        let mut results = self.0.lock();
        results.truncate(CHECKS_MAX - 1);
        results.push_front((check, result));
        result
    }
}

/// A predicate that selects the nodes to count.
pub(super) type Counts<'a> = &'a dyn Fn(NodeIndex) -> bool;

/// The nodes and partitions that one page of a feed reads, according to one version of the topology.
pub(super) struct Plan<'a> {
    pub(super) feed: &'a Feed,
    pub(super) view: Arc<View>,
    /// The nodes to query. They include every replica that the level counts.
    pub(super) nodes: Vec<NodeIndex>,
    pub(super) deadline: MonoTime,
    datacenters: BTreeSet<DcIndex>,
    partitions: RangeInclusive<u32>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        feed: &'a Feed,
        view: Arc<View>,
        deadline: MonoTime,
    ) -> Result<Self, Failure> {
        let Feed { keyspace, selection, level, local, .. } = feed;
        if view.in_use.by_id(keyspace.id).is_none() {
            return Err(Invalid::UnknownKeyspace { name: keyspace.name.clone() }.into());
        }
        let token = |bound: &[u8]| StoredKey::head(bound).map_or(u64::MAX, |token| token.0);
        let partition = |token| view.topology.partitions().partition_of(Token(token));
        let first = partition(token(&selection.range.start));
        // The range's end is exclusive. If it is a bare token without a key, the last token in the range is the one before it.
        let is_excluded = selection.range.end.len() == size_of::<Token>();
        let last =
            partition(token(&selection.range.end).saturating_sub(is_excluded.into())).max(first);
        let replicas = view.replicas(keyspace, first);
        quorum_of(&replicas, *level, *local)?;
        let counted = replicas.nodes.iter().filter(|(_, dc)| !level.is_local() || dc == local);
        let datacenters: BTreeSet<DcIndex> = counted.clone().map(|(_, dc)| *dc).collect();
        let nodes = if first == last {
            counted.map(|(node, _)| *node).collect()
        } else {
            datacenters.iter().flat_map(|dc| view.topology.holders_in(*dc)).collect()
        };
        Ok(Self { feed, view, nodes, deadline, datacenters, partitions: first.0..=last.0 })
    }

    pub(super) fn epoch(&self) -> Epoch {
        self.view.topology.epoch()
    }

    pub(super) fn target(&self, stored: StoredKey) -> Target {
        Target::at((self.view.clone(), self.feed.keyspace.clone()), stored.user_key(), stored)
    }

    /// Whether the selected nodes meet the level among `replicas`.
    pub(super) fn is_quorum(&self, replicas: &Replicas, counts: Counts<'_>) -> bool {
        shortfall(replicas, self.feed.level, self.feed.local, counts).is_none()
    }

    /// Whether the selected nodes meet the level in some partition of the feed.
    pub(super) fn is_quorum_anywhere(&self, counts: Counts<'_>) -> bool {
        self.partitions.clone().map(Partition).any(|partition| {
            self.is_quorum(&self.view.replicas(&self.feed.keyspace, partition), counts)
        })
    }

    /// The needed and the available number of replicas in a partition of the feed where the selected nodes do not meet the level,
    /// if any.
    pub(super) fn shortfall(&self, counts: Counts<'_>) -> Option<Shortfall> {
        self.shortfall_at(self.feed.level, self.feed.local, counts)
    }

    /// The datacenters whose `LOCAL_QUORUM` writes a page covers, if the page includes every key that the selected nodes listed.
    pub(super) fn covered(&self, counts: Counts<'_>) -> BTreeSet<DcIndex> {
        // Only `QUORUM` needs the check. The other levels already require a majority in each datacenter that they query.
        let is_covered = |dc: &DcIndex| {
            self.feed.level != Level::Quorum
                || self.shortfall_at(Level::LocalQuorum, *dc, counts).is_none()
        };
        self.datacenters.iter().copied().filter(is_covered).collect()
    }

    fn shortfall_at(&self, level: Level, local: DcIndex, counts: Counts<'_>) -> Option<Shortfall> {
        let mut shortfalls = self.partitions.clone().map(Partition).filter_map(|partition| {
            shortfall(&self.view.replicas(&self.feed.keyspace, partition), level, local, counts)
        });
        if self.nodes.iter().all(|node| counts(*node)) {
            debug_assert!(
                level != self.feed.level || shortfalls.next().is_none(),
                "all replicas are queried"
            );
            return None;
        }
        let check = Check {
            placement: self.view.placement_version(),
            keyspace: self.feed.keyspace.id,
            partitions: self.partitions.clone(),
            level,
            local,
            counted: self.nodes.iter().copied().filter(|node| counts(*node)).collect(),
        };
        self.feed.checks.get_or_run(check, || shortfalls.next())
    }
}
