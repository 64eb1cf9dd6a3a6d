//! Detects a stalled disk from periodic samples of its I/O counters.
//!
//! It counts samples instead of reading a clock, so a paused process does not blame its disk.

use std::time::Duration;

/// The time between samples.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// A disk is stalled after this many samples in which no pending operation completes: 1 s, the default request deadline.
const STALL_SAMPLES: u32 = 10;

/// While a disk is stalled, this many samples without a completion prolong the stall, so that a very slow disk does not flap.
const SLOW_SAMPLES: u32 = 3;

/// A stall ends after this many samples without a slow operation.
const RECOVERY_SAMPLES: u32 = 15;

/// A disk counts as hung once a stall has lasted this many samples. A single pause of about a second does not reach this.
const HUNG_SAMPLES: u32 = 30;

const _: () = assert!(SLOW_SAMPLES < STALL_SAMPLES && RECOVERY_SAMPLES < HUNG_SAMPLES);

/// The state of a disk, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DiskState {
    /// Operations complete, or there are none.
    #[default]
    Healthy,
    /// Disk operations are not completing, so other replicas should coordinate requests.
    Stalled,
    /// The stall has lasted long enough to tell operators and load balancers.
    Hung,
}

/// The operations of one kind since the process started.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct IoCount {
    /// The number of operations submitted.
    pub started: u64,
    /// The number of operations completed.
    pub completed: u64,
}

/// The detector for one kind of operation.
#[derive(Clone, Copy, Debug, Default)]
pub struct StallDetector {
    completed: u64,
    waiting: u32,
    recovery_left: u32,
    stalled_for: u32,
}

impl StallDetector {
    /// Takes the next sample.
    pub fn sample(&mut self, count: IoCount) -> DiskState {
        assert!(count.completed >= self.completed, "counters do not decrease");
        let is_waiting = count.started > count.completed && count.completed == self.completed;
        self.completed = count.completed;
        self.waiting = if is_waiting { self.waiting.saturating_add(1) } else { 0 };
        let limit = if self.recovery_left > 0 { SLOW_SAMPLES } else { STALL_SAMPLES };
        self.recovery_left = if self.waiting >= limit {
            RECOVERY_SAMPLES
        } else {
            self.recovery_left.saturating_sub(1)
        };
        self.stalled_for =
            if self.recovery_left > 0 { self.stalled_for.saturating_add(1) } else { 0 };
        match self.stalled_for {
            0 => DiskState::Healthy,
            1..HUNG_SAMPLES => DiskState::Stalled,
            _ => DiskState::Hung,
        }
    }
}
