//! Tracks whether the engine accepts reads and writes.
//!
//! Checked at the start of every operation, and shared with snapshots.
//!
//! 1. `Open` → `Closed` by [`Engine::close`](super::Engine::close): writes fail, reads work.
//! 2. Any → `Poisoned` by the first failed sync or log append: everything fails until the store is opened again.
//!
//! Invariant: state transitions are irreversible, and the first cause of poisoning is kept.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::Error;

/// The operating state of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// Accepts reads and writes.
    Open,
    /// Reads only, after [`Engine::close`](super::Engine::close).
    Closed,
    /// Rejects all operations, after a failed sync.
    Poisoned,
}

#[derive(Debug, Default)]
pub(super) struct Health {
    closed: AtomicBool,
    poison: OnceLock<String>,
}

impl Health {
    pub(super) fn status(&self) -> Status {
        match (self.poison.get(), self.closed.load(Ordering::Acquire)) {
            (Some(_), _) => Status::Poisoned,
            (None, true) => Status::Closed,
            (None, false) => Status::Open,
        }
    }

    pub(super) fn check_readable(&self) -> Result<(), Error> {
        match self.poison.get() {
            Some(cause) => Err(Error::Poisoned { cause: cause.clone() }),
            None => Ok(()),
        }
    }

    pub(super) fn check_writable(&self) -> Result<(), Error> {
        self.check_readable()?;
        if self.closed.load(Ordering::Acquire) { Err(Error::Closed) } else { Ok(()) }
    }

    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    pub(super) fn poison(&self, cause: &str) {
        // Keep only the first cause, because later failures are consequences of it.
        let _ = self.poison.set(cause.to_owned());
    }

    /// Returns `result` unchanged, and poisons the engine if it is `Error::Poisoned`.
    pub(super) fn settle<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        if let Err(Error::Poisoned { cause }) = &result {
            self.poison(cause);
        }
        result
    }
}
