//! Non-blocking logging to stderr.
//!
//! ```text
//! event ─▶ repeats.rs: too many of this kind? ─▶ formatted ─▶ queue.rs: bounded ─▶ one thread ─▶ stderr
//! ```
//!
//! 1. [`LogQueue`] takes formatted lines. While the log is not read, or its disk is full, lines are dropped and counted. The
//!    log says so once it can be written again.
//! 2. [`Repeats`] rate-limits each call site, because an unauthenticated caller or a full disk can cause thousands of events per
//!    second.
//! 3. [`flush`] is called before the process exits, and waits briefly for the last lines.
//!
//! Invariants
//! - Writing to the log neither blocks nor fails nor panics.
//! - A process ends whether or not its log can be written.

mod queue;
mod repeats;

#[cfg(test)]
mod tests;

use std::sync::OnceLock;

pub use queue::LogQueue;
pub use repeats::Repeats;

/// The queue of this process, if its log has one.
static PROCESS: OnceLock<LogQueue> = OnceLock::new();

/// The log queue of this process. The first call creates it and its writer thread.
pub fn of_process() -> LogQueue {
    PROCESS.get_or_init(LogQueue::to_stderr).clone()
}

/// Waits briefly for queued lines to be written.
pub fn flush() {
    if let Some(queue) = PROCESS.get() {
        queue.drain();
    }
}

/// Lines that were not written, since the process started.
pub fn lost_lines() -> u64 {
    PROCESS.get().map_or(0, LogQueue::lost_lines)
}
