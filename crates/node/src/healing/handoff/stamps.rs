//! Stamps: the sequence numbers of this node's writes.
//!
//! A write keeps its stamp while it is in flight, as a hint, and while it waits for a comparison. Stamps strictly increase, also
//! across restarts. They start at the wall clock and advance with the monotonic one, so their difference is an age that no clock
//! step changes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::time::{MonoTime, WallTime};

use crate::runtime::env::Env;

pub(super) struct Stamps {
    env: Env,
    start: (MonoTime, WallTime),
    last: AtomicU64,
}

impl Stamps {
    /// Stamps that are greater than `stored`.
    pub(super) fn new(env: Env, stored: WallTime) -> Self {
        let first = env.wall().max(stored);
        Self { start: (env.mono(), first), last: AtomicU64::new(first.as_micros()), env }
    }

    pub(super) fn next(&self) -> WallTime {
        self.last.fetch_max(self.now(), Ordering::AcqRel);
        WallTime::from_micros(self.last.fetch_add(1, Ordering::AcqRel) + 1)
    }

    pub(super) fn age(&self, stamp: WallTime) -> Duration {
        let now = self.now().max(self.last.load(Ordering::Acquire));
        Duration::from_micros(now.saturating_sub(stamp.as_micros()))
    }

    fn now(&self) -> u64 {
        self.start.1.after(self.env.mono().since(self.start.0)).as_micros()
    }
}
