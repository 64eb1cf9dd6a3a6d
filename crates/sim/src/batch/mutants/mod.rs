//! Tests the simulator itself: how many seeds until each seeded bug is found?
//!
//! A mutant's saved plan is tried first (`saved.rs`). If a changed schedule has voided it, random plans follow.
//!
//! 1. The search for a mutant (a *hunt*) is a batch that enables it in every worker and stops at the first failure. If the mutant
//!    has an expected invariant (`evidence`), only a violation of that invariant counts.
//! 2. The lowest failing seed is reported, so that the result does not depend on the number of workers. That seed is rerun
//!    without the mutant. If it still fails, it shows a real bug, and the mutant does not count as found.
//! 3. The result table shows which invariant detected each mutant, and how often its code was reached. A mutant that is reached
//!    but not found needs a better checker. A mutant that is not reached needs better plans.

mod saved;

use std::time::Duration;

use crate::enumerate;
use crate::plan::{
    ALTERATIONS, BACKUPS, COLD_KEYS, ELASTIC, EMPTIED_FOUNDER, FEEDS, LOCAL_READS, LOSSY_READS,
    LOST_NODE, MIXED, MOVES, PUBSUB, PURGES, Plan, REDIS, SCANS, SERIAL, THREE_REGIONS, TOUCHES,
    Tier,
};

use super::candidates::{Candidate, Finder, reached};
use super::evidence::expected_invariant;
use super::{
    Event, Failure, Job, Options, Repeat, Stop, Summary, Worker, batch, invariants,
    invariants_of_failure,
};

pub use saved::{save_plan, saved_plan};

/// The number of crash images that the enumerator verifies between checks for a failure.
const IMAGES_AT_ONCE: u64 = 20_000;

/// The settings of the search for each mutant.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The maximum number of seeds.
    pub seeds: u64,
    /// The time limit.
    pub time: Option<Duration>,
    /// The layer at which the network is simulated.
    pub tier: Tier,
}

/// The faults and features needed to expose each mutant. Its plans always include them.
const NEEDS: &[(&str, &[&str])] = &[
    ("vote-ignores-term", &[SERIAL]),
    ("failed-condition-answers-early", &[SERIAL]),
    ("term-outlives-incarnation", &[SERIAL]),
    ("retry-is-new", &[SERIAL]),
    ("lease-renewal-unnoticed", &[SERIAL]),
    ("write-skips-holder", &[LOCAL_READS]),
    ("get-skips-holder", &[LOCAL_READS, "isolate_one"]),
    ("mark-ignores-record", &[LOCAL_READS]),
    ("holder-keeps-mark", &[LOCAL_READS, "disk_stall"]),
    ("mark-survives-lapse", &[LOCAL_READS, "isolate_one", "disk_full"]),
    ("stopped-lease-renewed", &[LOCAL_READS, "partial_partition"]),
    ("renewals-never-end", &[LOCAL_READS]),
    ("keyspace-newest-wins", &[MIXED]),
    ("lost-keyspace-forgotten", &[MIXED]),
    ("keyspace-not-stored", &[MIXED]),
    ("settings-not-stored", &[MIXED, ALTERATIONS]),
    ("segment-name-not-synced", &["kill_at_disk_call", "restart_storm", "dc_loss"]),
    ("hedge-budget-ignored", &[LOSSY_READS]),
    ("hashes-united", &[REDIS]),
    ("newest-hash-wins", &[REDIS]),
    ("pubsub-gap-ignored", &[PUBSUB]),
    ("pubsub-stale-batch-delivered", &[PUBSUB]),
    ("pubsub-interest-not-resent", &[PUBSUB]),
    ("pubsub-not-resent", &[PUBSUB, THREE_REGIONS]),
    ("pubsub-not-relayed", &[PUBSUB, THREE_REGIONS]),
    ("pass-without-quorum", &[FEEDS, "split", "isolate_one"]),
    ("expired-state-omitted", &[FEEDS, TOUCHES]),
    ("rollback-ignored", &[FEEDS]),
    ("removed-key-kept", &[BACKUPS, PURGES]),
    ("partial-backup-displaces", &[BACKUPS]),
    ("drop-fails-backup", &[BACKUPS]),
    ("backups-ordered-by-clock", &[BACKUPS]),
    ("manifest-first", &[BACKUPS]),
    ("omission-not-reported", &[BACKUPS, FEEDS]),
    ("prune-ignores-marker", &[BACKUPS]),
    ("restore-takes-default-ttl", &[BACKUPS]),
    ("expiry-counts-as-write", &[REDIS]),
    ("deletion-forgets-context", &[REDIS]),
    ("absent-is-equal", &[COLD_KEYS, "wipe"]),
    ("founder-serves-at-once", &[EMPTIED_FOUNDER]),
    ("loss-needs-spare", &[LOST_NODE]),
    ("removal-needs-operator", &[LOST_NODE]),
    ("stranger-never-heard", &[EMPTIED_FOUNDER]),
    ("unheard-keyspace-denied", &[COLD_KEYS, "wipe", "split", "isolate_one"]),
    ("hints-forgotten-in-purge", &[PURGES, "partial_partition", "disk_stall"]),
    ("repair-never-sends", &[PURGES, COLD_KEYS, "isolate_one"]),
    ("copied-before-seal", &[MOVES]),
    ("drop-before-settled", &[MOVES]),
    ("extension-makes-sibling", &[TOUCHES]),
    ("incomplete-counts", &[MOVES]),
    ("leaver-keeps-data", &[MOVES]),
    ("lone-key-left-out", &[SCANS]),
    ("reverse-page-drops-last-key", &[SCANS, COLD_KEYS]),
    ("machine-ends-with-data", &[ELASTIC]),
    ("never-is-soonest", &[TOUCHES]),
    ("relay-acks-before-write", &[THREE_REGIONS, "disk_full"]),
    ("stale-node-skips-change", &[ALTERATIONS]),
    ("audit-not-synced", &[ALTERATIONS]),
    ("revoke-takes-both", &[ALTERATIONS]),
    ("expected-keyspace-ignored", &[ALTERATIONS]),
    ("stray-frontier-kept", &[ELASTIC, MOVES, PURGES]),
    ("touch-shortens", &[TOUCHES]),
    ("expired-put-applied", &["disk_stall"]),
    ("pause-unguarded", &["pause"]),
];

/// The workloads at which the enumerator starts, for mutants that earlier workloads do not expose.
const FIRST_WORKLOADS: &[(&str, u64)] = &[
    ("sealed-segment-forgotten", 178),
    ("unsynced-vouched-for", 178),
    ("compaction-forgets-last-key", 257),
    ("flushed-segment-not-synced", 274),
];

/// The faults and features that plans for `mutant` must include.
pub fn needs(mutant: &str) -> &'static [&'static str] {
    NEEDS.iter().find(|(name, _)| *name == mutant).map_or(&[], |(_, needs)| needs)
}

/// The search result for one mutant.
#[derive(Clone, Debug)]
pub struct Row {
    /// The mutant.
    pub candidate: Candidate,
    /// The number of seeds needed to find the mutant, and the violated invariant; `None` if it was not found.
    pub found: Option<(u64, String)>,
    /// The number of seeds that were run.
    pub seeds: u64,
    /// How often the mutant's code was reached.
    pub reached: u64,
    /// The seed that ended the search and its failure, if it also fails without the mutant.
    pub own_bug: Option<(u64, String)>,
}

impl Row {
    /// Builds the result row of a mutant that is detected by tests instead of random seeds. `killer` is the test that fails with
    /// the mutant, if any.
    pub fn of_tests(candidate: Candidate, killer: Option<String>) -> Self {
        let found = killer.map(|test| (0, test));
        Self { candidate, found, seeds: 0, reached: 0, own_bug: None }
    }
}

impl Hunt {
    /// Searches for a failing seed on `workers`, which have `candidate` enabled. The `unarmed` workers rerun that seed without
    /// it.
    pub fn run<W: Worker + Send>(
        &self,
        candidate: Candidate,
        workers: Vec<W>,
        unarmed: Vec<W>,
        elapsed: impl Fn() -> Duration + Sync,
    ) -> Row {
        let options = Options {
            from: 0,
            seeds: Some(self.seeds),
            time: self.time,
            tier: self.tier,
            needs: needs(candidate.name),
            repeat: Repeat::Nothing,
            stop: expected_invariant(candidate.name)
                .map_or(Stop::AtFirstFailure, Stop::AtViolationOf),
        };
        let (summary, failures) = batch(&options, workers, &elapsed, |_: Event<'_>| ());
        let found = failures.iter().find(|failure| options.stop.is_at(failure));
        let mut row = row(candidate, &summary, found);
        if let Some(failure) = found {
            let once = Options { from: failure.seed, seeds: Some(1), time: None, ..options };
            let (_, failures) = batch(&once, unarmed, &elapsed, |_: Event<'_>| ());
            if let Some(own) = failures.first() {
                row.own_bug = Some((own.seed, invariants_of_failure(own).join(", ")));
                row.found = None;
            }
        }
        row
    }
}

/// Runs `plan` with and without `candidate`. Returns a row if only the first run fails, and does so as expected.
pub fn replay<W: Worker>(
    candidate: Candidate,
    plan: Plan,
    mut armed: W,
    mut unarmed: W,
) -> Option<Row> {
    let job = Job::Plan(Box::new(plan));
    let verdict = armed.execute(&job);
    let violated = invariants(&verdict);
    let expected = expected_invariant(candidate.name);
    let is_found = violated.iter().any(|name| expected.is_none_or(|expected| name == expected));
    (is_found && invariants(&unarmed.execute(&job)).is_empty()).then(|| Row {
        candidate,
        found: Some((0, format!("its saved plan: {}", violated.join(", ")))),
        seeds: 0,
        reached: verdict.map_or(0, |outcome| outcome.mutant_reached),
        own_bug: None,
    })
}

/// Searches for `candidate`, which must be enabled in this process, with the crash enumerator. Workloads count as seeds.
pub fn enumerate(candidate: Candidate, hunt: &Hunt, elapsed: impl Fn() -> Duration) -> Row {
    let listed = FIRST_WORKLOADS.iter().find(|(name, _)| *name == candidate.name);
    let mut first_workload = listed.map_or(0, |(_, first)| *first);
    while first_workload < hunt.seeds && hunt.time.is_none_or(|time| elapsed() < time) {
        let options = enumerate::Options { images: IMAGES_AT_ONCE, seed: 0, first_workload };
        let summary = enumerate::enumerate(&options);
        if let Some(violation) = summary.violations.first() {
            let told = format!("enumerator: {}", violation.problem);
            let found = Some((violation.workload + 1, told));
            return Row {
                candidate,
                found,
                seeds: violation.workload + 1,
                reached: reached(),
                own_bug: None,
            };
        }
        let Some(next) = summary.next_workload else { break };
        first_workload = next;
    }
    Row { candidate, found: None, seeds: first_workload, reached: reached(), own_bug: None }
}

/// Builds a result row. `failure` must be that of the lowest failing seed, and all lower seeds must have run.
fn row(candidate: Candidate, summary: &Summary, failure: Option<&Failure>) -> Row {
    let found = failure.map(|failure| {
        let invariants = invariants_of_failure(failure);
        (failure.seed + 1, invariants.join(", "))
    });
    Row { candidate, found, seeds: summary.seeds, reached: summary.mutant_reached, own_bug: None }
}

/// Formats the result table, with the median number of seeds needed.
pub fn table(rows: &[Row]) -> String {
    let heads = ["mutant", "source", "found", "seeds", "reached", "invariant"];
    let mut cells = vec![heads.map(str::to_owned)];
    for row in rows {
        let (found, seeds, invariant) = match &row.found {
            Some((0, test)) => ("test", 0, test.clone()),
            Some((seeds, invariant)) => ("yes", *seeds, invariant.clone()),
            None => ("NO", row.seeds, String::new()),
        };
        let Candidate { name, source, .. } = row.candidate;
        let (seeds, reached) = (seeds.to_string(), row.reached.to_string());
        cells.push([name, source, found, &seeds, &reached, &invariant].map(str::to_owned));
    }
    let mut text = aligned(&cells);
    let found: Vec<u64> = rows.iter().filter_map(|row| Some(row.found.as_ref()?.0)).collect();
    let by_seeds = found.iter().copied().filter(|seeds| *seeds > 0).collect();
    let median = median(by_seeds).map_or("none".to_owned(), |median| median.to_string());
    text += &format!("{} of {} found; median of seeds: {median}\n", found.len(), rows.len());
    text
}

/// Formats the entries of `candidates` as a table.
pub fn list(candidates: &[Candidate]) -> String {
    let mut cells = vec![["mutant", "source", "breaks", "found by", "effect"].map(str::to_owned)];
    for &Candidate { name, source, breaks, finder, description } in candidates {
        let finder = match finder {
            Finder::Cluster => "clusters",
            Finder::Enumerator => "crash enumerator",
            Finder::Tests(target, filter) => &format!("{target} {filter}"),
        };
        cells.push([name, source, breaks, finder, description].map(str::to_owned));
    }
    aligned(&cells)
}

fn aligned<const N: usize>(rows: &[[String; N]]) -> String {
    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (column, cell) in row.iter().enumerate() {
            let width = rows.iter().filter_map(|row| row.get(column)).map(|c| c.chars().count());
            line += &format!("{cell:<width$}  ", width = width.max().unwrap_or(0));
        }
        text += line.trim_end();
        text.push('\n');
    }
    text
}

/// The median; for an even count, the lower middle value.
fn median(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();
    values.get(values.len().saturating_sub(1) / 2).copied()
}

#[cfg(test)]
mod tests;
