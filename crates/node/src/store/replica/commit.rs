//! Group commit: combines the pending batches of several stripes into one write.
//!
//! However small it is, a blocking write costs a thread wake-up, a sync and a task wake-up. A group of stripes therefore sends
//! its batches to one task, the committer, which has at most one write in flight:
//!
//! 1. It waits for a batch, then yields once so that other stripes can submit theirs.
//! 2. It takes the queued batches, up to [`GROUP_BYTES_MAX`], and writes them in one call.
//! 3. It notifies all waiters. Batches that arrived meanwhile form the next group; no timer delays them.
//!
//! Invariant: every batch gets exactly one answer, unless the node stops.
//!
//! Source: group commit, DeWitt et al., "Implementation Techniques for Main Memory Database Systems", SIGMOD 1984.

use std::sync::Arc;

use atoll_storage::{Batch, Engine, Error};
use tokio::sync::{mpsc, oneshot};

use super::backlog::RoundTime;
use crate::runtime::env::{Env, IoKind};

/// The size limit of a group. A write of this size costs more than its sync, so a larger group would gain little.
const GROUP_BYTES_MAX: usize = 1_024 * 1_024;

/// Delivers the outcome of a batch to its stripe.
type Waiter = oneshot::Sender<Result<(), Error>>;

/// A batch and its waiter.
struct Commit {
    batch: Batch,
    written: Waiter,
}

/// A handle to the committer task. Cheap to clone.
#[derive(Clone)]
pub(super) struct Committer {
    queue: mpsc::Sender<Commit>,
}

/// The state of the committer task.
pub(super) struct Commits {
    env: Env,
    engine: Arc<Engine>,
    queue: mpsc::Receiver<Commit>,
}

impl Committer {
    /// Creates the handle and the task. Each of the `stripes` queues at most one batch.
    pub(super) fn new(env: Env, engine: Arc<Engine>, stripes: usize) -> (Self, Commits) {
        let (sender, queue) = mpsc::channel(stripes.max(1));
        (Self { queue: sender }, Commits { env, engine, queue })
    }

    /// Writes `batch` with the engine's configured durability. Returns `None` if the node stops.
    pub(super) async fn write(&self, batch: Batch) -> Option<Result<(), Error>> {
        let (written, outcome) = oneshot::channel();
        self.queue.send(Commit { batch, written }).await.ok()?;
        outcome.await.ok()
    }
}

impl Commits {
    /// Concatenates `first` and the queued batches, and collects their waiters. A batch that does not fit is put in `left`.
    fn gather(&mut self, first: Commit, left: &mut Option<Commit>) -> (Batch, Vec<Waiter>) {
        let mut bytes = first.batch.encoded_len();
        let (mut batches, mut group) = (vec![first.batch], vec![first.written]);
        while let Ok(next) = self.queue.try_recv() {
            if bytes + next.batch.encoded_len() > GROUP_BYTES_MAX {
                *left = Some(next);
                break;
            }
            bytes += next.batch.encoded_len();
            batches.push(next.batch);
            group.push(next.written);
        }
        (Batch::concat(batches), group)
    }

    /// Runs until all handles are dropped, and records how long each write takes.
    pub(super) async fn run(mut self, write_time: Arc<RoundTime>) {
        let mut left = None;
        loop {
            let first = match left.take() {
                Some(first) => first,
                None => {
                    let Some(first) = self.queue.recv().await else { return };
                    if self.queue.max_capacity() > 1 {
                        tokio::task::yield_now().await;
                    }
                    first
                }
            };
            let (batch, group) = self.gather(first, &mut left);
            let (engine, env, began) = (self.engine.clone(), self.env.clone(), self.env.mono());
            // Read the clock on the writing thread, because this task may wait long for its turn.
            let write = move || (engine.write(batch), env.mono());
            let (outcome, ended) = self.env.disk_io(IoKind::Write, write).await;
            write_time.record(ended.since(began));
            for written in group {
                // The stripe may have stopped; ignore the send error.
                let _ = written.send(outcome.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use atoll_storage::{Options, RealDisk};
    use tempfile::TempDir;

    use super::*;
    use crate::runtime::env::RealEnv;
    use crate::store::replica::JoinRecords;

    fn batch(key: &str, bytes: usize) -> Batch {
        let mut batch = Batch::new();
        batch.put(key.as_bytes(), &vec![b'x'; bytes]);
        batch
    }

    fn engine(folder: &TempDir, options: Options) -> Arc<Engine> {
        let disk = Arc::new(RealDisk::new(folder.path()));
        Arc::new(Engine::open(disk, options, Arc::new(JoinRecords)).unwrap())
    }

    /// Submits all `writes` concurrently and returns their outcomes.
    async fn write_all(engine: &Arc<Engine>, writes: Vec<Batch>) -> Vec<Result<(), Error>> {
        let (committer, commits) = Committer::new(RealEnv::create(), engine.clone(), writes.len());
        let waiting = async move {
            let all = writes.into_iter().map(|batch| committer.write(batch));
            // The committer exits when its last handle is dropped.
            futures_util::future::join_all(all).await
        };
        let (outcomes, ()) = tokio::join!(waiting, commits.run(Arc::default()));
        outcomes.into_iter().map(Option::unwrap).collect()
    }

    #[tokio::test]
    async fn what_is_handed_over_together_is_synced_once() {
        let folder = TempDir::new().unwrap();
        let engine = engine(&folder, Options::default());
        let before = engine.statistics();
        let outcomes = write_all(&engine, vec![batch("a", 9), batch("b", 9), batch("c", 9)]).await;
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        let after = engine.statistics();
        assert_eq!((after.groups - before.groups, after.fsyncs - before.fsyncs), (1, 1));
        assert_eq!(after.entries - before.entries, 3);
        assert!(["a", "b", "c"].iter().all(|key| engine.get(key.as_bytes()).unwrap().is_some()));
    }

    #[tokio::test]
    async fn what_is_too_long_for_one_group_becomes_two() {
        let folder = TempDir::new().unwrap();
        let engine = engine(&folder, Options::default());
        let before = engine.statistics().groups;
        let long = GROUP_BYTES_MAX / 2 + 1;
        let writes = vec![batch("a", long), batch("b", long), batch("c", 9)];
        let outcomes = write_all(&engine, writes).await;
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        assert_eq!(engine.statistics().groups - before, 2);
    }

    #[tokio::test]
    async fn a_failure_is_reported_to_the_whole_group() {
        let folder = TempDir::new().unwrap();
        let engine = engine(&folder, Options::default());
        engine.close().unwrap();
        let outcomes = write_all(&engine, vec![batch("a", 9), batch("b", 9)]).await;
        assert!(matches!(outcomes.as_slice(), [Err(Error::Closed), Err(Error::Closed)]));
    }
}
