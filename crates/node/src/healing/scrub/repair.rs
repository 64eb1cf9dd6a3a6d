//! Repairs one damaged file: fetches its lost records from all other replicas, then discards the damaged data.
//!
//! 1. Survey: find the keys that the damage makes unreadable. If only a read reported the file and it is readable now, leave it
//!    to the regular scrub.
//! 2. Gather: durably join every other replica's records for these keys, except from lost nodes. Reads keep failing meanwhile.
//! 3. Begin a new incarnation. A cell minted here for a lost key may still be in transit or in a hint, and a later counter of the
//!    same incarnation would claim to have seen it.
//! 4. Overwrite the keys that have older entries behind the damage, without the cells that were purged.
//! 5. Salvage the tables one at a time, and rehash the affected partitions. If only some keys of a value file were
//!    gathered, these become readable, and the file stays in use for the others.
//!
//! Invariant: a key is discarded only after it was gathered. The engine refuses to discard any other key.

use std::path::Path;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_storage::{Error, KeyRange, Salvaged, Survey};

use super::{Evidence, Scrub};
use crate::healing::repair::{Gathered, Recovery, Witnesses};
use crate::runtime::pacer::WorkClass;
use crate::runtime::workers::Report;
use crate::telemetry::conditions::ConditionKind;

/// The retry delays. At first, a peer may be busy or not yet connected. They grow because each search for unreadable keys reads
/// tables, and a replica may stay unavailable for days.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(16));

/// The outcome of a repair attempt.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// The file is no longer in use: it was salvaged or compacted away.
    Gone,
    /// The file is readable.
    Sound,
    /// Retry: a replica was busy, or more damage was found.
    Again,
    /// Retry, and report this error.
    Later(String),
    /// Some of the keys have no other replica.
    Alone,
}

impl From<Gathered> for Outcome {
    fn from(obstacle: Gathered) -> Self {
        match obstacle {
            Gathered::Alone => Self::Alone,
            Gathered::Missing(reason) => Self::Later(reason),
            Gathered::Busy | Gathered::Complete(_) => Self::Again,
        }
    }
}

impl Scrub {
    /// Repairs `file`, or schedules a retry.
    pub(super) async fn repair(&self, file: &str, evidence: Evidence, report: &Report) {
        let outcome = self.try_repair(file, evidence).await;
        let now = self.inner.deps.env.mono();
        let mut state = self.state.lock();
        let Some(damaged) = state.damaged.get_mut(file) else { return };
        damaged.attempts += 1;
        damaged.due = now.after(pause_after(damaged.attempts));
        let was_alone = std::mem::replace(&mut damaged.is_alone, outcome == Outcome::Alone);
        let is_certain = damaged.evidence == Evidence::Checked;
        if let Outcome::Later(reason) = &outcome {
            damaged.obstacle = Some(reason.clone());
        }
        match outcome {
            Outcome::Gone => {
                if is_certain {
                    tracing::warn!(file, "a damaged file was repaired from other replicas");
                }
                state.status.mended += u64::from(is_certain);
                state.damaged.remove(file);
            }
            Outcome::Sound => drop(state.damaged.remove(file)),
            Outcome::Again => {}
            Outcome::Later(reason) => {
                tracing::warn!(file, reason, "a damaged file cannot be repaired yet; trying again");
                report.error(format!("{file} cannot be repaired yet: {reason}"));
            }
            Outcome::Alone if was_alone => {}
            Outcome::Alone => {
                tracing::error!(
                    file,
                    "ALARM: keys are lost with a damaged file; no other replica has them"
                );
            }
        }
    }

    async fn try_repair(&self, file: &str, evidence: Evidence) -> Outcome {
        let (engine, name) = (self.inner.engine.clone(), file.to_owned());
        let mut bytes = 0;
        let survey = move || {
            let survey = engine.survey(&name, &mut |read| bytes += read);
            (survey, bytes)
        };
        let (survey, bytes) = self.inner.deps.env.blocking(survey).await;
        let lost = match survey {
            Ok(Survey::Unused) => return Outcome::Gone,
            Ok(Survey::Lost(lost)) => lost,
            Err(error) => return self.failed(file, &error),
        };
        if lost.is_empty() && evidence == Evidence::Read {
            return Outcome::Sound;
        }
        self.note(file, Evidence::Checked, self.inner.deps.env.mono());
        self.inner.deps.env.sleep(self.inner.limit.pause(bytes, Duration::ZERO)).await;
        if lost.is_empty() {
            return self.salvage(file, lost).await;
        }
        let recovery: Recovery = self.inner.repair.recover(&lost).await;
        let witnesses: Witnesses = self.witnesses(&recovery);
        let Recovery { ranges, records, obstacle, .. } = recovery;
        let unfinished: Outcome = obstacle.map_or(Outcome::Again, Outcome::from);
        // An SSTable is salvaged only once all its lost ranges are recovered, because the rewrite drops every unreadable block.
        let is_table = Path::new(file).extension().is_some_and(|suffix| suffix == "sst");
        if ranges.is_empty() || (is_table && ranges.len() < lost.len()) {
            return unfinished;
        }
        tracing::info!(file, records, "gathered what a damaged file has lost");
        self.state.lock().status.gathered += records as u64;
        if let Err(reason) = self.inner.deps.renew_incarnation().await {
            return Outcome::Later(reason);
        }
        self.report_possible_loss(witnesses);
        if let Err(obstacle) = self.inner.repair.overwrite_uncovered(&ranges).await {
            return obstacle.into();
        }
        match self.salvage(file, ranges).await {
            Outcome::Again => unfinished,
            outcome => outcome,
        }
    }

    /// Counts the replicas of `recovery` that are neither lost nor being refilled.
    fn witnesses(&self, recovery: &Recovery) -> Witnesses {
        let (cluster, directory) = (&self.inner.deps.cluster, self.inner.directory.as_ref());
        let view = cluster.view();
        recovery.witnesses(cluster.own_dc(), |node| {
            !view.topology.is_lost(node) && !directory.is_some_and(|own| own.is_peer_filling(node))
        })
    }

    fn report_possible_loss(&self, witnesses: Witnesses) {
        let (kind, sources) = match witnesses {
            Witnesses::Enough => return,
            Witnesses::Few => (ConditionKind::RepairedWithoutQuorum, "too few"),
            Witnesses::None => (ConditionKind::DataMayBeLost, "no"),
        };
        let detail = format!(
            "a damaged file was repaired with {sources} intact replicas. Writes stored only in that file and on lost disks may be \
             missing: restore them from elsewhere if they matter. Restart the node to clear this condition"
        );
        self.inner.deps.conditions.raise(kind, "", detail);
    }

    /// Rewrites every table that depends on `file`.
    async fn salvage(&self, file: &str, lost: Vec<KeyRange>) -> Outcome {
        let mut tables_left: usize = self.inner.engine.count_referrers(file);
        loop {
            tables_left = tables_left.saturating_sub(1);
            let (engine, name, given_up) =
                (self.inner.engine.clone(), file.to_owned(), lost.clone());
            let salvage = move || engine.salvage(&name, &given_up);
            let began = self.inner.deps.env.mono();
            let salvaged = self.inner.deps.env.blocking(salvage).await;
            self.inner.repair.rehash(&lost);
            match salvaged {
                Ok(Salvaged::Done) => {
                    // The recovery removed the purge frontiers, which sessions need. A comparison restores them.
                    self.inner.repair.compare_ranges_soon(&lost);
                    return Outcome::Gone;
                }
                Ok(Salvaged::Again) if tables_left == 0 => return Outcome::Again,
                Ok(Salvaged::More | Salvaged::Again) => {
                    self.inner.deps.replica.pace(WorkClass::Transfer, began).await;
                }
                Err(error) => return self.failed(file, &error),
            }
        }
    }

    /// Maps an engine error to an outcome for `file`. Another file may need repair first.
    fn failed(&self, file: &str, error: &Error) -> Outcome {
        match error {
            Error::Corrupt { file: other, .. } => {
                if other != file {
                    self.note(other, Evidence::Read, self.inner.deps.env.mono());
                }
                Outcome::Again
            }
            error => Outcome::Later(error.to_string()),
        }
    }
}

/// The exponential backoff after `attempts` attempts.
fn pause_after(attempts: u32) -> Duration {
    BACKOFF.delay(attempts.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::pause_after;

    #[test]
    fn pauses_double_up_to_a_bound() {
        let seconds = |attempts| pause_after(attempts).as_secs();
        assert_eq!([1, 2, 3, 4, 5, 6, 99].map(seconds), [1, 2, 4, 8, 16, 16, 16]);
    }
}
