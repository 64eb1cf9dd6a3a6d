//! Handles a full disk: one that has run out of space, quota, inodes or file descriptors.
//!
//! 1. The first write that fails for such a reason sets the condition. Later failures are cheap and are not logged.
//! 2. `atoll status` shows it, and this node hands puts to other replicas (`request/service`).
//! 3. Deletions are still accepted (`stripe/space.rs`). Records that were minted and refused are retried once a second in the
//!    space that is kept for them.
//! 4. Once a second an ordinary write is tried. The condition ends when one succeeds.
//!
//! A write can also fail for other reasons, such as the failure of a compaction that it waited for. Its minted records are also
//! retried once a second. Until they are written, their stripe neither hands over a partition nor purges. While such failures last,
//! the node reports `writes-fail`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::report::ConditionKind;
use atoll_storage::{Batch, Engine, Error, Limit};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::{BINDING, Replica, stripe};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::telemetry::conditions::Conditions;

/// The interval between attempts to write again after a failure, such as a full disk.
const TRY_EVERY: Duration = Duration::from_secs(1);

/// Writes that have failed in this many consecutive seconds are reported.
const FAILED_SECONDS_MIN: u32 = 3;

/// A key that is never stored.
const PROBE: &[u8] = &[0, 0];

/// Whether the disk refuses writes, and why.
#[derive(Debug, Default)]
pub(super) struct Refusal {
    /// Whether the disk is full. Every write reads this flag.
    is_refusing: AtomicBool,
    reason: Mutex<String>,
    /// The last failure for another reason, until it is looked at.
    failure: Mutex<Option<String>>,
    /// Notified when the disk becomes full, and when a write fails for another reason.
    failed: Notify,
}

impl Refusal {
    /// Records the result of a write. Returns true if it failed because the disk is full.
    pub(super) fn note(&self, result: &Result<(), Error>) -> bool {
        match result {
            Err(error) if is_exhausted(error) => {
                if !self.is_refusing.swap(true, Ordering::Relaxed) {
                    *self.reason.lock() = error.to_string();
                    self.failed.notify_one();
                }
                true
            }
            Err(error) if !seeded_bug(Mutant::FailedMintNotRetried) => {
                if is_storage_failure(error) {
                    *self.failure.lock() = Some(error.to_string());
                }
                self.failed.notify_one();
                false
            }
            _ => false,
        }
    }

    pub(super) fn is_refusing(&self) -> bool {
        self.is_refusing.load(Ordering::Relaxed)
    }
}

/// Whether a write failed because a resource is temporarily exhausted.
pub(super) fn is_exhausted(error: &Error) -> bool {
    matches!(error, Error::Overloaded { what: Limit::DiskFreeBytes | Limit::OpenFiles, .. })
}

/// Whether a write failed because of the stored data or the disk, and not because of its own size or the load.
fn is_storage_failure(error: &Error) -> bool {
    matches!(error, Error::Disk { .. } | Error::Corrupt { .. } | Error::Merge { .. })
}

impl Replica {
    /// Whether the disk rejects writes, in which case another replica should coordinate puts.
    pub fn is_refusing(&self) -> bool {
        self.inner.refusal.is_refusing()
    }

    /// Simulates a full disk for tests: the replica reports that it refuses writes, although they still succeed.
    #[cfg(test)]
    pub(crate) fn set_refusing(&self) {
        self.inner.refusal.is_refusing.store(true, Ordering::Relaxed);
    }

    /// Retries failed writes, and raises a condition while the disk is full or writes keep failing. Never returns.
    pub async fn watch_disk(self, env: Env, conditions: Conditions) {
        loop {
            self.inner.refusal.failed.notified().await;
            if self.is_refusing() {
                self.wait_for_room(&env, &conditions).await;
            } else {
                self.wait_for_success(&env, &conditions).await;
            }
            self.write_refused().await;
        }
    }

    /// Waits for a second in which no write has failed, and raises `writes-fail` if that takes long. An idle node probes the disk.
    async fn wait_for_success(&self, env: &Env, conditions: &Conditions) {
        let refusal = &self.inner.refusal;
        let mut failure = refusal.failure.lock().take();
        env.sleep(TRY_EVERY).await;
        for seconds in 1.. {
            if failure.is_none() || self.is_refusing() {
                break;
            }
            self.write_refused().await;
            failure = refusal.failure.lock().take();
            if failure.is_none() {
                let engine = self.inner.engine.clone();
                let probed = env.blocking(move || try_to_write(&engine)).await;
                failure = probed.err().filter(is_storage_failure).map(|error| error.to_string());
            }
            let Some(cause) = &failure else { break };
            if seconds >= FAILED_SECONDS_MIN {
                let detail = format!(
                    "writes keep failing; check the disk, and replace it if this lasts: {cause}"
                );
                conditions.raise(ConditionKind::WritesFail, "", detail);
            }
            env.sleep(TRY_EVERY).await;
        }
        conditions.clear(ConditionKind::WritesFail, "");
    }

    /// Raises the disk-full condition, and clears it once a write succeeds.
    async fn wait_for_room(&self, env: &Env, conditions: &Conditions) {
        let refusal = &self.inner.refusal;
        let detail = format!(
            "the data directory takes no writes but deletes: {}, or run `atoll delete --prefix PREFIX --yes`, or \
             `atoll keyspace drop NAME` and `atoll keyspace erase NAME`",
            refusal.reason.lock()
        );
        conditions.raise(ConditionKind::DiskFull, "", detail);
        loop {
            if self.has_unwritten() {
                self.write_refused().await;
            }
            env.sleep(TRY_EVERY).await;
            let engine = self.inner.engine.clone();
            if env.blocking(move || try_to_write(&engine)).await.is_ok() {
                break;
            }
        }
        refusal.is_refusing.store(false, Ordering::Relaxed);
        conditions.clear(ConditionKind::DiskFull, "");
    }

    /// Asks every stripe to retry the minted records that the engine rejected.
    pub(super) async fn write_refused(&self) {
        let left = || self.inner.unwritten.load(Ordering::Relaxed);
        for stripe in self.stripes.iter() {
            loop {
                let before = left();
                let (done, written) = oneshot::channel();
                if stripe.send(stripe::Job::Retry { done }).await.is_err() {
                    break;
                }
                let _ = written.await;
                // The rejected records may need several batches. Stop when none are left or the write has failed again.
                if left() >= before {
                    break;
                }
            }
        }
    }
}

/// Probes the disk with a small no-op write.
fn try_to_write(engine: &Engine) -> Result<(), Error> {
    let mut batch = Batch::new();
    match engine.get(BINDING) {
        Ok(value) => batch.put(BINDING, &value.unwrap_or_default()),
        // A failed read says nothing about writes.
        Err(_) => batch.delete(PROBE),
    }
    engine.write(batch)
}
