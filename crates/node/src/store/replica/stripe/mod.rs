//! A stripe: the single writer of its partitions.
//!
//! 1. Wait for a job, yield once, then take up to `BATCH_JOBS_MAX` queued jobs. Large records get their own batch.
//! 2. Run the jobs whose records are in memory. Then read the remaining records from disk in one call, and run their jobs
//!    (`fetch`). A job that replaces a cached version needs no record (`versions`).
//! 3. Mint in order. An overlay holds the batch's pending write for each key, so a put sees earlier puts in the same batch.
//! 4. Write one engine batch: a put for each record that replaces the stored one, and a merge operand (which the engine joins later)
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
mod key_cache;
mod not_minted;
mod overlap;
mod purge;
mod serial;
mod space;
mod versions;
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

use draft::{Draft, Pending, Waiter, Write};
use fetch::Fetched;
use hot::HotKeys;
use image::Image;
use key_cache::KeyCache;
use not_minted::NotMinted;
use overlap::Overlap;
use versions::Version;

pub use draft::Applied;
pub(super) use draft::{Admission, Forget, Job, Resume};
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
        versions: KeyCache::new(inner.env.sizing().stripes()),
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
    let mut draft = Draft::default();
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
        let began = stripe.inner.env.mono();
        if batch.iter().any(|job| matches!(job, Job::Group(_))) {
            batch = batch.into_iter().flat_map(Job::members).collect();
        }
        stripe.work(&mut batch, &mut draft, &batch_time).await;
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
    versions: KeyCache<Version>,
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
    /// Runs all `jobs`: first those whose records are in memory, then the rest after a batched disk read. `draft` is empty
    /// before and after the call, and only lends its buffers.
    async fn work(&mut self, jobs: &mut Vec<Job>, draft: &mut Draft, batch_time: &RoundTime) {
        std::mem::swap(draft, &mut self.next);
        loop {
            let mut cold: Vec<Job> = Vec::new();
            for job in jobs.drain(..) {
                if draft.bytes > BATCH_BYTES_MAX {
                    self.write(draft, Overlap::Nothing).await;
                    // The write may have made fetched records stale.
                    self.fetched.clear();
                }
                cold.extend(self.begin(draft, job));
            }
            self.fetched.clear();
            if cold.is_empty() {
                let overlap = Overlap::beside(draft);
                return self.write(draft, overlap).await;
            }
            // On a slow disk, a second sync would delay everything by more than the read does.
            if !batch_time.is_slow() {
                self.write(draft, Overlap::Nothing).await;
            }
            let keys = cold.iter().flat_map(Job::keys).cloned().collect();
            self.fetch(keys).await;
            *jobs = cold;
        }
    }

    /// Adds a job to the batch, or returns it if it needs a disk read.
    fn begin(&mut self, draft: &mut Draft, job: Job) -> Option<Job> {
        match job {
            Job::Mint { key, request, minter, since } => {
                match self.mint(draft, &key, &request, &*minter) {
                    Err(NotMinted::Cold) => return Some(Job::Mint { key, request, minter, since }),
                    Err(NotMinted::Refused(error)) => minter.minted(Err(error)),
                    Ok((minted, write)) => {
                        draft.note(&key, space::purpose_of_put(&request.body));
                        draft.add_minted(key, write);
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
                    let error = ReplicaError::Storage("the value has expired".to_owned());
                    then.fail(&self.inner, error);
                    return None;
                }
                match self.apply(draft, &key, &record, admission) {
                    Ok((applied, write)) => {
                        if let Some(write) = write {
                            draft.add(key, write);
                        }
                        draft.waiters.push(Waiter::Apply(applied, then));
                    }
                    Err(ReplicaError::NotInMemory) => {
                        return Some(Job::Apply { key, record, admission, then });
                    }
                    Err(error) => then.fail(&self.inner, error),
                }
            }
            Job::Offers { partition, job } => {
                return self
                    .begin_offers(draft, job, &|_| true)
                    .map(|job| Job::Offers { partition, job });
            }
            Job::Vote { key, job } => return self.begin_vote(draft, key, job),
            Job::Cut { partition, cut } => self.cut(draft, partition, cut),
            Job::Pause { paused } => draft.waiters.push(Waiter::Pause(paused)),
            Job::Group(_) => unreachable!("groups are opened before their batch begins"),
            Job::Retry { done } => self.write_again(draft, done),
            Job::Purge { key, frontier, what, purged } => {
                match self.purge(draft, key.clone(), &frontier, &what) {
                    Ok(trimmed) => draft.waiters.push(Waiter::Purge(trimmed, purged)),
                    Err(ReplicaError::NotInMemory) => {
                        return Some(Job::Purge { key, frontier, what, purged });
                    }
                    // Dropping the reply channel makes `healing/purge` try again later.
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
        draft: &Draft,
        key: &StoredKey,
        request: &MintRequest,
        minter: &dyn Minter,
    ) -> Result<(Minted, Write), NotMinted> {
        self.may_mint(key, space::purpose_of_put(&request.body), request.deadline)?;
        let unread = seeded_bug(Mutant::OnlyNewCellShipped) && draft.get(key).is_none();
        // In a merged keyspace, the record must be read even if its version is cached, because the new cell depends on the old value.
        let is_merged = minter.is_merged();
        let mut record: Record = match self.superseded_by_put(draft, key, request) {
            _ if unread => Record::empty(request.conflict),
            Some(placeholder) if !is_merged => placeholder,
            _ => self.current(draft, key, request.conflict)?,
        };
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
            let (later_than, frontier_age) = self.inner.frontiers.timestamp_and_age(
                key,
                self.inner.partitions,
                self.inner.env.mono(),
            );
            let time = MintTime { now: self.inner.env.wall(), later_than, frontier_age };
            if is_merged || record.is_mergeable() {
                let version = minter.cluster_version();
                mint::mint_mergeable(version, &mut record, request, incarnation, counter, time)?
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
        let image = Image::encoded(&record, bytes.clone());
        let write = if unread { Write::Operand(image) } else { Write::Whole(image) };
        Ok((Minted { record, bytes, previous }, write))
    }

    /// Handles a put to a key whose siblings exceed a frame. The put is accepted only if it shrinks the record, so that the key
    /// can still be merged or deleted. Large siblings reach this limit long before the limit on their number.
    fn mint_long(
        &self,
        draft: &Draft,
        key: &StoredKey,
        conflict: Conflict,
        record: &Record,
    ) -> Result<(Minted, Write), NotMinted> {
        let before = self.current(draft, key, conflict)?;
        if record.encoded_len() >= before.encoded_len() {
            let siblings = u16::try_from(record.sibling_count()).unwrap_or(u16::MAX);
            return Err(MintError::TooManySiblings { siblings }.into());
        }
        let put = record.latest_alone();
        let bytes = put.encode();
        let write: Write = self.operand(key, Image::encoded(&put, bytes.clone()));
        Ok((Minted { record: put, bytes, previous: None }, write))
    }

    /// Builds a write of `image` that the engine merges with the stored record. It includes any record of `key` that is kept in
    /// memory after a failed write.
    fn operand(&self, key: &StoredKey, mut image: Image) -> Write {
        if let Some(refused) = self.unwritten.get(key) {
            image.join(refused);
        }
        Write::Operand(image)
    }

    /// Validates a record from another node, records its priority for disk space in the batch, and returns the write for it.
    fn apply(
        &mut self,
        draft: &mut Draft,
        key: &StoredKey,
        bytes: &Bytes,
        admission: Admission,
    ) -> Result<(Applied, Option<Write>), ReplicaError> {
        let mut incoming = Record::decode(bytes.clone())
            .map_err(|error| ReplicaError::Storage(error.to_string()))?;
        let applied = match admission {
            Admission::Unchecked => Applied::Joined,
            _ => self.strip(draft, key, &mut incoming)?,
        };
        if applied != Applied::Joined && incoming.cells().next().is_none() && !incoming.is_serial()
        {
            return Ok((applied, None));
        }
        let purpose = self.purpose_of(key, &incoming);
        if !self.admits(purpose) {
            return Err(ReplicaError::Storage(space::DISK_FULL.to_owned()));
        }
        draft.note(key, purpose);
        let replaces_all = self.is_superseded(draft, key, &incoming);
        let is_checked = admission == Admission::Checked && applied == Applied::Joined;
        let needs_record = is_checked || incoming.conflict() == Conflict::Lww;
        if !replaces_all && (needs_record || self.hot_keys.count(key)) {
            match self.current(draft, key, incoming.conflict()) {
                Ok(mut record) => {
                    self.count_lww_loser(&record, &incoming);
                    let is_covering = is_checked
                        && (incoming.absorbs(&record)
                            || seeded_bug(Mutant::CheckedPutAlwaysCovers));
                    record.join(&incoming);
                    if record.encoded_len() <= PAYLOAD_BYTES_MAX {
                        let applied = if is_covering { Applied::Covering } else { applied };
                        return Ok((applied, Some(Write::Whole(Image::of(record)))));
                    }
                }
                // Let the engine merge the record later, which needs no read now and repairs the key.
                Err(ReplicaError::Damaged(_)) => {}
                Err(ReplicaError::NotInMemory) => {
                    // The job is retried after a disk read. Make sure that the retry also rewrites the whole record.
                    self.hot_keys.keep_hot(key);
                    return Err(ReplicaError::NotInMemory);
                }
                Err(error) => return Err(error),
            }
        }
        let incoming = match applied {
            Applied::Stripped(_) => Image::of(incoming),
            _ => Image::encoded(&incoming, bytes.clone()),
        };
        let write: Write = match draft.get(key) {
            Some(Write::Whole(image) | Write::Operand(image))
                if image.conflict != incoming.conflict =>
            {
                return Err(conflict_mismatch());
            }
            None if replaces_all || seeded_bug(Mutant::BlindApplyOverwrites) => {
                Write::Whole(incoming)
            }
            _ => Write::Operand(incoming),
        };
        Ok((if is_checked && replaces_all { Applied::Covering } else { applied }, Some(write)))
    }

    /// The stored record, joined with the pending write and any record of `key` that is kept in memory after a failed write.
    fn current(
        &self,
        draft: &Draft,
        key: &StoredKey,
        conflict: Conflict,
    ) -> Result<Record, ReplicaError> {
        let pending = match draft.get(key) {
            Some(Write::Whole(image)) => return Ok(image.to_record()),
            Some(Write::Operand(image)) => Some(image.to_record()),
            Some(Write::Purge) => return Ok(Record::empty(conflict)),
            None => None,
        };
        let mut record = self.stored(key)?.unwrap_or_else(|| Record::empty(conflict));
        if record.conflict() != conflict {
            return Err(conflict_mismatch());
        }
        for unseen in pending.iter().chain(self.unwritten.get(key)) {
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

/// The error for two records of one key that resolve conflicts differently (`lww` and siblings). A damaged store or a faulty peer
/// can cause that, so it must not panic.
fn conflict_mismatch() -> ReplicaError {
    ReplicaError::Storage("the stored record has another conflict mode".to_owned())
}
