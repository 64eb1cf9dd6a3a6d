//! Keeps long walks over partitions off the request threads.

use crate::runtime::env::Env;

/// A walk over this many partitions takes about a millisecond, and need not queue behind disk jobs.
const INLINE_MAX: usize = 1_024;

/// Runs `job`, which visits `partitions`, on a blocking thread if they are many.
pub(in crate::control) async fn offload<T: Send + 'static>(
    env: &Env,
    partitions: usize,
    job: impl FnOnce() -> T + Send + 'static,
) -> T {
    if partitions <= INLINE_MAX { job() } else { env.blocking(job).await }
}
