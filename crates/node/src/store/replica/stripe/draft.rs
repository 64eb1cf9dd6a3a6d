//! The jobs of a stripe, and the batch that they become.

use std::sync::Arc;

use atoll_protocol::purge::{PurgeFrontier, Trimmed};
use atoll_protocol::put::Members;
use atoll_protocol::serial::Vote;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::{Partition, Partitions, Token};
use atoll_protocol::version::Dot;
use atoll_storage::Purpose;
use bytes::Bytes;
use tokio::sync::oneshot;

use super::super::answers::Then;
use super::super::{MintRequest, Minter, Offers, StoredKey};
use super::{Image, OfferJob, VoteJob};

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
    Apply { key: StoredKey, record: Bytes, admission: Admission, then: Then<Applied> },
    /// Background jobs that take one place in the queue and in a batch, so that they displace no requests.
    Group(Vec<Job>),
    /// Paxos offers (prepares or accepts) that this node makes for serial keys of the stripe of `partition`.
    Offers { partition: Partition, job: OfferJob },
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
    /// Writes the current batch, and then pauses the stripe until the `Resume` sent on `paused` is dropped.
    Pause { paused: oneshot::Sender<Resume> },
}

/// The outcome of applying a record from another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The record was merged, or contained nothing new.
    Joined,
    /// The same, and the record has seen every write of this replica. It is reported only to a checked put.
    Covering,
    /// These writes were omitted because this replica has already purged them.
    Stripped(Vec<Dot>),
}

/// Which cells a purge removes from a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::store::replica) enum Forget {
    /// Removes all tombstones and expired values.
    Dead,
    /// Removes the given writes, if they are tombstones or have expired.
    DeadOf(Vec<Dot>),
    /// These writes, which an owner with complete data has rejected as superseded. Used only while this replica is being filled.
    Refused(Vec<Dot>),
}

impl Job {
    /// The jobs of a group, or this one.
    pub(super) fn members(self) -> Vec<Self> {
        if let Self::Group(members) = self { members } else { vec![self] }
    }

    /// The keys whose records the job may need to read.
    pub(super) fn keys(&self) -> Vec<&StoredKey> {
        match self {
            Self::Mint { key, .. }
            | Self::Apply { key, .. }
            | Self::Purge { key, .. }
            | Self::Vote { key, .. } => vec![key],
            Self::Offers { job, .. } => job.waiting.iter().map(|next| &next.key).collect(),
            Self::Cut { .. } | Self::Pause { .. } | Self::Retry { .. } | Self::Group(_) => {
                Vec::new()
            }
        }
    }

    pub(in crate::store::replica) fn partition(&self, partitions: Partitions) -> Partition {
        match self {
            Self::Mint { key, .. }
            | Self::Apply { key, .. }
            | Self::Purge { key, .. }
            | Self::Vote { key, .. } => key.partition(partitions),
            Self::Cut { partition, .. } | Self::Offers { partition, .. } => *partition,
            // These jobs are sent directly to their stripe, so the partition is only a placeholder.
            Self::Pause { .. } | Self::Retry { .. } | Self::Group(_) => Partition(0),
        }
    }
}

/// A batch under construction.
#[derive(Default)]
pub(super) struct Draft {
    /// One write per key, in the order of arrival.
    pending: Vec<Pending>,
    /// The token and the index of each write in `pending`, in key order.
    order: Vec<(Token, usize)>,
    pub(super) waiters: Vec<Waiter>,
    /// The total size of the records added so far: an upper bound on the batch size.
    pub(super) bytes: usize,
    /// The lowest-priority `Purpose` among the jobs. It decides how much free disk space the batch needs.
    pub(super) purpose: Option<Purpose>,
    /// Keys that are deleted or purged.
    pub(super) deleted: Vec<StoredKey>,
}

/// The write of one key.
pub(super) struct Pending {
    pub(super) key: StoredKey,
    pub(super) write: Write,
    /// Whether the write contains all locally minted cells, and may already have been sent to peers.
    pub(super) is_minted: bool,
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
    Offers(Arc<dyn Offers>, Members, MonoTime),
    Apply(Applied, Then<Applied>),
    Vote((Vote, Bytes), Then<(Vote, Bytes)>),
    Cut(Partition, oneshot::Sender<u64>),
    Purge(Trimmed, oneshot::Sender<Trimmed>),
    Retry(oneshot::Sender<()>),
    Pause(oneshot::Sender<Resume>),
}

impl Write {
    /// The record that it writes.
    pub(super) fn image(&self) -> Option<&Image> {
        match self {
            Self::Whole(image) | Self::Operand(image) => Some(image),
            Self::Purge => None,
        }
    }

    /// Bytes of the value that it writes.
    pub(super) fn encoded_len(&self) -> usize {
        self.image().map_or(0, |image| image.encoded_len)
    }

    /// Combines this write with a `later` one of the same key.
    fn follow_with(&mut self, later: Self) {
        match (self, later) {
            (Self::Whole(image) | Self::Operand(image), Self::Operand(operand)) => {
                image.join(&operand.to_record());
            }
            (purged, Self::Operand(operand)) => *purged = Self::Whole(operand),
            (earlier, later) => *earlier = later,
        }
    }
}

#[expect(clippy::indexing_slicing, reason = "`order` has only indices of `pending`")]
impl Draft {
    /// Records that a job writes `key`. `purpose` is the write's priority for disk space.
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

    /// Adds a write of `key`. A `Write::Operand` is joined into the key's pending write, and any other write replaces it.
    pub(super) fn add(&mut self, key: StoredKey, write: Write) -> &mut Pending {
        self.bytes += write.encoded_len();
        match self.find(&key) {
            Ok(index) => {
                self.pending[index].write.follow_with(write);
                &mut self.pending[index]
            }
            Err(place) => {
                let index = self.pending.len();
                self.order.insert(place, (key.token(), index));
                self.pending.push(Pending { key, write, is_minted: false });
                &mut self.pending[index]
            }
        }
    }

    /// Adds a write that contains all locally minted cells of `key`.
    pub(super) fn add_minted(&mut self, key: StoredKey, write: Write) {
        self.add(key, write).is_minted = true;
    }

    /// The pending write of `key`.
    pub(super) fn get(&self, key: &StoredKey) -> Option<&Write> {
        self.find(key).ok().map(|index| &self.pending[index].write)
    }

    /// Whether a key with this token has a pending write.
    pub(super) fn has_token(&self, token: Token) -> bool {
        self.order.binary_search_by_key(&token, |(token, _)| *token).is_ok()
    }

    /// The pending writes, in key order.
    pub(super) fn writes(&self) -> impl ExactSizeIterator<Item = &Pending> {
        self.order.iter().map(|(_, index)| &self.pending[*index])
    }

    /// Empties the batch, and keeps its buffers.
    pub(super) fn clear(&mut self) {
        let Self { pending, order, waiters, bytes, purpose, deleted } = self;
        pending.clear();
        order.clear();
        waiters.clear();
        deleted.clear();
        (*bytes, *purpose) = (0, None);
    }

    /// The index of `key` in `pending`, or its insertion point in `order`.
    fn find(&self, key: &StoredKey) -> Result<usize, usize> {
        let place = self.order.binary_search_by(|(token, index)| {
            token.cmp(&key.token()).then_with(|| self.pending[*index].key.cmp(key))
        });
        place.map(|place| self.order[place].1)
    }
}

/// The checks applied to a record from another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store::replica) enum Admission {
    /// Writes that were already purged, according to the purge frontier, are removed from the record.
    Frontier,
    /// Like `Frontier`, and finds out whether the record is [covering](Applied::Covering).
    Checked,
    /// Like `Frontier`, but the whole record is refused once the local clock has reached this time.
    Before(WallTime),
    /// No checks. Used only on an operator's command.
    Unchecked,
}
