//! The search for the highest rate that meets the objectives: first in steps, then by bisection. Pure.
//!
//! 1. Try the rates of the range in ascending order until one fails.
//! 2. Try the geometric mean of the highest passing and the lowest failing rate, until the two are within the resolution.
//!
//! Invariants
//! - The search terminates: every step raises the lower bound, lowers the upper bound, or is the last rate of the range.
//! - The result, called the knee, is a rate that was measured and met every objective.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::units;

#[cfg(test)]
mod tests;

/// Maximum steps in a range. More would take hours even with short steps.
const STEPS_MAX: usize = 200;

/// A range of rates, such as `1k..200k:x1.25` or `10k..50k:+5k`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Range {
    first: u64,
    last: u64,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Step {
    Times(f64),
    Plus(u64),
}

/// Whether a rate met the objectives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Judgement {
    Met,
    Missed,
}

impl Range {
    /// The next rate to try, given the results so far; `None` when the search is finished.
    ///
    /// Bisection stops once the failing rate is at most `1 + resolution` times the passing rate.
    pub(crate) fn next(&self, measured: &[(u64, Judgement)], resolution: f64) -> Option<u64> {
        let met = knee(measured);
        let missed = measured.iter().filter(|(_, judgement)| *judgement == Judgement::Missed);
        let Some(missed) = missed.map(|(rate, _)| *rate).min() else {
            return match measured.iter().map(|(rate, _)| *rate).max() {
                None => Some(self.first),
                Some(highest) if highest >= self.last => None,
                Some(highest) => Some(self.after(highest)),
            };
        };
        let met = met.filter(|met| *met < missed)?;
        if missed as f64 / met as f64 <= 1.0 + resolution {
            return None;
        }
        let middle = units::floor((met as f64 * missed as f64).sqrt().round());
        (middle > met && middle < missed).then_some(middle)
    }

    /// The rates of the range, without bisection steps. Stops once there are more than `STEPS_MAX`.
    pub(crate) fn rates(&self) -> Vec<u64> {
        let mut rates = vec![self.first];
        while let Some(last) = rates.last().copied().filter(|last| *last < self.last) {
            rates.push(self.after(last));
            if rates.len() > STEPS_MAX {
                break;
            }
        }
        rates
    }

    fn after(&self, rate: u64) -> u64 {
        let next = match self.step {
            Step::Times(factor) => units::floor((rate as f64 * factor).round()),
            Step::Plus(more) => rate.saturating_add(more),
        };
        next.max(rate + 1).min(self.last)
    }
}

/// The final judgement of each rate in `runs`. A missed rate with retries left is omitted, so [`Range::next`] returns it again.
pub(crate) fn decided(runs: &[(u64, Judgement)], retries: u8) -> Vec<(u64, Judgement)> {
    runs.chunk_by(|a, b| a.0 == b.0)
        .filter_map(|same| {
            let &(rate, judgement) = same.last()?;
            (judgement == Judgement::Met || same.len() > usize::from(retries))
                .then_some((rate, judgement))
        })
        .collect()
}

/// The highest passing rate that is below every failing rate.
pub(crate) fn knee(measured: &[(u64, Judgement)]) -> Option<u64> {
    let of = |wanted| {
        measured.iter().filter(move |(_, judgement)| *judgement == wanted).map(|(rate, _)| *rate)
    };
    let missed = of(Judgement::Missed).min().unwrap_or(u64::MAX);
    of(Judgement::Met).filter(|rate| *rate < missed).max()
}

impl FromStr for Range {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form = || {
            format!(
                "`{text}` is not a range of rates; write one such as 1k..200k:x1.25 or 10k..50k:+5k"
            )
        };
        let (ends, step) = text.split_once(':').unwrap_or((text, "x1.25"));
        let (first, last) = ends.split_once("..").ok_or_else(form)?;
        let (first, last) = (units::count(first)?, units::count(last)?);
        if first > last {
            return Err(format!("`{text}` begins above its end; turn it around"));
        }
        let step = if let Some(factor) = step.strip_prefix('x') {
            let factor = factor.parse::<f64>().ok().filter(|f| f.is_finite() && *f > 1.0);
            Step::Times(factor.ok_or_else(form)?)
        } else if let Some(more) = step.strip_prefix('+') {
            Step::Plus(units::count(more)?)
        } else {
            return Err(form());
        };
        let range = Self { first, last, step };
        if range.rates().len() > STEPS_MAX {
            return Err(format!("`{text}` has more than {STEPS_MAX} steps; make them larger"));
        }
        Ok(range)
    }
}
