//! The pace of bulk transfers beside requests.
//!
//! Pieces are small and take a fraction of a millisecond, so transfers can run much closer to full speed than repair.
//!
//! 1. Each piece owes a pause of a multiple of its work time. The factor halves each second while request latency is normal, and
//!    at least doubles while it is not.
//! 2. All transfers of a node add to one debt, which is paid once it reaches [`PAUSE_MIN`]. A timer for each piece would round
//!    every pause up to a millisecond.
//!
//! Invariant: transfers get at least a seventh of the time, because the new replicas may be what relieves this node.

use std::time::Duration;

use atoll_protocol::time::MonoTime;

/// The resolution of the runtime's timers. A pause can be this much too long, which later pieces make up for.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The longest pause, far below the timeout of a call.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Pause per unit of work time, in quarters. At the minimum, transfers take four fifths of a CPU.
const FACTOR_MIN: u32 = 1;

/// Half a CPU, for gets from memory, whose latency is not measured.
const FACTOR_UNMEASURED: u32 = 4;

/// A quarter of a CPU, until the effect on requests is known.
const FACTOR_FIRST: u32 = 12;

/// A seventh of a CPU.
const FACTOR_MAX: u32 = 24;

/// The request latency of the last second, compared with its baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Latency {
    /// Too few requests were timed.
    Unmeasured,
    /// No background work ran, so the next transfer starts slowly.
    Baseline,
    Normal,
    High,
}

#[derive(Debug)]
pub(super) struct TransferPace {
    factor: u32,
    /// When all work so far is paid for.
    paid_at: MonoTime,
}

impl Default for TransferPace {
    fn default() -> Self {
        Self { factor: FACTOR_UNMEASURED, paid_at: MonoTime::ZERO }
    }
}

impl TransferPace {
    pub(super) fn adapt(&mut self, latency: Latency) {
        self.factor = match latency {
            Latency::Unmeasured => FACTOR_UNMEASURED,
            Latency::Baseline => FACTOR_FIRST,
            Latency::Normal => (self.factor / 2).max(FACTOR_MIN),
            Latency::High => (self.factor * 2).clamp(FACTOR_UNMEASURED, FACTOR_MAX),
        };
    }

    /// The pause after a piece that was worked on from `began` until `now`; zero while the debt is small.
    pub(super) fn pause(&mut self, began: MonoTime, now: MonoTime) -> Duration {
        let worked = now.since(began);
        // Idle time earns no credit, except what a timer has overslept.
        if began.since(self.paid_at) > 2 * PAUSE_MIN {
            self.paid_at = began;
        }
        self.paid_at =
            self.paid_at.after(worked + worked * self.factor / 4).min(now.after(PAUSE_MAX));
        Some(self.paid_at.since(now)).filter(|debt| *debt >= PAUSE_MIN).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentage of time that pieces of `micros` get, with timers that fire at the next full millisecond.
    fn share(pace: &mut TransferPace, micros: u64) -> u64 {
        let start = pace.paid_at.after(Duration::from_secs(60));
        let mut now = start;
        for _ in 0..1_000 {
            let began = now;
            now = now.after(Duration::from_micros(micros));
            let pause = pace.pause(began, now);
            if !pause.is_zero() {
                now = MonoTime::from_nanos(now.after(pause).as_nanos().next_multiple_of(1_000_000));
            }
        }
        let elapsed = u64::try_from(now.since(start).as_micros()).unwrap();
        (100_000 * micros + elapsed / 2) / elapsed
    }

    #[test]
    fn coarse_timers_do_not_slow_down_short_pieces() {
        for micros in [100, 700, 20_000] {
            assert_eq!(share(&mut TransferPace::default(), micros), 50, "{micros} µs");
        }
    }

    #[test]
    fn transfers_speed_up_while_latency_is_normal_and_keep_a_seventh_otherwise() {
        use Latency::{Baseline, High, Normal, Unmeasured};
        let mut pace = TransferPace::default();
        let seconds =
            [Baseline, Normal, Normal, Normal, Normal, High, High, High, High, Unmeasured];
        let shares = seconds.map(|latency| {
            pace.adapt(latency);
            share(&mut pace, 2_000)
        });
        assert_eq!(shares, [25, 40, 57, 80, 80, 50, 33, 20, 14, 50]);
    }

    #[test]
    fn concurrent_transfers_share_one_budget_and_a_pause_is_bounded() {
        let (mut pace, millis) = (TransferPace::default(), Duration::from_millis);
        let began = MonoTime::ZERO.after(millis(5_000));
        let pauses =
            [10, 10, 10, 2_000].map(|worked| pace.pause(began, began.after(millis(worked))));
        assert_eq!(pauses, [millis(10), millis(30), millis(50), PAUSE_MAX]);
    }
}
