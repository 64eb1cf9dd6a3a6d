//! Tracks whether a connection was opened with this endpoint's current certificate or an earlier one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::time::WallTime;
use parking_lot::RwLock;

/// A counter that is incremented whenever the endpoint loads a new certificate. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Generations {
    latest: Arc<Latest>,
}

#[derive(Debug)]
struct Latest {
    number: AtomicU64,
    not_after: RwLock<WallTime>,
}

/// Identifies the local certificate that one connection uses.
#[derive(Clone, Debug)]
pub(crate) struct Generation {
    number: u64,
    not_after: WallTime,
    all: Generations,
}

impl Generations {
    /// Starts at generation 0, with a certificate that expires at `not_after`.
    pub(crate) fn first(not_after: WallTime) -> Self {
        let latest = Latest { number: AtomicU64::new(0), not_after: RwLock::new(not_after) };
        Self { latest: Arc::new(latest) }
    }

    /// Returns the generation of the current certificate, which a new connection keeps in order to detect later reloads.
    pub(crate) fn latest(&self) -> Generation {
        // Read the number first, so that a concurrent reload leaves the connection marked as outdated.
        let number = self.latest.number.load(Ordering::Acquire);
        Generation { number, not_after: *self.latest.not_after.read(), all: self.clone() }
    }

    /// Starts the next generation, with a certificate that expires at `not_after`.
    pub(crate) fn begin_next(&self, not_after: WallTime) {
        *self.latest.not_after.write() = not_after;
        self.latest.number.fetch_add(1, Ordering::Release);
    }
}

impl Generation {
    /// Whether a newer certificate has been loaded. Cost: an atomic read.
    pub(crate) fn is_outdated(&self) -> bool {
        self.number < self.all.latest.number.load(Ordering::Acquire)
    }

    /// When this generation's certificate expires.
    pub(crate) fn not_after(&self) -> WallTime {
        self.not_after
    }
}
