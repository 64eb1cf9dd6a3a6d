//! A request rate that changes over time: ramps, steps, spikes and recorded traffic. Pure.
//!
//! Every shape is a list of points that straight lines connect. Two points at the same time make a jump.

use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::units;

#[cfg(test)]
mod tests;

/// The value of `--traffic`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Shape {
    /// Passes through these rates, at equal distances.
    Ramp(Vec<f64>),
    /// Holds each rate for an equal time.
    Steps(Vec<f64>),
    Spike {
        base: f64,
        peak: f64,
        from: f64,
        to: f64,
    },
}

/// The seconds since the measured phase began, each with the total requests per second. It has at least two points.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Traffic(Vec<(f64, f64)>);

/// Converts a number of requests to the time by which a [`Traffic`] has offered them.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    points: Vec<(f64, f64)>,
    /// The current segment, and the requests before it.
    segment: usize,
    before: f64,
}

impl Shape {
    /// The traffic of a measured phase with this length.
    pub(crate) fn over(&self, duration: Duration) -> Result<Traffic, String> {
        let end = duration.as_secs_f64();
        let at = |index: usize, parts: usize| end * index as f64 / parts as f64;
        Traffic::new(match *self {
            Self::Ramp(ref rates) => {
                (0..).zip(rates).map(|(index, rate)| (at(index, rates.len() - 1), *rate)).collect()
            }
            Self::Steps(ref rates) => {
                let step = |(index, rate): (usize, &f64)| {
                    [index, index + 1].map(|edge| (at(edge, rates.len()), *rate))
                };
                rates.iter().enumerate().flat_map(step).collect()
            }
            Self::Spike { to, .. } if to > end => {
                return Err(format!("the spike ends at {to} s, after the run; raise --duration"));
            }
            Self::Spike { base, peak, from, to } => {
                vec![(0.0, base), (from, base), (from, peak), (to, peak), (to, base), (end, base)]
            }
        })
    }
}

impl Traffic {
    /// Reads a traffic file. With a `duration`, its times are scaled to that length.
    pub(crate) fn parse(text: &str, duration: Option<Duration>) -> Result<Self, String> {
        let rows = atoll_format::parse_traffic(text).map_err(|line| {
            format!(
                "line {line} is not SECONDS,REQUESTS_PER_SECOND with a later time than the line before; write plain numbers \
                 such as 60,1500, without dates, units or thousands separators"
            )
        })?;
        let [_, .., (end, _)] = rows[..] else {
            return Err("it needs at least two rows of SECONDS,REQUESTS_PER_SECOND, such as 0,100 and 60,1500".to_owned());
        };
        let scale = duration.map_or(1.0, |duration| duration.div_duration_f64(end));
        Self::new(rows.into_iter().map(|(at, rate)| (at.as_secs_f64() * scale, rate)).collect())
    }

    fn new(points: Vec<(f64, f64)>) -> Result<Self, String> {
        let traffic = Self(points);
        match traffic.mean() {
            mean if mean > 0.0 && traffic.peak() <= units::NANOS => Ok(traffic),
            _ => {
                Err("the highest rate must be above 0, and at most a billion per second".to_owned())
            }
        }
    }

    pub(crate) fn seconds(&self) -> f64 {
        self.0.last().map_or(0.0, |(at, _)| *at)
    }

    pub(crate) fn peak(&self) -> f64 {
        self.0.iter().map(|(_, rate)| *rate).fold(0.0, f64::max)
    }

    pub(crate) fn mean(&self) -> f64 {
        let segments = self.0.iter().zip(self.0.iter().skip(1));
        segments.map(|(from, to)| requests_between(*from, *to)).sum::<f64>() / self.seconds()
    }

    /// The schedule of a run whose warm-up has the first rate.
    pub(crate) fn schedule(&self, warmup_seconds: f64) -> Schedule {
        let start = self.0.first().map(|(_, rate)| (0.0, *rate));
        let shifted = self.0.iter().map(|(at, rate)| (at + warmup_seconds, *rate));
        Schedule { points: start.into_iter().chain(shifted).collect(), segment: 0, before: 0.0 }
    }
}

impl Schedule {
    /// The seconds since the warm-up began, or `None` if the traffic has fewer requests. `requests` must never decrease.
    pub(crate) fn time_of(&mut self, requests: f64) -> Option<f64> {
        loop {
            let (from, to) = (*self.points.get(self.segment)?, *self.points.get(self.segment + 1)?);
            let left = requests - self.before;
            if left >= requests_between(from, to) {
                self.before += requests_between(from, to);
                self.segment += 1;
                continue;
            }
            // Solves `left = rate * t + slope * t^2 / 2`, in the form that also holds for a slope of 0.
            let ((start, rate), slope) = (from, (to.1 - from.1) / (to.0 - from.0));
            let reached = (rate * rate + 2.0 * slope * left).max(0.0).sqrt();
            return Some(if left > 0.0 { start + 2.0 * left / (rate + reached) } else { start });
        }
    }
}

fn requests_between((from, first): (f64, f64), (to, last): (f64, f64)) -> f64 {
    (to - from) * (first + last) / 2.0
}

impl FromStr for Shape {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form = || {
            format!(
                "`{text}` is not a traffic shape; use ramp:1k..10k, steps:1k,2k,4k or spike:1k..4k:10s..20s"
            )
        };
        let rate = |text: &str| {
            if text == "0" { Ok(0.0) } else { units::count(text).map(|rate| rate as f64) }
        };
        match text.split(':').collect::<Vec<_>>()[..] {
            ["ramp", rates] if rates.contains("..") => {
                rates.split("..").map(rate).collect::<Result<_, _>>().map(Self::Ramp)
            }
            ["steps", rates] => {
                rates.split(',').map(rate).collect::<Result<_, _>>().map(Self::Steps)
            }
            ["spike", rates, times] => {
                let ((base, peak), (from, to)) =
                    rates.split_once("..").zip(times.split_once("..")).ok_or_else(form)?;
                let (from, to) = (units::span(from)?.as_secs_f64(), units::span(to)?.as_secs_f64());
                (from < to)
                    .then_some(Self::Spike { base: rate(base)?, peak: rate(peak)?, from, to })
                    .ok_or_else(form)
            }
            _ => Err(form()),
        }
    }
}
