//! The measurements of a run, in forms that can be summed exactly. Pure, except for the locks in `shards`.
//!
//! ```text
//! requests ─▶ Shards ─ every second ─▶ Sample ─▶ other processes' Samples added ─▶ Interval ─▶ report
//! ```
//!
//! `histo` has the latency histogram and its encoding, and `tally` the counters of one series. A [`Sample`] covers all series.
//!
//! Invariants
//! - Adding is exact: percentiles are computed once, from the sum; they are never averaged.

mod histo;
mod shards;
mod tally;
mod verification;

pub(crate) use histo::Histo;
pub(crate) use shards::{Done, Shards, Wait};
pub(crate) use tally::{Facts, Interval, Phase, Precedence, Sample, Series, Tally, Usage};
pub(crate) use verification::Verification;
