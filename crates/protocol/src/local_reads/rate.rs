//! Compares the rate of a grantor's monotonic clock with the holder's.
//!
//! Safety does not depend on it: it notices a bad clock before that leaves the bound. Delays of messages never cause an alarm.

use std::time::Duration;

use crate::time::MonoTime;

/// The shortest time over which rates are compared.
const WINDOW_MIN: Duration = Duration::from_secs(10);

/// Rates that differ by more than one part in this many are wrong.
const TOLERANCE: u32 = 100;

/// A window that is this many times as long as the round trips at its ends shows a difference of 1.5%.
const ROUND_TRIPS_PER_WINDOW: u32 = 200;

/// The grantor's clock, read between two instants of the holder's.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// The boot ID of the grantor's process.
    pub boot: Option<u64>,
    /// Its monotonic time.
    pub theirs: MonoTime,
    /// When the request was sent.
    pub sent: MonoTime,
    /// When the reply arrived.
    pub received: MonoTime,
}

/// The comparison with one grantor.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClockRate {
    /// The reading at the start of the window.
    first: Option<Reading>,
    differs: bool,
}

impl ClockRate {
    /// Takes a reading.
    pub fn note(&mut self, last: Reading) {
        let Some(first) = self.first.filter(|first| first.boot == last.boot) else {
            self.first = Some(last);
            return;
        };
        let (least, most) = (last.sent.since(first.received), last.received.since(first.sent));
        if least < WINDOW_MIN {
            return;
        }
        let plausible = least - least / TOLERANCE..=most + most / TOLERANCE;
        let differs = !plausible.contains(&last.theirs.since(first.theirs));
        let is_precise = least >= most.saturating_sub(least) * ROUND_TRIPS_PER_WINDOW;
        if differs || is_precise {
            *self = Self { first: Some(last), differs };
        }
    }

    /// Whether the rates differed in the last window.
    pub fn differs(&self) -> bool {
        self.differs
    }
}
