//! Which writes a stripe still takes on a full disk: those that lead to free space.
//!
//! 1. Every job has a [`Purpose`], and a batch has the lowest of its jobs'.
//! 2. While the disk refuses writes, a job that it has no space for is refused before it joins a batch. Deletions then do not
//!    fail with the puts beside them, and no further records are minted that cannot be written.
//!
//! Invariant: a purpose decides only whether a write is attempted, never what is written.

use atoll_protocol::record::{CellBody, Record};
use atoll_protocol::version::Timestamp;
use atoll_storage::Purpose;
use tokio::sync::oneshot;

use super::super::StoredKey;
use super::{BATCH_BYTES_MAX, Draft, Image, Stripe, Waiter, Write};

/// The error for a job that the disk has no space for.
pub(super) const DISK_FULL: &str = "the disk is full: only deletes are accepted";

impl Stripe {
    /// Whether the disk has space for a write with the priority `purpose`.
    pub(super) fn admits(&self, purpose: Purpose) -> bool {
        !self.inner.refusal.is_refusing() || self.inner.engine.has_space_for(purpose)
    }

    /// Retries the records that the engine has refused. They block every purge, so they may use the disk space reserved for
    /// deletions.
    pub(super) fn write_again(&self, draft: &mut Draft, done: oneshot::Sender<()>) {
        for (key, refused) in &self.unwritten {
            if draft.bytes > BATCH_BYTES_MAX {
                break; // The next retry writes the rest.
            }
            draft.add_minted(key.clone(), Write::Operand(Image::of(refused.clone())));
            draft.limit_purpose(Purpose::Tombstone);
        }
        draft.waiters.push(Waiter::Retry(done));
    }

    /// The priority for disk space of `record`, which came from another node.
    pub(super) fn purpose_of(&self, key: &StoredKey, record: &Record) -> Purpose {
        let newest = record.cells().map(|(_, cell)| cell).max_by_key(|cell| cell.timestamp);
        let Some(newest) = newest else {
            // A serial record without cells is a Paxos promise. A delete may need one first, so it is allowed on a full disk.
            return if record.is_serial() { Purpose::Tombstone } else { Purpose::Store };
        };
        if newest.body.is_deletion() {
            return Purpose::Tombstone;
        }
        // Writes from before the start of a purge round get priority, because the round cannot end until this replica has them.
        let cut = self.cuts.get(&key.partition(self.inner.partitions));
        match cut {
            Some(cut) if newest.timestamp <= Timestamp(cut.as_micros()) => Purpose::CatchUp,
            _ => Purpose::Store,
        }
    }
}

/// The priority for disk space of a put with `body`. Deletions are still accepted on a nearly full disk.
pub(super) fn purpose_of_put(body: &CellBody) -> Purpose {
    if body.is_deletion() { Purpose::Tombstone } else { Purpose::Store }
}
