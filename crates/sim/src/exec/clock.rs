//! The clocks of a process: a monotonic clock that starts with it, and a skewed wall clock.
//!
//! Both run `ppm` parts per million too fast. Monotonic time goes on while a process is paused, as CLOCK_MONOTONIC
//! does during SIGSTOP. A [`Suspension`] stops timers, and may stop the clocks.

use atoll_protocol::time::{MonoTime, WallTime};

/// Wall time when a world begins: 2026-01-01T00:00:00Z in microseconds.
const EPOCH_MICROS: u64 = 1_767_225_600_000_000;

const MILLION: i128 = 1_000_000;

/// A clock's skew and drift.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockSetting {
    /// The initial offset of the wall clock from global simulated time, in milliseconds.
    pub skew_ms: i64,
    /// Drift in parts per million.
    pub drift_ppm: i32,
}

/// What stops while a machine is suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suspension {
    /// Only timers stop, as when the system sleeps.
    Timers,
    /// Timers and clocks stop, as in a frozen virtual machine. The wall clock stays behind afterwards.
    TimersAndClocks,
}

pub(super) struct Clock {
    offset_micros: i64,
    drift_ppm: i32,
    booted: u64,
    /// The current suspension, and its start.
    suspension: Option<(Suspension, u64)>,
    /// The total length of earlier suspensions.
    pub(super) suspended_nanos: u64,
}

impl Clock {
    pub(super) fn new(setting: ClockSetting) -> Self {
        let offset_micros = setting.skew_ms.saturating_mul(1_000);
        Self {
            offset_micros,
            drift_ppm: setting.drift_ppm,
            booted: 0,
            suspension: None,
            suspended_nanos: 0,
        }
    }

    pub(super) fn boot(&mut self, now: u64) {
        self.resume(now);
        self.booted = now;
    }

    pub(super) fn suspend(&mut self, suspension: Suspension, now: u64) {
        self.suspension.get_or_insert((suspension, now));
    }

    pub(super) fn resume(&mut self, now: u64) {
        let Some((suspension, since)) = self.suspension.take() else { return };
        let nanos = now - since;
        self.suspended_nanos += nanos;
        if suspension == Suspension::TimersAndClocks {
            self.booted += nanos;
            self.offset_micros =
                self.offset_micros.saturating_sub_unsigned(self.run(nanos) / 1_000);
        }
    }

    /// The simulated time at which the clocks were frozen; `None` if they are running.
    pub(super) fn frozen_at(&self) -> Option<u64> {
        self.suspension
            .filter(|(kind, _)| *kind == Suspension::TimersAndClocks)
            .map(|(_, since)| since)
    }

    pub(super) fn jump(&mut self, by_ms: i64) {
        self.offset_micros = self.offset_micros.saturating_add(by_ms.saturating_mul(1_000));
    }

    /// Time since the process started, by its own clock.
    pub(super) fn mono(&self, now: u64) -> MonoTime {
        let now = self.frozen_at().unwrap_or(now);
        MonoTime::from_nanos(self.run(now.saturating_sub(self.booted)))
    }

    /// The global simulated time at which the process's clock shows `at`, rounded up.
    pub(super) fn world(&self, at: MonoTime) -> u64 {
        if self.drift_ppm == 0 {
            return self.booted.saturating_add(at.as_nanos());
        }
        let rate = MILLION + i128::from(self.drift_ppm);
        let nanos = (i128::from(at.as_nanos()) * MILLION + rate - 1) / rate.max(1);
        self.booted.saturating_add(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    pub(super) fn wall(&self, now: u64) -> WallTime {
        let now = self.frozen_at().unwrap_or(now);
        let micros = EPOCH_MICROS.saturating_add(self.run(now) / 1_000);
        WallTime::from_micros(micros.saturating_add_signed(self.offset_micros))
    }

    fn run(&self, nanos: u64) -> u64 {
        if self.drift_ppm == 0 {
            return nanos;
        }
        let rate = MILLION + i128::from(self.drift_ppm);
        u64::try_from(i128::from(nanos) * rate / MILLION).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::{Clock, ClockSetting, EPOCH_MICROS};
    use atoll_protocol::time::MonoTime;

    #[test]
    fn clocks_drift_jump_and_are_invertible() {
        let mut clock = Clock::new(ClockSetting { skew_ms: -5, drift_ppm: 1_000 });
        clock.boot(1_000_000_000);
        assert_eq!(clock.mono(2_000_000_000).as_nanos(), 1_001_000_000);
        for nanos in [0, 1, 999, 1_001_000_000, 77_777_777_777] {
            let at = MonoTime::from_nanos(nanos);
            assert!(
                clock.mono(clock.world(at)) >= at,
                "a sleeper that wakes has waited long enough"
            );
        }
        assert_eq!(clock.wall(0).as_micros(), EPOCH_MICROS - 5_000);
        clock.jump(7);
        assert_eq!(clock.wall(0).as_micros(), EPOCH_MICROS + 2_000);
    }
}
