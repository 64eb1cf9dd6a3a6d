//! The clock of a run, in nanoseconds since its warm-up began.

use std::time::Instant;

use crate::clock;
use crate::measure::Phase;
use crate::plan::{Extent, Plan};
use crate::units::{self, NANOS};

/// The phase boundaries of a run, which are the same in every process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeline {
    begin: Instant,
    warmup: u64,
    end: Option<u64>,
    #[cfg(test)]
    scripted: Option<&'static std::sync::atomic::AtomicU64>,
}

impl Timeline {
    /// Creates the timeline of `plan`, with the warm-up starting at `begin`.
    pub(crate) fn new(plan: &Plan, begin: Instant) -> Self {
        let warmup = units::floor(plan.warmup_seconds * NANOS);
        let end = match plan.extent {
            Extent::Seconds(seconds) => Some(warmup + units::floor(seconds * NANOS)),
            Extent::Ops(_) => None,
        };
        Self {
            begin,
            warmup,
            end,
            #[cfg(test)]
            scripted: None,
        }
    }

    /// Takes the time from `now` instead of the clock.
    #[cfg(test)]
    pub(super) fn scripted(self, now: &'static std::sync::atomic::AtomicU64) -> Self {
        Self { scripted: Some(now), ..self }
    }

    /// Nanoseconds since the warm-up began, or 0 before that.
    pub(crate) fn now(&self) -> u64 {
        #[cfg(test)]
        if let Some(now) = self.scripted {
            return now.load(std::sync::atomic::Ordering::SeqCst);
        }
        units::nanos(clock::now().saturating_duration_since(self.begin))
    }

    /// Converts a timeline offset to an `Instant`.
    pub(crate) fn instant(&self, nanos: u64) -> Instant {
        self.begin + std::time::Duration::from_nanos(nanos)
    }

    /// When the measured phase begins.
    pub(crate) fn warmup(&self) -> u64 {
        self.warmup
    }

    /// When the schedule ends, if the run is limited by duration.
    pub(crate) fn end(&self) -> Option<u64> {
        self.end
    }

    /// The phase of a request scheduled at `due`.
    pub(crate) fn phase(&self, due: u64) -> Phase {
        if due < self.warmup { Phase::Warmup } else { Phase::Measured }
    }
}
