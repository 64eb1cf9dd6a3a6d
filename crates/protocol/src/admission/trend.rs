//! Tells a growing queue from a steady one. Callers that wait for their replies keep a queue at a constant length.

use std::time::Duration;

/// The time constant of the moving average, in seconds.
const AVERAGE_SECONDS: f64 = 0.5;

/// The recent length of a queue. It starts at the first sample, so that callers who all start at once are no growth.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Trend(Option<f64>);

impl Trend {
    /// Adds the `length` that the queue has `elapsed` after the previous sample.
    pub(crate) fn add(&mut self, length: u64, elapsed: Duration) {
        let kept = AVERAGE_SECONDS / (AVERAGE_SECONDS + elapsed.as_secs_f64());
        let length = length as f64;
        self.0 = Some(length + kept * (self.0.unwrap_or(length) - length));
    }

    /// Whether `length` exceeds the average by more than `deviations` times what chance would add to a count of that size.
    pub(crate) fn is_growing(self, length: u64, deviations: f64) -> bool {
        self.0.is_some_and(|average| length as f64 > average + deviations * average.sqrt())
    }
}
