//! Mints during the previous batch's sync, so that a put reaches the other replicas without waiting for the local disk.
//!
//! Such mints begin the next batch. All other jobs wait, and so do mints of keys that are being written.
//!
//! Invariants
//! - No key is in both batches: a mint must see what is being written, and the engine shows it only after the sync.
//! - Nothing is minted while a batch with a cut (a purge round's counter snapshot) is written, because the cut reports the last
//!   counter as durable.
//! - Nothing is minted while a batch with a pause is written, because records change during the pause.

#[cfg(test)]
mod tests;

use super::super::StoredKey;
use super::{BATCH_BYTES_MAX, BATCH_JOBS_MAX, Draft, Job, Stripe, Waiter};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::tasks::yield_to_ready;

/// Which keys may be minted while a batch is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Overlap {
    Nothing,
    /// Keys whose tokens are not in the batch.
    OtherTokens,
}

impl Overlap {
    /// Determines which keys may be minted while the batch `draft` is being written.
    pub(super) fn beside(draft: &Draft) -> Self {
        let is_barrier =
            draft.waiters.iter().any(|waiter| matches!(waiter, Waiter::Cut(..) | Waiter::Pause(_)));
        if is_barrier { Self::Nothing } else { Self::OtherTokens }
    }
}

impl Stripe {
    /// Waits for `write`, and meanwhile dequeues up to one batch of jobs. `written` is the batch that is being written; puts
    /// to other tokens are minted right away if `overlap` allows it.
    pub(super) async fn mint_during<T>(
        &mut self,
        overlap: Overlap,
        written: &mut Draft,
        write: impl Future<Output = T>,
    ) -> T {
        if overlap == Overlap::Nothing {
            return write.await;
        }
        let mut next = std::mem::take(&mut self.next);
        tokio::pin!(write);
        let outcome = loop {
            let has_room = next.waiters.len() + self.taken.len() < BATCH_JOBS_MAX
                && next.bytes <= BATCH_BYTES_MAX;
            let job = tokio::select! {
                biased;
                outcome = &mut write => break outcome,
                Some(job) = self.jobs.recv(), if has_room => job,
            };
            if matches!(job, Job::Offers { .. }) {
                // The proposals that are ready to run join its batch meanwhile.
                yield_to_ready().await;
            }
            let is_free = |key: &StoredKey| {
                !written.has_token(key.token()) || seeded_bug(Mutant::MintedBesideOwnWrite)
            };
            let waits = match job {
                Job::Mint { ref key, .. } if is_free(key) => self.begin(&mut next, job),
                Job::Offers { partition, job } => {
                    let left = self.begin_offers(&mut next, job, &is_free);
                    left.map(|job| Job::Offers { partition, job })
                }
                job => Some(job),
            };
            self.taken.extend(waits);
        };
        self.next = next;
        outcome
    }
}
