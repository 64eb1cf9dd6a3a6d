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

use crate::traffic::Schedule;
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
    rate: f64,
    /// Replaces `rate` if the traffic changes.
    schedule: Option<Schedule>,
    /// The number of processes.
    stride: f64,
    /// How many requests of all processes are expected before the next one of this process.
    position: f64,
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
        let mut this = Self {
            spacing,
            rate,
            schedule: None,
            stride: agents as f64,
            position: agent as f64,
            prng,
        };
        if spacing == Spacing::Poisson {
            this.position = this.gap();
        }
        this
    }

    /// Follows `schedule` instead of the constant rate.
    pub(crate) fn following(self, schedule: Option<Schedule>) -> Self {
        Self { schedule, ..self }
    }

    /// When the next request is due, in nanoseconds since the start; `u64::MAX` if the traffic has ended.
    pub(crate) fn next(&mut self) -> u64 {
        let seconds = match &mut self.schedule {
            Some(schedule) => schedule.time_of(self.position).unwrap_or(f64::INFINITY),
            None => self.position / self.rate,
        };
        self.position += self.gap();
        crate::units::floor((seconds * NANOS).round())
    }

    fn gap(&mut self) -> f64 {
        match self.spacing {
            Spacing::Constant => self.stride,
            // `1 - fraction` is never zero, so the logarithm is finite.
            Spacing::Poisson => -(1.0 - self.prng.fraction()).ln() * self.stride,
        }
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
