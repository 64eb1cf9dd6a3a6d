//! Per-key cleanup: in a partition that this node owns for only some keyspaces, drops the records of the other keyspaces.
//!
//! These records waste space but are otherwise harmless, because a node that regains a partition compares it with the other
//! replicas. They are interleaved with the records that stay, so each is dropped by its key. The key index lists those of small
//! keyspaces. Only a large one needs a scan, which passes over the keys of the others.
//!
//! Invariant: their purge frontiers are deleted first. Otherwise, if the node owned the data again, it would treat the missing
//! records as purged and never restore them.

use std::collections::BTreeSet;
use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::token::Partition;
use bytes::Bytes;

use super::Moves;
use crate::cluster::state::View;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::pacer::WorkClass;
use crate::store::replica::{Replica, ReplicaError, StoredKey};

/// Bytes of keys scanned before yielding to requests.
const PAGE_BYTES: usize = 64 * 1_024;

/// The keys of one write on a busy node. Puts wait behind it.
const BUSY_BATCH_KEYS: usize = 256;

/// The same on an idle node. The longest keys still fit in one batch of the engine.
const IDLE_BATCH_KEYS: usize = 2_048;

/// The keyspaces that a cleanup looks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Strays {
    All,
    Erased,
    /// Those whose residency rule excludes this datacenter.
    Excluded,
}

/// Some records to drop.
struct Page {
    keys: Vec<StoredKey>,
    /// The last key scanned, if more pages follow.
    last: Option<Vec<u8>>,
}

impl Moves {
    /// Whether the residency rule of `keyspace` excludes this datacenter, and the keyspace has left it.
    pub(super) fn excluded(&self, view: &View, keyspace: KeyspaceId) -> bool {
        let (topology, dc) = (&view.topology, self.inner.deps.cluster.own_dc());
        let has_left = |keyspace: &Arc<Keyspace>| {
            keyspace
                .pairs(topology)
                .chain(keyspace.next_pairs(topology))
                .all(|(other, _)| other != dc)
        };
        topology.excludes(keyspace, dc) && view.keyspaces.by_id(keyspace).is_some_and(has_left)
    }

    /// Drops all records in `partition` of keyspaces for which this node does not own it.
    pub(super) async fn drop_strays(
        &self,
        partition: Partition,
        strays: Strays,
    ) -> Result<(), String> {
        let Deps { env, replica, frontiers, .. } = &self.inner.deps;
        let mut after = None;
        loop {
            let alone = self.inner.exclusive.lock().await;
            let view = self.view_for_cleanup()?;
            let others: BTreeSet<KeyspaceId> = (view.keyspaces.iter())
                .filter(|keyspace| match strays {
                    Strays::All => true,
                    Strays::Erased => view.topology.is_erased(keyspace.id),
                    Strays::Excluded => self.excluded(&view, keyspace.id),
                })
                .filter(|keyspace| !self.owns(&view, keyspace, partition))
                .map(|keyspace| keyspace.id)
                .collect();
            if others.is_empty() {
                return Ok(());
            }
            let is_dropped = |id| others.contains(&id) && !seeded_bug(Mutant::StrayFrontierKept);
            let guard = frontiers.begin_drop(&[partition], is_dropped).await?;
            let began = env.mono();
            after = self
                .drop_page(others, strays, partition, after)
                .await
                .map_err(|error| error.to_string())?;
            drop((guard, alone));
            replica.pace(WorkClass::Cleanup, began).await;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Drops the records of `keyspaces` from the next page of `partition`. Returns the last key scanned, if more pages follow.
    async fn drop_page(
        &self,
        keyspaces: BTreeSet<KeyspaceId>,
        strays: Strays,
        partition: Partition,
        after: Option<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, ReplicaError> {
        let Deps { env, replica, .. } = &self.inner.deps;
        let (reader, indexed) = (replica.clone(), replica.indexed_keys(&keyspaces, partition));
        let Page { keys, last } = match indexed {
            Some(keys) if keys.is_empty() => return Ok(None),
            // Erased keyspaces leave the index afterwards, so their keys are rarely listed twice.
            Some(keys) if strays == Strays::Erased => {
                Page { keys: keys.into_iter().filter_map(StoredKey::parse).collect(), last: None }
            }
            Some(keys) => env.background(move || stored_among(&reader, keys)).await,
            None => {
                env.background(move || scan_page(&reader, &keyspaces, partition, after)).await?
            }
        };
        let is_short = replica.pacer().is_busy(env.mono()) && !replica.has_slow_syncs();
        for batch in keys.chunks(if is_short { BUSY_BATCH_KEYS } else { IDLE_BATCH_KEYS }) {
            // Use normal priority: the write holds the log, which puts wait for.
            let (replica, batch) = (replica.clone(), batch.to_vec());
            env.blocking(move || replica.drop_keys(&batch)).await?;
        }
        Ok(last)
    }
}

/// Leaves out the indexed `keys` that were dropped before. Blocks on disk.
fn stored_among(replica: &Replica, keys: Vec<Bytes>) -> Page {
    let keys = keys.into_iter().filter_map(StoredKey::parse);
    Page { keys: keys.filter(|key| replica.may_store(key)).collect(), last: None }
}

/// Finds the keys of `keyspaces` in the next page of `partition`. Blocks on disk.
fn scan_page(
    replica: &Replica,
    keyspaces: &BTreeSet<KeyspaceId>,
    partition: Partition,
    after: Option<Vec<u8>>,
) -> Result<Page, ReplicaError> {
    let Some(range) = replica.partitions().token_range(partition) else {
        return Ok(Page { keys: Vec::new(), last: None });
    };
    let (page, has_more) = replica.holdings(&|_| false, range, after.as_deref(), PAGE_BYTES)?;
    let last = page.last().filter(|_| has_more).map(|holding| holding.key.to_vec());
    let is_stray = |key: &StoredKey| {
        StoredKey::keyspace_in(key.as_bytes()).is_some_and(|id| keyspaces.contains(&id))
    };
    let keys = page.into_iter().filter_map(|holding| StoredKey::parse(holding.key));
    Ok(Page { keys: keys.filter(is_stray).collect(), last })
}
