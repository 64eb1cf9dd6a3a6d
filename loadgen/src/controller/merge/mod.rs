//! Sums the per-second measurements of all processes. This module does no I/O.

use std::collections::BTreeMap;

use crate::measure::{Interval, Phase};

#[cfg(test)]
mod tests;

/// The sum of each interval so far, with the number of processes that have reported it.
#[derive(Debug)]
pub(crate) struct Merge {
    processes: u64,
    intervals: BTreeMap<(u64, Part), (Interval, u64)>,
}

/// The phase as a sort key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Warmup,
    Measured,
}

impl Merge {
    /// Expects each interval from `processes` processes.
    pub(crate) fn new(processes: u64) -> Self {
        Self { processes, intervals: BTreeMap::new() }
    }

    /// Adds one process's interval. Returns the sum once all processes have contributed.
    pub(crate) fn add(&mut self, interval: Interval) -> Option<&Interval> {
        let part = match interval.phase {
            Phase::Warmup => Part::Warmup,
            Phase::Measured => Part::Measured,
        };
        let (sum, count) = self
            .intervals
            .entry((interval.index, part))
            .and_modify(|(sum, count)| {
                let end = (sum.begin + sum.seconds).max(interval.begin + interval.seconds);
                sum.begin = sum.begin.min(interval.begin);
                sum.seconds = end - sum.begin;
                sum.sample.add(&interval.sample);
                sum.usage.add(interval.usage);
                sum.pacer = sum.pacer.into_iter().chain(interval.pacer).min();
                *count += 1;
            })
            .or_insert_with(|| (interval, 1));
        (*count == self.processes).then_some(&*sum)
    }

    /// Returns all intervals in time order, including incomplete ones.
    pub(crate) fn finish(self) -> Vec<Interval> {
        self.intervals.into_values().map(|(interval, _)| interval).collect()
    }
}
