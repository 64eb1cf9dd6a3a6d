//! The steps of transactions in a dropped keyspace. Those that end a transaction continue, because its other keyspaces depend on them.
//!
//! A dropped keyspace keeps its replicas, which are moved and repaired as before. They refuse only rounds that were planned before
//! the drop, so a step that meets the drop fails, and succeeds once its key is located again.
//!
//! Invariant: a round that is planned after the drop contains no lock, claim or change of a client.

#[cfg(test)]
mod tests;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::wire::{Failure, Invalid};
use bytes::Bytes;

use super::{KeyChanges, Pending};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::Target;

impl KeyChanges {
    /// Locates `key` for a step of a transaction, in a keyspace that is in use or, from cluster version 8 on, dropped.
    ///
    /// # Errors
    /// [`Invalid::UnknownKeyspace`] if it takes no more steps, or [`Failure::NotServing`] if this node does not know it yet.
    pub(in crate::request) fn locate_by_id(
        &self,
        keyspace: KeyspaceId,
        key: Bytes,
    ) -> Result<Target, Failure> {
        let view = self.cluster.view();
        if let Some(found) = view.retained_keyspace(keyspace) {
            return Ok(Target::of_key(view, found, key)?);
        }
        Err(match view.keyspaces.by_id(keyspace).filter(|_| !view.topology.is_in_use(keyspace)) {
            Some(gone) => {
                Invalid::UnknownKeyspace { name: gone.as_changed(&view.topology).name }.into()
            }
            None => self.coordinator.not_serving("it does not know the keyspace yet"),
        })
    }

    /// If the keyspace of `batch` is dropped, fails all but the steps that end a transaction. The round has the plan of only one of
    /// its changes, so replicas would accept the others too.
    pub(super) fn refuse_if_dropped(&self, batch: &mut Vec<Pending>) {
        let Some(first) = batch.first() else { return };
        if self.cluster.view().topology.is_in_use(first.request.target.keyspace.id)
            || seeded_bug(Mutant::DroppedKeyspaceTakesLocks)
        {
            return;
        }
        for refused in batch.extract_if(.., |pending| !pending.ends_transaction()) {
            let name = refused.request.target.keyspace.name.clone();
            (refused.answer)(Err(Invalid::UnknownKeyspace { name }.into()));
        }
    }
}
