//! Runs CPU-heavy work outside the async runtime.

/// Runs a long computation without holding up other tasks: admin routes share their threads with a node's requests.
pub async fn on_blocking_thread<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::runtime::Handle::current()
        .spawn_blocking(job)
        .await
        .map_err(tokio::task::JoinError::try_into_panic)
    {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and drops this task too.
        Err(Err(_)) => std::future::pending().await,
    }
}
