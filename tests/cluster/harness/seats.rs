//! How many clusters run at once.
//!
//! Most tests wait for timers, and take one seat. A test that compares latencies or saturates the CPU takes all seats.
//! List it in `crates/xtask/src/slow/part.rs` too, so that it runs after the others instead of holding them up.

use std::sync::LazyLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Small clusters that may run at the same time.
const SEATS: u32 = 4;

/// Enough file descriptors for the tests on all seats. One test holds 200 sockets, and the default on macOS is 256.
const OPEN_FILES: u64 = 4096;

static FREE: LazyLock<Semaphore> = LazyLock::new(|| {
    let limit = getrlimit(Resource::Nofile);
    let wanted = OPEN_FILES.min(limit.maximum.unwrap_or(u64::MAX));
    let current = limit.current.map(|current| current.max(wanted));
    setrlimit(Resource::Nofile, Rlimit { current, ..limit }).unwrap();
    Semaphore::new(SEATS as usize)
});

/// Held as long as a cluster runs.
#[derive(Debug)]
pub(crate) struct Seats {
    _permit: SemaphorePermit<'static>,
}

impl Seats {
    /// Waits for one.
    pub(crate) async fn one() -> Self {
        Self { _permit: FREE.acquire().await.unwrap() }
    }

    /// Waits for all: nothing else runs beside.
    pub(crate) async fn all() -> Self {
        Self { _permit: FREE.acquire_many(SEATS).await.unwrap() }
    }
}
