//! Keeps purged data hidden when the damaged entries above it are discarded.
//!
//! `healing/scrub` calls this between gathering and the salvage. For the keys that have readable entries behind the damage:
//!
//! 1. Read the other replicas' purge frontiers, and then their records. A later frontier could cover a write that arrived since.
//! 2. Check that no replica has lost or dropped records in between (`scope.rs`).
//! 3. Overwrite each key without the cells that a frontier covers and all these replicas lack (`store/replica/remains`).
//!
//! Invariant: a cell that no frontier covers is kept, because it may be a write that only this node has.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::{PIECE_BYTES_MIN, Record};
use atoll_protocol::wire::{RECORDS_MAX, RepairReply, RepairRequest};
use atoll_storage::KeyRange;
use bytes::Bytes;
use futures_util::future::join_all;

use super::error::{RepairError, malformed, unexpected};
use super::gather::sources;
use super::owned::MerkleTreeId;
use super::ranges::sets_of;
use super::records::split;
use super::scope::Scope;
use super::state::Initiator;
use crate::runtime::pacer::WorkClass;
use crate::store::replica::{PeerRecord, StoredKey};

impl Initiator {
    /// Overwrites the keys that a salvage of `lost` would uncover.
    pub(super) async fn overwrite_uncovered(&self, lost: &[KeyRange]) -> Result<(), RepairError> {
        let mut keys: Vec<StoredKey> = Vec::new();
        for range in lost {
            let mut next: Option<Bytes> = Some(range.first.clone());
            while let Some(start) = next {
                let (replica, range) = (self.local.replica.clone(), range.clone());
                let list = move || replica.uncovered_keys(&range, start);
                let (page, rest) = self.env.blocking(list).await?;
                keys.extend(page);
                next = rest;
                if keys.len() >= RECORDS_MAX {
                    self.overwrite_keys(std::mem::take(&mut keys)).await?;
                }
            }
        }
        self.overwrite_keys(keys).await
    }

    async fn overwrite_keys(&self, keys: Vec<StoredKey>) -> Result<(), RepairError> {
        let (view, replica) = (self.cluster.view(), &self.local.replica);
        let mut by_tree: BTreeMap<MerkleTreeId, Vec<StoredKey>> = BTreeMap::new();
        for key in keys {
            let Some(sets) = sets_of(&view, key.as_bytes()) else { continue };
            let partition = key.partition(replica.partitions());
            by_tree.entry(MerkleTreeId { sets, partition }).or_default().push(key);
        }
        for (tree, keys) in by_tree {
            let keyspace = view.keyspaces.iter().find(|of| view.replica_sets(of) == tree.sets);
            let replicas = view.replicas(keyspace.ok_or(RepairError::Busy)?, tree.partition);
            let peers: Vec<NodeIndex> = sources(&view, self.cluster.own(), &replicas);
            if !peers.is_empty() {
                self.overwrite_in_tree(tree, &peers, &keys).await?;
            }
        }
        Ok(())
    }

    async fn overwrite_in_tree(
        &self,
        MerkleTreeId { sets, partition }: MerkleTreeId,
        peers: &[NodeIndex],
        keys: &[StoredKey],
    ) -> Result<(), RepairError> {
        let opening = peers.iter().map(|peer| self.open_scope(*peer, sets, vec![partition]));
        let opening: Vec<_> = opening.collect();
        let mut scopes = join_all(opening).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        scopes.retain(|scope| !scope.peer_frontiers().is_empty());
        let mut frontiers: BTreeMap<KeyspaceId, Arc<PurgeFrontier>> = BTreeMap::new();
        for known in scopes.iter().flat_map(Scope::peer_frontiers) {
            Arc::make_mut(frontiers.entry(known.keyspace).or_default()).join(&known.frontier);
        }
        let mut left: &[StoredKey] = keys;
        while !left.is_empty() {
            let mut records: Vec<PeerRecord> = Vec::new();
            for key in left.iter().take(RECORDS_MAX) {
                let keyspace = StoredKey::keyspace_in(key.as_bytes());
                let frontier = keyspace.and_then(|id| frontiers.get(&id)).cloned();
                records.push(PeerRecord { key: key.clone(), frontier, held: None });
            }
            if records.iter().any(|record| record.frontier.is_some()) {
                self.read_held(peers, &mut records).await?;
                let checks = scopes.iter().map(|scope| self.confirmed(scope, vec![partition]));
                let checks: Vec<_> = checks.collect();
                for valid in join_all(checks).await {
                    if valid?.is_empty() {
                        return Err(RepairError::Busy);
                    }
                }
            }
            left = left.get(records.len()..).unwrap_or_default();
            let began = self.env.mono();
            self.local.replica.overwrite_remains(records).await?;
            // The partition may have moved away meanwhile.
            self.local.received.lock().insert(partition);
            self.local.replica.pace(WorkClass::Transfer, began).await;
        }
        Ok(())
    }

    /// Fills in what `peers` hold, and truncates `records` to those that fit in every reply. At least one remains.
    async fn read_held(
        &self,
        peers: &[NodeIndex],
        records: &mut Vec<PeerRecord>,
    ) -> Result<(), RepairError> {
        let keys: Vec<Bytes> = records.iter().map(|record| record.key.bytes().clone()).collect();
        let request = || RepairRequest::Fetch { keys: keys.clone() };
        let calls = Vec::from_iter(peers.iter().map(|to| self.ask(*to, request(), Bytes::new())));
        for answer in join_all(calls).await {
            let (RepairReply::Records { lengths }, payload) = answer? else {
                return Err(unexpected());
            };
            let answered = keys.get(..lengths.len()).filter(|keys| !keys.is_empty());
            let theirs = split(answered.ok_or_else(unexpected)?, &lengths, payload);
            records.truncate(lengths.len());
            for (record, (_, bytes)) in records.iter_mut().zip(theirs.ok_or_else(malformed)?) {
                add_held(record, bytes)?;
            }
        }
        Ok(())
    }
}

/// Joins one peer's encoded record, which is empty if the peer lacks the key.
fn add_held(record: &mut PeerRecord, bytes: Bytes) -> Result<(), RepairError> {
    if bytes.len() >= PIECE_BYTES_MIN {
        // This may be only the first piece, which does not show what the peer lacks.
        record.frontier = None;
    } else if !bytes.is_empty() {
        let theirs = Record::decode(bytes).map_err(|_| malformed())?;
        let held: &mut Record = record.held.get_or_insert_with(|| Record::empty(theirs.conflict()));
        if held.conflict() != theirs.conflict() {
            return Err(unexpected());
        }
        held.join(&theirs);
    }
    Ok(())
}
