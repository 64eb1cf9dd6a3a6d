//! One sending of a transaction at this node, and its share of an attempt.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::{Limits, Manner, Placed};
use atoll_protocol::wire::Failure;
use parking_lot::Mutex;

use crate::request::changes::waits::Waited;
use crate::request::coordinator::{OperationSlot, Source};
use crate::telemetry::Arrival;

/// A checked transaction.
pub(crate) struct TransactionRequest {
    /// Its keyspaces, to which its places refer.
    pub(crate) keyspaces: Vec<Arc<Keyspace>>,
    pub(crate) transaction: Arc<Placed>,
    pub(crate) limits: Limits,
    /// `None` if it comes from a client.
    pub(crate) forwarded: Option<Forwarded>,
    pub(crate) deadline: MonoTime,
    pub(crate) arrival: Arrival,
    /// Admission control measures only the first round that waits for no other transaction, so a hot key does not look like an overload.
    pub(crate) measurement: Mutex<Option<Measurement>>,
    /// The time before its last attempt began, or had the locks that it waited for. The way to another driver does not count.
    pub(crate) waited: Waited,
}

/// Gives admission control the outcome and the end time of a round.
pub(crate) type Measurement = Box<dyn FnOnce(Option<&Failure>, MonoTime) + Send>;

/// How a transaction has come from a peer.
pub(crate) struct Forwarded {
    pub(crate) from: NodeIndex,
    /// The indices of the keys for which the peer has chosen this node as the common driver.
    pub(crate) contended: Vec<u16>,
}

/// An admitted request.
pub(super) struct Sending {
    pub(super) request: TransactionRequest,
    /// The time that the term of its next attempt must exceed.
    pub(super) above: AtomicU64,
    pub(super) _slot: OperationSlot,
}

/// A sending that waits for a group, or belongs to one.
pub(super) struct Member {
    pub(super) sending: Arc<Sending>,
    pub(super) manner: Manner,
    /// Whether its program has run, or it has withdrawn.
    is_bound: OnceLock<bool>,
}

impl TransactionRequest {
    /// Its first keyspace, a replica of which drives it.
    pub(super) fn keyspace(&self) -> &Arc<Keyspace> {
        self.keyspace_by_id(self.transaction.first_keyspace())
    }

    pub(super) fn keyspace_by_id(&self, id: KeyspaceId) -> &Arc<Keyspace> {
        self.keyspaces.iter().find(|keyspace| keyspace.id == id).expect("it is one of its own")
    }

    pub(super) fn source(&self) -> Source {
        self.forwarded.as_ref().map_or(Source::Client, |_| Source::Peer)
    }

    pub(super) fn note_waiting_until(&self, now: MonoTime) {
        self.waited.set(now.since(self.arrival.at));
    }

    /// No attempt is repeated after half of the time.
    pub(super) fn last_retry(&self) -> MonoTime {
        self.after_eighths(4)
    }

    /// The last quarter is for the decision. Otherwise a long wait for a lock would end in an unknown outcome.
    pub(super) fn lock_deadline(&self) -> MonoTime {
        self.after_eighths(6)
    }

    /// When it leaves a group whose other members have more time.
    pub(super) fn withdrawal(&self) -> MonoTime {
        self.after_eighths(7)
    }

    fn after_eighths(&self, eighths: u32) -> MonoTime {
        self.arrival.at.after(self.deadline.since(self.arrival.at) / 8 * eighths)
    }
}

impl Member {
    pub(super) fn new(sending: Arc<Sending>, manner: Manner) -> Self {
        Self { sending, manner, is_bound: OnceLock::new() }
    }

    /// Returns whether its program may run, because it has not withdrawn.
    pub(super) fn bind(&self) -> bool {
        *self.is_bound.get_or_init(|| true)
    }

    /// Returns whether it has withdrawn, because its program has not run.
    pub(super) fn withdraw(&self) -> bool {
        !*self.is_bound.get_or_init(|| false)
    }
}

/// Whether a round of `keyspace` may cross datacenters.
pub(super) fn spans_datacenters(keyspace: &Keyspace) -> bool {
    keyspace.replication_factor.values().filter(|factor| **factor > 0).count() > 1
}
