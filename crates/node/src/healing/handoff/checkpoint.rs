//! Keeps the replication lag an upper bound across restarts.
//!
//! A crash loses the writes in flight and the list of pending comparisons. Every write since the last checkpoint then counts as
//! missing in other datacenters until a comparison. After a clean shutdown, the hints are complete.
//!
//! The next process measures ages by the wall clock. If that was set back, the checkpoint is therefore set back with it.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use atoll_protocol::clocks::APART_MAX_MICROS;
use atoll_protocol::directory::Origin;
use atoll_protocol::time::WallTime;

use super::Handoff;
use super::store::Checkpoint;
use super::writer::Change;
use crate::healing::data_dir::Opened;
use crate::mutants::{Mutant, seeded_bug};

/// A smaller setback of the wall clock is within the margin that a restart adds to the lag.
const SETBACK_MIN: Duration = Duration::from_micros(APART_MAX_MICROS);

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

    /// Durably records that every write before `replicated` has reached every datacenter. Returns `false` if the writer's queue is full.
    pub(crate) fn checkpoint(&self, replicated: WallTime) -> bool {
        self.inner.stamps.lost_time().forget_before(replicated);
        let setback = u64::try_from(self.clock_setback().as_micros()).unwrap_or(u64::MAX);
        let [first, replicated] = [self.first_stamp(), replicated]
            .map(|stamp| WallTime::from_micros(stamp.as_micros().saturating_sub(setback)));
        self.inner.changes.try_send(Change::Checkpoint(Checkpoint { first, replicated })).is_ok()
    }

    /// How far the wall clock has been set back in this process, rounded up; zero for a small setback. A rise needs a checkpoint.
    pub(crate) fn clock_setback(&self) -> Duration {
        let setback = self.inner.stamps.setback();
        if setback < SETBACK_MIN || seeded_bug(Mutant::SetbackForgottenAtRestart) {
            return Duration::ZERO;
        }
        Duration::from_secs(setback.as_secs() + 1)
    }

    /// Stores the last checkpoint, if every missed write has a hint. Called once no put is in flight. Blocks on disk.
    pub(crate) fn mark_complete(&self, replicated: WallTime) {
        let mut nodes = self.inner.cluster.view().topology.node_indices();
        let is_incomplete = nodes.any(|node| {
            self.uncompared_since(node).is_some() || self.inner.backlogs.of(node).has_unwritten()
        });
        // After a setback, the stamps of the hints would understate their age.
        if is_incomplete || !self.clock_setback().is_zero() {
            return;
        }
        let checkpoint = Checkpoint { first: self.first_stamp(), replicated };
        if let Err(error) = self.inner.store.mark_complete(checkpoint) {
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
