//! The encoding of partition owners. It ends a topology document of version 2, and is also the input to the digest. A *row* lists
//! the owners of one partition at one replication factor.
//!
//! ```text
//! size field            all integers little-endian
//!    4 tables
//! per table, ascending by datacenter and replication factor:
//!    1 datacenter
//!    1 replication factor
//!    … rows: 2 bytes for each replica of each partition
//!    4 moves
//! per move, ascending by datacenter and partition:
//!    1 datacenter
//!    4 partition
//!    8 epoch in which it became joint; 0 while it is copied
//!    1 rows
//!    … per row: 1 byte replication factor, then 2 bytes for each replica
//!    4 permanently lost owners
//!    … 2 bytes for each, ascending
//!    4 partitions that have replaced one of those
//!    … 1 byte datacenter, 4 partition, 8 epoch for each, ascending
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, BufMut};

use super::{DcPartition, Move, Owners};
use crate::collections::VecMap;
use crate::ids::{DcIndex, Epoch, NodeIndex};
use crate::placement::Table;
use crate::token::{Partition, Partitions};
use crate::topology::Topology;
use crate::topology::digest::Canonical;

impl Owners {
    /// Appends the encoded owners to `out`.
    pub(in crate::topology) fn encode(&self, out: &mut impl BufMut) {
        out.put_u32_le(count(self.tables.len()));
        for ((dc, factor), table) in &self.tables {
            assert_eq!(table.replication_factor(), *factor, "rows have as many owners as it says");
            out.put_u8(dc.0);
            out.put_u8(*factor);
            table.nodes().for_each(|node| out.put_u16_le(node.0));
        }
        out.put_u32_le(count(self.moves.len()));
        for ((dc, partition), next) in &self.moves {
            out.put_u8(dc.0);
            out.put_u32_le(partition.0);
            out.put_u64_le(next.joint.map_or(0, |epoch| epoch.0));
            out.put_u8(u8::try_from(next.rows.len()).unwrap_or(u8::MAX));
            for (factor, row) in &next.rows {
                out.put_u8(*factor);
                row.iter().for_each(|node| out.put_u16_le(node.0));
            }
        }
        out.put_u32_le(count(self.lost.len()));
        self.lost.iter().for_each(|node| out.put_u16_le(node.0));
        out.put_u32_le(count(self.floors.len()));
        for ((dc, partition), floor) in &self.floors {
            out.put_u8(dc.0);
            out.put_u32_le(partition.0);
            out.put_u64_le(floor.0);
        }
    }

    /// Decodes all of `bytes`; `None` if they are malformed. Does not check that the nodes exist.
    pub(in crate::topology) fn decode(mut bytes: &[u8], partitions: Partitions) -> Option<Self> {
        let from = &mut bytes;
        let mut tables = VecMap::new();
        for _ in 0..from.try_get_u32_le().ok()? {
            let dc = DcIndex(from.try_get_u8().ok()?);
            let factor = from.try_get_u8().ok()?;
            let rows = row(from, partitions.count() as usize * usize::from(factor))?;
            tables.insert((dc, factor), Arc::new(Table::from_rows(partitions, factor, rows)?));
        }
        let mut moves = BTreeMap::<DcPartition, Move>::new();
        for _ in 0..from.try_get_u32_le().ok()? {
            let dc = DcIndex(from.try_get_u8().ok()?);
            let partition = Partition(from.try_get_u32_le().ok()?);
            let joint = Some(Epoch(from.try_get_u64_le().ok()?)).filter(|epoch| epoch.0 > 0);
            let mut rows = VecMap::new();
            for _ in 0..from.try_get_u8().ok()? {
                let factor = from.try_get_u8().ok()?;
                rows.insert(factor, row(from, usize::from(factor))?);
            }
            let fits = |factor: &u8| tables.contains_key(&(dc, *factor));
            if partition.0 >= partitions.count() || !rows.keys().all(fits) {
                return None;
            }
            moves.insert((dc, partition), Move { rows, joint });
        }
        let lost = from.try_get_u32_le().ok()? as usize;
        let lost = row(from, lost)?.into_iter().collect();
        let mut floors = BTreeMap::new();
        for _ in 0..from.try_get_u32_le().ok()? {
            let dc = DcIndex(from.try_get_u8().ok()?);
            let partition = Partition(from.try_get_u32_le().ok()?);
            floors.insert((dc, partition), Epoch(from.try_get_u64_le().ok()?));
        }
        from.is_empty().then(|| Self::new(tables, moves, lost, floors))
    }

    /// Returns a copy with every node index mapped through `renumber`.
    pub(in crate::topology) fn renumbered(
        &self,
        partitions: Partitions,
        renumber: impl Fn(NodeIndex) -> NodeIndex + Copy,
    ) -> Self {
        let tables = self.tables.iter().filter_map(|(&(dc, factor), table)| {
            let rows = table.nodes().map(renumber).collect();
            Some(((dc, factor), Arc::new(Table::from_rows(partitions, factor, rows)?)))
        });
        let mut moves = self.moves.clone();
        let next = moves.values_mut().flat_map(|next| next.rows.values_mut().flatten());
        next.for_each(|node| *node = renumber(*node));
        let lost = self.lost.iter().copied().map(renumber).collect();
        Self::new(tables.collect(), moves, lost, self.floors.clone())
    }

    /// Adds the owners to a digest. Adds nothing if none are recorded, so that the digest matches that of older releases.
    pub(in crate::topology) fn describe(&self, canonical: &mut Canonical) {
        if !self.is_empty() {
            let mut encoded = Vec::new();
            self.encode(&mut encoded);
            canonical.bytes(&encoded);
        }
    }
}

impl Topology {
    /// Whether all owners, present and next, are nodes of their datacenter that were not removed.
    pub(in crate::topology) fn has_legal_owners(&self) -> bool {
        let is_in = |dc: DcIndex, node: &NodeIndex| {
            self.has(*node) && self.node(*node).is_some_and(|found| found.dc == dc)
        };
        let Owners { tables, moves, .. } = &*self.owners;
        let mut rows =
            moves.iter().flat_map(|((dc, _), change)| change.rows.values().map(|row| (*dc, row)));
        tables.iter().all(|((dc, _), table)| table.nodes().all(|node| is_in(*dc, &node)))
            && rows.all(|(dc, row)| row.iter().all(|node| is_in(dc, node)))
    }
}

fn row(from: &mut &[u8], length: usize) -> Option<Vec<NodeIndex>> {
    // Check the length against the remaining input first, so that a corrupt length cannot cause a large allocation.
    if from.remaining() < length * 2 {
        return None;
    }
    Some((0..length).map(|_| NodeIndex(from.get_u16_le())).collect())
}

fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
