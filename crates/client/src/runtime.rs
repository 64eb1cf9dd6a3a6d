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
use std::time::{Instant, UNIX_EPOCH};

use atoll_prng::SplitMix64;
use atoll_protocol::time::WallTime;
use atoll_protocol::trace::{TraceContext, TraceId};
use atoll_quic::Spawner;

/// The current monotonic time, for deadlines.
#[expect(clippy::disallowed_methods, reason = "the SDK runs on its application's clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// The current wall-clock time, for certificate validity.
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
pub(crate) async fn compute<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> T {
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
