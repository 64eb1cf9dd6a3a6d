//! A stripe: the single writer of its partitions.
//!
//! 1. Wait for a job, yield once, then take up to `BATCH_JOBS_MAX` queued jobs. Large records get their own batch.
//! 2. Run the jobs whose records are in memory. Then read the remaining records from disk in one call, and run their jobs
//!    (`fetch`).
//! 3. Mint in order. An overlay holds the batch's pending write for each key, so a put sees earlier puts in the same batch.
//! 4. Write one engine batch: a put for each record that was read and joined, and a merge operand (which the engine joins later)
//!    for the others. During the sync, mint for the next batch (`overlap`).
//! 5. Notify every waiter. Purges are also jobs (`purge.rs`).
//!
//! A minted record is replicated before it is written locally. If the engine then rejects the write (a full disk), peers may hold
//! a cell that this replica lacks. The record is therefore kept in memory as *unwritten*, and later mints of the key start from
//! it.
//!
//! Invariant: a minted record contains every cell that was ever minted for its key by this incarnation and not superseded,
//! because its context claims to have seen them all.

mod draft;
mod fetch;
mod hot;
mod image;
mod not_minted;
mod overlap;
mod purge;
mod rounds;
mod serial;
mod space;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::record::Record;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_storage::Purpose;
use bytes::Bytes;
use tokio::sync::mpsc;

use super::backlog::RoundTime;
use super::commit::Committer;
use super::mint::{self, CounterHistory, MintTime};
use super::{
    DELTA_BASE_BYTES_MIN, Inner, MintError, MintRequest, Minted, Minter, ReplicaError, StoredKey,
};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::tasks::Tasks;
use crate::telemetry::counters::Counter;

use draft::{Draft, Waiter, Write};
use fetch::Fetched;
use hot::HotKeys;
use image::Image;
use not_minted::NotMinted;
use overlap::Overlap;
use rounds::RoundCache;

pub use draft::Applied;
pub(super) use draft::{Admission, Forget, Job, Resume, Then};
pub(super) use serial::{OfferJob, Sender, VoteJob};

/// The maximum number of jobs in a batch. With 10 KiB records that is 2.5 MiB of log, which takes a few milliseconds to write.
pub(super) const BATCH_JOBS_MAX: usize = 256;

/// The size at which a batch is closed. The last job may add a record of [`PAYLOAD_BYTES_MAX`], which is the engine's limit for a
/// value and half its limit for a batch.
const BATCH_BYTES_MAX: usize = PAYLOAD_BYTES_MAX / 4;

/// The maximum number of keys whose records are kept in memory after a failed write: 1,024 × 10 KiB = 10 MiB per stripe. At the
/// limit, no other key is minted until the disk accepts writes again.
const UNWRITTEN_KEYS_MAX: usize = 1_024;

/// Works until every sender is gone or the node stops; queued jobs are finished first.
pub(super) async fn run(worker: Worker, jobs: mpsc::Receiver<Job>, tasks: Tasks) {
    let Worker { inner, committer, batch_time } = worker;
    let mut stripe = Stripe {
        rounds: RoundCache::new(inner.env.parallelism().clamp(1, super::STRIPES_MAX)),
        inner,
        committer,
        jobs,
        taken: Vec::new(),
        next: Draft::default(),
        hot_keys: HotKeys::new(),
        unwritten: BTreeMap::new(),
        cuts: BTreeMap::new(),
        fetched: Fetched::new(),
        pause: Duration::ZERO,
    };
    let mut batch = Vec::with_capacity(BATCH_JOBS_MAX);
    loop {
        batch.append(&mut stripe.taken);
        if batch.is_empty() && stripe.next.waiters.is_empty() {
            let received = tokio::select! {
                biased;
                count = stripe.jobs.recv_many(&mut batch, BATCH_JOBS_MAX) => count,
                () = tasks.cancelled() => 0,
            };
            if received == 0 {
                return;
            }
        }
        // Yield so that other tasks can queue their jobs, which then share one log append.
        tokio::task::yield_now().await;
        while batch.len() + stripe.next.waiters.len() < BATCH_JOBS_MAX
            && let Ok(job) = stripe.jobs.try_recv()
        {
            batch.push(job);
        }
        let began: MonoTime = stripe.inner.env.mono();
        stripe.work(&mut batch).await;
        stripe.slow_down().await;
        batch_time.record(stripe.inner.env.mono().since(began));
    }
}

/// A stripe's dependencies.
pub(super) struct Worker {
    pub(super) inner: Arc<Inner>,
    pub(super) committer: Committer,
    pub(super) batch_time: Arc<RoundTime>,
}

struct Stripe {
    inner: Arc<Inner>,
    committer: Committer,
    jobs: mpsc::Receiver<Job>,
    /// Jobs that were dequeued during the last write, but not started.
    taken: Vec<Job>,
    /// The next batch, with the records minted during the last write.
    next: Draft,
    hot_keys: HotKeys,
    rounds: RoundCache,
    /// Records that were minted and sent to peers, but that the engine refused.
    unwritten: BTreeMap<StoredKey, Record>,
    /// When a purge round last asked for each partition's counter (`Job::Cut`).
    cuts: BTreeMap<Partition, WallTime>,
    /// Records read from disk for the current batch.
    fetched: Fetched,
    /// The write throttling delay that the engine has requested since the last sleep.
    pause: Duration,
}

impl Stripe {
    /// Runs all `jobs`: first those whose records are in memory, then the rest after a batched disk read.
    async fn work(&mut self, jobs: &mut Vec<Job>) {
        loop {
            let (mut draft, mut cold) = (std::mem::take(&mut self.next), Vec::new());
            for job in jobs.drain(..) {
                if draft.bytes > BATCH_BYTES_MAX {
                    self.write(std::mem::take(&mut draft), Overlap::Nothing).await;
                    // The write may have made fetched records stale.
                    self.fetched.clear();
                }
                cold.extend(self.begin(&mut draft, job));
            }
            self.fetched.clear();
            if cold.is_empty() {
                let overlap = Overlap::beside(&draft);
                return self.write(draft, overlap).await;
            }
            self.write(draft, Overlap::Nothing).await;
            let keys = cold.iter().filter_map(Job::key).cloned().collect();
            self.fetch(keys).await;
            *jobs = cold;
        }
    }

    /// Adds a job to the batch, or returns it if it needs a disk read.
    fn begin(&mut self, draft: &mut Draft, job: Job) -> Option<Job> {
        match job {
            Job::Mint { key, request, minter, since } => {
                match self.mint(draft, key.clone(), &request, &*minter) {
                    Err(NotMinted::Cold) => return Some(Job::Mint { key, request, minter, since }),
                    Err(NotMinted::Refused(error)) => minter.minted(Err(error)),
                    Ok(minted) => {
                        draft.note(&key, space::purpose_of_put(&request.body));
                        draft.waiters.push(Waiter::Mint(minter.clone(), since));
                        minter.minted(Ok(minted));
                    }
                }
            }
            Job::Apply { key, record, admission, then } => {
                // The stripe checks the expiry, so that the check cannot race with the `Job::Cut` of a purge (`healing/purge`).
                let is_late =
                    matches!(admission, Admission::Before(at) if self.inner.env.wall() >= at);
                if is_late && !seeded_bug(Mutant::ExtendedTooLate) {
                    then(Err(ReplicaError::Storage("the value has expired".to_owned())));
                    return None;
                }
                match self.apply(draft, key.clone(), record.clone(), admission) {
                    Ok(applied) => draft.waiters.push(Waiter::Apply(applied, then)),
                    Err(ReplicaError::NotInMemory) => {
                        return Some(Job::Apply { key, record, admission, then });
                    }
                    Err(error) => then(Err(error)),
                }
            }
            Job::Offer { key, job } => return self.begin_offer(draft, key, job),
            Job::Vote { key, job } => return self.begin_vote(draft, key, job),
            Job::Cut { partition, cut } => self.cut(draft, partition, cut),
            Job::Pause { paused } => draft.waiters.push(Waiter::Pause(paused)),
            Job::Retry { done } => self.write_again(draft, done),
            Job::Purge { key, frontier, what, purged } => {
                match self.purge(draft, key.clone(), &frontier, &what) {
                    Ok(trimmed) => draft.waiters.push(Waiter::Purge(trimmed, purged)),
                    Err(ReplicaError::NotInMemory) => {
                        return Some(Job::Purge { key, frontier, what, purged });
                    }
                    // `healing/purge` gets no answer, and tries again.
                    Err(error) => tracing::warn!(%error, "a deletion cannot be purged"),
                }
            }
        }
        None
    }

    /// Checks the deadline and the disk space before minting a record of `key`.
    fn may_mint(
        &self,
        key: &StoredKey,
        purpose: Purpose,
        deadline: MonoTime,
    ) -> Result<(), MintError> {
        let expired = self.inner.env.mono() >= deadline;
        if expired && !seeded_bug(Mutant::ExpiredPutApplied) {
            return Err(MintError::Expired);
        }
        if !self.admits(purpose) {
            return Err(MintError::Storage { detail: space::DISK_FULL.to_owned() });
        }
        if self.unwritten.len() >= UNWRITTEN_KEYS_MAX && !self.unwritten.contains_key(key) {
            let detail = "the disk refuses writes".to_owned();
            return Err(MintError::Storage { detail });
        }
        Ok(())
    }

    fn mint(
        &self,
        draft: &mut Draft,
        key: StoredKey,
        request: &MintRequest,
        minter: &dyn Minter,
    ) -> Result<Minted, NotMinted> {
        self.may_mint(&key, space::purpose_of_put(&request.body), request.deadline)?;
        let unread = seeded_bug(Mutant::OnlyNewCellShipped) && !draft.writes.contains_key(&key);
        let current = if unread {
            Ok(Record::empty(request.conflict))
        } else {
            self.current(draft, &key, request.conflict)
        };
        let mut record = current?;
        let previous = delta_base(&record);
        let partition = key.partition(self.inner.partitions);
        let history = {
            let life = self.inner.current.read();
            let incarnation = life.incarnation;
            let mut counter = life.counter(partition);
            let counter = counter.get_or_insert(0);
            if seeded_bug(Mutant::CounterRestart) {
                *counter = record.counter_max(incarnation);
            }
            let frontier = self.inner.frontiers.of(&key, self.inner.partitions);
            let later_than = frontier.map(|frontier| frontier.timestamp()).unwrap_or_default();
            let time = MintTime { now: self.inner.env.wall(), later_than };
            if minter.has_data_types() || record.is_mergeable() {
                mint::mint_mergeable(&mut record, request, incarnation, counter, time)?
            } else {
                mint::mint(&mut record, request, incarnation, counter, time)?
            }
        };
        self.inner.frontiers.note_minted(partition, record.timestamp_max());
        if history == CounterHistory::RolledBack {
            self.inner.counters.increment(Counter::VersionAlarms);
            tracing::error!(
                partition = partition.0,
                "ALARM: a record or context has a dot of this node that it has not minted; the data directory was rolled back"
            );
        }
        if record.encoded_len() > PAYLOAD_BYTES_MAX {
            return self.mint_long(draft, key, request.conflict, &record);
        }
        let bytes = record.encode();
        draft.minted.insert(key.clone());
        let write = if unread { Write::Operand } else { Write::Whole };
        draft.insert(key, write(Image::encoded(record.clone(), bytes.clone())));
        Ok(Minted { record, bytes, previous })
    }

    /// Handles a put to a key whose siblings exceed a frame. The put is accepted only if it shrinks the record, so that the key
    /// can still be merged or deleted. Large siblings reach this limit long before the limit on their number.
    fn mint_long(
        &self,
        draft: &mut Draft,
        key: StoredKey,
        conflict: Conflict,
        record: &Record,
    ) -> Result<Minted, NotMinted> {
        let before = self.current(draft, &key, conflict)?;
        if record.encoded_len() >= before.encoded_len() {
            let siblings = u16::try_from(record.sibling_count()).unwrap_or(u16::MAX);
            return Err(MintError::TooManySiblings { siblings }.into());
        }
        let put = record.latest_alone();
        draft.minted.insert(key.clone());
        let mut written = put.clone();
        if let Some(refused) = self.unwritten.get(&key) {
            written.join(refused);
        }
        draft.join(key, written);
        let bytes = put.encode();
        Ok(Minted { record: put, bytes, previous: None })
    }

    fn apply(
        &mut self,
        draft: &mut Draft,
        key: StoredKey,
        bytes: Bytes,
        admission: Admission,
    ) -> Result<Applied, ReplicaError> {
        let mut incoming = Record::decode(bytes.clone())
            .map_err(|error| ReplicaError::Storage(error.to_string()))?;
        let applied = match admission {
            Admission::Frontier | Admission::Before(_) => self.strip(draft, &key, &mut incoming)?,
            Admission::Unchecked => Applied::Joined,
        };
        if applied != Applied::Joined && incoming.cells().next().is_none() && !incoming.is_serial()
        {
            return Ok(applied);
        }
        let purpose = self.purpose_of(&key, &incoming);
        if !self.admits(purpose) {
            return Err(ReplicaError::Storage(space::DISK_FULL.to_owned()));
        }
        draft.note(&key, purpose);
        if incoming.conflict() == Conflict::Lww || self.hot_keys.count(&key) {
            match self.current(draft, &key, incoming.conflict()) {
                Ok(mut record) => {
                    self.count_lww_loser(&record, &incoming);
                    record.join(&incoming);
                    if record.encoded_len() <= PAYLOAD_BYTES_MAX {
                        draft.insert(key, Write::Whole(Image::of(record)));
                        return Ok(applied);
                    }
                }
                // Let the engine merge the record later, which needs no read now and repairs the key.
                Err(ReplicaError::Damaged(_)) => {}
                Err(ReplicaError::NotInMemory) => {
                    // The job is retried after a disk read. Make sure that the retry also rewrites the whole record.
                    self.hot_keys.keep_hot(&key);
                    return Err(ReplicaError::NotInMemory);
                }
                Err(error) => return Err(error),
            }
        }
        let incoming = match applied {
            Applied::Joined => Image::encoded(incoming, bytes),
            Applied::Stripped(_) => Image::of(incoming),
        };
        match draft.writes.get(&key) {
            Some(Write::Whole(image) | Write::Operand(image))
                if image.record().conflict() != incoming.record().conflict() =>
            {
                return Err(conflict_mismatch());
            }
            None if seeded_bug(Mutant::BlindApplyOverwrites) => {
                draft.insert(key, Write::Whole(incoming));
            }
            None => draft.insert(key, Write::Operand(incoming)),
            Some(_) => draft.join(key, incoming.into_record()),
        }
        Ok(applied)
    }

    /// The stored record, joined with the pending write and any record of `key` that is kept in memory after a failed write.
    fn current(
        &self,
        draft: &Draft,
        key: &StoredKey,
        conflict: Conflict,
    ) -> Result<Record, ReplicaError> {
        let pending = match draft.writes.get(key) {
            Some(Write::Whole(image)) => return Ok(image.record().clone()),
            Some(Write::Operand(image)) => Some(image.record()),
            Some(Write::Purge) => return Ok(Record::empty(conflict)),
            None => None,
        };
        let mut record = self.stored(key)?.unwrap_or_else(|| Record::empty(conflict));
        if record.conflict() != conflict {
            return Err(conflict_mismatch());
        }
        for unseen in pending.into_iter().chain(self.unwritten.get(key)) {
            record.join(unseen);
        }
        Ok(record)
    }

    /// Counts an incoming `lww` write that is discarded because the stored one is newer.
    fn count_lww_loser(&self, stored: &Record, incoming: &Record) {
        let is_lww = incoming.conflict() == Conflict::Lww && !incoming.is_serial();
        let is_other = stored != incoming && !stored.is_empty();
        if is_lww && is_other && incoming.timestamp_max() <= stored.timestamp_max() {
            self.inner.counters.increment(Counter::LwwWritesDropped);
        }
    }
}

fn delta_base(record: &Record) -> Option<Box<Record>> {
    (DELTA_BASE_BYTES_MIN..=PAYLOAD_BYTES_MAX)
        .contains(&record.encoded_len())
        .then(|| Box::new(record.clone()))
}

/// Two records of one key with different conflict modes: a damaged store or a peer's defect, never a reason to panic.
fn conflict_mismatch() -> ReplicaError {
    ReplicaError::Storage("the stored record has another conflict mode".to_owned())
}
