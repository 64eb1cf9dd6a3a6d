//! The closed loop: each caller sends its next request when the previous one completes.
//!
//! Its latencies are service times and suffer from coordinated omission: when the cluster stalls, so do the callers, and the
//! requests that would have arrived meanwhile are missing from the histogram. Reports warn about this.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio_util::task::TaskTracker;

use super::execute::Executor;
use crate::draws::Draws;
use crate::interrupt;
use crate::measure::Wait;
use crate::plan::Plan;

/// Runs `callers` callers until the run of `plan` ends.
pub(crate) async fn run(executor: &Arc<Executor>, plan: &Plan, agent: u64, callers: u64) {
    let tasks = TaskTracker::new();
    let left = Arc::new(AtomicU64::new(plan.ops_of(agent).unwrap_or(u64::MAX)));
    // All callers share one request generator, so that inserted and loaded keys have no gaps.
    let draws = Arc::new(parking_lot::Mutex::new(Draws::new(plan, agent)));
    for _ in 0..callers {
        let (executor, draws, left) = (Arc::clone(executor), Arc::clone(&draws), Arc::clone(&left));
        let call = async move {
            loop {
                let now = executor.timeline.now();
                if !may_send(&executor, &left, now) {
                    break;
                }
                let request = draws.lock().next(executor.insertions.ended());
                executor.run(request, (now, Wait::NotQueued), now).await;
            }
        };
        tasks.spawn(call);
    }
    tasks.close();
    tasks.wait().await;
}

/// Whether to send another request. After the warm-up, also decrements the remaining request count.
fn may_send(executor: &Executor, left: &AtomicU64, now: u64) -> bool {
    if interrupt::is_requested()
        || executor.retries.has_given_up()
        || executor.timeline.end().is_some_and(|end| now >= end)
    {
        return false;
    }
    if now < executor.timeline.warmup() {
        return true;
    }
    left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
}
