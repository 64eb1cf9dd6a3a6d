//! The jobs of a stripe, and the batch that they become.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::purge::{PurgeFrontier, Trimmed};
use atoll_protocol::record::Record;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::{Partition, Partitions};
use atoll_protocol::version::Dot;
use atoll_storage::Purpose;
use bytes::Bytes;
use tokio::sync::oneshot;

use super::super::{MintRequest, Minter, ReplicaError, StoredKey, deletions};
use super::{Image, OfferJob, VoteJob};

/// Called by the stripe with the outcome of an apply. It must not block.
pub(in crate::store::replica) type Then = Box<dyn FnOnce(Result<Applied, ReplicaError>) + Send>;

/// A paused stripe continues when this is dropped.
pub(in crate::store::replica) type Resume = oneshot::Sender<()>;

/// A unit of work for a stripe.
pub(in crate::store::replica) enum Job {
    /// A put that this node coordinates.
    Mint {
        key: StoredKey,
        request: MintRequest,
        minter: Arc<dyn Minter>,
        /// When it was queued.
        since: MonoTime,
    },
    /// A record from another node.
    Apply { key: StoredKey, record: Bytes, admission: Admission, then: Then },
    /// A Paxos offer (prepare or accept) that this node makes for a serial key.
    Offer { key: StoredKey, job: OfferJob },
    /// A vote on a record of a serial key.
    Vote { key: StoredKey, job: VoteJob },
    /// Asks for the last counter minted in a partition. The reply is sent once all writes up to that counter are durable.
    Cut { partition: Partition, cut: oneshot::Sender<u64> },
    /// Removes cells that the frontier covers from a record.
    Purge {
        key: StoredKey,
        frontier: Arc<PurgeFrontier>,
        what: Forget,
        purged: oneshot::Sender<Trimmed>,
    },
    /// Retries the minted records that the engine rejected.
    Retry { done: oneshot::Sender<()> },
    /// Write the current batch, and then wait.
    Pause { paused: oneshot::Sender<Resume> },
}

/// The outcome of applying a record from another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The record was merged, or contained nothing new.
    Joined,
    /// These writes were omitted because this replica has already purged them.
    Stripped(Vec<Dot>),
}

/// Which cells a purge removes from a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::store::replica) enum Forget {
    /// Deletions and expired values.
    Dead,
    /// These writes, if they are tombstones or have expired.
    DeadOf(Vec<Dot>),
    /// These writes, which an owner with complete data has rejected as superseded. Used only while this replica is being filled.
    Refused(Vec<Dot>),
}

impl Job {
    /// The key whose record the job may need to read.
    pub(super) fn key(&self) -> Option<&StoredKey> {
        match self {
            Self::Mint { key, .. }
            | Self::Apply { key, .. }
            | Self::Purge { key, .. }
            | Self::Offer { key, .. }
            | Self::Vote { key, .. } => Some(key),
            Self::Cut { .. } | Self::Pause { .. } | Self::Retry { .. } => None,
        }
    }

    pub(in crate::store::replica) fn partition(&self, partitions: Partitions) -> Partition {
        match self {
            Self::Mint { key, .. }
            | Self::Apply { key, .. }
            | Self::Purge { key, .. }
            | Self::Offer { key, .. }
            | Self::Vote { key, .. } => key.partition(partitions),
            Self::Cut { partition, .. } => *partition,
            // These jobs are sent directly to every stripe, so the partition is only a placeholder.
            Self::Pause { .. } | Self::Retry { .. } => Partition(0),
        }
    }
}

/// A batch under construction.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) writes: BTreeMap<StoredKey, Write>,
    pub(super) waiters: Vec<Waiter>,
    /// Keys whose writes contain all locally minted cells, and may already have been sent to peers.
    pub(super) minted: BTreeSet<StoredKey>,
    /// The total size of the records added so far: an upper bound on the batch size.
    pub(super) bytes: usize,
    /// The lowest-priority `Purpose` among the jobs. It decides how much free disk space the batch needs.
    pub(super) purpose: Option<Purpose>,
    /// Keys that are deleted or purged.
    pub(super) deleted: Vec<StoredKey>,
}

pub(super) enum Write {
    /// A put of the whole record, which was already joined with the stored one.
    Whole(Image),
    /// A record that the engine will later merge with the stored one.
    Operand(Image),
    /// Deletes the record.
    Purge,
}

pub(super) enum Waiter {
    Mint(Arc<dyn Minter>, MonoTime),
    Apply(Applied, Then),
    Cut(Partition, oneshot::Sender<u64>),
    Purge(Trimmed, oneshot::Sender<Trimmed>),
    Retry(oneshot::Sender<()>),
    Pause(oneshot::Sender<Resume>),
}

impl Write {
    /// Bytes of the value that it writes.
    pub(super) fn encoded_len(&self) -> usize {
        match self {
            Self::Whole(image) | Self::Operand(image) => image.encoded_len(),
            Self::Purge => 0,
        }
    }
}

impl Draft {
    /// Records that a job writes `key` for `purpose`.
    pub(super) fn note(&mut self, key: &StoredKey, purpose: Purpose) {
        self.limit_purpose(purpose);
        if purpose >= Purpose::Tombstone {
            self.deleted.push(key.clone());
        }
    }

    /// Lowers the batch's priority for disk space to `purpose`, unless it is already lower.
    pub(super) fn limit_purpose(&mut self, purpose: Purpose) {
        self.purpose = Some(self.purpose.map_or(purpose, |lowest| lowest.min(purpose)));
    }

    /// Replaces the pending write of `key`.
    pub(super) fn insert(&mut self, key: StoredKey, write: Write) {
        self.bytes += write.encoded_len();
        self.writes.insert(key, write);
    }

    /// Joins `record` into the pending write of `key`.
    pub(super) fn join(&mut self, key: StoredKey, record: Record) {
        self.bytes += record.encoded_len();
        match self.writes.get_mut(&key) {
            Some(Write::Whole(image) | Write::Operand(image)) => image.join(&record),
            Some(purged @ Write::Purge) => *purged = Write::Whole(Image::of(record)),
            None => drop(self.writes.insert(key, Write::Operand(Image::of(record)))),
        }
    }

    /// The key and earliest purge time of each write that has a tombstone or a TTL.
    pub(super) fn dead_from(&self) -> Vec<(StoredKey, WallTime)> {
        self.writes.iter().filter_map(dead_from).collect()
    }
}

/// The key and earliest purge time of a write, if it has one.
fn dead_from((key, write): (&StoredKey, &Write)) -> Option<(StoredKey, WallTime)> {
    match write {
        Write::Whole(image) | Write::Operand(image) => {
            deletions::dead_from(image.record()).map(|at| (key.clone(), at))
        }
        Write::Purge => None,
    }
}

/// The checks applied to a record from another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store::replica) enum Admission {
    /// Writes that were already purged, according to the purge frontier, are removed from the record.
    Frontier,
    /// Like `Frontier`, but the whole record is refused once the local clock has reached this time.
    Before(WallTime),
    /// No checks. Used only on an operator's command.
    Unchecked,
}
