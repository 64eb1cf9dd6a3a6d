//! [`Work`]: what a step has done, as a limit on the time that it is charged.
//!
//! A step that calls a peer or joins the batches of requests cannot tell its work from its waits. Under load it mostly waits, and
//! pauses in proportion to that time would slow it down twice.

use std::time::Duration;

use crate::mutants::{Mutant, seeded_bug};

/// The messages and bookkeeping of a step.
const STEP_TIME: Duration = Duration::from_micros(200);

/// A read that misses the caches, on a volume of 5,000 IOPS.
const READ_TIME: Duration = Duration::from_micros(200);

/// Listing and comparing one key.
const KEY_TIME: Duration = Duration::from_micros(2);

/// Decoding and joining one record.
const WRITE_TIME: Duration = Duration::from_micros(20);

/// Moving one KiB at 125 MiB/s.
const KIB_TIME: Duration = Duration::from_micros(8);

/// What a step of background work has done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Work {
    /// Reads at random positions, on either node.
    pub(crate) reads: usize,
    /// Keys that were compared.
    pub(crate) keys: usize,
    /// Records that were written, on either node.
    pub(crate) writes: usize,
    /// The bytes of these records.
    pub(crate) bytes: usize,
}

impl Work {
    /// The part of `elapsed` that counts as work: at most what it would take on a slow disk.
    pub(crate) fn share_of(self, elapsed: Duration) -> Duration {
        let times = |time: Duration, count: usize| {
            time.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
        };
        let estimate = STEP_TIME
            + times(READ_TIME, self.reads)
            + times(KEY_TIME, self.keys)
            + times(WRITE_TIME, self.writes)
            + times(KIB_TIME, self.bytes / 1_024);
        if seeded_bug(Mutant::WaitsCountAsWork) { elapsed } else { elapsed.min(estimate) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_charged_for_its_work_and_not_for_its_waits() {
        let (idle, busy) = (Work::default(), Work { writes: 100, ..Work::default() });
        let waited = Duration::from_secs(10);
        assert_eq!(idle.share_of(waited), STEP_TIME);
        assert_eq!(busy.share_of(waited), STEP_TIME + WRITE_TIME * 100);
        assert_eq!(busy.share_of(STEP_TIME), STEP_TIME);
    }
}
