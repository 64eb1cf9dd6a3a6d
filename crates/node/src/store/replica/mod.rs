//! The replica: stores records in the storage engine. The only module that turns records into stored bytes.
//!
//! ```text
//! mint (coordinator's own put) ─┐
//! apply (a record from a peer) ─┴─▶ stripe queue ─▶ one batch ─▶ engine.write (fsync) ─▶ durable
//! read ───────────────────────────▶ engine.get, joined lazily
//! ```
//!
//! 1. Partitions are distributed over a few stripes, each with one worker task and a bounded queue. Minting needs no lock,
//!    because only one task mints for a partition.
//! 2. A worker drains its queue into one batch. For a mint it reads the local record, raises the floors named in the context and
//!    adds the cell under a fresh dot. The coordinator gets the record immediately and replicates it while the batch is synced.
//! 3. A peer's record is written without a read, as a *merge operand* that the engine later joins with the stored record. Only
//!    keys of `lww` keyspaces are read first, to count losers. A cache of versions saves most overwrites both the read and the merge.
//! 4. A write that must wait for the disk goes to a committer, which combines the batches of its workers (group commit).
//! 5. Purged writes are not accepted again ([`Frontiers`]). A stripe deletes a record once its owners have agreed.
//! 6. Every write marks its Merkle leaf ([`DirtyLeaves`]), so that `healing/repair` hashes only what changed.
//!
//! Invariants
//! - A counter is minted once per (incarnation, partition), and counters only grow.
//! - A write is reported as durable only after the engine has confirmed it.
//! - A cell that was minted and sent to peers stays in the local record, even if the engine rejected the write.
//! - A record that does not decode is refused, never stored.
//! - A context or record that names this replica's incarnation with a counter that it has not minted proves that the data
//!   directory was rolled back: an alarm is raised, and minting continues above that counter.
//!
//! Source: Dynamo §4.3–4.4; one writer per partition in place of a lock is the single-writer principle.

mod remains;
mod indexed;
mod changes;
mod watchers;
mod commit;
mod purge_index;
mod deletions;
mod frontiers;
mod incarnation;
mod ingest;
mod key_index;
mod sizes;
mod keys;
mod dirty_leaves;
mod leaf_set;
mod merge;
mod mint;
mod read;
mod refusal;
mod scan;
mod spans;
mod range;
mod pacing;
mod answers;
mod apply;
mod serial;
mod signal;
mod serving_state;
mod stripe;
mod suspects;
mod backlog;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::time::Duration;

use atoll_protocol::admission::fits_queue;
use atoll_protocol::directory::ServingState;
use atoll_protocol::limits::Limit;
use atoll_protocol::purge::{PurgeFrontier, Trimmed};
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{Partition, Partitions};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::version::Dot;
use atoll_storage::{Engine, Statistics};
use bytes::Bytes;
use parking_lot::RwLock;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};

use crate::runtime::env::Env;
use crate::runtime::pacer::Pacer;
use crate::runtime::tasks::Tasks;
use crate::telemetry::counters::{Counter, Counters};

use backlog::{DiskReads, RoundTime};
use commit::Committer;
use incarnation::CurrentIncarnation;
use key_index::KeyIndex;
use purge_index::PurgeIndex;
use refusal::Refusal;
use stripe::Worker;

pub(crate) use answers::{Acknowledger, PeerAnswer, PeerOutcome, Ticket};
pub use deletions::DeletionMarks;
pub use dirty_leaves::DirtyLeaves;
pub use frontiers::Frontiers;
pub use incarnation::ReplicaStart;
pub(crate) use ingest::RecordIngest;
pub(crate) use key_index::KeyIndexer;
pub use keys::{BINDING, StoredKey};
pub(crate) use leaf_set::LeafSet;
pub use merge::JoinRecords;
pub use mint::{CLOCK_AHEAD_MAX, Expiry, MintError, MintRequest};
pub(crate) use range::{BYTES_MAX as LIST_BYTES_MAX, KEYS_MAX as LIST_KEYS_MAX, LOCKED_DIGEST};
pub use read::ReadSource;
pub(crate) use remains::PeerRecord;
pub use serial::Ballot;
pub(crate) use serial::{OfferResults, Offered, Offers, Proposing};
pub use signal::WriteSignal;
pub(crate) use spans::{Span, SpanLists};
pub use stripe::Applied;
use stripe::Forget;
pub use suspects::Suspects;

/// The number of stripes that share one group commit task. With several such tasks, one can insert into the memtable while
/// another syncs the log.
const STRIPES_PER_COMMITTER: usize = 4;

/// The number of queued jobs that is divided among the stripes, subject to `STRIPE_JOBS_MIN`. With 10 KiB records they take 80
/// MiB. With three nodes on two CPUs, each processing about 25,000 jobs per second, 4,000 puts in flight are all accepted, and
/// some of 8,000 are rejected (decision 0017).
const QUEUED_JOBS_MAX: usize = 8_192;

/// The minimum number of jobs that a stripe can queue (20 MiB with 10 KiB records). One stripe may get most of the load, because
/// all keys of a group go to the same stripe.
const STRIPE_JOBS_MIN: usize = QUEUED_JOBS_MAX / 4;

/// How long a client is told to wait when a stripe's queue is full: about the time that the queue needs to drain.
pub const STRIPE_RETRY_AFTER: Duration = Duration::from_millis(100);

/// The replica of one node. Cheap to clone.
#[derive(Clone)]
pub struct Replica {
    inner: Arc<Inner>,
    stripes: Arc<[mpsc::Sender<stripe::Job>]>,
}

struct Inner {
    env: Env,
    engine: Arc<Engine>,
    partitions: Partitions,
    counters: Counters,
    operand_bytes_min: usize,
    /// The number of keys, over all stripes, with a minted record that the engine rejected.
    unwritten: AtomicUsize,
    /// The current incarnation and its counters. Only a partition's stripe writes that partition's counter.
    current: RwLock<CurrentIncarnation>,
    suspects: Suspects,
    writes: Arc<WriteSignal>,
    marks: DirtyLeaves,
    deletions: DeletionMarks,
    purge_index: PurgeIndex,
    frontiers: Frontiers,
    pacer: Arc<Pacer>,
    refusal: Refusal,
    /// Whether reads are answered: a [`ServingState`] as a number.
    standing: AtomicU8,
    /// Notified when the serving state is decided.
    decided: Notify,
    disk_reads: DiskReads,
    /// The time that each stripe needs for a batch.
    batch_times: Box<[Arc<RoundTime>]>,
    /// The time of a write to the log, with its sync.
    write_time: Arc<RoundTime>,
    /// Limits the number of concurrent key listings for scans and change feeds.
    lists: Arc<Semaphore>,
    key_index: KeyIndex,
    sizes: sizes::Samples,
    watchers: watchers::Watchers,
    index_signals: indexed::IndexSignals,
    /// Allows one task at a time to pause the stripes, or to prepare and commit an ingestion.
    ingesting: tokio::sync::Mutex<()>,
}

/// Callbacks for a put that the local replica mints. They run on the stripe's task and must not block. If the node stops first,
/// the minter is dropped without a call.
pub trait Minter: Send + Sync {
    /// Receives the record to replicate, or the reason why nothing was written.
    fn minted(self: Arc<Self>, minted: Result<Minted, MintError>);

    /// Receives the outcome of the local write.
    fn settled(self: Arc<Self>, outcome: WriteOutcome);

    /// Whether the keyspace of the put is merged.
    fn is_merged(&self) -> bool {
        false
    }

    /// The cluster version, which selects the format of a merged cell.
    fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion::V5
    }
}

/// The outcome of writing a minted record locally.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// It is durable.
    Durable,
    /// The engine rejected the write. The record stays in memory until the disk accepts writes again.
    Refused,
}

/// The smallest record whose next version may be sent as a delta.
pub(crate) const DELTA_BASE_BYTES_MIN: usize = 2_048;

/// A minted record.
#[derive(Clone, Debug)]
pub struct Minted {
    /// The whole record, the new cell included.
    pub record: Record,
    /// The encoded record.
    pub bytes: Bytes,
    /// The record that it replaces, if that is large enough to be the base of a delta.
    pub previous: Option<Box<Record>>,
}

/// Why the replica cannot read or write.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The queue is full; nothing was done.
    #[error("overloaded: {0}")]
    Overloaded(Limit),
    /// The stored data is damaged; try another replica.
    #[error("{0}")]
    Damaged(String),
    /// An offer came without its value, and this replica lacks the round that has it.
    #[error("the base of the offer is missing")]
    BaseMissing,
    /// A memory-only read missed. This is not a fault.
    #[error("the record is not in memory")]
    NotInMemory,
    /// Storage failed, or holds something that is not a record.
    #[error("{0}")]
    Storage(String),
    /// This replica may have lost data; try another replica.
    #[error("the replica is being filled from the others, and answers no reads yet")]
    Filling,
    /// The data has moved to another node; the requester used an outdated topology.
    #[error("the partition has moved to another node")]
    Moved,
    /// The node is stopping.
    #[error("the replica is stopping")]
    Stopping,
}

impl Replica {
    /// How much of the stored values is sorted and compressed. It does not block.
    pub(crate) fn value_sizes(&self) -> atoll_storage::ValueSizes {
        self.inner.engine.value_sizes()
    }

    /// Starts a replica on `engine` from the given initial state.
    pub fn start(
        env: Env,
        tasks: &Tasks,
        engine: Arc<Engine>,
        partitions: Partitions,
        state: ReplicaStart,
    ) -> Self {
        let initial =
            RwLock::new(CurrentIncarnation::new(state.incarnation, state.minted, partitions));
        let sizing = env.sizing();
        let count = sizing.stripes();
        let purge_index = PurgeIndex::new(partitions, engine.options().memtable_bytes_max);
        let key_index = KeyIndex::new(partitions, env.thresholds().key_index_bytes_max);
        let sizes = sizes::Samples::new(env.machine_wall().as_micros(), partitions, count);
        let frontiers = Frontiers::sized(state.frontiers, sizing, env.mono());
        let inner = Arc::new(Inner {
            operand_bytes_min: env.thresholds().operand_bytes_min,
            env,
            engine,
            partitions,
            counters: Counters::default(),
            unwritten: AtomicUsize::default(),
            current: initial,
            suspects: Suspects::default(),
            writes: Arc::default(),
            marks: DirtyLeaves::new(partitions),
            deletions: DeletionMarks::new(partitions),
            purge_index,
            frontiers,
            pacer: Arc::default(),
            refusal: Refusal::default(),
            standing: AtomicU8::new(ServingState::Serving as u8),
            decided: Notify::new(),
            disk_reads: DiskReads::new(),
            batch_times: (0..count).map(|_| Arc::default()).collect(),
            write_time: Arc::default(),
            lists: Arc::new(Semaphore::new(range::LISTS_MAX)),
            key_index,
            sizes,
            watchers: watchers::Watchers::default(),
            index_signals: indexed::IndexSignals::default(),
            ingesting: tokio::sync::Mutex::default(),
        });
        let groups = count.div_ceil(STRIPES_PER_COMMITTER);
        let committers: Vec<_> = (0..groups)
            .map(|_| {
                let (committer, commits) =
                    Committer::new(inner.env.clone(), inner.engine.clone(), count.div_ceil(groups));
                // This task ends after the stripes do, because they hold the senders of its queue.
                tasks.spawn("replica-commit", commits.run(inner.write_time.clone()));
                committer
            })
            .collect();
        let stripes = committers
            .iter()
            .cycle()
            .zip(inner.batch_times.iter().cloned())
            .map(|(committer, batch_time)| {
                let (sender, jobs) = mpsc::channel(STRIPE_JOBS_MIN.max(QUEUED_JOBS_MAX / count));
                let worker =
                    Worker { inner: inner.clone(), committer: committer.clone(), batch_time };
                tasks.spawn("replica-stripe", stripe::run(worker, jobs, tasks.clone()));
                sender
            })
            .collect();
        Self { inner, stripes }
    }

    /// Mints a dot for a put and applies it here. `minter` gets the record first, then whether it is stored.
    ///
    /// # Errors
    /// [`Limit::StripeQueue`] when the queue is full, or too long for the deadline; nothing was written.
    pub fn mint(
        &self,
        key: StoredKey,
        request: MintRequest,
        minter: Arc<dyn Minter>,
    ) -> Result<(), Limit> {
        let since = self.inner.env.mono();
        self.check_backlog(&key, since, request.deadline)?;
        let job = stripe::Job::Mint { key, request, minter, since };
        self.enqueue(job).map_err(|_| Limit::StripeQueue)
    }

    /// Applies a record that another node minted; resolves once it is durable.
    ///
    /// # Errors
    /// [`ReplicaError`]; the record is not stored, or storage failed and the node is about to stop.
    pub async fn apply(&self, key: StoredKey, record: Bytes) -> Result<Applied, ReplicaError> {
        let (then, applied) = apply::awaited();
        self.submit((key, record), stripe::Admission::Frontier, answers::Then::Call(then));
        applied.await
    }

    /// The last counter minted in `partition`; resolves once everything up to it is durable.
    ///
    /// # Errors
    /// [`ReplicaError::Overloaded`]; [`ReplicaError::Storage`] while a minted record waits for a disk that refuses it.
    pub async fn minted_durably(&self, partition: Partition) -> Result<u64, ReplicaError> {
        let (cut, minted) = oneshot::channel();
        self.enqueue(stripe::Job::Cut { partition, cut }).map_err(|_| overloaded())?;
        let refused = || ReplicaError::Storage("the disk refuses writes".to_owned());
        minted.await.map_err(|_| refused())
    }

    /// Durably removes the tombstones and expired values of `key` that `frontier` covers, restricted to `dots` if given. Returns
    /// how much of the record was removed.
    ///
    /// # Errors
    /// [`ReplicaError::Overloaded`]; [`ReplicaError::Storage`] if it cannot be read or written.
    pub async fn purge(
        &self,
        key: StoredKey,
        frontier: &Arc<PurgeFrontier>,
        dots: Option<Vec<Dot>>,
    ) -> Result<Trimmed, ReplicaError> {
        self.forget(key, frontier, dots.map_or(Forget::Dead, Forget::DeadOf)).await
    }

    /// Removes the writes `dots` of `key` that `frontier` covers, even live ones, because an owner with complete data has
    /// rejected them. Use only while this replica is being filled or is incomplete.
    ///
    /// # Errors
    /// As [`purge`](Replica::purge).
    pub async fn discard(
        &self,
        key: StoredKey,
        frontier: &Arc<PurgeFrontier>,
        dots: Vec<Dot>,
    ) -> Result<Trimmed, ReplicaError> {
        self.forget(key, frontier, Forget::Refused(dots)).await
    }

    async fn forget(
        &self,
        key: StoredKey,
        frontier: &Arc<PurgeFrontier>,
        what: Forget,
    ) -> Result<Trimmed, ReplicaError> {
        let (purged, trimmed) = oneshot::channel();
        let job = stripe::Job::Purge { key, frontier: frontier.clone(), what, purged };
        self.enqueue(job).map_err(|_| overloaded())?;
        trimmed.await.map_err(|_| ReplicaError::Storage("a deletion cannot be purged".to_owned()))
    }

    /// The purge frontiers. This replica has seen every write up to them, and rejects late copies of purged writes.
    pub fn frontiers(&self) -> &Frontiers {
        &self.inner.frontiers
    }

    /// Which Merkle leaves were written.
    pub fn marks(&self) -> &DirtyLeaves {
        &self.inner.marks
    }

    /// When partitions may hold something deleted or expired.
    pub fn deletions(&self) -> &DeletionMarks {
        &self.inner.deletions
    }

    /// Makes all acknowledged writes durable, regardless of the durability setting. Blocks on disk.
    ///
    /// # Errors
    /// [`ReplicaError::Storage`].
    pub fn sync(&self) -> Result<(), ReplicaError> {
        let synced = self.inner.engine.sync();
        synced.map_err(|error| ReplicaError::Storage(error.to_string()))
    }

    /// How the hash space is divided.
    pub fn partitions(&self) -> Partitions {
        self.inner.partitions
    }

    /// Sequence number of the last write here.
    pub fn sequence(&self) -> u64 {
        self.inner.engine.sequence()
    }

    /// Files that reads have found damaged.
    pub fn suspects(&self) -> &Suspects {
        &self.inner.suspects
    }

    /// Counters since the start.
    pub fn counters(&self) -> &Counters {
        &self.inner.counters
    }

    /// The storage engine's statistics.
    pub fn statistics(&self) -> Statistics {
        self.inner.engine.statistics()
    }

    /// The signal that wakes flushes and compactions.
    pub fn writes(&self) -> &Arc<WriteSignal> {
        &self.inner.writes
    }

    /// Greatest counter minted per partition, for the clean-shutdown marker. Meaningful once the workers stopped.
    pub fn minted(&self) -> BTreeMap<Partition, u64> {
        self.inner.current.read().minted()
    }

    /// Whether peers may hold cells of this incarnation that are not on this disk: then it must not be used again.
    pub fn has_unwritten(&self) -> bool {
        self.inner.unwritten.load(Ordering::Acquire) > 0
    }

    /// Refuses a new write of `key` that its stripe cannot complete before `deadline`.
    fn check_backlog(
        &self,
        key: &StoredKey,
        now: MonoTime,
        deadline: MonoTime,
    ) -> Result<(), Limit> {
        let index = self.stripe_of(key.partition(self.inner.partitions));
        let stripe = self.stripes.get(index).zip(self.inner.batch_times.get(index));
        let fits = stripe.is_some_and(|(jobs, batch_time)| {
            // The stripe has already taken one batch from the queue, so subtract the time for that batch from the time left.
            let queued = jobs.max_capacity() - jobs.capacity();
            let left: Duration = deadline.since(now).saturating_sub(batch_time.get());
            fits_queue(queued, stripe::BATCH_JOBS_MAX, batch_time.get(), left)
        });
        if !fits {
            self.inner.counters.increment(Counter::DiskRequestsShed);
        }
        fits.then_some(()).ok_or(Limit::StripeQueue)
    }

    pub(crate) fn stripe_of(&self, partition: Partition) -> usize {
        partition.0 as usize % self.stripes.len().max(1)
    }

    /// Queues a job on its stripe, or returns it if the queue is full.
    fn enqueue(&self, job: stripe::Job) -> Result<(), Box<stripe::Job>> {
        let partition = job.partition(self.inner.partitions);
        match self.stripes.get(self.stripe_of(partition)) {
            Some(stripe) => stripe.try_send(job).map_err(|refused| Box::new(refused.into_inner())),
            None => Err(Box::new(job)),
        }
    }
}

fn overloaded() -> ReplicaError {
    ReplicaError::Overloaded(Limit::StripeQueue)
}
