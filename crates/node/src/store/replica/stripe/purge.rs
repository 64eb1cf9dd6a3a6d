//! Purging in a stripe: reports the last minted counters, removes deleted or expired records and strips purged writes from
//! incoming records (`protocol::purge`).
//!
//! Invariant: only its stripe deletes a record, and it has read the record in the same batch, so that no write can come between.

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::purge::{PurgeFrontier, Trimmed};
use atoll_protocol::record::Record;
use atoll_protocol::token::Partition;
use atoll_storage::Purpose;
use tokio::sync::oneshot;

use super::super::{ReplicaError, StoredKey};
use super::{Applied, Draft, Forget, Image, Stripe, Waiter, Write};

impl Stripe {
    /// Registers a cut (a request for the partition's last minted counter), which is answered once this batch is written.
    pub(super) fn cut(
        &mut self,
        draft: &mut Draft,
        partition: Partition,
        cut: oneshot::Sender<u64>,
    ) {
        self.cuts.insert(partition, self.inner.env.wall());
        draft.waiters.push(Waiter::Cut(partition, cut));
    }

    /// Replies to a `Job::Cut` with the partition's last minted counter. Called after the job's batch was written.
    pub(super) fn answer_cut(&self, partition: Partition, cut: oneshot::Sender<u64>) {
        // The reply promises that all minted records are on disk. If some are not, drop the sender, so that the request fails.
        if self.unwritten.is_empty() {
            let minted = self.inner.current.read().minted_in(partition).unwrap_or(0);
            let _ = cut.send(minted);
        }
    }

    /// Removes the selected cells from the record of `key`, if `frontier` covers them.
    pub(super) fn purge(
        &self,
        draft: &mut Draft,
        key: StoredKey,
        frontier: &PurgeFrontier,
        what: &Forget,
    ) -> Result<Trimmed, ReplicaError> {
        let record = match draft.get(&key) {
            Some(Write::Purge) => None,
            Some(Write::Whole(image) | Write::Operand(image)) => {
                Some(self.current(draft, &key, image.conflict)?)
            }
            None => self.stored(&key)?,
        };
        // Skip records whose write failed, which peers may hold although this disk does not. Also skip records that are too large
        // to rewrite whole, until a client has merged their siblings.
        let is_written = !self.unwritten.contains_key(&key);
        let fits = |record: &Record| record.encoded_len() <= PAYLOAD_BYTES_MAX;
        let mut trimmed = Trimmed::Nothing;
        if let Some(mut record) = record.filter(|record| is_written && fits(record)) {
            trimmed = match what {
                Forget::Dead => frontier.trim(&mut record, None),
                Forget::DeadOf(dots) => frontier.trim(&mut record, Some(dots)),
                Forget::Refused(dots) => frontier.discard(&mut record, dots),
            };
            let write: Write = match trimmed {
                Trimmed::Nothing => return Ok(trimmed),
                Trimmed::Some => Write::Whole(Image::of(record)),
                Trimmed::All => Write::Purge,
            };
            draft.note(&key, Purpose::Delete);
            draft.add(key, write);
        }
        Ok(trimmed)
    }

    /// Drops from `incoming` the writes that this replica has seen superseded.
    pub(super) fn strip(
        &self,
        draft: &Draft,
        key: &StoredKey,
        incoming: &mut Record,
    ) -> Result<Applied, ReplicaError> {
        let Some(frontier) = self.inner.frontiers.covering(key, self.inner.partitions) else {
            return Ok(Applied::Joined);
        };
        if !frontier.concerns(incoming) {
            return Ok(Applied::Joined);
        }
        let own = match self.current(draft, key, incoming.conflict()) {
            Ok(own) => own,
            // Accept the whole record: it repairs the damaged local one, and the other replicas hold no superseded writes.
            Err(ReplicaError::Damaged(_)) => return Ok(Applied::Joined),
            Err(error) => return Err(error),
        };
        let stale = frontier.strip(incoming, &own);
        Ok(if stale.is_empty() { Applied::Joined } else { Applied::Stripped(stale) })
    }
}
