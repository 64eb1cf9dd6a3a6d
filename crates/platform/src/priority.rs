//! Threads of low priority.
//!
//! Linux lets such a thread run until the next scheduler tick, often 4 ms, even if a busier thread wakes meanwhile. So these threads
//! also yield between small units of work.
//!
//! Invariant: the longer a yield took, the later the next one comes, so that a busy CPU does not starve the thread.

use std::cell::Cell;
use std::time::Duration;

use crate::{USES_LINUX, boot_time};

/// The shortest time between two yields.
const TURN_MIN: Duration = Duration::from_micros(250);

/// After a yield, a thread runs for at least one part in this many of the time that it has waited.
const WAIT_DIVISOR: u32 = 8;

thread_local! {
    /// When this thread yields next; `None` at normal priority.
    static TURN_END: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Adds `niceness` to that of this thread, if permitted. Other systems would apply it to the whole process, so they do nothing.
pub fn lower_thread_priority(niceness: i32) {
    if USES_LINUX {
        _ = rustix::process::nice(niceness);
        TURN_END.set(Some(Duration::ZERO));
    }
}

/// Lets waiting threads run, if this one has low priority and its turn has ended. On a busy CPU that can take 100 ms, so the caller
/// must hold no lock that every request needs.
#[inline]
pub fn yield_if_low_priority() {
    let Some(end) = TURN_END.get() else { return };
    let began: Duration = boot_time();
    if began >= end {
        std::thread::yield_now();
        let now: Duration = boot_time();
        TURN_END.set(Some(now + TURN_MIN.max(now.saturating_sub(began) / WAIT_DIVISOR)));
    }
}

/// How long this thread has waited for a CPU since it started, if the kernel counts that.
pub fn cpu_wait() -> Option<Duration> {
    let text = USES_LINUX.then(|| std::fs::read_to_string("/proc/thread-self/schedstat"))?.ok()?;
    let mut fields = text.split_whitespace().skip(1).map(str::parse::<u64>);
    let (nanos, time_slices) = (fields.next()?.ok()?, fields.next()?.ok()?);
    // A kernel that does not count reports zeroes.
    (time_slices > 0).then(|| Duration::from_nanos(nanos))
}

/// Whether this thread has ever yielded. For tests.
pub fn has_yielded() -> bool {
    TURN_END.get().is_some_and(|end| !end.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_thread_of_low_priority_takes_turns() {
        let yields = || {
            yield_if_low_priority();
            has_yielded()
        };
        let lowered = std::thread::spawn(move || {
            lower_thread_priority(1);
            yields()
        });
        assert_eq!((lowered.join().unwrap(), yields()), (USES_LINUX, false));
    }
}
