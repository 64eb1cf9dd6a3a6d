//! Repairs one damaged file: what it has lost is gathered from all other replicas, and then given up here.
//!
//! 1. Survey: which keys cannot be read because of it. Of a file that only a read complained of, and that can be read now,
//!    nothing is done: the scrub will see.
//! 2. Gather: every other replica's records of these keys are joined here, durably. Reads go on failing meanwhile.
//! 3. A new incarnation: what this node minted for a lost key may be on its way to others still, or wait in a hint, and a
//!    later counter of the same incarnation would claim to have seen it.
//! 4. Salvage, one table after the other, and hash again what changed.
//!
//! Invariant: a key is given up only behind its gathering; the engine refuses to give up another.

use std::time::Duration;

use atoll_storage::{Error, KeyRange, Salvaged, Survey};

use super::{Evidence, Scrub};
use crate::healing::repair::Gathered;
use crate::runtime::pacer::WorkClass;
use crate::runtime::workers::Report;

/// Pause before a file is tried again for the first time: a peer may be busy, or not connected yet.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Longest pause before a file is tried again: a survey reads tables, and what is missing may stay so for days.
const AGAIN_AFTER_MAX: Duration = Duration::from_secs(16);

/// What became of a damaged file.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// It is not in use any more: salvaged here, or emptied by a compaction of what was left.
    Gone,
    /// It can be read.
    Sound,
    /// Others have to answer first, or more was lost.
    Again,
    /// Something is missing.
    Later(String),
    /// Of its keys there is no other replica.
    Alone,
}

impl Scrub {
    /// Repairs `file`, or has it tried again.
    pub(super) async fn repair(&self, file: &str, evidence: Evidence, report: &Report) {
        let outcome = self.try_repair(file, evidence).await;
        let now = self.inner.deps.env.mono();
        let mut state = self.state.lock();
        let Some(damaged) = state.damaged.get_mut(file) else { return };
        damaged.attempts += 1;
        damaged.due = now.after(pause_after(damaged.attempts));
        let was_alone = std::mem::replace(&mut damaged.is_alone, outcome == Outcome::Alone);
        let is_certain = damaged.evidence == Evidence::Checked;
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
        if !lost.is_empty() {
            match self.inner.repair.gather(&lost).await {
                Gathered::Complete(records) => {
                    tracing::info!(file, records, "gathered what a damaged file has lost");
                    self.state.lock().status.gathered += records as u64;
                }
                Gathered::Alone => return Outcome::Alone,
                Gathered::Busy => return Outcome::Again,
                Gathered::Missing(reason) => return Outcome::Later(reason),
            }
            if let Err(reason) = self.inner.deps.renew_incarnation().await {
                return Outcome::Later(reason);
            }
        }
        self.salvage(file, lost).await
    }

    /// Has every table written anew that needs `file`.
    async fn salvage(&self, file: &str, lost: Vec<KeyRange>) -> Outcome {
        loop {
            let (engine, name, given_up) =
                (self.inner.engine.clone(), file.to_owned(), lost.clone());
            let salvage = move || engine.salvage(&name, &given_up);
            let began = self.inner.deps.env.mono();
            let salvaged = self.inner.deps.env.blocking(salvage).await;
            self.inner.repair.rehash(&lost);
            match salvaged {
                Ok(Salvaged::Done) => return Outcome::Gone,
                Ok(Salvaged::More) => {
                    self.inner.deps.replica.pace(WorkClass::Transfer, began).await;
                }
                Ok(Salvaged::Again) => return Outcome::Again,
                Err(error) => return self.failed(file, &error),
            }
        }
    }

    /// What an engine's error means for `file`: another file may have to be repaired first.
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

/// The pause after so many attempts.
fn pause_after(attempts: u32) -> Duration {
    RETRY_DELAY.saturating_mul(1 << attempts.saturating_sub(1).min(16)).min(AGAIN_AFTER_MAX)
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
