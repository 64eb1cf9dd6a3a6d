//! Sends the offers (Paxos prepares and accepts) of a proposal, and counts their votes like the acknowledgements of a put.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::record::Term;
use atoll_protocol::serial::Proposal;
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::types::RequestId;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::{Acknowledged, Failure, Invalid};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::request::PutParams;
use super::running_put::{PutOperation, RunningPut};
use super::{Answered, Coordinator, Target, answer_of};

/// The refused promises that are remembered. A node with a full disk drives no further transactions, so few writes fail this way.
const UNSTORED_MAX: usize = 1 << 16;

/// The last term of each transaction whose promise a full disk has refused after its locks were sent.
#[derive(Default)]
pub(super) struct UnstoredPromises(Mutex<BTreeMap<RequestId, Timestamp>>);

impl UnstoredPromises {
    /// Keeps later attempts above `term`, if `key` is a decision key: its record lacks that promise.
    pub(super) fn note(&self, key: &[u8], term: Term) {
        let Some(id) = transaction_of(key) else { return };
        let mut unstored = self.0.lock();
        unstored.insert(id, term.time);
        if unstored.len() > UNSTORED_MAX {
            unstored.pop_first();
        }
    }
}

impl Coordinator {
    /// Begins the next Paxos prepare or accept. The receiver gets the result of the vote, and `on_offer` is told when the
    /// local replica has taken the request.
    pub(in crate::request) fn begin_offer(
        &self,
        proposal: &Arc<Mutex<Proposal>>,
        first: &Target,
        params: PutParams,
        on_offer: Option<oneshot::Sender<()>>,
    ) -> Result<Answered<Acknowledged>, Failure> {
        let target = self.retarget(first)?;
        let deadline = proposal.lock().offer_deadline(params.arrival.at, params.deadline);
        match deadline {
            Some(deadline) => self.has_room_until(&target, params.level, params.local, deadline)?,
            None => self.has_room(&target, params.level, params.local)?,
        }
        let slot = if deadline.is_some() { self.enter() } else { self.enter_reserved() };
        let (slot, machine) = (slot?, self.admit_put(&target, &params)?);
        let id = self.inner.operations.next_id();
        let operation = PutOperation::offering(id, target, params, proposal.clone());
        Ok(answer_of(|answer| {
            RunningPut::new(self.clone(), slot, operation, machine, answer)
                .begin_offer(proposal.clone(), on_offer);
        }))
    }

    /// Locates the key of `first` in the latest topology, if this node still replicates it.
    pub(crate) fn retarget(&self, first: &Target) -> Result<Target, Failure> {
        let view = self.inner.cluster.view();
        if view.topology.is_dropped_since(first.keyspace.id, first.planned()) {
            return Err(Invalid::UnknownKeyspace { name: first.keyspace.name.clone() }.into());
        }
        let target = if Arc::ptr_eq(&view, &first.view) {
            first.clone()
        } else {
            Target::at((view, first.keyspace.clone()), first.key.clone(), first.stored.clone())
        };
        if !target.replicas.is_complete(self.inner.cluster.own()) {
            return Err(self.not_serving("the key has moved to other nodes"));
        }
        self.check_doubts(&target.keyspace, Some(target.partition))?;
        Ok(target)
    }

    /// The time that the next attempt of the transaction `id` must exceed, although its decision key does not show it.
    pub(in crate::request) fn unstored_promise(&self, id: RequestId) -> Option<Timestamp> {
        self.inner.unstored.0.lock().get(&id).copied()
    }

    /// The number of operations in flight.
    pub(in crate::request) fn operations_in_flight(&self) -> usize {
        self.inner.operations.slots.taken()
    }
}
