//! Rechecks the reads that have failed with an I/O error, in the store and in the hint store.
//!
//! The engine decides whether a range is a bad sector. If so, its file is repaired like one with a wrong checksum. Until then the
//! node reports `reads-fail`, and nothing is discarded.

use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_storage::RECHECK_INTERVAL;
use futures_util::FutureExt;
use futures_util::future::join;
use tokio_util::sync::CancellationToken;

use super::{Evidence, Inner, POLL_INTERVAL, Scrub};
use crate::mutants::{Mutant, seeded_bug};

impl Scrub {
    /// Reads the failing files again, if there are any and the recheck is `due`. That is `None` while nothing fails.
    pub(super) async fn recheck_reads(&self, due: &mut Option<MonoTime>) {
        let Inner { deps, engine, hints, .. } = &*self.inner;
        let env = &deps.env;
        if self.failing_files().is_empty() && due.is_none() {
            return;
        }
        if env.mono() < *due.get_or_insert(env.mono()) {
            return;
        }
        let (engine, hints) = (engine.clone(), hints.clone());
        let recheck = move || {
            // The reader of the hints drops them if they are damaged.
            hints.inspect(|hints| hints.recheck_reads());
            engine.recheck_reads()
        };
        for file in env.blocking(recheck).await {
            tracing::error!(file, "a file has a bad sector");
            self.note(&file, Evidence::Checked, env.mono());
            self.with_file(&file, |damaged| (damaged.due, damaged.attempts) = (env.mono(), 0));
        }
        let failing = self.failing_files();
        *due = failing.first().map(|_| env.mono().after(RECHECK_INTERVAL));
        let Some(first) = failing.first() else {
            return deps.conditions.clear(ConditionKind::ReadsFail, "");
        };
        let detail = format!(
            "reads of {} file(s), such as {first}, fail with an I/O error. A bad sector is repaired from other replicas; if this \
             lasts, check the disk",
            failing.len()
        );
        deps.conditions.raise(ConditionKind::ReadsFail, "", detail);
    }

    /// Runs `repair`, and keeps rechecking meanwhile. A repair can wait for a peer for a minute, and may itself need another file's
    /// bad sector to be confirmed.
    pub(super) async fn recheck_during(
        &self,
        repair: impl Future<Output = ()>,
        due: &mut Option<MonoTime>,
    ) {
        let (env, ended) = (&self.inner.deps.env, CancellationToken::new());
        // A recheck is never cancelled, because it reports each confirmation only once.
        let rechecks = async {
            while !seeded_bug(Mutant::RechecksWaitForRepair)
                && env.until(env.mono().after(POLL_INTERVAL), ended.cancelled()).await.is_none()
            {
                self.recheck_reads(due).await;
            }
        };
        join(repair.map(|()| ended.cancel()), rechecks).await;
    }

    fn failing_files(&self) -> Vec<String> {
        let mut files = self.inner.engine.failing_files();
        let of_hints = self.inner.hints.iter().flat_map(|hints| hints.failing_files());
        files.extend(of_hints.map(|file| format!("hints/{file}")));
        files
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use atoll_storage::{Engine, Options};
    use tempfile::TempDir;

    use super::*;
    use crate::deps::tests::{disk_of, first_of_three};
    use crate::healing::repair::{Repair, RepairPacing};
    use crate::runtime::throttle::RateLimit;
    use crate::store::replica::JoinRecords;

    #[tokio::test]
    async fn failed_reads_are_rechecked_while_a_repair_waits() {
        let folder = TempDir::new().unwrap();
        let deps = first_of_three(&folder);
        let engine =
            Engine::open(disk_of(&folder, "other"), Options::default(), Arc::new(JoinRecords));
        let inner = Inner {
            deps: deps.clone(),
            engine: Arc::new(engine.unwrap()),
            repair: Repair::new(&deps, RepairPacing { cycle: Duration::MAX }),
            hints: None,
            directory: None,
            limit: RateLimit { bytes_per_second_max: 0 },
        };
        let scrub = Scrub { inner: Arc::new(inner), state: Arc::default() };
        deps.conditions.raise(ConditionKind::ReadsFail, "", "a read has failed");
        let repair = async {
            while deps.conditions.has(ConditionKind::ReadsFail) {
                // bounded poll: the timeout below ends it.
                deps.env.sleep(POLL_INTERVAL / 10).await;
            }
        };
        let mut due = Some(deps.env.mono());
        let ended =
            tokio::time::timeout(POLL_INTERVAL * 30, scrub.recheck_during(repair, &mut due));
        ended.await.expect("the repair waits for a recheck");
        assert_eq!(due, None);
    }
}
