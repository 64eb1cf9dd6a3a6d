//! Repairs one damaged file: fetches its lost records from all other replicas, then discards the damaged data.
//!
//! 1. Survey: find the keys that the damage makes unreadable. If only a read reported the file and it is readable now, leave it
//!    to the regular scrub.
//! 2. Gather: durably join every other replica's records for these keys, except from lost nodes. Reads keep failing meanwhile.
//! 3. Reduce the purge frontiers, and begin a new incarnation. A cell minted here for a lost key may still be in transit or in a
//!    hint, and a later counter of the same incarnation would claim to have seen it.
//! 4. Overwrite the keys that have older entries behind the damage, without the cells that were purged.
//! 5. Salvage the tables one at a time, and rehash the affected partitions. If only some keys of a value file were
//!    gathered, these become readable, and the file stays in use for the others.
//!    If only some keyspaces of a table were gathered, the others stay in quarantine.
//!
//! Invariant: a key is discarded only after it was gathered. The engine refuses to discard any other key.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::topology::Doubts;
use atoll_storage::{Error, KeyRange, Salvaged, Survey};

use super::{DamagedFile, Evidence, Inner, Scrub};
use crate::cluster::state::View;
use crate::healing::repair::{Gathered, Recovery, Selection, Witnesses};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::pacer::WorkClass;
use crate::runtime::workers::Report;
use crate::store::replica::StoredKey;

/// The retry delays. At first, a peer may be busy or not yet connected. They grow because each search for unreadable keys reads
/// tables, and a replica may stay unavailable for days.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(16));

/// How long a table with bad sectors and the only copy of some keys is kept even if it blocks compaction. Unlike a wrong checksum,
/// an I/O error can end: a member of a volume may come back.
const ONLY_COPY_KEPT: Duration = Duration::from_mins(10);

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
    /// The table was replaced, and only keyspaces without another replica remain in quarantine.
    RestAlone,
}

impl From<Gathered> for Outcome {
    fn from(obstacle: Gathered) -> Self {
        match obstacle {
            Gathered::Alone => Self::Alone,
            Gathered::Missing(reason) => Self::Later(reason),
            Gathered::Busy => Self::Again,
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
        match &outcome {
            Outcome::Later(reason) => damaged.obstacle = Some(reason.clone()),
            Outcome::Alone | Outcome::RestAlone => damaged.obstacle = None,
            Outcome::Gone | Outcome::Sound | Outcome::Again => {}
        }
        if matches!(outcome, Outcome::Gone | Outcome::RestAlone)
            && damaged.evidence == Evidence::Checked
            && damaged.accepted.is_empty()
        {
            damaged.evidence = Evidence::Repaired;
            tracing::warn!(file, "a damaged file was repaired from other replicas");
            state.status.mended += 1;
        }
        match outcome {
            Outcome::Gone | Outcome::Sound => drop(state.damaged.remove(file)),
            Outcome::Again | Outcome::Alone | Outcome::RestAlone => {}
            Outcome::Later(reason) => {
                tracing::warn!(file, reason, "a damaged file cannot be repaired yet; trying again");
                report.error(format!("{file} cannot be repaired yet: {reason}"));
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
        let mut selection = Selection::all(&self.inner.deps.cluster.view());
        selection.accepted =
            self.with_file(file, |damaged| damaged.accepted.clone()).unwrap_or_default();
        let repaired = if Path::new(file).extension().is_some_and(|suffix| suffix == "sst") {
            self.repair_table(file, lost, selection).await
        } else {
            self.repair_values(file, &lost, selection).await
        };
        repaired.unwrap_or_else(|failure| failure)
    }

    /// Repairs a value file key by key.
    async fn repair_values(
        &self,
        file: &str,
        lost: &[KeyRange],
        selection: Selection,
    ) -> Result<Outcome, Outcome> {
        let recovery: Recovery = self.inner.repair.recover(lost, &selection).await;
        self.note_alone(file, &recovery);
        let unfinished: Outcome = recovery.obstacle.clone().map_or(Outcome::Again, Outcome::from);
        if recovery.ranges.is_empty() {
            return Ok(unfinished);
        }
        self.uncover(file, &recovery.ranges, selection.keyspaces, std::slice::from_ref(&recovery))
            .await?;
        Ok(match self.salvage(file, recovery.ranges).await {
            Outcome::Again => unfinished,
            outcome => outcome,
        })
    }

    /// Repairs a table by placement group, or as a whole before finalization.
    async fn repair_table(
        &self,
        file: &str,
        lost: Vec<KeyRange>,
        mut selection: Selection,
    ) -> Result<Outcome, Outcome> {
        let (repair, may_quarantine) = (&self.inner.repair, self.may_quarantine());
        if let Some(outcome) = self.keep_only_copy(file, &lost, &selection) {
            return Ok(outcome);
        }
        let known = self
            .inner
            .engine
            .quarantines()
            .into_iter()
            .find(|quarantine| quarantine.file() == file);
        if let Some(known) = &known {
            selection.keyspaces.retain(|id| known.tags.values.contains(&id.0));
        } else if may_quarantine
            && self.with_file(file, |damaged| damaged.is_blocking) == Some(true)
        {
            self.quarantine(file, &lost, &selection.keyspaces).await?;
        }
        self.note_alone(file, &repair.assess(&lost, &selection));
        let parts: Vec<Selection> = if may_quarantine {
            selection.by_group(&self.inner.deps.cluster.view())
        } else {
            vec![selection.clone()]
        };
        let (mut gathered, mut recoveries) = (BTreeSet::new(), Vec::new());
        let mut unfinished = Outcome::Alone;
        for part in parts {
            let recovery: Recovery = repair.recover(&lost, &part).await;
            match recovery.obstacle {
                None => {
                    gathered.extend(part.keyspaces);
                    recoveries.push(recovery);
                }
                Some(Gathered::Alone) => {}
                Some(obstacle) => unfinished = obstacle.into(),
            }
        }
        let waiting: BTreeSet<KeyspaceId> = &selection.keyspaces - &gathered;
        let has_sources = recoveries.iter().any(Recovery::has_sources);
        // Keep the table while a quarantine gains nothing: its filter lets most reads in the lost ranges succeed.
        // Also keep it while a keyspace waits for a replica, because that keyspace may need this node for its quorum.
        let is_useful = has_sources && unfinished == Outcome::Alone
            || self.inner.engine.quarantines().iter().any(|quarantine| quarantine.file() == file)
            || !gathered.is_disjoint(&selection.accepted);
        if !waiting.is_empty() && (gathered.is_empty() || !is_useful) {
            return Ok(unfinished);
        }
        self.uncover(file, &lost, gathered, &recoveries).await?;
        if waiting.is_empty() {
            return Ok(self.salvage(file, lost).await);
        }
        self.quarantine(file, &lost, &waiting).await?;
        repair.compare_ranges_soon(&lost);
        Ok(if has_sources && unfinished == Outcome::Alone {
            Outcome::RestAlone
        } else {
            unfinished
        })
    }

    /// Returns an outcome if the table must stay as it is, because its bad sectors may hold the only copy of some keys.
    fn keep_only_copy(
        &self,
        file: &str,
        lost: &[KeyRange],
        selection: &Selection,
    ) -> Option<Outcome> {
        let Inner { engine, repair, deps, .. } = &*self.inner;
        let is_overdue = |damaged: &mut DamagedFile| {
            damaged.is_blocking && deps.env.mono().since(damaged.found_at) >= ONLY_COPY_KEPT
        };
        if !engine.files_with_bad_sectors().iter().any(|name| name == file)
            || self.with_file(file, is_overdue)?
            || seeded_bug(Mutant::UnreadableOnlyCopyDropped)
        {
            return None;
        }
        let recovery = repair.assess(lost, selection);
        self.note_alone(file, &recovery);
        (!recovery.alone.is_subset(&selection.accepted)).then_some(Outcome::Alone)
    }

    /// Replaces the table `file`, and leaves its `lost` ranges unreadable for the `waiting` keyspaces only.
    async fn quarantine(
        &self,
        file: &str,
        lost: &[KeyRange],
        waiting: &BTreeSet<KeyspaceId>,
    ) -> Result<(), Outcome> {
        let (engine, name, ranges) = (self.inner.engine.clone(), file.to_owned(), lost.to_vec());
        let tags = StoredKey::tags(waiting.iter().copied());
        let indexes = self.inner.deps.indexes.clone();
        let quarantine =
            move || indexes.around_salvage(&ranges, || engine.quarantine(&name, &ranges, tags));
        let done = self.inner.deps.env.blocking(quarantine).await;
        self.inner.repair.rehash(lost);
        done.map_err(Outcome::Later)?.map_err(|error| self.failed(file, &error))?;
        tracing::warn!(
            file,
            keyspaces = waiting.len(),
            "quarantined the unreadable ranges of a table"
        );
        Ok(())
    }

    /// Prepares the gathered `keyspaces` for becoming readable in `ranges`: steps 3 and 4.
    async fn uncover(
        &self,
        file: &str,
        ranges: &[KeyRange],
        keyspaces: BTreeSet<KeyspaceId>,
        recoveries: &[Recovery],
    ) -> Result<(), Outcome> {
        let Inner { deps, repair, directory, .. } = &*self.inner;
        let records: usize = recoveries.iter().map(|recovery| recovery.records).sum();
        let witnesses = recoveries.iter().map(|recovery| self.witnesses(recovery)).min();
        tracing::info!(file, records, "gathered what a damaged file has lost");
        self.state.lock().status.gathered += records as u64;
        let mut state = self
            .with_file(file, |damaged| std::mem::take(&mut damaged.uncovering))
            .unwrap_or_default();
        state.keyspaces = keyspaces;
        state.filling = deps.cluster.view().topology.holders().collect();
        state
            .filling
            .retain(|node| directory.as_ref().is_some_and(|own| own.is_peer_filling(*node)));
        let overwrite = async {
            self.raise_doubts(recoveries).await?;
            repair
                .reduce_frontiers(ranges, recoveries, &mut state)
                .await
                .map_err(Outcome::Later)?;
            deps.renew_incarnation().await.map_err(Outcome::Later)?;
            self.report_possible_loss(witnesses.unwrap_or(Witnesses::Enough));
            repair.overwrite_uncovered(ranges, &mut state).await.map_err(Outcome::from)
        };
        let overwritten = overwrite.await;
        if state.doubtful > 0 {
            let detail = format!(
                "the repair of a damaged file kept {} key(s) that may have been deleted, because no other replica remembers what \
                 was purged. Check the keys in the node's log. Restart the node to clear this condition",
                state.doubtful
            );
            deps.conditions.raise(ConditionKind::RepairedWithoutQuorum, "purged keys", detail);
        }
        self.with_file(file, |damaged| damaged.uncovering = state);
        overwritten
    }

    /// Records the keyspaces of `file` that have no other replica.
    fn note_alone(&self, file: &str, recovery: &Recovery) {
        let before = self.with_file(file, |damaged| {
            std::mem::replace(&mut damaged.alone, recovery.alone.clone())
        });
        if before.is_some_and(|before| !recovery.alone.is_subset(&before)) {
            tracing::error!(
                file,
                "ALARM: keys are lost with a damaged file; no other replica has them"
            );
        }
    }

    /// Counts the intact replicas of `recovery`.
    fn witnesses(&self, recovery: &Recovery) -> Witnesses {
        let cluster = &self.inner.deps.cluster;
        let view = cluster.view();
        recovery.witnesses(cluster.own_dc(), |node| self.is_intact(&view, node))
    }

    /// Whether `node` is neither lost nor being refilled.
    fn is_intact(&self, view: &View, node: NodeIndex) -> bool {
        let directory = self.inner.directory.as_ref();
        !view.topology.is_lost(node) && !directory.is_some_and(|own| own.is_peer_filling(node))
    }

    /// Puts the serial keys in doubt that were recovered from too few intact replicas.
    async fn raise_doubts(&self, recoveries: &[Recovery]) -> Result<(), Outcome> {
        let Inner { deps, directory, .. } = &*self.inner;
        let (view, mut doubts) = (deps.cluster.view(), Doubts::default());
        for (keyspace, partitions) in recoveries.iter().flat_map(|recovery| &recovery.serial) {
            let is_intact = |node| self.is_intact(&view, node);
            doubts.join(view.doubts(
                deps.cluster.own(),
                &[*keyspace],
                partitions.clone(),
                is_intact,
            ));
        }
        if recoveries.iter().any(|recovery| !recovery.serial.is_empty()) && deps.may_lack_doubts() {
            return Err(Outcome::Again);
        }
        if let Some(directory) =
            directory.as_ref().filter(|_| !seeded_bug(Mutant::SalvageRaisesNoDoubt))
        {
            directory.raise_doubts(&doubts).await;
        }
        Ok(())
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
        let mut tables_left = self.inner.engine.count_referrers(file);
        loop {
            tables_left = tables_left.saturating_sub(1);
            let (engine, name, given_up) =
                (self.inner.engine.clone(), file.to_owned(), lost.clone());
            let indexes = self.inner.deps.indexes.clone();
            let salvage =
                move || indexes.around_salvage(&given_up, || engine.salvage(&name, &given_up));
            let env = &self.inner.deps.env;
            let (salvaged, worked) = env.blocking(env.timed(salvage)).await;
            self.inner.repair.rehash(&lost);
            let salvaged = match salvaged {
                Ok(salvaged) => salvaged,
                Err(error) => return Outcome::Later(error),
            };
            match salvaged {
                Ok(Salvaged::Done) => {
                    // The recovery may have reduced the purge frontiers, which sessions need. A comparison restores them.
                    self.inner.repair.compare_ranges_soon(&lost);
                    return Outcome::Gone;
                }
                Ok(Salvaged::Again) if tables_left == 0 => return Outcome::Again,
                Ok(Salvaged::More | Salvaged::Again) => {
                    self.inner.deps.replica.pace_work(WorkClass::Transfer, worked).await;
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
