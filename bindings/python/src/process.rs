//! State that belongs to one process.
//!
//! The child of a `fork` has no runtime thread, and shares its sockets with the parent. It must neither use nor drop what it has
//! inherited: closing a connection would close the parent's.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::runtime::{Builder, Handle, Runtime};

/// A value that is visible only in the process that stored it, and is leaked in any other.
pub(crate) struct PerProcess<T>(Option<(u32, T)>);

impl<T> PerProcess<T> {
    pub(crate) const EMPTY: Self = Self(None);

    pub(crate) fn new(value: T) -> Self {
        Self(Some((std::process::id(), value)))
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.0.as_ref().filter(|(owner, _)| *owner == std::process::id()).map(|(_, value)| value)
    }

    /// The value even if it is the parent's, for reading plain data.
    pub(crate) fn inherited(&self) -> Option<&T> {
        self.0.as_ref().map(|(_, value)| value)
    }
}

impl<T> Drop for PerProcess<T> {
    fn drop(&mut self) {
        if self.get().is_none() {
            std::mem::forget(self.0.take());
        }
    }
}

/// The runtime of this process. One thread serves more requests than an interpreter can issue.
pub(crate) fn runtime() -> io::Result<Handle> {
    static RUNTIME: Mutex<PerProcess<Runtime>> = Mutex::new(PerProcess::EMPTY);
    let mut current = lock(&RUNTIME);
    if let Some(runtime) = current.get() {
        return Ok(runtime.handle().clone());
    }
    let runtime =
        Builder::new_multi_thread().worker_threads(1).thread_name("atoll").enable_all().build()?;
    let handle = runtime.handle().clone();
    *current = PerProcess::new(runtime);
    Ok(handle)
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
