//! How many partitions a copy takes from each source before it reads the topology again.
//!
//! Each step ends its ingestions, so small steps create many small tables and cause many compactions.

use std::time::Duration;

/// The step size shrinks if a step takes longer than this. The partitions of one step become joint together, and must then catch
/// up on the writes made during the step.
const STEP_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub(super) struct StepSize {
    pub(super) partitions: usize,
    min: usize,
    max: usize,
}

impl StepSize {
    /// The step size for partition moves. At the maximum, one step from four sources copies the 256 partitions that may be joint.
    pub(super) const MOVES: Self = Self { partitions: 1, min: 1, max: 64 };

    /// The step size for replication factor changes. The maximum gives each of three transfer streams one batch of 64 partitions.
    pub(super) const FACTORS: Self = Self { partitions: 16, min: 16, max: 192 };

    /// Adapts to the duration of the last step, which is `None` if it copied nothing.
    pub(super) fn adapt(&mut self, took: Option<Duration>) {
        let partitions = match took {
            Some(took) if took < STEP_MAX / 8 => self.partitions * 8,
            Some(took) if took < STEP_MAX => self.partitions * 2,
            _ => self.partitions.div_ceil(2),
        };
        self.partitions = partitions.clamp(self.min, self.max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_steps_grow_and_slow_or_failed_steps_shrink() {
        let mut size = StepSize::FACTORS;
        let sizes = [None, Some(1_000), Some(100), Some(2_000), None].map(|millis| {
            size.adapt(millis.map(Duration::from_millis));
            size.partitions
        });
        assert_eq!(sizes, [16, 32, 192, 96, 48]);
    }
}
