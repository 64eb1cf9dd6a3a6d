//! Counts the disk operations that requests depend on, so that a stalled disk can be detected.

use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::health::IoCount;

use super::Env;

/// A kind of disk operation. Each is watched separately for stalls, because cached reads still complete while syncs hang.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IoKind {
    Read,
    Write,
    Sync,
}

#[derive(Default)]
pub(super) struct IoCounters {
    read: Counter,
    write: Counter,
    sync: Counter,
}

#[derive(Default)]
struct Counter {
    started: AtomicU64,
    completed: AtomicU64,
}

impl IoCounters {
    fn of(&self, kind: IoKind) -> &Counter {
        match kind {
            IoKind::Read => &self.read,
            IoKind::Write => &self.write,
            IoKind::Sync => &self.sync,
        }
    }
}

impl Env {
    /// [`blocking`](Self::blocking) for a disk operation that normally takes milliseconds.
    pub(crate) async fn disk_io<T: Send + 'static>(
        &self,
        kind: IoKind,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let shared = self.shared.clone();
        shared.io.of(kind).started.fetch_add(1, Ordering::Relaxed);
        self.blocking(move || {
            let result = job();
            shared.io.of(kind).completed.fetch_add(1, Ordering::Relaxed);
            result
        })
        .await
    }

    pub(crate) fn io_count(&self, kind: IoKind) -> IoCount {
        let counter = self.shared.io.of(kind);
        let mut count = IoCount::default();
        count.started = counter.started.load(Ordering::Relaxed);
        count.completed = counter.completed.load(Ordering::Relaxed);
        count
    }
}
