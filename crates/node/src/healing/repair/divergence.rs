//! Replicas that repair cannot make equal: one holds a live value that the other refuses as purged.
//!
//! Releases up to `4bece52` could adopt a purge frontier without the records that it covers (`scope.rs`). A replica in that state cannot
//! be told from one that is right about a deleted value, so nothing is decided automatically:
//!
//! 1. After a repair, the refused values are read again from their holder. If some are live, the tree is repaired again soon.
//! 2. If the same value is refused in [`REPAIRS`] repairs in a row, the condition `replicas-differ` is raised and keys are logged.
//! 3. `atoll repair restore` makes the next repair of these trees store the refused values in spite of the frontier.
//!
//! Invariant: a refused value is stored only on an operator's command.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::record::Record;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::version::Dot;
use atoll_protocol::wire::{Purged, RECORDS_MAX, RepairReply, RepairRequest};
use bytes::Bytes;
use futures_util::future::try_join_all;
use parking_lot::Mutex;

use super::error::{RepairError, malformed, unexpected};
use super::owned::MerkleTreeId;
use super::purged::Repaired;
use super::records::{RecordBatch, split};
use super::state::{Initiator, LocalReplica};
use crate::cluster::state::Cluster;
use crate::store::replica::StoredKey;
use crate::telemetry::conditions::Conditions;

/// A divergence is reported once the same value was refused in this many consecutive repairs. One refusal is not enough, because
/// it also happens when a value is overwritten during a repair.
const REPAIRS: u32 = 3;

/// How many refused keys per tree and replica are read again to check whether their values are live. A restore reads all of them.
const SAMPLE_KEYS: usize = 16;

/// How a repair ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Convergence {
    /// Both sides have seen the same writes.
    Reached,
    /// One replica refused a live value of the other, because it considers that value purged.
    Refused,
}

/// The trees in which a live value was refused in the last repair, by peer.
pub(super) struct Divergences {
    cluster: Arc<Cluster>,
    conditions: Conditions,
    trees: Mutex<VecMap<NodeIndex, BTreeMap<MerkleTreeId, Divergence>>>,
}

#[derive(Default)]
struct Divergence {
    /// The writes that were refused as purged in several consecutive repairs. `repairs` counts those repairs.
    refused: BTreeSet<(Bytes, Dot)>,
    repairs: u32,
    is_to_restore: bool,
}

/// A record with live values that the other side refused.
struct RefusedRecord {
    key: Bytes,
    record: Bytes,
    dots: Vec<Dot>,
}

impl Divergences {
    pub(super) fn new(cluster: Arc<Cluster>, conditions: Conditions) -> Self {
        Self { cluster, conditions, trees: Mutex::default() }
    }

    /// Marks every reported tree for restoring, and returns them.
    pub(super) fn restore_all(&self) -> Vec<(NodeIndex, MerkleTreeId)> {
        let mut marked = Vec::new();
        for (peer, trees) in self.trees.lock().iter_mut() {
            for (tree, divergence) in
                trees.iter_mut().filter(|(_, divergence)| divergence.repairs >= REPAIRS)
            {
                divergence.is_to_restore = true;
                marked.push((*peer, *tree));
            }
        }
        marked
    }

    /// Clears the trees that are now equal, or no longer shared with `peer`.
    pub(super) fn clear(&self, peer: NodeIndex, equal: impl IntoIterator<Item = MerkleTreeId>) {
        let mut all = self.trees.lock();
        let Some(trees) = all.get_mut(&peer).filter(|trees| !trees.is_empty()) else { return };
        equal.into_iter().for_each(|tree| drop(trees.remove(&tree)));
        self.report(peer, trees);
    }

    /// Clears all trees of a removed peer.
    pub(super) fn clear_peer(&self, peer: NodeIndex) {
        if self.trees.lock().remove(&peer).is_some() {
            self.report(peer, &BTreeMap::new());
        }
    }

    fn is_to_restore(&self, peer: NodeIndex, tree: MerkleTreeId) -> bool {
        let all = self.trees.lock();
        all.get(&peer)
            .and_then(|trees| trees.get(&tree))
            .is_some_and(|divergence| divergence.is_to_restore)
    }

    /// Notes the writes that a repair of `tree` has refused.
    fn note(&self, peer: NodeIndex, tree: MerkleTreeId, refused: BTreeSet<(Bytes, Dot)>) {
        let mut all = self.trees.lock();
        let trees = all.entry(peer).or_default();
        let divergence = trees.entry(tree).or_default();
        divergence.refused.retain(|write| refused.contains(write));
        if divergence.refused.is_empty() {
            *divergence = Divergence { refused, ..Divergence::default() };
        }
        divergence.repairs += 1;
        if divergence.repairs == REPAIRS {
            let view = self.cluster.view();
            for (stored, _) in &divergence.refused {
                let id = StoredKey::keyspace_in(stored);
                let keyspace =
                    id.and_then(|id| view.in_use.by_id(id)).map(|keyspace| keyspace.name.as_str());
                let key = StoredKey::key_in(stored)
                    .filter(|_| id.is_some_and(|id| view.may_log_keys(id)));
                let key = key.map(|key| tracing::field::display(key.escape_ascii()));
                let peer = view.node_name(peer).map(Name::as_str);
                tracing::warn!(peer, keyspace, key, "a replica refuses a live value as purged");
            }
        }
        self.report(peer, trees);
    }

    fn report(&self, peer: NodeIndex, trees: &BTreeMap<MerkleTreeId, Divergence>) {
        let view = self.cluster.view();
        let name = view.node_name(peer).map_or("?", Name::as_str);
        let count = trees.values().filter(|divergence| divergence.repairs >= REPAIRS).count();
        if count == 0 {
            return self.conditions.clear(ConditionKind::ReplicasDiffer, name);
        }
        let detail = format!(
            "this node and {name} still differ after {REPAIRS} repairs (partitions: {count}): one holds live values that the other \
             refuses as purged. The log names keys. Run `atoll repair restore` to keep the values, or delete the keys"
        );
        self.conditions.raise(ConditionKind::ReplicasDiffer, name, detail);
    }
}

impl Initiator {
    /// Repairs `tree` with `peer`, and keeps track of live values that either side refuses.
    pub(super) async fn repair_and_watch(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        repaired: &mut Repaired,
    ) -> Result<Convergence, RepairError> {
        self.repair_tree(peer, tree, repaired).await?;
        let Repaired { ours, theirs, .. } = repaired;
        if self.divergences.is_to_restore(peer, tree) {
            self.restore(peer, ours, theirs).await?;
            self.divergences.clear(peer, [tree]);
            return Ok(Convergence::Reached);
        }
        ours.truncate(SAMPLE_KEYS);
        theirs.truncate(SAMPLE_KEYS);
        let mut refused = BTreeSet::new();
        for (holder, mut left) in [(peer, &ours[..]), (self.cluster.own(), &theirs[..])] {
            while !left.is_empty() {
                for RefusedRecord { key, dots, .. } in self.live_page(holder, &mut left).await? {
                    refused.extend(dots.into_iter().map(|dot| (key.clone(), dot)));
                }
            }
        }
        if refused.is_empty() {
            self.divergences.clear(peer, [tree]);
            return Ok(Convergence::Reached);
        }
        self.divergences.note(peer, tree, refused);
        Ok(Convergence::Refused)
    }

    /// Stores the live values that this node refused (`ours`) here, and those that `peer` refused (`theirs`) there.
    async fn restore(
        &self,
        peer: NodeIndex,
        mut ours: &[Purged],
        mut theirs: &[Purged],
    ) -> Result<(), RepairError> {
        while !ours.is_empty() {
            let page = self.live_page(peer, &mut ours).await?;
            self.local
                .restore(page.into_iter().map(|entry| (entry.key, entry.record)).collect())
                .await?;
        }
        while !theirs.is_empty() {
            let mut batch = RecordBatch::default();
            for RefusedRecord { key, record, .. } in
                self.live_page(self.cluster.own(), &mut theirs).await?
            {
                batch.add(key, &record);
            }
            let RecordBatch { keys, lengths, payload } = batch;
            self.ask(peer, RepairRequest::Restore { keys, lengths }, payload.into()).await?;
        }
        Ok(())
    }

    /// Reads the first records of `refused` from `holder`, and takes them off the list. Returns those with a refused value that is live.
    async fn live_page(
        &self,
        holder: NodeIndex,
        refused: &mut &[Purged],
    ) -> Result<Vec<RefusedRecord>, RepairError> {
        let mut keys: Vec<Bytes> =
            refused.iter().take(RECORDS_MAX).map(|entry| entry.key.clone()).collect();
        let (lengths, payload) = if holder == self.cluster.own() {
            let read = self.local.records(keys.clone()).await;
            read.map_err(|failure| RepairError::Failed(failure.to_string()))?
        } else {
            match self
                .ask(holder, RepairRequest::Fetch { keys: keys.clone() }, Bytes::new())
                .await?
            {
                (RepairReply::Records { lengths }, payload) => (lengths, payload),
                _ => return Err(unexpected()),
            }
        };
        let read = refused.split_at_checked(lengths.len()).filter(|(page, _)| !page.is_empty());
        let (page, rest) = read.ok_or_else(unexpected)?;
        *refused = rest;
        keys.truncate(page.len());
        let now = self.env.wall();
        let records = split(&keys, &lengths, payload).ok_or_else(malformed)?;
        let live = records.into_iter().zip(page).filter_map(|((key, record), purged)| {
            let decoded = Record::decode(record.clone()).ok()?;
            let live = decoded.values(now).map(|(dot, _)| dot);
            let dots: Vec<Dot> = live.filter(|dot| purged.dots.contains(dot)).collect();
            (!dots.is_empty()).then_some(RefusedRecord { key, record, dots })
        });
        Ok(live.collect())
    }
}

impl LocalReplica {
    /// Joins records, with their stored keys, into ours in spite of the purge frontiers.
    pub(super) async fn restore(&self, records: Vec<(Bytes, Bytes)>) -> Result<(), RepairError> {
        let restores = records.into_iter().map(async |(key, record)| {
            let key = StoredKey::parse(key).ok_or_else(malformed)?;
            Ok::<_, RepairError>(self.replica.restore(key, record).await?)
        });
        try_join_all(restores).await.map(drop)
    }
}
