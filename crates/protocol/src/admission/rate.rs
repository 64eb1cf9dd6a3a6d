//! The highest throughput that admission control has recently seen.

use std::time::Duration;

use crate::time::MonoTime;

/// Long enough for several batches of a slow disk.
const WINDOW: Duration = Duration::from_secs(1);

/// The factor by which an earlier peak fades each second: to a half in about a minute.
const FADE: f64 = 0.99;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PeakRate {
    began: MonoTime,
    served: u64,
    /// In units of cost.
    pub(super) per_second: f64,
}

impl PeakRate {
    pub(super) fn add(&mut self, now: MonoTime, cost: u32) {
        if now >= self.began.after(WINDOW) {
            let seconds: f64 = now.since(self.began).as_secs_f64();
            let faded: f64 = self.per_second * (1.0 - (1.0 - FADE) * seconds);
            *self =
                Self { began: now, served: 0, per_second: faded.max(self.served as f64 / seconds) };
        }
        self.served += u64::from(cost);
    }
}
