//! Log segment rotation. Each memtable has one segment, created in advance so that replacing a full memtable is only a swap.
//!
//! 1. Maintenance creates a spare segment once the active memtable or segment is half full.
//! 2. [`Writer::seal`] takes the spare, or creates a segment if there is none, and starts a new memtable.
//!
//! Invariant: segments are created and taken under the `spare` lock, so their ids increase in order of use.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::engine::store::{Removal, Store};
use crate::engine::tree::Tree;
use crate::error::Error;
use crate::files::{FileKind, temporary};
use crate::memtable::Memtable;
use crate::mutants::{Mutant, seeded_bug};
use crate::options::Durability;
use crate::wal::{Log, Origin, Segment};

use super::Writer;

impl Writer {
    /// Prepares a segment once the active memtable is half full.
    pub(crate) fn prepare_spare(&self) -> Result<(), Error> {
        let options = &self.store.options;
        let is_near = self.store.tree.load().active.bytes() >= options.memtable_bytes_max / 2
            || self.log_bytes() >= options.wal_segment_bytes_max / 2;
        if is_near { self.ensure_spare() } else { Ok(()) }
    }

    /// Prepares a segment, so that the next seal does not hold writes while it creates one.
    pub(super) fn ensure_spare(&self) -> Result<(), Error> {
        let Some(mut spare) = self.spare.try_lock() else {
            return Ok(());
        };
        if spare.is_none() || seeded_bug(Mutant::SpareForgotten) {
            // Do without a spare if the disk is full or failing. The writer that needs the segment gets the error.
            match prepare_segment(&self.store) {
                Ok(segment) => *spare = Some(segment),
                Err(Error::Overloaded { .. } | Error::Disk { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Seals the active memtable, which makes it immutable and queues it for a flush, and starts a new one with a new log
    /// segment. Does nothing if it is empty.
    pub(super) fn seal(&self, log: &mut Log) -> Result<(), Error> {
        // Wait for pending memtable inserts. The caller holds the log lock, so no new ones can start.
        drop(self.lock_inserting()?);
        let active = Arc::clone(&self.store.tree.load().active);
        if active.is_empty() {
            return Ok(());
        }
        assert!(active.segment_id() == log.active().file_id(), "one segment per memtable");
        // Hold the lock until the next segment exists, so that maintenance cannot prepare a spare with a smaller id.
        let mut spare = self.spare.lock();
        let next = match spare.take() {
            Some(next) => next,
            None => prepare_segment(&self.store)?,
        };
        drop(spare);
        self.store.health.settle(log.roll(next))?;
        if self.store.options.durability == Durability::Fsync {
            // Sync now, so that the first record of the new segment marks the old segment as durable.
            self.log_sync.run(&log.plan_sync())?;
        }
        let sequence = log.active().sequence_last();
        self.log_bytes.store(log.active().bytes(), Ordering::Relaxed);
        assert!(active.sequence_last() == sequence, "nothing is between log and memtable");
        let fresh = Arc::new(Memtable::new(log.active().file_id(), sequence));
        self.store.tree.replace(|tree| {
            let mut sealed = vec![active];
            sealed.extend_from_slice(&tree.sealed);
            Tree { active: fresh, sealed, version: Arc::clone(&tree.version) }
        });
        Ok(())
    }

    /// Removes the log segment that was created in advance, for when the engine accepts no more writes.
    pub(super) fn discard_spare(&self) {
        if let Some(spare) = self.spare.lock().take() {
            let name = FileKind::Segment.name(spare.file_id());
            self.store.removals.extend([Removal::unread(name)]);
        }
    }
}

/// Creates an empty segment and publishes it under its final name.
fn prepare_segment(store: &Store) -> Result<Segment, Error> {
    let file_id = store.file_ids.mint();
    let published = Segment::draft(&*store.disk, file_id, Origin::Fresh, 0)
        .and_then(|draft| draft.publish(&*store.disk));
    if published.is_err() {
        // Best effort, so that drafts do not pile up on a full disk. The next open removes any that remain.
        let _ = store.disk.remove(&temporary(&FileKind::Segment.name(file_id)));
    }
    store.health.settle(published)
}
