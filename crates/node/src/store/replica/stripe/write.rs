//! Writes a batch of a stripe, and tells every waiter the outcome.
//!
//! Invariant: a minted record that the engine refused is kept until it is written, because peers may have it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_storage::{Batch, Error};
use tokio::sync::oneshot;

use super::super::answers::Answers;
use super::super::sizes::Stored;
use super::super::{ReplicaError, StoredKey, WriteOutcome};
use super::{Draft, Overlap, Pending, Resume, Stripe, Waiter, Write};
use crate::mutants::{Mutant, seeded_bug};

/// The shortest throttling delay that a stripe sleeps for. Shorter delays accumulate, because the timer ticks once a millisecond.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The longest throttling delay after one batch. A put that waits for a few batches still meets the default deadline of a second.
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl Stripe {
    /// Writes `draft`, and leaves it empty.
    pub(super) async fn write(&mut self, draft: &mut Draft, overlap: Overlap) {
        if draft.waiters.is_empty() {
            return draft.clear();
        }
        let batch: Batch = self.encode(draft);
        let bytes = batch.encoded_len() as u64;
        let result = match self.inner.engine.try_write(batch) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(batch)) => {
                let committer = self.committer.clone();
                match self.mint_during(overlap, draft, committer.write(batch)).await {
                    Some(result) => result,
                    // The committer is gone. It outlives its stripes, so this happens only when the node is torn down.
                    None => return draft.clear(),
                }
            }
            Err(error) => Err(error),
        };
        self.inner.writes.add(bytes);
        if result.is_ok() {
            self.inner.sizes.note(draft.writes().map(stored_size));
        } else {
            self.versions.clear();
        }
        self.pause += self.inner.engine.write_pause(bytes);
        self.pause += self.inner.index_signals.note_written(draft.writes().map(written_size));
        self.mark_written(draft);
        self.report_failure(&result);
        self.settle_mints(draft, &result);
        let pauses = self.answer(&mut draft.waiters, &result);
        draft.clear();
        for paused in pauses {
            if !seeded_bug(Mutant::CachedRoundSurvivesIngest) {
                self.versions.clear();
            }
            let (resume, resumed) = oneshot::channel();
            drop(paused.send(resume));
            _ = resumed.await;
        }
    }

    /// Reports the keys of a batch to change feeds, anti-entropy, the purge and the indexes.
    fn mark_written(&self, draft: &Draft) {
        self.inner.watchers.wake(draft.writes().map(|pending| &pending.key));
        for Pending { key, write, is_minted } in draft.writes() {
            if *is_minted || !seeded_bug(Mutant::LeafMarkLost) {
                self.inner.marks.mark(key.token());
            }
            if let Some(at) = write.image().and_then(|image| image.dead_from) {
                self.inner.note_dead_from(key, at);
            }
            if matches!(write, Write::Purge) {
                self.inner.index_signals.note_removed(key);
            }
        }
    }

    /// Tells the waiters the outcome of their batch. Returns those that want the stripe to pause.
    fn answer(
        &self,
        waiters: &mut Vec<Waiter>,
        result: &Result<(), Error>,
    ) -> Vec<oneshot::Sender<Resume>> {
        let (now, mut pauses) = (self.inner.env.mono(), Vec::new());
        let mut answers = Answers::new(&self.inner, now, waiters.len());
        let result = result.as_ref().map_err(|error| ReplicaError::Storage(error.to_string()));
        for waiter in waiters.drain(..) {
            // Waiters may have been cancelled; ignore send errors.
            match (waiter, result.clone()) {
                (Waiter::Mint(minter, since), Ok(())) => {
                    self.inner.pacer.note_latency(now, now.since(since));
                    minter.settled(WriteOutcome::Durable);
                }
                (Waiter::Mint(minter, _), Err(_)) => minter.settled(WriteOutcome::Refused),
                (Waiter::Offers(batch, members, since), Ok(())) => {
                    self.inner.pacer.note_latency(now, now.since(since));
                    batch.settled(members, WriteOutcome::Durable);
                }
                (Waiter::Offers(batch, members, _), Err(_)) => {
                    batch.settled(members, WriteOutcome::Refused)
                }
                (Waiter::Apply(applied, then), result) => {
                    answers.add(then, result.and(Ok(applied)))
                }
                (Waiter::Vote(ballot, then), result) => answers.add(then, result.and(Ok(ballot))),
                (Waiter::Cut(partition, cut), Ok(())) => self.answer_cut(partition, cut),
                (Waiter::Purge(trimmed, purged), Ok(())) => drop(purged.send(trimmed)),
                (Waiter::Pause(paused), _) => pauses.push(paused),
                (Waiter::Retry(done), _) => drop(done.send(())),
                (Waiter::Cut(..) | Waiter::Purge(..), Err(_)) => {}
            }
        }
        answers.send();
        pauses
    }

    /// Applies backpressure while compaction or the indexes are behind. Jobs queue up meanwhile, and are rejected when the queue is full.
    pub(super) async fn slow_down(&mut self) {
        if self.pause >= PAUSE_MIN {
            self.inner.env.sleep(std::mem::take(&mut self.pause).min(PAUSE_MAX)).await;
        }
    }

    /// Tracks whether the disk refuses writes, and logs any other failure.
    fn report_failure(&self, result: &Result<(), Error>) {
        if !self.inner.refusal.note(result)
            && let Err(error) = result
        {
            tracing::error!(%error, "write failed");
            if error.may_have_applied() {
                // The engine is poisoned: what reached the disk is unknown until it is opened again.
                self.inner.env.exit(&format!("storage failed: {error}"));
            }
        }
    }

    /// Builds the engine batch, and updates the version cache and the key index.
    fn encode(&mut self, draft: &Draft) -> Batch {
        let mut batch = Batch::new();
        let bytes = draft.writes().map(|Pending { key, write, .. }| {
            let whole = write.image().filter(|image| image.base.is_none());
            key.as_bytes().len() + whole.map_or(0, |image| image.encoded_len)
        });
        batch.reserve(bytes.len(), bytes.sum());
        batch.set_purpose(draft.purpose.unwrap_or_default());
        draft.deleted.iter().for_each(|key| batch.note_deleted(key.bytes().clone()));
        for Pending { key, write, .. } in draft.writes() {
            let was_cached = self.note_version(key, write);
            let Some(image) = write.image() else {
                batch.delete(key.as_bytes());
                continue;
            };
            // A key in the version cache was already added to the key index by its earlier write.
            if !was_cached {
                self.inner.key_index.note(key.as_bytes());
            }
            // A get counts any stored serial record as a Paxos vote, so even one copied from another replica must be synced.
            if image.is_serial && !seeded_bug(Mutant::VoteBeforeSync) {
                batch.require_sync();
            }
            if matches!(write, Write::Operand(_)) {
                image.add_to(&mut batch, key.as_bytes(), Batch::merge);
            } else if seeded_bug(Mutant::DeleteDropsRecord)
                && image.to_record().cells().all(|(_, cell)| cell.body.is_deletion())
            {
                batch.delete(key.as_bytes());
            } else {
                image.add_to(&mut batch, key.as_bytes(), Batch::put);
            }
        }
        batch
    }

    /// Adds the records with locally minted cells to `unwritten` if the write failed, and removes them if it succeeded.
    fn settle_mints(&mut self, draft: &Draft, written: &Result<(), Error>) {
        let before = self.unwritten.len();
        if before == 0 && written.is_ok() {
            return;
        }
        for Pending { key, write, is_minted } in draft.writes() {
            // A whole record includes the unwritten cells. A peer's record that is written without a read does not.
            let has_own_cells = *is_minted
                || (matches!(write, Write::Whole(_)) && self.unwritten.contains_key(key));
            let Some(image) = write.image().filter(|_| has_own_cells) else { continue };
            if written.is_ok() {
                self.unwritten.remove(key);
            } else if !seeded_bug(Mutant::RefusedMintForgotten) {
                match self.unwritten.get_mut(key) {
                    Some(refused) => refused.join(&image.to_record()),
                    None => drop(self.unwritten.insert(key.clone(), image.to_record())),
                }
            }
        }
        let counter = &self.inner.unwritten;
        counter.fetch_add(self.unwritten.len(), Ordering::Release);
        counter.fetch_sub(before, Ordering::Release);
    }
}

fn stored_size(Pending { key, write, .. }: &Pending) -> (&[u8], Stored) {
    let stored: Stored = match write {
        Write::Whole(image) => Stored::Record(image.encoded_len, image.live_until),
        Write::Operand(image) => Stored::Operand(image.encoded_len, image.live_until),
        Write::Purge => Stored::Nothing,
    };
    (key.as_bytes(), stored)
}

fn written_size(Pending { key, write, .. }: &Pending) -> (&StoredKey, usize) {
    match write {
        Write::Whole(image) | Write::Operand(image) => (key, image.encoded_len),
        Write::Purge => (key, 0),
    }
}
