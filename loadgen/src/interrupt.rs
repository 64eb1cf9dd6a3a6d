//! Ctrl-C: a run that is interrupted ends early, and keeps its report.
//!
//! Signals apply to the whole process, so the flag is global.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

use crate::console::print_message;
use crate::error::{Error, INTERRUPTED};

static ASKED: AtomicBool = AtomicBool::new(false);
static CHANGED: Notify = Notify::const_new();

/// Whether an interrupt was requested.
pub(crate) fn is_requested() -> bool {
    ASKED.load(Ordering::Relaxed)
}

/// Requests an interrupt, after which this process schedules no more requests.
pub(crate) fn ask() {
    ASKED.store(true, Ordering::Relaxed);
    CHANGED.notify_one();
}

/// Waits for an interrupt. Supports only one waiting task.
pub(crate) async fn asked() {
    while !is_requested() {
        CHANGED.notified().await;
    }
}

/// Runs a step that prepares a run, unless an interrupt comes first.
pub(crate) async fn before_start<T>(
    step: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::select! {
        result = Box::pin(step) => result,
        () = asked() => Err(Error::NotStarted),
    }
}

/// Ends the run at the first SIGINT, and the process at the second one.
pub(crate) async fn listen() {
    while tokio::signal::ctrl_c().await.is_ok() {
        if is_requested() {
            std::process::exit(i32::from(INTERRUPTED));
        }
        print_message("ending the run; Ctrl-C again ends it without a report");
        ask();
    }
}
