//! Per-key cleanup: in a partition that this node owns for only some keyspaces, drops the records of the other keyspaces.
//!
//! These records waste space but are otherwise harmless, because a node that regains a partition compares it with the other
//! replicas. They are interleaved with the records that stay, so each is dropped by its key.
//!
//! Invariant: their purge frontiers are deleted first. Otherwise, if the node owned the data again, it would treat the missing
//! records as purged and never restore them.

use std::collections::BTreeSet;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::Partition;

use super::Moves;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::pacer::WorkClass;
use crate::store::replica::{Replica, ReplicaError, StoredKey};

/// Bytes of keys scanned before yielding to requests.
const PAGE_BYTES: usize = 64 * 1_024;

impl Moves {
    /// Drops all records in `partition` of keyspaces for which this node does not own it.
    pub(super) async fn drop_strays(&self, partition: Partition) -> Result<(), String> {
        let Deps { env, replica, frontiers, .. } = &self.inner.deps;
        let mut after = None;
        loop {
            let _alone = self.inner.exclusive.lock().await;
            let view = self.view_for_cleanup()?;
            let others = view.keyspaces.iter().filter(|of| !self.owns(&view, of, partition));
            let others: BTreeSet<KeyspaceId> = others.map(|keyspace| keyspace.id).collect();
            if others.is_empty() {
                return Ok(());
            }
            let is_dropped = |id| others.contains(&id) && !seeded_bug(Mutant::StrayFrontierKept);
            let guard = frontiers.begin_drop(&[partition], is_dropped).await?;
            let began = env.mono();
            let (dropping, from) = (replica.clone(), after.take());
            let dropped = env.background(move || drop_page(&dropping, &others, partition, from));
            after = dropped.await.map_err(|error| error.to_string())?;
            drop(guard);
            if after.is_none() {
                return Ok(());
            }
            replica.pace(WorkClass::Cleanup, began).await;
        }
    }
}

/// Drops the records of `keyspaces` from the next page of `partition`. Returns the last key scanned, if more pages follow.
fn drop_page(
    replica: &Replica,
    keyspaces: &BTreeSet<KeyspaceId>,
    partition: Partition,
    after: Option<Vec<u8>>,
) -> Result<Option<Vec<u8>>, ReplicaError> {
    let Some(range) = replica.partitions().token_range(partition) else { return Ok(None) };
    let (page, has_more) = replica.holdings_for(&|_| false, range, after.as_deref(), PAGE_BYTES)?;
    let last = page.last().map(|holding| holding.key.to_vec());
    let is_stray = |key: &StoredKey| {
        StoredKey::keyspace_in(key.as_bytes()).is_some_and(|id| keyspaces.contains(&id))
    };
    let keys = page.into_iter().filter_map(|holding| StoredKey::parse(holding.key));
    let strays: Vec<StoredKey> = keys.filter(is_stray).collect();
    if !strays.is_empty() {
        replica.drop_keys(&strays)?;
    }
    Ok(last.filter(|_| has_more))
}
