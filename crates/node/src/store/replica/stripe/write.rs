//! Writes a batch of a stripe, and tells every waiter the outcome.
//!
//! Invariant: a minted record that the engine refused is kept until it is written, because peers may have it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::record::Record;
use atoll_protocol::token::Token;
use atoll_storage::Batch;
use bytes::Bytes;
use tokio::sync::oneshot;

use super::super::sizes::Stored;
use super::super::{ReplicaError, StoredKey, WriteOutcome};
use super::{Draft, Overlap, Stripe, Waiter, Write};
use crate::mutants::{Mutant, seeded_bug};

/// The shortest throttling delay that a stripe sleeps for. Shorter delays accumulate, because the timer ticks once a millisecond.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The maximum delay after one batch: a put behind a few batches still meets the default deadline of a second.
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl Stripe {
    pub(super) async fn write(&mut self, draft: Draft, overlap: Overlap) {
        if draft.waiters.is_empty() {
            return;
        }
        let mut tokens: Vec<Token> = draft.writes.keys().map(StoredKey::token).collect();
        let watched = self.inner.watchers.collect(draft.writes.keys());
        let dead_from = draft.dead_from();
        let sizes = stored_sizes(&draft.writes);
        let (mut batch, minted) = self.encode(draft.writes, &draft.minted);
        batch.set_purpose(draft.purpose.unwrap_or_default());
        draft.deleted.iter().for_each(|key| batch.note_deleted(key.bytes().clone()));
        let bytes = batch.encoded_len() as u64;
        let committer = self.committer.clone();
        let result = match self.inner.engine.try_write(batch) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(batch)) => {
                match self.mint_during(overlap, &tokens, committer.write(batch)).await {
                    Some(result) => result,
                    // The committer is gone. It outlives its stripes, so this happens only when the node is torn down.
                    None => return,
                }
            }
            Err(error) => Err(error),
        };
        self.inner.writes.add(bytes);
        if result.is_ok() {
            self.inner.sizes.note(sizes);
        }
        self.inner.watchers.wake(watched);
        self.pause += self.inner.engine.write_pause(bytes);
        if seeded_bug(Mutant::LeafMarkLost) {
            tokens = draft.minted.iter().map(StoredKey::token).collect();
        }
        tokens.into_iter().for_each(|token| self.inner.marks.mark(token));
        dead_from.into_iter().for_each(|(key, at)| self.inner.note_dead_from(&key, at));
        self.report_failure(&result);
        self.settle_mints(minted, &result);
        let (now, mut pauses) = (self.inner.env.mono(), Vec::new());
        for waiter in draft.waiters {
            // Waiters may have been cancelled; ignore send errors.
            match (waiter, &result) {
                (Waiter::Mint(minter, since), Ok(())) => {
                    self.inner.pacer.note_latency(now, now.since(since));
                    minter.settled(WriteOutcome::Durable);
                }
                (Waiter::Mint(minter, _), Err(_)) => minter.settled(WriteOutcome::Refused),
                (Waiter::Apply(applied, then), Ok(())) => then(Ok(applied)),
                (Waiter::Cut(partition, cut), Ok(())) => self.answer_cut(partition, cut),
                (Waiter::Purge(trimmed, purged), Ok(())) => drop(purged.send(trimmed)),
                (Waiter::Pause(paused), _) => pauses.push(paused),
                (Waiter::Retry(done), _) => drop(done.send(())),
                (Waiter::Cut(..) | Waiter::Purge(..), Err(_)) => {}
                (Waiter::Apply(_, then), Err(error)) => {
                    then(Err(ReplicaError::Storage(error.to_string())));
                }
            }
        }
        for paused in pauses {
            if !seeded_bug(Mutant::CachedRoundSurvivesIngest) {
                self.rounds.clear();
            }
            let (resume, resumed) = oneshot::channel();
            drop(paused.send(resume));
            _ = resumed.await;
        }
    }

    /// Applies backpressure while compaction is behind. Jobs queue up meanwhile, and are rejected when the queue is full.
    pub(super) async fn slow_down(&mut self) {
        if self.pause >= PAUSE_MIN {
            self.inner.env.sleep(std::mem::take(&mut self.pause).min(PAUSE_MAX)).await;
        }
    }

    /// Tracks whether the disk refuses writes, and logs any other failure.
    fn report_failure(&self, result: &Result<(), atoll_storage::Error>) {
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

    /// Builds the engine batch. Also returns the records that contain locally minted cells already sent to peers.
    fn encode(
        &mut self,
        writes: BTreeMap<StoredKey, Write>,
        minted: &BTreeSet<StoredKey>,
    ) -> (Batch, Vec<(StoredKey, Record)>) {
        let (mut batch, mut shipped) = (Batch::new(), Vec::new());
        let bytes = writes.iter().map(|(key, write)| key.as_bytes().len() + write.encoded_len());
        batch.reserve(writes.len(), bytes.sum());
        for (key, write) in writes {
            let is_whole = matches!(write, Write::Whole(_));
            let (Write::Whole(image) | Write::Operand(image)) = write else {
                batch.delete(key.as_bytes());
                continue;
            };
            self.inner.key_index.note(key.as_bytes());
            if image.record().is_serial() {
                self.rounds.on_write(&key, is_whole.then(|| image.record()));
            }
            // A get counts any stored serial record as a Paxos vote, so even one copied from another replica must be synced.
            if image.record().is_serial() && !seeded_bug(Mutant::VoteBeforeSync) {
                batch.require_sync();
            }
            if is_whole
                && seeded_bug(Mutant::DeleteDropsRecord)
                && image.record().cells().all(|(_, cell)| cell.body.is_deletion())
            {
                batch.delete(key.as_bytes());
            } else if is_whole {
                image.put_in(&mut batch, key.as_bytes());
            } else {
                image.merge_in(&mut batch, key.as_bytes());
            }
            // Report only writes that include the locally minted cells. A peer's record written without a read does not.
            if minted.contains(&key) || (is_whole && self.unwritten.contains_key(&key)) {
                shipped.push((key, image.into_record()));
            }
        }
        (batch, shipped)
    }

    /// Adds the records to `unwritten` if the write failed, and removes them if it succeeded.
    fn settle_mints<E>(&mut self, minted: Vec<(StoredKey, Record)>, written: &Result<(), E>) {
        let before = self.unwritten.len();
        for (key, record) in minted {
            if written.is_ok() {
                self.unwritten.remove(&key);
            } else if !seeded_bug(Mutant::RefusedMintForgotten) {
                match self.unwritten.get_mut(&key) {
                    Some(refused) => refused.join(&record),
                    None => drop(self.unwritten.insert(key, record)),
                }
            }
        }
        let counter = &self.inner.unwritten;
        counter.fetch_add(self.unwritten.len(), Ordering::Relaxed);
        counter.fetch_sub(before, Ordering::Relaxed);
    }
}

fn stored_sizes(writes: &BTreeMap<StoredKey, Write>) -> Vec<(Bytes, Stored)> {
    let stored = |write: &Write| match write {
        Write::Whole(_) => Stored::Record(write.encoded_len()),
        Write::Operand(_) => Stored::Operand(write.encoded_len()),
        Write::Purge => Stored::Nothing,
    };
    writes.iter().map(|(key, write)| (key.bytes().clone(), stored(write))).collect()
}
