//! The queues in front of the disk: refuses a request that would wait in them beyond its deadline.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use atoll_protocol::admission::fits_queue;
use atoll_protocol::time::MonoTime;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::runtime::env::Env;

/// The maximum number of concurrent disk reads. A disk serves a few dozen in parallel, and the limit keeps a stalled disk from
/// taking all threads away from log writes and syncs.
const DISK_READS_MAX: usize = 64;

/// The maximum number of reads that wait for the disk, at about 1 KiB each.
const WAITING_READS_MAX: usize = 8_192;

/// From this time per write batch, a few additional syncs would hold requests for much of their timeout.
const SLOW_ROUND: Duration = Duration::from_millis(50);

/// Estimates how long one round of a queue (a disk read or a write batch) takes. The estimate is the shorter of the last two
/// rounds, so that a single stall does not cause requests to be refused.
#[derive(Default)]
pub(super) struct RoundTime {
    last_nanos: AtomicU64,
    nanos: AtomicU64,
}

/// The reads that use or wait for the disk.
pub(super) struct DiskReads {
    permits: Arc<Semaphore>,
    waiting: AtomicUsize,
    /// When a read last got a permit, in nanoseconds. This reveals a hung disk, on which no read completes to update `round`.
    last_turn: AtomicU64,
    pub(super) round: RoundTime,
}

/// Counts a waiting read until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl RoundTime {
    pub(super) fn record(&self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.nanos.store(self.last_nanos.swap(nanos, Relaxed).min(nanos), Relaxed);
    }

    pub(super) fn is_slow(&self) -> bool {
        self.get() >= SLOW_ROUND
    }

    pub(super) fn get(&self) -> Duration {
        Duration::from_nanos(self.nanos.load(Relaxed))
    }
}

impl DiskReads {
    pub(super) fn new() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(DISK_READS_MAX)),
            waiting: AtomicUsize::new(0),
            last_turn: AtomicU64::new(0),
            round: RoundTime::default(),
        }
    }

    /// Waits for a turn at the disk. Returns `None` if the read has expired, or would expire in the queue.
    pub(super) async fn enter(
        &self,
        env: &Env,
        deadline: MonoTime,
    ) -> Option<OwnedSemaphorePermit> {
        let now = env.mono();
        if now >= deadline {
            return None;
        }
        if let Ok(permit) = self.permits.clone().try_acquire_owned() {
            self.last_turn.store(now.as_nanos(), Relaxed);
            return Some(permit);
        }
        let (queued, _waiting) = (self.waiting.fetch_add(1, Relaxed), Waiting(&self.waiting));
        let stalled: Duration = now.since(MonoTime::from_nanos(self.last_turn.load(Relaxed)));
        let (round, left) = (self.round.get().max(stalled), deadline.since(now));
        if queued >= WAITING_READS_MAX || !fits_queue(queued, DISK_READS_MAX, round, left) {
            return None;
        }
        let latest_start = now.after(left.saturating_sub(round));
        let permit = env.until(latest_start, self.permits.clone().acquire_owned()).await?;
        self.last_turn.store(env.mono().as_nanos(), Relaxed);
        permit.ok()
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::runtime::env::RealEnv;

    #[tokio::test]
    async fn a_read_waits_for_the_disk_only_if_it_can_meet_its_deadline() {
        let (env, reads) = (RealEnv::create(), DiskReads::new());
        let enter = |hours: u64| {
            Box::pin(reads.enter(&env, env.mono().after(Duration::from_secs(hours * 3_600))))
        };
        assert!(enter(0).await.is_none());
        let mut running = Vec::new();
        for _ in 0..DISK_READS_MAX {
            running.push(enter(1).await.unwrap());
            reads.round.record(Duration::from_secs(3_600));
        }
        let mut waiting: Vec<_> = (0..=DISK_READS_MAX).map(|_| enter(9)).collect();
        assert!(
            waiting
                .iter_mut()
                .all(|read| tokio::task::unconstrained(read).now_or_never().is_none())
        );
        assert!(enter(2).await.is_none());
        running.pop();
        assert!(waiting.remove(0).await.is_some());
        drop(waiting);
        assert_eq!(reads.waiting.load(Relaxed), 0);
    }
}
