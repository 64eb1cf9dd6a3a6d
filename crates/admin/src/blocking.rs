//! Runs CPU-heavy work outside the async runtime.

use atoll_node::runtime::env::RealEnv;

/// Runs a long computation without holding up other tasks: admin routes share their threads with a node's requests.
pub async fn on_blocking_thread<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> T {
    RealEnv::create().blocking(job).await
}
