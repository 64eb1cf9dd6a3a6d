//! Reports whole transactions, and the gets and changes that have waited for a lock. Their single rounds look fast.
//!
//! Cost: a get or change that meets no lock pays nothing. A transaction reads the clock once more.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use super::{KeyChanges, Pending};
use crate::request::coordinator::{Answer, Subject};
use crate::telemetry::Durations;

/// A shorter wait is the scheduling of a task, and does not count in the histogram.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// How long a request has waited so far, in microseconds.
#[derive(Default)]
pub(crate) struct Waited(AtomicU64);

impl Waited {
    pub(super) fn get(&self) -> Duration {
        Duration::from_micros(self.0.load(Ordering::Relaxed))
    }

    pub(super) fn set(&self, waited: Duration) {
        self.0.store(u64::try_from(waited.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

impl KeyChanges {
    /// The waits of requests for locks and groups, since startup.
    pub(crate) fn lock_waits(&self) -> Durations {
        self.lock_waits.durations()
    }

    pub(super) fn count_wait(&self, waited: Duration) {
        if waited >= WAIT_MIN {
            self.lock_waits.record(waited);
        }
    }

    /// Notes that the plain changes in `queue` have waited until `now`.
    pub(super) fn note_waiters(&self, queue: &mut VecDeque<Pending>, now: MonoTime) {
        for pending in queue.iter_mut().filter(|pending| pending.step.is_none()) {
            let operation = if pending.is_read() { "get" } else { "put" };
            let Pending { request, answer, waited, .. } = pending;
            let waited = waited.get_or_insert_with(|| {
                let (target, level, arrival) = (&request.target, request.level, request.arrival);
                let subject = Subject { operation, target, level, arrival, waited: None };
                let waited = Arc::new(Waited::default());
                let inner = std::mem::replace(answer, Box::new(drop));
                *answer = self.reporting(subject, waited.clone(), inner);
                waited
            });
            waited.set(now.since(request.arrival.at));
        }
    }

    /// Makes `answer` report its request, which has `waited` for a lock.
    pub(super) fn reporting<T: 'static>(
        &self,
        Subject { operation, target, level, arrival, .. }: Subject<'_>,
        waited: Arc<Waited>,
        answer: Answer<T>,
    ) -> Answer<T> {
        // The node's own queues hold the callback.
        let (node, target) = (Arc::downgrade(&self.0), target.clone());
        Box::new(move |result: Result<T, Failure>| {
            if let Some(node) = node.upgrade().map(Self) {
                node.count_wait(waited.get());
                let waited = Some(waited.get());
                let subject = Subject { operation, target: &target, level, arrival, waited };
                node.coordinator.report_request(subject, result.as_ref().err());
            }
            answer(result);
        })
    }
}
