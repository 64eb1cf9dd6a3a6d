//! Sends the copies of a put: their priority, their encoding, and the tracking of those that leave the datacenter.

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::PutInput;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::{Extended, Feature, PeerNotice};
use bytes::Bytes;

use super::driver::Run;
use super::running_put::{PutOperation, RunningPut};
use crate::request::delta;
use crate::telemetry::counters::Counter;

impl RunningPut {
    /// Sends the record to `to`, which forwards it to `relay_to`.
    pub(super) fn send_copy(
        &self,
        run: &mut Run<PutOperation>,
        to: NodeIndex,
        relay_to: Vec<NodeIndex>,
        trace: Option<TraceContext>,
    ) {
        let inner = &self.coordinator.inner;
        let PutOperation { id, target, .. } = &self.operation;
        let apply = PeerNotice::Apply {
            operation: *id,
            coordinator: inner.cluster.own(),
            keyspace: target.keyspace.id,
            key: target.key.clone(),
            relay_to,
        };
        let mut notice = self.coordinator.traced(apply, trace);
        let record = self.own_mint().bytes.clone();
        if !inner.peers.has_receipts(to) {
            return self.send(run, to, &notice, record, Class::Request);
        }
        notice.extensions.is_asynchronous = run.machine.remote_class() == Class::Replication;
        let Some(delta) = self.delta(run) else {
            return self.send_tracked(run, to, &notice, record);
        };
        inner.counters.increment(Counter::DeltasSent);
        run.state.sent_as_delta.push((to, notice.clone()));
        notice.extensions.is_delta = true;
        self.send_tracked(run, to, &notice, delta);
    }

    /// Sends the whole record to a relay that lacks the base of its delta.
    pub(super) fn on_base_missing(self: &Arc<Self>, from: NodeIndex) {
        let inner = &self.coordinator.inner;
        let mut run = self.lock();
        let Some(index) = run.state.sent_as_delta.iter().position(|(to, _)| *to == from) else {
            return;
        };
        let (_, notice) = run.state.sent_as_delta.swap_remove(index);
        inner.counters.increment(Counter::DeltasRejected);
        inner.delta_backoff.start(&self.operation.target.stored, inner.env.mono());
        self.send_tracked(&mut run, from, &notice, self.own_mint().bytes.clone());
        self.handle(&mut run, PutInput::Tick);
    }

    /// Reports the transmission progress of the copies to the machine.
    pub(super) fn observe_copies(&self, run: &mut Run<PutOperation>) {
        let inner = &self.coordinator.inner;
        run.machine
            .observe(inner.env.mono(), |node, class| inner.peers.relay_progress(node, class));
        self.probe_relays(run);
    }

    pub(super) fn send(
        &self,
        run: &mut Run<PutOperation>,
        to: NodeIndex,
        notice: &Extended<PeerNotice>,
        payload: Bytes,
        class: Class,
    ) {
        let target = &self.operation.target;
        let traffic = Traffic::new(class, Scope::Keyspace(target.keyspace.id));
        if self
            .coordinator
            .inner
            .peers
            .notify_extended(to, target.planned(), notice.as_ref(), payload, traffic)
            .is_err()
        {
            run.push(Some(PutInput::Failed { from: to }));
        }
    }

    fn send_tracked(
        &self,
        run: &mut Run<PutOperation>,
        to: NodeIndex,
        notice: &Extended<PeerNotice>,
        payload: Bytes,
    ) {
        let class =
            if notice.extensions.is_asynchronous { Class::Replication } else { Class::Request };
        self.send(run, to, notice, payload, class);
        run.machine.track(to, class, self.coordinator.inner.env.mono());
        self.probe_relays(run);
    }

    fn probe_relays(&self, run: &Run<PutOperation>) {
        let inner = &self.coordinator.inner;
        run.machine.to_probe(inner.env.mono()).into_iter().for_each(|node| inner.peers.probe(node));
    }

    /// The delta to the previous record, computed once for all datacenters.
    fn delta(&self, run: &Run<PutOperation>) -> Option<Bytes> {
        let inner = &self.coordinator.inner;
        let minted = self.own_mint();
        let encode = || {
            let previous = minted.previous.as_ref()?;
            let is_allowed = inner.cluster.all_know(Feature::Wan)
                && !inner.delta_backoff.is_active(&self.operation.target.stored, inner.env.mono());
            is_allowed.then(|| delta::encode(&previous.encode(), &minted.bytes))?
        };
        run.state.delta.get_or_init(encode).clone()
    }
}
