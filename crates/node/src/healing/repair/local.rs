//! Reads local data for repair: Merkle trees, keys with digests, and records.
//!
//! Invariant: every page is bounded.

use std::sync::Arc;

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::merkle::{Holding, Leaf, PlacementGroup, Tree};
use atoll_protocol::record::{PIECE_BYTES_MAX, Record};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{Failure, RECORDS_BYTES_MAX};
use bytes::Bytes;

use super::error::{RepairError, failure, invalid};
use super::ranges::{runs_of, sets_of, tokens_of};
use super::state::LocalReplica;
use crate::cluster::state::View;
use crate::store::replica::{ReadSource, Replica, ReplicaError, StoredKey};

impl LocalReplica {
    /// Reads the records of `keys` in order, until a message is full. Returns their lengths and their concatenated bytes.
    pub(super) async fn records(&self, keys: Vec<Bytes>) -> Result<(Vec<u32>, Bytes), Failure> {
        let replica = self.replica.clone();
        self.env
            .background(move || {
                let (mut lengths, mut payload) = (Vec::new(), Vec::new());
                let keys: Option<Vec<_>> = keys.into_iter().map(StoredKey::parse).collect();
                let keys = keys.ok_or_else(|| invalid("a key is malformed"))?;
                replica.prefetch(&keys, RECORDS_BYTES_MAX);
                for key in keys {
                    if payload.len() >= RECORDS_BYTES_MAX {
                        break;
                    }
                    let record = replica.read_encoded(&key, ReadSource::Disk);
                    let record = record
                        .map_err(|error| failure(RepairError::from(error)))?
                        .unwrap_or_default();
                    let record = first_piece(record)?;
                    if !payload.is_empty() && payload.len() + record.len() > PAYLOAD_BYTES_MAX {
                        break;
                    }
                    lengths.push(u32::try_from(record.len()).unwrap_or(u32::MAX));
                    payload.extend_from_slice(&record);
                }
                Ok((lengths, Bytes::from(payload)))
            })
            .await
    }

    pub(super) async fn roots(
        self: &Arc<Self>,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<Vec<u64>, RepairError> {
        let local = self.clone();
        let job = move || {
            let view = local.cluster.view();
            partitions.into_iter().map(|p| Ok(local.tree_of(&view, group, p)?.root())).collect()
        };
        self.env.background(job).await
    }

    pub(super) async fn tree(
        self: &Arc<Self>,
        group: PlacementGroup,
        partition: Partition,
    ) -> Result<Tree, RepairError> {
        let local = self.clone();
        let job = move || local.tree_of(&local.cluster.view(), group, partition);
        self.env.background(job).await
    }

    /// The number of keys in each leaf of `partitions`.
    pub(super) async fn key_counts(
        self: &Arc<Self>,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<Vec<u32>, RepairError> {
        let local = self.clone();
        let job = move || {
            let (view, mut counts) = (local.cluster.view(), Vec::new());
            for partition in partitions {
                local.tree_of(&view, group, partition)?;
                counts.extend(local.trees.key_counts(group, partition));
            }
            Ok(counts)
        };
        self.env.background(job).await
    }

    fn tree_of(
        &self,
        view: &View,
        group: PlacementGroup,
        partition: Partition,
    ) -> Result<Tree, RepairError> {
        let tree = self.trees.tree((view, &self.replica), group, partition);
        Ok(tree.ok_or_else(|| RepairError::Failed(format!("there is no partition {partition}")))??)
    }

    /// A page of keys and digests of `leaves`, above `after`; and whether there are more.
    pub(super) async fn holdings(
        &self,
        (group, partition): (PlacementGroup, Partition),
        leaves: Vec<Leaf>,
        after: Option<Bytes>,
        bytes_max: usize,
    ) -> Result<(Vec<Holding>, bool), RepairError> {
        let (view, replica) = (self.cluster.view(), self.replica.clone());
        let job = move || {
            page((&view, &replica), (group, partition), &leaves, (after.as_deref(), bytes_max))
        };
        Ok(self.env.background(job).await?)
    }
}

/// The record, or its first piece if it exceeds a frame. The receiver then requests the rest.
fn first_piece(record: Bytes) -> Result<Bytes, Failure> {
    if record.len() <= PIECE_BYTES_MAX {
        return Ok(record);
    }
    let record = Record::decode(record);
    let record = record.map_err(|error| Failure::Storage { detail: error.to_string() })?;
    Ok(record.piece(None).encode())
}

fn page(
    (view, replica): (&View, &Replica),
    (group, partition): (PlacementGroup, Partition),
    leaves: &[Leaf],
    (after, bytes_max): (Option<&[u8]>, usize),
) -> Result<(Vec<Holding>, bool), ReplicaError> {
    let partitions = replica.partitions();
    let wants = |keyspace| view.replica_sets_by_id(keyspace) == Some(group);
    let reached = after.and_then(StoredKey::head);
    let (mut holdings, mut bytes) = (Vec::new(), 0);
    for run in runs_of(leaves) {
        let Some(range) = tokens_of(partitions, partition, run) else { continue };
        if reached.is_some_and(|reached| range.1 < reached) {
            continue;
        }
        let mut after = after.map(<[u8]>::to_vec);
        loop {
            let (found, more) = replica.holdings(&wants, range, after.as_deref(), bytes_max)?;
            after = found.last().map(|last| last.key.to_vec());
            let ours = found.into_iter().filter(|h| sets_of(view, &h.key) == Some(group));
            for holding in ours {
                bytes += holding.key.len() + size_of::<u64>();
                holdings.push(holding);
            }
            if bytes >= bytes_max {
                // Report that more keys follow without checking. If none do, the next page is simply empty.
                return Ok((holdings, true));
            }
            if !more {
                break;
            }
        }
    }
    Ok((holdings, false))
}
