//! Spaces the rounds of a flood, so that the admitted requests start in groups which share their packets, syncs and wake-ups.
//!
//! A group of 12 costs twice as much per put as one of 50, and refusals take the rest of the CPU time. So a round first lasts for a
//! [`PERIOD`], and its number of requests is such that it ends [`OVERRUN`] later on average. Single rounds say little: a CPU quota makes them vary threefold.

use std::time::Duration;

/// The shortest round. With less, the groups of a slow node are too small; with more, its writes time out.
const PERIOD: Duration = Duration::from_millis(100);

/// Larger groups are no cheaper, and each of their requests holds a connection. Their period is shorter in proportion.
const GROUP: u32 = 128;

/// The mean time by which a round exceeds its period while the CPU is fully used.
const OVERRUN: Duration = Duration::from_millis(20);

/// Pacing begins at this mean lag, which a single stall cannot cause.
const LAG_BEGIN: Duration = Duration::from_millis(10);

/// It ends below this one. Timers alone are late by about a millisecond.
const LAG_END: Duration = Duration::from_millis(3);

/// The most that one round counts towards the mean lag, of which it is an eighth.
const LAG_MAX: Duration = Duration::from_millis(60);

/// After so many rounds in a row with less than [`LAG_BEGIN`], the CPU has time to spare, and each further round grows by a twelfth.
/// Larger steps overshoot a CPU quota, which shows only some rounds later.
const CALM_ROUNDS: u32 = 4;

/// Whether the CPU has been saturated lately.
#[derive(Default)]
pub(super) struct Pace {
    /// The moving average of the time that a round has waited for the CPU.
    lag: Duration,
    is_on: bool,
    calm_rounds: u32,
}

impl Pace {
    /// Notes how long a round has waited for the CPU.
    pub(super) fn observe(&mut self, lag: Duration) {
        self.lag = (self.lag * 7 + lag.min(LAG_MAX)) / 8;
        self.calm_rounds = if lag < LAG_BEGIN { self.calm_rounds.saturating_add(1) } else { 0 };
        self.is_on = self.lag > if self.is_on { LAG_END } else { LAG_BEGIN };
    }

    /// The shortest length of a round that starts so many requests; `None` if the CPU keeps up.
    pub(super) fn period(&self, starts: usize) -> Option<Duration> {
        self.is_on.then(|| PERIOD * GROUP / u32::try_from(starts).unwrap_or(u32::MAX).max(GROUP))
    }

    /// The requests of the round after one with `starts`, `period` and `length`. It corrects an eighth of the error, and at most halves them.
    pub(super) fn next_starts(&self, starts: usize, period: Duration, length: Duration) -> usize {
        if self.calm_rounds > CALM_ROUNDS {
            return starts + starts.div_ceil(12);
        }
        let micros = |time: Duration| usize::try_from(time.as_micros()).unwrap_or(usize::MAX);
        let target = period + OVERRUN;
        (starts * micros(target * 9 - length.min(target * 5))).div_ceil(micros(target * 8))
    }
}
