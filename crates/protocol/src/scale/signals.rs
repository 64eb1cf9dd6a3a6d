//! The load metrics that drive autoscaling.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::mutants::{Mutant, seeded_bug};

/// The cap on a load estimate. Higher values carry no more information.
const LOAD_MAX: u64 = 10_000;

/// Below this load, high latency is not attributed to traffic. It equals the target load after a scale-out.
pub(super) const LOAD_OF_IDLE: u64 = 330;

/// The minimum load assumed for a node whose latency is near the objective.
const LOAD_OF_SLOW: u64 = 600;

/// A node's load metrics over the last few seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signals {
    /// CPU utilisation caused by requests, in thousandths.
    pub processors: u64,
    /// Requests served.
    pub served: u64,
    /// Requests rejected because of overload.
    pub refused: u64,
    /// The 99th percentile request latency.
    pub p99: Duration,
    /// The share of the node's available disk space that its data uses, in thousandths.
    pub disk: u64,
    /// The size of the stored data, in bytes.
    pub data: u64,
    /// The rate at which the node copied incoming data while serving requests, in bytes per second.
    /// 0 if it never has.
    pub copy_rate: u64,
}

impl Signals {
    /// Estimates the utilisation if no request had been rejected, in thousandths, capped at 10,000.
    ///
    /// A node whose p99 latency exceeds 80% of `objective` counts as at least 600. This does not
    /// apply below a load of 330, where more servers would not reduce the latency.
    pub fn load(&self, objective: Duration) -> u64 {
        let share = self.processors.min(LOAD_MAX);
        let refused = if seeded_bug(Mutant::RefusedLoadNotCounted) { 0 } else { self.refused };
        let wanted = u128::from(share) * (u128::from(self.served) + u128::from(refused));
        let load = match wanted.checked_div(self.served.into()) {
            Some(load) => u64::try_from(load).unwrap_or(LOAD_MAX),
            None if refused == 0 => share,
            None => LOAD_MAX,
        };
        let is_slow = self.p99 * 5 > objective * 4 && load >= LOAD_OF_IDLE;
        load.max(if is_slow { LOAD_OF_SLOW } else { 0 }).min(LOAD_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_counts_what_was_refused_and_what_was_slow() {
        let objective = Duration::from_millis(25);
        let load = |processors, (served, refused), p99| {
            let p99 = Duration::from_millis(p99);
            let signals = Signals { processors, served, refused, p99, ..Signals::default() };
            signals.load(objective)
        };
        assert_eq!(load(300, (100, 0), 5), 300);
        assert_eq!(load(300, (100, 100), 5), 600, "half was refused");
        assert_eq!(load(300, (0, 5), 5), LOAD_MAX, "everything was refused");
        assert_eq!(load(300, (0, 0), 5), 300);
        assert_eq!(load(400, (100, 0), 20), 400);
        assert_eq!(load(400, (100, 0), 21), 600, "it is close to the objective");
        assert_eq!(load(300, (100, 0), 21), 300, "more servers would not help");
        assert_eq!(load(u64::MAX, (u64::MAX, u64::MAX), 0), LOAD_MAX);
    }
}
