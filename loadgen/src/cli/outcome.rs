//! Decides whether a run passed: it is valid, met its SLOs, and saw no stale or corrupt reads.

use crate::error::Error;
use crate::interrupt;
use crate::plan::Kind;
use crate::report::Report;
use crate::slo::Objective;
use crate::units::{grouped, share};

/// The tolerated error rate of a run without an `errors` SLO. `load` tolerates no errors, because keys would be missing.
const FAILURES_SHARE: f64 = 0.01;

/// Evaluates a finished run.
///
/// # Errors
/// [`Error::InvalidRun`] if the measurements are invalid; [`Error::Missed`] if an SLO was missed, too many requests failed, or a
/// read was stale or corrupt.
pub(super) fn judge(report: &Report, objectives: &[Objective]) -> Result<(), Error> {
    if interrupt::is_requested() {
        return Err(Error::Interrupted);
    }
    if !report.verdict.invalid.is_empty() {
        return Err(Error::InvalidRun { reasons: report.verdict.invalid.clone() });
    }
    let mut reasons: Vec<String> =
        objectives.iter().filter_map(|objective| objective.missed(&report.total)).collect();
    let (sum, is_judged) =
        (report.total.sum(None), objectives.iter().any(Objective::limits_errors));
    let (failed, ended) = (sum.failed(), sum.failed() + sum.latency.len());
    let failures_max = match report.plan.kind {
        Kind::Load => 0.0,
        Kind::Run => FAILURES_SHARE,
    };
    if share(failed, ended) > failures_max && !is_judged {
        reasons.push(format!("{} of {} requests failed", grouped(failed), grouped(ended)));
    }
    let facts = sum.facts;
    if facts.stale > 0 {
        reasons.push(format!("{} stale reads at levels that exclude them", facts.stale));
    }
    if facts.corrupt > 0 {
        reasons.push(format!("{} values that were not written for their key", facts.corrupt));
    }
    if reasons.is_empty() { Ok(()) } else { Err(Error::Missed { reasons }) }
}
