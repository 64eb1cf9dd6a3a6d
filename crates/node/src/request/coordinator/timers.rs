//! Timers of operations: one task waits for the earliest deadline of all of them.
//!
//! A runtime timer per operation would cost an allocation, a registration and a cancellation, although few operations reach their
//! deadline. Here a timer is an entry in a small map, removed when the operation ends.
//!
//! Invariants
//! - An operation that still exists at its deadline is woken, never before it.
//! - The task sleeps no longer than until the earliest deadline. It is woken only by a deadline earlier than the one it
//!   sleeps for, not by each new one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::runtime::env::Env;

/// A timer callback. It must not block.
pub(in crate::request) trait OnTimer: Send + Sync {
    fn on_timer(self: Arc<Self>);
}

/// The timers of one coordinator.
#[derive(Default)]
pub(in crate::request) struct TimerQueue {
    waiting: Mutex<Waiting>,
    /// Notified when a new deadline is earlier than the one that the task is sleeping until.
    earlier: Notify,
}

/// A timer in [`TimerQueue`]: its deadline, and a number that makes it unique.
type TimerId = (MonoTime, u64);

#[derive(Default)]
struct Waiting {
    /// The pending timers, ordered by deadline and then by the order in which they were set.
    timers: BTreeMap<TimerId, Weak<dyn OnTimer>>,
    /// How many timers were set so far.
    count: u64,
    /// The deadline that the task sleeps for; `None` if it waits for the next timer.
    asleep_until: Option<MonoTime>,
}

/// The deadlines of one operation that have not passed. Only the earliest has a timer in [`TimerQueue`].
#[derive(Default)]
pub(in crate::request) struct Deadlines {
    times: SmallVec<MonoTime, 3>,
    timer: Option<TimerId>,
}

impl TimerQueue {
    /// Schedules a wakeup of `operation` at `at`, if it still exists then.
    fn set(&self, at: MonoTime, operation: Weak<dyn OnTimer>) -> TimerId {
        let mut waiting = self.waiting.lock();
        let timer = (at, waiting.count);
        waiting.count += 1;
        waiting.timers.insert(timer, operation);
        let is_earlier = waiting.asleep_until.is_none_or(|until| at < until);
        drop(waiting);
        if is_earlier {
            self.earlier.notify_one();
        }
        timer
    }

    fn remove(&self, timer: TimerId) {
        self.waiting.lock().timers.remove(&timer);
    }

    /// Wakes the operations whose deadlines have passed; never ends.
    pub(super) async fn run(self: Arc<Self>, env: Env) {
        loop {
            match self.next() {
                Some(at) if at <= env.mono() => self.wake_due(env.mono()),
                Some(at) => tokio::select! {
                    biased;
                    () = self.earlier.notified() => {}
                    () = env.sleep_until(at) => {}
                },
                None => self.earlier.notified().await,
            }
        }
    }

    /// The earliest deadline: the task sleeps until then.
    fn next(&self) -> Option<MonoTime> {
        let mut waiting = self.waiting.lock();
        waiting.asleep_until = waiting.timers.first_key_value().map(|((at, _), _)| *at);
        waiting.asleep_until
    }

    fn wake_due(&self, now: MonoTime) {
        let mut due = Vec::new();
        let mut waiting = self.waiting.lock();
        while let Some(first) = waiting.timers.first_entry().filter(|first| first.key().0 <= now) {
            due.push(first.remove());
        }
        drop(waiting);
        for operation in due.iter().filter_map(Weak::upgrade) {
            operation.on_timer();
        }
    }
}

impl Deadlines {
    /// Adds a deadline without setting a timer.
    pub(in crate::request) fn add(&mut self, at: MonoTime) {
        self.times.push(at);
    }

    /// Removes the deadlines that have passed.
    pub(super) fn drop_passed(&mut self, now: MonoTime) {
        self.times.retain(|at| *at > now);
    }

    /// The timer has fired, and is no longer in [`TimerQueue`].
    pub(super) fn on_timer(&mut self) {
        self.timer = None;
    }

    /// Sets a timer for the earliest deadline, unless one is already set for that time or earlier.
    pub(in crate::request) fn set_timer<O: OnTimer + 'static>(
        &mut self,
        timers: &TimerQueue,
        operation: &Arc<O>,
    ) {
        let next = self.times.iter().min().copied();
        let Some(next) = next.filter(|next| self.timer.is_none_or(|(at, _)| *next < at)) else {
            return;
        };
        self.remove_timer(timers);
        let operation: Weak<O> = Arc::downgrade(operation);
        self.timer = Some(timers.set(next, operation));
    }

    /// Removes all deadlines and cancels the timer.
    pub(in crate::request) fn clear(&mut self, timers: &TimerQueue) {
        self.times.clear();
        self.remove_timer(timers);
    }

    fn remove_timer(&mut self, timers: &TimerQueue) {
        if let Some(timer) = self.timer.take() {
            timers.remove(timer);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[derive(Default)]
    struct Counts(AtomicU64);

    impl OnTimer for Counts {
        fn on_timer(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn moment(nanos: u64) -> MonoTime {
        MonoTime::from_nanos(nanos)
    }

    #[test]
    fn who_is_due_and_still_there_is_woken_once_for_each_moment() {
        let timers = TimerQueue::default();
        let (early, late) = (Arc::<Counts>::default(), Arc::<Counts>::default());
        let at = |nanos: u64, who: &Arc<Counts>| {
            let who: Arc<dyn OnTimer> = who.clone();
            timers.set(moment(nanos), Arc::downgrade(&who));
        };
        at(30, &late);
        at(10, &early);
        at(20, &early);
        at(10, &Arc::default());
        let wakeups = |now: u64| {
            timers.wake_due(moment(now));
            (early.0.load(Ordering::Relaxed), late.0.load(Ordering::Relaxed))
        };
        assert_eq!(wakeups(9), (0, 0));
        assert_eq!(wakeups(10), (1, 0));
        assert_eq!(wakeups(29), (2, 0));
        assert_eq!(wakeups(30), (2, 1));
        assert_eq!(wakeups(99), (2, 1));
        assert!(timers.waiting.lock().timers.is_empty());
    }

    #[test]
    fn an_operation_has_one_moment_set_at_most_and_none_once_it_is_over() {
        let timers = TimerQueue::default();
        let set = || timers.waiting.lock().timers.keys().map(|(at, _)| *at).collect::<Vec<_>>();
        let (who, mut deadlines) = (Arc::<Counts>::default(), Deadlines::default());
        deadlines.add(moment(50));
        deadlines.set_timer(&timers, &who);
        assert_eq!(set(), [moment(50)]);
        deadlines.add(moment(20));
        deadlines.set_timer(&timers, &who);
        assert_eq!(set(), [moment(20)], "the earlier one took its place");
        deadlines.add(moment(30));
        deadlines.set_timer(&timers, &who);
        assert_eq!(set(), [moment(20)]);
        timers.wake_due(moment(25));
        deadlines.on_timer();
        deadlines.drop_passed(moment(25));
        deadlines.set_timer(&timers, &who);
        assert_eq!(set(), [moment(30)], "what is left of what was asked for");
        deadlines.clear(&timers);
        assert!(set().is_empty());
        assert_eq!(who.0.load(Ordering::Relaxed), 1);
    }
}
