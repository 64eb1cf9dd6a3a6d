//! Autoscaling configuration.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::WallTime;

/// Maximum servers per rack.
const PER_RACK_MAX: u16 = 300;

/// Maximum speed-up factor.
const HASTE_MAX: u32 = 1_000;

/// The autoscaling rules of a datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// The p99 latency target. Defaults to 25 ms and must be at least 1 ms.
    pub objective: Duration,
    /// Minimum servers per rack. Defaults to 1 and must be at least 1.
    pub per_rack_min: u16,
    /// Maximum servers per rack, from `per_rack_min` to 300. Defaults to 10.
    pub per_rack_max: u16,
    /// The time that a new server needs to start and receive its data. Defaults to 10 minutes.
    pub lead: Duration,
    /// A speed-up factor for testing, from 1 (the default) to 1,000. Autoscaling intervals are
    /// divided by it.
    pub haste: u32,
}

/// An announced traffic peak in a datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peak {
    /// The start time.
    pub from: WallTime,
    /// The end time.
    pub to: WallTime,
    /// The expected demand, in thousandths of a server.
    pub demand: u64,
}

/// An error from validating [`Rules`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    /// The per-rack limits are out of range, or the minimum exceeds the maximum.
    #[error("a rack has 1 to {PER_RACK_MAX} servers, the most at least as many as the fewest")]
    PerRack,
    /// The latency target is below 1 ms.
    #[error("the objective is at least 1ms")]
    Objective,
    /// The speed-up factor is out of range.
    #[error("haste is 1 to {HASTE_MAX}")]
    Haste,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            objective: Duration::from_millis(25),
            per_rack_min: 1,
            per_rack_max: 10,
            lead: Duration::from_mins(10),
            haste: 1,
        }
    }
}

impl Rules {
    /// Validates the rules.
    ///
    /// # Errors
    /// Returns a [`RulesError`] for the first invalid setting.
    pub fn check(&self) -> Result<(), RulesError> {
        let Self { per_rack_min: min, per_rack_max: max, .. } = *self;
        if min == 0 || max < min || max > PER_RACK_MAX {
            return Err(RulesError::PerRack);
        }
        if self.objective < Duration::from_millis(1) {
            return Err(RulesError::Objective);
        }
        if !(1..=HASTE_MAX).contains(&self.haste) {
            return Err(RulesError::Haste);
        }
        Ok(())
    }

    /// Returns `span` divided by the speed-up factor.
    pub fn hastened(&self, span: Duration) -> Duration {
        span / self.haste.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_that_make_no_sense_are_refused() {
        let rules = Rules::default();
        assert_eq!(rules.check(), Ok(()));
        assert_eq!(Rules { per_rack_min: 0, ..rules }.check(), Err(RulesError::PerRack));
        assert_eq!(Rules { per_rack_max: 0, ..rules }.check(), Err(RulesError::PerRack));
        assert_eq!(
            Rules { objective: Duration::ZERO, ..rules }.check(),
            Err(RulesError::Objective)
        );
        assert_eq!(Rules { haste: 0, ..rules }.check(), Err(RulesError::Haste));
        let hasty = Rules { haste: 60, ..rules };
        assert_eq!(hasty.hastened(Duration::from_mins(1)), Duration::from_secs(1));
    }
}
