//! Exchanges the sizes of keyspaces as differences, and combines those of all nodes.
//!
//! A datacenter's size is the sum of its nodes' figures, divided by the number of copies that these nodes own. That needs no
//! special case for silent nodes, moves or factor changes. The largest datacenter counts.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::collections::VecMap;
use crate::ids::{DcIndex, KeyspaceId, NodeIndex};
use crate::token::Partitions;

/// The amount of a keyspace's data in a set of partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Share {
    /// The bytes of live keys and records. Earlier releases include the dead ones.
    pub bytes: u64,
    /// The number of those records.
    pub keys: u64,
    /// The bytes of deleted and expired records that are not purged yet.
    #[serde(default)]
    pub dead_bytes: u64,
    /// The number of those records.
    #[serde(default)]
    pub dead_keys: u64,
    /// The number of partitions.
    pub partitions: u64,
}

/// Identifies a state of a [`SizeTable`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SizeCursor {
    boot: u64,
    revision: u64,
}

/// The keyspace sizes in a [`SizeTable`] that have changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SizeUpdate {
    /// The cursor for the next request.
    pub cursor: SizeCursor,
    /// Each changed keyspace with its new size.
    pub rows: Vec<(KeyspaceId, Share)>,
}

/// The size of each keyspace, with the revision that last changed it.
#[derive(Debug)]
#[non_exhaustive]
pub struct SizeTable {
    cursor: SizeCursor,
    rows: VecMap<KeyspaceId, (u64, Share)>,
}

/// The keyspace sizes that each node has reported, and the totals computed from them.
#[derive(Debug)]
#[non_exhaustive]
pub struct Collector {
    nodes: VecMap<NodeIndex, Reported>,
    totals: SizeTable,
}

#[derive(Debug)]
struct Reported {
    dc: DcIndex,
    cursor: SizeCursor,
    rows: VecMap<KeyspaceId, Share>,
}

impl Share {
    /// `keys` records with `bytes` in `partitions`.
    pub fn new(bytes: u64, keys: u64, partitions: u64) -> Self {
        Self { bytes, keys, partitions, ..Self::default() }
    }
}

impl SizeTable {
    /// An empty table of the process with the random ID `boot`.
    pub fn new(boot: u64) -> Self {
        Self { cursor: SizeCursor { boot, revision: 0 }, rows: VecMap::new() }
    }

    /// Records the size of `keyspace`.
    pub fn set(&mut self, keyspace: KeyspaceId, share: Share) {
        if self.rows.get(&keyspace).is_none_or(|(_, known)| *known != share) {
            self.cursor.revision += 1;
            self.rows.insert(keyspace, (self.cursor.revision, share));
        }
    }

    /// The sizes that changed after `known`, or all sizes if that is a cursor of another table.
    pub fn since(&self, known: SizeCursor) -> SizeUpdate {
        let since = if known.boot == self.cursor.boot { known.revision } else { 0 };
        let changed = self.rows.iter().filter(|(_, (revision, _))| *revision > since);
        SizeUpdate {
            cursor: self.cursor,
            rows: changed.map(|(id, (_, share))| (*id, *share)).collect(),
        }
    }
}

impl Collector {
    /// A collector in the process with the random ID `boot`.
    pub fn new(boot: u64) -> Self {
        Self { nodes: VecMap::new(), totals: SizeTable::new(boot) }
    }

    /// The cursor to send to `node`, so that it reports only the sizes that have changed since its last reply.
    pub fn cursor(&self, node: NodeIndex) -> SizeCursor {
        self.nodes.get(&node).map(|reported| reported.cursor).unwrap_or_default()
    }

    /// The size of one copy of each keyspace.
    pub fn totals(&self) -> &SizeTable {
        &self.totals
    }

    /// Applies the answers of one round, and forgets all other nodes. A keyspace without an answering owner keeps its total.
    pub fn apply(
        &mut self,
        answers: Vec<(NodeIndex, DcIndex, SizeUpdate)>,
        partitions: Partitions,
    ) {
        let mut silent = std::mem::take(&mut self.nodes);
        let mut changed: BTreeSet<KeyspaceId> = BTreeSet::new();
        for (node, dc, update) in answers {
            let mut rows = silent.remove(&node).map(|reported| reported.rows).unwrap_or_default();
            changed.extend(update.rows.iter().map(|(id, _)| *id));
            rows.extend(update.rows);
            self.nodes.insert(node, Reported { dc, cursor: update.cursor, rows });
        }
        changed.extend(silent.into_values().flat_map(|reported| reported.rows.into_keys()));
        for keyspace in changed {
            if let Some(total) = self.total(keyspace, partitions.count().into()) {
                self.totals.set(keyspace, total);
            }
        }
    }

    fn total(&self, keyspace: KeyspaceId, partitions: u64) -> Option<Share> {
        let mut sums: VecMap<DcIndex, Share> = VecMap::new();
        for node in self.nodes.values() {
            if let Some(share) = node.rows.get(&keyspace).filter(|share| share.partitions > 0) {
                let sum: &mut Share = sums.entry(node.dc).or_default();
                sum.bytes = sum.bytes.saturating_add(share.bytes);
                sum.keys = sum.keys.saturating_add(share.keys);
                sum.dead_bytes = sum.dead_bytes.saturating_add(share.dead_bytes);
                sum.dead_keys = sum.dead_keys.saturating_add(share.dead_keys);
                sum.partitions = sum.partitions.saturating_add(share.partitions);
            }
        }
        let one_copy = |sum: Share| {
            // If the reports cover less than one full copy, do not scale them up: that would multiply the size of a large key
            // group.
            let owned = u128::from(sum.partitions.max(partitions));
            let scale = |value: u64| {
                let scaled = (u128::from(value) * u128::from(partitions)).div_ceil(owned);
                u64::try_from(scaled).unwrap_or(value)
            };
            let [bytes, keys, dead_bytes, dead_keys] =
                [sum.bytes, sum.keys, sum.dead_bytes, sum.dead_keys].map(scale);
            Share { bytes, keys, dead_bytes, dead_keys, partitions }
        };
        sums.into_values().map(one_copy).max_by_key(|total| (total.bytes, total.dead_bytes))
    }
}
