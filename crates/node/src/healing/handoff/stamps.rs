//! Stamps: the sequence numbers of this node's writes.
//!
//! A write keeps its stamp while it is in flight, as a hint, and while it waits for a comparison. Stamps strictly increase, also
//! across restarts. They start at the wall clock and advance with the monotonic one, so their difference is an age that no clock
//! step changes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::clocks::base;
use atoll_protocol::time::{MonoTime, WallTime};
use parking_lot::{Mutex, MutexGuard};

use super::lost_time::LostTime;
use crate::runtime::env::Env;

pub(super) struct Stamps {
    env: Env,
    start: (MonoTime, WallTime),
    last: AtomicU64,
    /// The most microseconds by which a burst of writes has taken the stamps ahead of the clock.
    lead_max: AtomicU64,
    lost: Mutex<LostTime>,
}

impl Stamps {
    /// Creates a generator whose stamps are greater than `stored`.
    pub(super) fn new(env: Env, stored: WallTime) -> Self {
        let (wall, now) = (env.wall(), env.mono());
        let first = wall.max(stored);
        let lost = Mutex::new(LostTime::new(stored, wall, base(wall, now)));
        Self {
            start: (now, first),
            last: AtomicU64::new(first.as_micros()),
            lead_max: AtomicU64::new(0),
            lost,
            env,
        }
    }

    pub(super) fn next(&self) -> WallTime {
        let now = self.now();
        self.last.fetch_max(now, Ordering::AcqRel);
        let last = self.last.fetch_add(1, Ordering::AcqRel);
        if last > now {
            self.lead_max.fetch_max(last - now, Ordering::Relaxed);
        }
        WallTime::from_micros(last + 1)
    }

    /// By how much an [`age`](Self::age) can be too low, because its stamp was ahead of the clock.
    pub(super) fn lead_max(&self) -> Duration {
        Duration::from_micros(self.lead_max.load(Ordering::Relaxed))
    }

    /// How far the wall clock has been set back behind the stamps. The machine's clock counts even if this process does not use
    /// it, because the next one starts with it.
    pub(super) fn setback(&self) -> Duration {
        let wall = self.env.wall().min(self.env.machine_wall());
        Duration::from_micros(self.now().saturating_sub(wall.as_micros()))
    }

    pub(super) fn age(&self, stamp: WallTime) -> Duration {
        let now = self.now().max(self.last.load(Ordering::Acquire));
        Duration::from_micros(now.saturating_sub(stamp.as_micros()))
    }

    /// The downtime and clock steps that the computed ages of writes may not include.
    pub(super) fn lost_time(&self) -> MutexGuard<'_, LostTime> {
        let mut lost = self.lost.lock();
        let now = self.now().max(self.last.load(Ordering::Acquire));
        lost.observe(base(self.env.wall(), self.env.mono()), WallTime::from_micros(now));
        lost
    }

    fn now(&self) -> u64 {
        self.start.1.after(self.env.mono().since(self.start.0)).as_micros()
    }
}
