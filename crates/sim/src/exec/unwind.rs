//! Panics and exits of simulated processes: both unwind to the executor, which tells them apart.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Once;

thread_local! {
    /// Where and why this thread last panicked.
    static LAST: RefCell<Option<String>> = const { RefCell::new(None) };
    /// The first exit reason given by the running process.
    static EXIT: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// The reason why simulated code unwound.
pub(super) enum Panic {
    /// The process requested an exit.
    Exit(String),
    /// The process panicked.
    Message(String),
}

struct ExitMarker;

/// Exits the current process by unwinding. If code catches the unwind and exits again, the first reason is kept.
pub(super) fn exit(reason: &str) -> ! {
    EXIT.with(|exit| {
        exit.borrow_mut().get_or_insert_with(|| reason.to_owned());
    });
    resume_unwind(Box::new(ExitMarker))
}

/// Installs a hook that captures panic messages instead of printing them.
pub(super) fn install_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let is_ours = LAST.with(|last| {
                let Ok(mut last) = last.try_borrow_mut() else { return false };
                let is_ours = last.is_some();
                if is_ours {
                    *last = Some(info.to_string());
                }
                is_ours
            });
            if !is_ours {
                before(info);
            }
        }));
    });
}

/// Runs simulated code and catches its panic or exit. This is unwind-safe because the executor holds no lock.
pub(super) fn catch<T>(code: impl FnOnce() -> T) -> Result<T, Panic> {
    let outer = LAST.with(|last| last.replace(Some(String::new())));
    let outcome = catch_unwind(AssertUnwindSafe(code));
    let panic_message = LAST.with(|last| last.replace(outer)).unwrap_or_default();
    let exit = EXIT.with(|exit| exit.borrow_mut().take());
    outcome.map_err(|_| match exit {
        Some(reason) => Panic::Exit(reason),
        None => Panic::Message(panic_message),
    })
}
