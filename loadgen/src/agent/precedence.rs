//! Reduces timer slack and raises thread priorities where permitted. A refusal only costs precision, which shows in the reported
//! scheduling error.
//!
//! A lower nice value is not enough for the pacer: a running thread keeps its CPU until the next scheduler tick (4 ms on many
//! kernels), whatever the weight of the waking thread. A real-time thread preempts it immediately. The pacer uses the lowest
//! real-time priority and mostly sleeps: it needs about 10 µs per request.

use thread_priority::{
    RealtimeThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy,
    set_thread_priority_and_policy, thread_native_id,
};

use crate::measure::Precedence;

/// The nice value of raised threads, which gives them about nine times the default CPU share.
const NICENESS: i32 = -10;

/// Raises the priority of the current runtime thread, which handles replies.
pub(crate) fn raise_worker() {
    let _ = raise();
}

/// Requests real-time priority for the current thread, and returns the priority obtained.
pub(super) fn raise_pacer() -> Precedence {
    let policy = ThreadSchedulePolicy::Realtime(RealtimeThreadSchedulePolicy::Fifo);
    let raised = raise();
    match set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, policy) {
        Ok(()) => Precedence::Realtime,
        Err(_) => raised,
    }
}

fn raise() -> Precedence {
    atoll_platform::disable_timer_slack();
    match rustix::process::setpriority_process(None, NICENESS) {
        Ok(()) => Precedence::Raised,
        Err(_) => Precedence::Plain,
    }
}
