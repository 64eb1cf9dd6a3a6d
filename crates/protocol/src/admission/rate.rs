//! The highest throughput that admission control has recently seen.

use std::time::Duration;

use crate::time::MonoTime;

/// The interval over which throughput is averaged. It is long enough to include several write batches of a slow disk.
const WINDOW: Duration = Duration::from_secs(1);

/// The remembered peak throughput is multiplied by this factor each second, which halves it in about a minute.
const FADE: f64 = 0.99;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PeakRate {
    began: MonoTime,
    served: u64,
    /// The peak throughput, in units of request cost per second.
    pub(super) per_second: f64,
}

impl PeakRate {
    pub(super) fn add(&mut self, now: MonoTime, cost: u32) {
        if now >= self.began.after(WINDOW) {
            let seconds = now.since(self.began).as_secs_f64();
            let faded = self.per_second * (1.0 - (1.0 - FADE) * seconds);
            *self =
                Self { began: now, served: 0, per_second: faded.max(self.served as f64 / seconds) };
        }
        self.served += u64::from(cost);
    }
}
