//! [`Pacer`]: shares a node's time between requests and background work (decision 0054).
//!
//! 1. Background work proceeds in short steps, and asks for a pause after each. An idle node never pauses.
//! 2. Each [`WorkClass`] gets a share of the elapsed time, which includes waits for the disk. Concurrent work of one class shares it.
//!    Work that restores redundancy is not charged for other waits (`work.rs`, `Env::timed`).
//! 3. Shares fall while request latency is above its baseline, and rise otherwise (`latency.rs`).
//!
//! Invariant: a class keeps its minimum share at any latency.

#[cfg(test)]
mod tests;

mod latency;
mod work;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::report::activity::SAMPLES_MIN;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use latency::{Latency, PRESSURE_MAX};

pub(crate) use work::Work;

/// The resolution of the runtime's timers. Shorter pauses accumulate.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The amount that each client request adds to a leaky bucket, which drains in real time. The bucket therefore fills when there
/// are more than 50 requests per second.
const REQUEST_WEIGHT: Duration = Duration::from_millis(20);

/// The level of the request bucket at which the node counts as busy.
const BUCKET_BUSY: Duration = Duration::from_millis(60);

/// The capacity of the request bucket.
const BUCKET_MAX: Duration = Duration::from_millis(240);

/// The size of a step of background work when it is throttled least. Requests wait about 0.4 ms while it is encrypted and sent.
const STEP_BYTES_MAX: u32 = 128 << 10;

/// A kind of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum WorkClass {
    /// Moves, refills, and repair while a replica is missing.
    Transfer,
    /// Scans and exports.
    Scan,
    /// Sorting and compressing values.
    Rewrite,
    /// Hint delivery.
    Handoff,
    /// Anti-entropy.
    Repair,
    /// Purging, indexing, and removing data that has moved.
    Cleanup,
    /// Starting the requests of loads, restores and imports.
    Bulk,
}

impl WorkClass {
    /// The percentage of the time that this class may use at the throttling level `pressure`. That level is `None` if there are
    /// too few latency samples.
    fn share(self, pressure: Option<usize>) -> u32 {
        let shares: [u32; PRESSURE_MAX + 1] = match self {
            Self::Transfer if !seeded_bug(Mutant::ReliefStarves) => [80, 70, 60, 50, 40],
            Self::Bulk => [50, 45, 40, 35, 30],
            Self::Scan | Self::Rewrite => [50, 40, 30, 20, 12],
            Self::Transfer | Self::Handoff | Self::Repair | Self::Cleanup => [25, 17, 11, 6, 3],
        };
        pressure.and_then(|pressure| shares.get(pressure)).copied().unwrap_or(50)
    }

    /// The longest pause. It is well below the timeout of the peer or client that waits for the step.
    fn pause_max(self) -> Duration {
        Duration::from_millis(match self {
            Self::Bulk => 20,
            Self::Scan => 200,
            Self::Transfer => 1_000,
            Self::Repair | Self::Cleanup => 2_000,
            Self::Handoff | Self::Rewrite => 4_000,
        })
    }
}

/// Measures the requests of one node, and paces its background work.
#[derive(Debug, Default)]
pub struct Pacer {
    /// When the bucket of client requests will be empty, in nanoseconds.
    drained_at: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    latency: Latency,
    samples: u64,
    latency_sum: Duration,
    last_sample: Option<MonoTime>,
    /// For each class of work, when it will have paused long enough to be within its share of the time.
    resumes_at: VecMap<WorkClass, MonoTime>,
}

impl Pacer {
    /// Counts a client's get or put. Under load the bucket is mostly full and the atomic is only read, so CPUs do not contend.
    pub fn note_request(&self, now: MonoTime) {
        let content = self.bucket(now);
        if content < BUCKET_MAX {
            self.drained_at
                .store(now.after(content + REQUEST_WEIGHT).as_nanos(), Ordering::Relaxed);
        }
    }

    /// Records the latency of a write or a disk read. Under contention the sample is dropped, so that no request waits.
    pub fn note_latency(&self, now: MonoTime, took: Duration) {
        if let Some(mut state) = self.state.try_lock() {
            state.latency.at(now).record(took);
            state.samples += 1;
            state.last_sample = Some(now);
            state.latency_sum += took;
        }
    }

    /// Whether the node was busy in the last second, and most of its writes and disk reads waited in a queue.
    pub(crate) fn has_disk_queue(&self, now: MonoTime) -> bool {
        self.state.lock().latency.at(now).has_queue()
    }

    /// Whether any request has used the disk within `span`.
    pub(crate) fn has_timed_within(&self, now: MonoTime, span: Duration) -> bool {
        self.state.lock().last_sample.is_some_and(|at| now.since(at) < span)
    }

    /// The number and the sum of all recorded latencies.
    pub(crate) fn latency_totals(&self) -> (u64, Duration) {
        let state = self.state.lock();
        (state.samples, state.latency_sum)
    }

    /// Whether clients are sending gets and puts to this node. The reads of scans and backups do not count.
    pub fn has_clients(&self, now: MonoTime) -> bool {
        self.bucket(now) >= BUCKET_BUSY
    }

    /// Whether the node is serving requests, as their coordinator or as a replica.
    pub fn is_busy(&self, now: MonoTime) -> bool {
        self.has_clients(now) || self.timed_requests(now) >= SAMPLES_MIN
    }

    /// The number of latency samples in the last second.
    pub fn timed_requests(&self, now: MonoTime) -> u32 {
        self.state.lock().latency.at(now).last_samples()
    }

    /// The bytes that one step should send, or `None` on an idle node.
    pub fn step_bytes(&self, now: MonoTime) -> Option<u32> {
        let pressure = self.state.lock().latency.at(now).pressure();
        self.is_busy(now).then(|| STEP_BYTES_MAX >> u32::from(pressure != Some(0)))
    }

    /// The pause after a step of `class` that has `worked` until `now`.
    pub fn pause(&self, class: WorkClass, now: MonoTime, worked: Duration) -> Duration {
        let share = self.share(class, now);
        if !self.is_busy(now) {
            return Duration::ZERO;
        }
        let mut state = self.state.lock();
        let resumes_at = state.resumes_at.entry(class).or_default();
        let period = worked * 100 / share;
        // After an idle period, count the pause from now, so that unused time cannot be saved up. A gap as short as a late timer
        // does not count as idle.
        let was_idle = now.since(*resumes_at) > worked + 2 * PAUSE_MIN;
        let next = if was_idle { now.after(period - worked) } else { resumes_at.after(period) };
        *resumes_at = next.min(now.after(class.pause_max()));
        Some(resumes_at.since(now)).filter(|pause| *pause >= PAUSE_MIN).unwrap_or_default()
    }

    /// Sleeps for the pause after a step that started at `began`.
    pub async fn pace(&self, env: &Env, class: WorkClass, began: MonoTime) {
        let now = env.mono();
        let pause = self.pause(class, now, now.since(began));
        if !pause.is_zero() {
            env.sleep(pause).await;
        }
    }

    /// The percentage of the time that `class` gets on a busy node. Calling this counts as background work.
    pub(crate) fn share(&self, class: WorkClass, now: MonoTime) -> u32 {
        let mut state = self.state.lock();
        state.latency.at(now).note_background();
        class.share(state.latency.pressure())
    }

    fn bucket(&self, now: MonoTime) -> Duration {
        MonoTime::from_nanos(self.drained_at.load(Ordering::Relaxed)).since(now)
    }
}
