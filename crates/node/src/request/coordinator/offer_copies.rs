//! Sends the offers of a batch to one peer.
//!
//! From cluster version 8, the small offers share a frame. Any other has its own, and a relay may get it as a delta to the record
//! that it replaces. A replica that lacks the base of a delta or of an operand is sent the whole record.

use std::sync::Arc;

use atoll_protocol::ids::{NodeIndex, OperationId};
use atoll_protocol::put::{Members, PutInput};
use atoll_protocol::serial::pack_offers;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::{Extended, Extensions, PeerNotice};
use bytes::Bytes;

use super::driver::Run;
use super::running_offers::{BatchState, OfferBatch, RunningOffers};
use crate::request::delta;
use crate::store::replica::{DELTA_BASE_BYTES_MIN, Offered, Offers};
use crate::telemetry::counters::Counter;

/// The contents of one frame.
struct Parcel {
    members: Members,
    payload: Bytes,
    extensions: Extensions,
}

impl RunningOffers {
    /// Sends the offers of `members` to `to`, which forwards them to `relay_to`.
    pub(super) fn send_offers(
        &self,
        run: &mut Run<OfferBatch>,
        members: Members,
        to: NodeIndex,
        relay_to: &[NodeIndex],
        trace: Option<TraceContext>,
    ) {
        let is_small = |index: &usize| run.state.offer(*index).bytes.len() < DELTA_BASE_BYTES_MIN;
        let mut together = members.indices().filter(is_small).collect::<Members>();
        if together.len() > 1 && self.cluster_version() >= ClusterVersion::V8 {
            let (payload, extensions) = (run.state.pack(together), Extensions::traced(trace));
            self.send(run, Parcel { members: together, payload, extensions }, to, relay_to);
        } else {
            together = Members::default();
        }
        for index in (members - together).indices() {
            let (delta, mut extensions) =
                (self.delta(&run.state, index, to), Extensions::traced(trace));
            if delta.is_some() {
                extensions.is_delta = true;
                self.coordinator.inner.counters.increment(Counter::DeltasSent);
                run.state.sent_as_delta.push((index, to, relay_to.to_vec()));
            }
            let payload = delta.unwrap_or_else(|| run.state.offer(index).bytes.clone());
            self.send(
                run,
                Parcel { members: Members::one(index), payload, extensions },
                to,
                relay_to,
            );
        }
    }

    /// Sends the whole record of the member `index` to a replica that lacks its base.
    pub(super) fn on_base_missing(self: &Arc<Self>, from: NodeIndex, index: usize) {
        let (inner, mut run) = (&self.coordinator.inner, self.lock());
        let BatchState { members, sent_as_delta, .. } = &mut run.state;
        let Some(member) = members.get(index) else { return };
        let as_delta = sent_as_delta.iter().position(|sent| (sent.0, sent.1) == (index, from));
        let (payload, relay_to) = match (&member.sent, as_delta) {
            // A relay has already forwarded an operand, so each replica asks for itself.
            (Some((Offered { whole: Some(whole), .. }, _)), _) => (whole.encode(), Vec::new()),
            (Some((offered, _)), Some(position)) => {
                inner.counters.increment(Counter::DeltasRejected);
                inner.delta_backoff.start(&member.stored, inner.env.mono());
                (offered.bytes.clone(), sent_as_delta.swap_remove(position).2)
            }
            _ => return,
        };
        let parcel = Parcel { members: Members::one(index), payload, extensions: Extensions::NONE };
        self.send(&mut run, parcel, from, &relay_to);
        self.handle(&mut run, (Members::ALL, PutInput::Tick));
    }

    /// The delta for the relay `to`; `None` if it gets the offer as it is.
    fn delta(&self, state: &BatchState, index: usize, to: NodeIndex) -> Option<Bytes> {
        let (inner, Offered { bytes, previous, .. }) =
            (&self.coordinator.inner, state.offer(index));
        let previous = previous.as_ref().filter(|_| {
            inner.peers.has_receipts(to)
                && !inner.delta_backoff.is_active(&state.member(index).stored, inner.env.mono())
        })?;
        state.member(index).delta.get_or_init(|| delta::encode(&previous.encode(), bytes)).clone()
    }

    /// Queues one frame. A failure is reported to the machine.
    fn send(
        &self,
        run: &mut Run<OfferBatch>,
        parcel: Parcel,
        to: NodeIndex,
        relay_to: &[NodeIndex],
    ) {
        let (inner, OfferBatch { id, target, .. }) = (&self.coordinator.inner, &self.operation);
        let Parcel { members, payload, mut extensions } = parcel;
        let (operation, key) = match members.indices().next().filter(|_| members.len() == 1) {
            Some(index) => (OperationId(id.0 + index as u64), run.state.member(index).key.clone()),
            None => (*id, Bytes::new()),
        };
        let is_tracked = inner.peers.has_receipts(to);
        // An accept may wait for a holder, even where its level needs no other datacenter.
        extensions.is_asynchronous = is_tracked
            && !target.has_local_reads()
            && run
                .machine
                .machines(members)
                .all(|(_, put)| put.remote_class() == Class::Replication);
        let class = if extensions.is_asynchronous { Class::Replication } else { Class::Request };
        let (coordinator, keyspace) = (inner.cluster.own(), target.keyspace.id);
        let relay_to = relay_to.to_vec();
        let apply = PeerNotice::Apply { operation, coordinator, keyspace, key, relay_to };
        let mut notice = Extended::from(&apply);
        notice.extensions = extensions;
        let traffic = Traffic::new(class, Scope::Keyspace(keyspace));
        if inner.peers.notify_extended(to, target.planned(), notice, payload, traffic).is_err() {
            run.push(Some((members, PutInput::Failed { from: to })));
        }
        for (_, machine) in run.machine.machines(members).filter(|_| is_tracked) {
            machine.track(to, class, inner.env.mono());
            self.coordinator.probe_relays(machine);
        }
    }
}

impl BatchState {
    fn offer(&self, index: usize) -> &Offered {
        &self.member(index).sent.as_ref().expect("nothing is sent before the mint").0
    }

    /// The payload with the offers of `members`.
    fn pack(&mut self, members: Members) -> Bytes {
        if let Some((_, payload)) = self.packed.as_ref().filter(|(packed, _)| *packed == members) {
            return payload.clone();
        }
        let entry = |index| (index, &*self.member(index).key, &*self.offer(index).bytes);
        let payload = pack_offers(&members.indices().map(entry).collect::<Vec<_>>());
        self.packed.insert((members, payload)).1.clone()
    }
}
