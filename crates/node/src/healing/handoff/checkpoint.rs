//! Keeps the replication lag an upper bound across restarts.
//!
//! A crash loses the writes in flight and the list of pending comparisons. Every write since the last checkpoint then counts as
//! missing in other datacenters until a comparison. After a clean shutdown, the hints are complete.

use std::path::Path;
use std::time::UNIX_EPOCH;

use atoll_protocol::directory::Origin;
use atoll_protocol::time::WallTime;

use super::Handoff;
use super::store::Checkpoint;
use super::writer::Change;
use crate::healing::data_dir::Opened;
use crate::mutants::{Mutant, seeded_bug};

impl Handoff {
    /// Called once at startup. Unless every missed write has a hint, schedules repairs with the other datacenters, and counts the
    /// writes since the last checkpoint as replication lag until then.
    pub(crate) fn recover(&self, opened: &Opened, data_dir: Option<&Path>) {
        let found = self.inner.store.found();
        let is_new = opened.origin == Origin::Blank;
        let checkpoint = found.checkpoint.unwrap_or_else(|| {
            let first =
                if is_new { self.stamp() } else { data_dir.and_then(created).unwrap_or_default() };
            Checkpoint { first, replicated: first }
        });
        self.inner.first_stamp.get_or_init(|| checkpoint.first);
        if found.checkpoint.is_none() {
            self.checkpoint(checkpoint.replicated);
        }
        if is_new || found.is_complete || seeded_bug(Mutant::LagForgottenAtCrash) {
            return;
        }
        for peer in
            self.inner.cluster.view().topology.node_indices().filter(|node| self.is_remote(*node))
        {
            self.inner.repair.compare_since(peer, None, checkpoint.replicated);
        }
    }

    /// A time (`stamps.rs`) before all writes of this data directory.
    pub(crate) fn first_stamp(&self) -> WallTime {
        self.inner.first_stamp.get().copied().unwrap_or_default()
    }

    /// Durably records that every write before `replicated` has reached every datacenter.
    pub(crate) fn checkpoint(&self, replicated: WallTime) {
        self.inner.stamps.lost_time().forget_before(replicated);
        // A full queue is harmless: with the previous checkpoint, a restart only overestimates the lag.
        let _ = self
            .inner
            .changes
            .try_send(Change::Checkpoint(Checkpoint { first: self.first_stamp(), replicated }));
    }

    /// Stores the last checkpoint, if every missed write has a hint. Called once no put is in flight. Blocks on disk.
    pub(crate) fn mark_complete(&self, replicated: WallTime) {
        let mut nodes = self.inner.cluster.view().topology.node_indices();
        if nodes.any(|node| {
            self.uncompared_since(node).is_some() || self.inner.backlogs.of(node).has_unwritten()
        }) {
            return;
        }
        if let Err(error) =
            self.inner.store.mark_complete(Checkpoint { first: self.first_stamp(), replicated })
        {
            tracing::warn!(%error, "cannot store the replication checkpoint");
        }
    }
}

/// When a directory was created, if its file system records that.
fn created(path: &Path) -> Option<WallTime> {
    Some(
        WallTime::default()
            .after(path.metadata().ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()?),
    )
}
