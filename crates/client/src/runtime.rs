//! Task spawning, clocks and randomness.
//!
//! The SDK runs on the application's Tokio runtime and has no `Env`. No other module spawns tasks,
//! reads a clock or seeds a generator.
//!
//! Invariants
//! - Every task exits once its client is dropped or closed.
//! - Randomness in routing only spreads load and never affects a result.

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use atoll_prng::SplitMix64;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::trace::{TraceContext, TraceId};
use atoll_quic::Spawner;

/// Tokio's timers stop while the machine is suspended, so waits read the clock this often.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

#[cfg(test)]
thread_local! {
    /// The length of the suspension that this thread's test imitates.
    pub(crate) static SUSPENDED: std::cell::Cell<Duration> =
        const { std::cell::Cell::new(Duration::ZERO) };
}

/// A monotonic clock that includes suspension, for leases and the age of mirrors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch {
    started: Duration,
}

impl Stopwatch {
    pub(crate) fn start() -> Self {
        Self { started: boot_time() }
    }

    pub(crate) fn now(self) -> MonoTime {
        MonoTime::ZERO.after(self.elapsed())
    }

    pub(crate) fn elapsed(self) -> Duration {
        boot_time().saturating_sub(self.started)
    }
}

/// Waits until `remaining`, which reads a [`Stopwatch`], returns zero.
pub(crate) async fn count_down(remaining: impl Fn() -> Duration) {
    while let Some(left) = Some(remaining()).filter(|left| !left.is_zero()) {
        tokio::time::sleep(left.min(RECHECK_INTERVAL)).await;
    }
}

/// Waits until the machine resumes from a suspension.
pub(crate) async fn resumed() {
    loop {
        // The readings of `Instant` enclose the stopwatch's, so preemption is not mistaken for a suspension.
        let (started, stopwatch) = (now(), Stopwatch::start());
        tokio::time::sleep(RECHECK_INTERVAL).await;
        if stopwatch.elapsed() > now() - started + RECHECK_INTERVAL {
            return;
        }
    }
}

/// The current monotonic time, for the deadlines of requests. It excludes suspension.
#[expect(clippy::disallowed_methods, reason = "the SDK runs on its application's clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// The current wall-clock time, for certificate validity and request IDs.
#[expect(clippy::disallowed_methods, reason = "the SDK runs on its application's clock")]
pub(crate) fn wall() -> WallTime {
    let since_epoch = std::time::SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime::from_micros(u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX))
}

/// Starts `task` on the application's runtime.
///
/// # Panics
/// Outside of a tokio runtime; every future of the SDK needs one anyway.
#[expect(clippy::disallowed_methods, reason = "the SDK runs on its application's runtime")]
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(task);
}

/// Runs a CPU-intensive job on the blocking thread pool.
pub async fn compute<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::runtime::Handle::current().spawn_blocking(job).await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and drops this future with everything else.
            Err(_cancelled) => std::future::pending().await,
        },
    }
}

/// Adapts [`spawn`] for the transport.
pub(crate) fn spawner() -> Spawner {
    Arc::new(|_name, task| spawn(task))
}

/// Creates a trace with a unique id. The standard library seeds its hash keys from the operating
/// system once per thread and varies them on each use.
pub(crate) fn new_trace() -> TraceContext {
    let half = || u128::from(RandomState::new().build_hasher().finish());
    TraceContext::begin(TraceId((half() << 64 | half()).max(1)))
}

/// Random numbers that spread load. The seed comes from the hash keys that the standard library draws for every map.
pub(crate) fn prng() -> SplitMix64 {
    SplitMix64::new(RandomState::new().build_hasher().finish())
}

/// Puts `items` in a random order.
pub(crate) fn shuffle<T>(items: &mut [T]) {
    let prng = prng();
    items.sort_by_cached_key(|_| prng.bits());
}

fn boot_time() -> Duration {
    let time = atoll_platform::boot_time();
    #[cfg(test)]
    let time = time + SUSPENDED.get();
    time
}
