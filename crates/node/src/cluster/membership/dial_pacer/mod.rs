//! Paces the connection attempts of a large cluster, so that all its nodes can start at once on busy machines.
//!
//! An attempt needs a slot. It keeps the slot until it ends, or for about as long as a handshake takes on this machine: a peer
//! that takes longer is distant or dead, and waiting for it costs no CPU time.
//!
//! Invariants
//! - Retries take at most half of the slots, so dead peers do not keep new ones waiting.
//! - All peers are tried within [`TURNS`] slot times, because a starting node serves reads only then.

#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;

/// The number of peers per dial slot (concurrent connection attempt). There are at least [`SLOTS_MIN`] slots.
const TURNS: usize = 16;
/// The minimum number of concurrent connection attempts. Retries may use half of them, which leaves two for first attempts.
const SLOTS_MIN: usize = 4;

/// The size of the semaphore for dial slots. A slot takes an equal share of it, so the number of slots can change without
/// resizing.
const PERMITS: usize = 1 << 16;

/// How long an unfinished connection attempt keeps its slot on an idle machine.
const SLOT_TIME_MIN: Duration = Duration::from_millis(25);
/// The longest time that an unfinished connection attempt keeps its slot, however busy the machine is.
const SLOT_TIME_MAX: Duration = Duration::from_secs(1);

/// The number of task wake-ups in a handshake, on both sides. Multiplied by a timer's lateness, it estimates the handshake's
/// time.
const HANDSHAKE_WAKEUPS: u32 = 8;

/// How long the duration of a slow handshake is remembered. Meanwhile, connection attempts may keep their slots for that
/// duration.
const REMEMBERED_FOR: Duration = Duration::from_secs(2);

/// The backoff grows by a second for this many unreachable peers, up to [`BACKOFF_SECONDS_MAX`].
const PEERS_PER_BACKOFF_SECOND: usize = 8;
/// The longest backoff, which is reached with 64 unreachable peers.
const BACKOFF_SECONDS_MAX: usize = 8;

/// Whether the previous attempt to reach a peer has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    First,
    Retry,
}

/// The state that the dial tasks of a node share.
pub(super) struct DialPacer {
    env: Env,
    peers: AtomicUsize,
    unreachable: AtomicUsize,
    slots: Semaphore,
    retries: Semaphore,
    /// The longest recent handshake, and when it was noted.
    slowest: Mutex<(Duration, MonoTime)>,
    /// Notified when an unreachable peer connects, which may be the end of a partition.
    pub(super) recovered: Notify,
}

/// Counts a peer as unreachable until this guard is dropped.
pub(super) struct Unreachable<'a>(&'a DialPacer);

impl DialPacer {
    pub(super) fn new(env: Env) -> Self {
        Self {
            env,
            peers: AtomicUsize::new(0),
            unreachable: AtomicUsize::new(0),
            slots: Semaphore::new(PERMITS),
            retries: Semaphore::new(PERMITS / 2),
            slowest: Mutex::default(),
            recovered: Notify::new(),
        }
    }

    pub(super) fn set_peers(&self, peers: usize) {
        self.peers.store(peers, Ordering::Relaxed);
    }

    /// Whether the cluster is large.
    pub(super) fn is_active(&self) -> bool {
        self.peers.load(Ordering::Relaxed) >= self.env.thresholds().small_nodes_max
    }

    /// Starts `dial` once a slot is free, and runs it to its end.
    pub(super) async fn run(&self, attempt: Attempt, dial: impl Future<Output = ()>) {
        let slot = self.slot(attempt).await;
        let began = self.env.mono();
        let mut dial = pin!(dial);
        while self.env.mono().since(began) < self.slot_time() {
            let until = began.after(self.slot_time()).max(self.env.mono());
            if self.env.until(until, &mut dial).await.is_some() {
                return;
            }
            self.note_handshake(self.env.mono().since(until) * HANDSHAKE_WAKEUPS);
        }
        drop(slot);
        dial.await;
    }

    /// Records the time that a handshake takes without network delay.
    pub(super) fn note_handshake(&self, took: Duration) {
        if took >= self.slot_time() {
            *self.slowest.lock() = (took.min(SLOT_TIME_MAX), self.env.mono());
        }
    }

    pub(super) fn count_unreachable(&self) -> Unreachable<'_> {
        self.unreachable.fetch_add(1, Ordering::Relaxed);
        Unreachable(self)
    }

    /// The maximum extra pause between connection attempts. It is long only if many peers are connected, because they dial the
    /// unreachable nodes too. A node with few connections must retry within seconds, to reach a reinstalled founder in time or to
    /// notice the end of its own isolation.
    pub(super) fn backoff_max(&self) -> Duration {
        let unreachable = self.unreachable.load(Ordering::Relaxed);
        let connected = self.peers.load(Ordering::Relaxed).saturating_sub(unreachable);
        let seconds = unreachable.min(connected) / PEERS_PER_BACKOFF_SECOND;
        Duration::from_secs(seconds.min(BACKOFF_SECONDS_MAX) as u64)
    }

    async fn slot(&self, attempt: Attempt) -> [Option<SemaphorePermit<'_>>; 2] {
        let slots = self.peers.load(Ordering::Relaxed).div_ceil(TURNS).max(SLOTS_MIN);
        let share = u32::try_from(PERMITS / slots).expect("the permits fit");
        let retry = if attempt == Attempt::Retry && !seeded_bug(Mutant::RetriesTakeAllDialSlots) {
            self.retries.acquire_many(share).await.ok()
        } else {
            None
        };
        [retry, self.slots.acquire_many(share).await.ok()]
    }

    fn slot_time(&self) -> Duration {
        let (took, noted) = *self.slowest.lock();
        let is_recent = self.env.mono().since(noted) < REMEMBERED_FOR;
        if is_recent { took.max(SLOT_TIME_MIN) } else { SLOT_TIME_MIN }
    }
}

impl Drop for Unreachable<'_> {
    fn drop(&mut self) {
        self.0.unreachable.fetch_sub(1, Ordering::Relaxed);
        self.0.recovered.notify_waiters();
    }
}
