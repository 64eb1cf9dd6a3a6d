//! [`LogSync`]: makes segments of the log durable, one plan at a time.
//!
//! Called concurrently by writers, maintenance and flushes.
//!
//! Invariants
//! - A segment whose sync failed is never synced again: the kernel may have marked the lost pages clean.
//! - Segments are synced oldest first.
//!
//! Source: Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::Error;
use crate::mutants::{Mutant, seeded_bug};
use crate::wal::{Durable, SyncStep};

use super::store::Store;

/// Syncs the log.
pub(super) struct LogSync {
    /// Held while a sync plan is executed.
    running: Mutex<()>,
    durable: Arc<Durable>,
    store: Arc<Store>,
}

impl LogSync {
    /// Creates the syncer for the log that `durable` tracks.
    pub(super) fn new(durable: Arc<Durable>, store: Arc<Store>) -> LogSync {
        LogSync { running: Mutex::new(()), durable, store }
    }

    /// Runs the syncs in `plan`, skipping those that another thread has completed in the meantime.
    ///
    /// # Errors
    /// [`Error::Poisoned`] if a sync fails, now or ever before.
    pub(super) fn run(&self, plan: &[SyncStep]) -> Result<(), Error> {
        let _running = self.running.lock();
        for step in plan {
            self.store.health.check_readable()?;
            if self.durable.covers(step) {
                continue;
            }
            let mut synced = step.run();
            if synced.is_err() && seeded_bug(Mutant::FsyncRetried) {
                synced = step.run();
            }
            self.store.health.settle(synced.map_err(Error::from))?;
            self.durable.confirm(step);
            self.store.counters.fsyncs.add(1);
        }
        Ok(())
    }

    /// Makes sealed segment `segment_id` and those before it durable.
    pub(super) fn sync_sealed(&self, segment_id: u64) -> Result<(), Error> {
        self.run(&self.durable.plan_sealed(segment_id))
    }

    /// Returns how many bytes of the active log segment are not synced yet, given its current length in `bytes`.
    pub(super) fn unsynced_bytes(&self, bytes: u64) -> u64 {
        self.durable.unsynced_bytes(bytes)
    }
}
