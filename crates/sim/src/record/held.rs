//! Checks that fallbacks store the hints that they acknowledge.
//!
//! Reports
//! - `I10/P1 fallback keeps`: A fallback that acknowledges has the record in its hint store.

use atoll_node::healing::handoff::HintStore;
use atoll_node::store::replica::StoredKey;
use atoll_protocol::ids::{KeyspaceId, NodeIndex, OperationId};
use bytes::Bytes;

use super::Recorder;
use crate::disk::SimDisk;

impl Recorder {
    /// Registers a node's hint store. `None` means that the node has stopped.
    pub fn set_hints(&self, node: NodeIndex, hints: Option<(HintStore, SimDisk)>) {
        let mut state = self.state();
        let before = match hints {
            Some(hints) => state.held.stores.insert(node, hints),
            None => state.held.stores.remove(&node),
        };
        drop(state);
        drop(before);
    }

    /// Records that `fallback` was asked to store a key's record on behalf of `owner`, for the check of its acknowledgement.
    pub(super) fn on_hold_asked(
        &self,
        (fallback, operation): (NodeIndex, OperationId),
        owner: NodeIndex,
        (keyspace, key): (KeyspaceId, &Bytes),
    ) {
        let stored = StoredKey::new(keyspace, key);
        self.state().held.asked.insert((fallback, operation), (owner, stored));
    }

    /// Checks that `fallback` stores the record that it is acknowledging (I10/P1).
    pub(super) fn check_held(&self, fallback: NodeIndex, operation: OperationId) {
        let (asked, store) = {
            let mut state = self.state();
            let asked = state.held.asked.remove(&(fallback, operation));
            (asked, state.held.stores.get(&fallback).cloned())
        };
        let (Some((owner, key)), Some((store, disk))) = (asked, store) else { return };
        self.reach("record kept by a fallback");
        let kept = disk.observe(|| store.keeps(owner, &key));
        // A missing record is no violation if its owner has the key, because the fallback may already have delivered it.
        let handed_over = || {
            let of_owner = self.state().engines.get(&owner).cloned();
            of_owner.is_some_and(|(engine, disk)| {
                disk.observe(|| !matches!(engine.get(key.as_bytes()), Ok(None)))
            })
        };
        if matches!(kept, Ok(None)) && !handed_over() {
            let detail = format!("node {} acknowledged what it does not keep", fallback.0);
            self.find("I10/P1 fallback keeps", detail);
        }
    }
}
