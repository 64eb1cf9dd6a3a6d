//! The request schedule. It is fixed in advance, so it cannot depend on response times.
//!
//! 1. `constant`: request `i` is due at `i / rate`. Each of `n` processes sends every `n`th request, so the total is evenly
//!    spaced.
//! 2. `poisson`: exponential gaps with mean `1 / rate`; the sum of the processes' streams is again a Poisson process.
//!
//! Invariants
//! - Scheduled times never decrease and do not depend on any reply, which makes the load an open loop.
//! - Constant arrivals do not drift: each time is computed from its index, not accumulated, so the error stays below a
//!   nanosecond.

use std::fmt;
use std::str::FromStr;

use atoll_prng::Prng;
use serde::{Deserialize, Serialize};

use crate::units::NANOS;

#[cfg(test)]
mod tests;

/// How arrivals are spaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Spacing {
    /// At fixed intervals.
    #[default]
    Constant,
    /// At random intervals, as from many independent clients.
    Poisson,
}

/// Generates the scheduled start times of one process's requests.
#[derive(Clone, Debug)]
pub(crate) struct Arrivals {
    spacing: Spacing,
    /// Mean gap in nanoseconds.
    gap: f64,
    /// The offset of the first request in a constant schedule, as a multiple of `gap`.
    phase: f64,
    count: u64,
    /// The time of the last Poisson arrival, in nanoseconds since the start.
    last: f64,
    prng: Prng,
}

impl Arrivals {
    /// Creates the schedule for process `agent` of `agents`. `rate` is the total requests per second of all processes.
    pub(crate) fn new(
        spacing: Spacing,
        rate: f64,
        (agent, agents): (u64, u64),
        prng: Prng,
    ) -> Self {
        assert!(rate > 0.0 && agents > agent, "a rate above zero, and an agent among the agents");
        let gap = NANOS * agents as f64 / rate;
        let phase = agent as f64 / agents as f64;
        Self { spacing, gap, phase, count: 0, last: 0.0, prng }
    }

    /// When the next request is due, in nanoseconds since the start.
    pub(crate) fn next(&mut self) -> u64 {
        let due = match self.spacing {
            Spacing::Constant => (self.count as f64 + self.phase) * self.gap,
            Spacing::Poisson => {
                // `1 - fraction` is never zero, so the logarithm is finite.
                self.last -= (1.0 - self.prng.fraction()).ln() * self.gap;
                self.last
            }
        };
        self.count += 1;
        crate::units::floor(due)
    }
}

impl fmt::Display for Spacing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Constant => "constant",
            Self::Poisson => "poisson",
        })
    }
}

impl FromStr for Spacing {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "constant" => Ok(Self::Constant),
            "poisson" => Ok(Self::Poisson),
            _ => Err(format!("`{text}` is not a spacing of arrivals: use constant or poisson")),
        }
    }
}
