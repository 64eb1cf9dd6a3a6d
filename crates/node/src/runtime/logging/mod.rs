//! The log of a node: lines on stderr that never hold up who writes them.
//!
//! ```text
//! event ─▶ repeats.rs: too many of this kind? ─▶ formatted ─▶ queue.rs: bounded ─▶ one thread ─▶ stderr
//! ```
//!
//! 1. [`LogQueue`] takes formatted lines. While the log is not read, or its disk is full, lines are dropped and counted. The
//!    log says so once it can be written again.
//! 2. [`Repeats`] lets through so many events of one place in the code: a stranger or a full disk can cause thousands in
//!    a second.
//! 3. Who ends the process calls [`flush`], which waits a moment for the last lines and no longer.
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

/// The queue of this process; made, with its thread, at the first call.
pub fn of_process() -> LogQueue {
    PROCESS.get_or_init(LogQueue::to_stderr).clone()
}

/// Gives the last lines a moment to leave the process.
pub fn flush() {
    if let Some(queue) = PROCESS.get() {
        queue.drain();
    }
}

/// Lines that were not written, since the process started.
pub fn lost_lines() -> u64 {
    PROCESS.get().map_or(0, LogQueue::lost_lines)
}
