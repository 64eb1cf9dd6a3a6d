//! Finds what is wrong with a plan, without connecting.

use super::{Answers, Check, Kind, Pace, Plan, ShortRuns};
use crate::workload::mix::Op;
use crate::workload::value::HEADER_BYTES;

/// Minimum length of the measured phase in seconds: long enough to include page cache reclaim, a flush and a few gossip rounds.
const SECONDS_MIN: f64 = 10.0;

/// Maximum number of processes. Each has its own runtime, and no machine has spare cores for more.
const PROCESSES_MAX: u64 = 64;

impl Plan {
    /// Returns all problems with the plan, each with a suggested fix.
    pub(crate) fn check(&self, short_runs: ShortRuns) -> Vec<String> {
        let mut problems = Vec::new();
        let seconds = self.expected_seconds();
        let is_short = seconds.is_some_and(|seconds| seconds < SECONDS_MIN);
        if self.kind == Kind::Run && is_short && short_runs == ShortRuns::Refused {
            problems.push(format!(
                "the measured phase would take {:.1} s, and below {SECONDS_MIN} s percentiles are chance: measure longer, or add --force",
                seconds.unwrap_or_default()
            ));
        }
        if self.inflight_max < self.agents() {
            problems.push(format!(
                "--max-inflight {} is less than one for each of {} processes: raise it",
                self.inflight_max,
                self.agents()
            ));
        }
        if !(1..=PROCESSES_MAX).contains(&self.processes) {
            problems.push(format!("--processes {}: from 1 to {PROCESSES_MAX}", self.processes));
        }
        if let Pace::Closed { callers } = self.pace
            && callers < self.agents()
        {
            problems.push(format!(
                "--closed {callers} is less than one for each of {} processes: raise it",
                self.agents()
            ));
        }
        problems.extend(self.check_workload());
        problems
    }

    fn check_workload(&self) -> Vec<String> {
        let workload = &self.workload;
        let mut problems: Vec<_> = workload.key_format.problem(workload.keys).into_iter().collect();
        let writers = if workload.verify { self.agents() } else { 1 };
        let batch = if workload.has_batches() { workload.batch as u64 } else { 1 };
        let keys_needed =
            writers.saturating_mul(batch.max(1 + u64::from(workload.mix.has(Op::Transfer))));
        if workload.keys < keys_needed {
            problems.push(format!(
                "--keys {} is too few for these batches and processes: use at least {keys_needed}",
                workload.keys
            ));
        }
        if workload.verify && !workload.mix.ops().any(Op::is_write) {
            problems.push(
                "--verify checks the writes of this run, which has none: use --validate".to_owned(),
            );
        }
        if workload.ttl_millis == Some(0) {
            problems.push("--ttl is too short: use at least 1ms".to_owned());
        }
        let is_checked = self.workload.check == Check::Values;
        if is_checked && (self.workload.lengths.least as usize) < HEADER_BYTES {
            problems.push(format!(
                "--validate and --verify need values of {HEADER_BYTES} bytes and more, and --value {} has shorter ones",
                self.workload.lengths
            ));
        }
        let reads_fields = workload.mix.has(Op::Query) || workload.mix.has(Op::Patch);
        if reads_fields && (is_checked || !workload.lengths.is_json) {
            problems.push(
                "`query` and `patch` need plain JSON values: load and run with --value json:1k, and without --validate and --verify".to_owned(),
            );
        }
        if is_checked && self.target.answers == Answers::Generator {
            problems.push(
                "--no-cluster keeps no values that --validate or --verify could check: leave one out"
                    .to_owned(),
            );
        }
        if self.target.dcs.len() > usize::from(u16::MAX) {
            problems.push("--client-dc: too many".to_owned());
        }
        problems
    }
}
