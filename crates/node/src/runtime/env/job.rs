//! The result of a blocking job, on its way to the task that waits for it.
//!
//! It takes one allocation, like a one-shot channel. But only the slot depends on the result's type, so the rest is compiled once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Where a job leaves its result.
pub(super) struct JobResult<T> {
    pub(super) end: JobEnd,
    value: Mutex<Option<T>>,
}

/// Tells one waiter that a job has ended.
#[derive(Default)]
pub(super) struct JobEnd {
    ended: Notify,
    has_result: AtomicBool,
}

/// The job's reference to its result. Dropping it wakes the waiter, also if the job has panicked or never ran.
struct Running<T>(Arc<JobResult<T>>);

/// Wraps `job` so that it stores its result in the returned slot. If the waiter is gone, the result is dropped.
pub(super) fn with_result<T: Send + 'static>(
    job: impl FnOnce() -> T + Send + 'static,
) -> (Box<dyn FnOnce() + Send>, Arc<JobResult<T>>) {
    let result = JobResult::new();
    let running = Running(result.clone());
    (Box::new(move || running.finish(job())), result)
}

impl<T> JobResult<T> {
    fn new() -> Arc<Self> {
        Arc::new(Self { end: JobEnd::default(), value: Mutex::new(None) })
    }

    /// The result, once [`JobEnd::wait`] has returned true.
    pub(super) fn take(&self) -> T {
        self.value.lock().take().expect("the job has stored its result")
    }
}

impl JobEnd {
    /// Waits until the job has ended, and returns whether it has a result.
    pub(super) async fn wait(&self) -> bool {
        self.ended.notified().await;
        self.has_result.load(Ordering::Acquire)
    }
}

impl<T> Running<T> {
    fn finish(self, value: T) {
        *self.0.value.lock() = Some(value);
        self.0.end.has_result.store(true, Ordering::Release);
    }
}

impl<T> Drop for Running<T> {
    fn drop(&mut self) {
        self.0.end.ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use futures_util::FutureExt;

    use super::with_result;

    #[test]
    fn a_waiter_gets_the_result_whenever_it_begins_to_wait() {
        let (job, early) = with_result(|| 7);
        let mut waiting = Box::pin(early.end.wait());
        assert_eq!((&mut waiting).now_or_never(), None);
        job();
        assert_eq!((waiting.now_or_never(), early.take()), (Some(true), 7));

        let (job, late) = with_result(|| 8);
        job();
        assert_eq!((late.end.wait().now_or_never(), late.take()), (Some(true), 8));
    }

    #[test]
    fn a_job_that_panics_or_never_runs_ends_without_a_result() {
        let (job, dropped) = with_result(|| 7);
        drop(job);
        assert_eq!(dropped.end.wait().now_or_never(), Some(false));

        let (job, panicked) = with_result(|| std::panic::resume_unwind(Box::new(())));
        assert!(catch_unwind(AssertUnwindSafe(job)).is_err());
        assert_eq!(panicked.end.wait().now_or_never(), Some(false));
    }
}
