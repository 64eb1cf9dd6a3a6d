//! A leader's in-memory state for each sync.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::DcIndex;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use super::plan::{Obstacles, Runs};
use crate::healing::repair::MerkleTreeId;

/// The most syncs that a node remembers.
const JOBS_MAX: usize = 16;

/// A sync stops copying when its client has not polled for this long, which is six times the timeout of a poll.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);

pub(super) type SharedJob = Arc<Mutex<Job>>;

/// The syncs, by ID and source.
#[derive(Default)]
pub(super) struct Jobs(Mutex<VecMap<(u64, DcIndex), SharedJob>>);

/// The progress of one `atoll repair sync` for the trees that this node leads.
pub(super) struct Job {
    polled: MonoTime,
    pub(super) is_copying: bool,
    /// The value of `View::regroupings` for which `copied` is valid. It changes when a keyspace moves to another placement group.
    pub(super) regroupings: u64,
    /// For each tree, the nodes in the target datacenter that have received the source datacenter's writes.
    pub(super) copied: BTreeMap<MerkleTreeId, Runs>,
    /// The nodes whose last repair failed.
    pub(super) obstacles: Obstacles,
}

impl Jobs {
    /// Finds or adds a sync, and notes that it was polled. A full table evicts the idle sync that was polled least recently.
    pub(super) fn poll(
        &self,
        id: u64,
        source: DcIndex,
        now: MonoTime,
    ) -> Result<SharedJob, String> {
        let mut jobs = self.0.lock();
        if jobs.len() >= JOBS_MAX && !jobs.contains_key(&(id, source)) {
            let idle = jobs.iter().filter(|(_, job)| !job.lock().is_copying);
            let oldest: Option<(u64, DcIndex)> =
                idle.min_by_key(|(_, job)| job.lock().polled).map(|(key, _)| *key);
            jobs.remove(&oldest.ok_or_else(|| format!("it is running {JOBS_MAX} other syncs"))?);
        }
        let job: &SharedJob = jobs.entry((id, source)).or_insert_with(|| {
            Arc::new(Mutex::new(Job {
                polled: now,
                is_copying: false,
                regroupings: 0,
                copied: BTreeMap::new(),
                obstacles: Obstacles::new(),
            }))
        });
        job.lock().polled = now;
        Ok(job.clone())
    }
}

impl Job {
    pub(super) fn is_abandoned(&self, now: MonoTime) -> bool {
        now > self.polled.after(ABANDONED_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_evicts_only_the_oldest_idle_sync() {
        let jobs = Jobs::default();
        let poll = |id: u64| jobs.poll(id, DcIndex(0), MonoTime::from_nanos(id));
        let known: Vec<SharedJob> = (0..JOBS_MAX as u64).map(|id| poll(id).unwrap()).collect();
        known.iter().for_each(|job| job.lock().is_copying = true);
        assert!(poll(99).is_err());
        known[3].lock().is_copying = false;
        known[5].lock().is_copying = false;
        poll(99).unwrap();
        assert!(Arc::ptr_eq(&known[0], &poll(0).unwrap()));
        assert!(Arc::ptr_eq(&known[5], &poll(5).unwrap()));
        assert!(!Arc::ptr_eq(&known[3], &poll(3).unwrap()));
    }
}
