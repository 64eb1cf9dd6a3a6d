//! Sends the copies of a put: their priority, their encoding, and the tracking of those that leave the datacenter.
//!
//! A copy for a relay is the first of these that is possible:
//! 1. a delta to the last record that the relay was sent, which works even if other datacenters write the key too;
//! 2. a delta to the record that the put replaced;
//! 3. the whole record.
//!
//! Invariant: the records of a key enter `SentRecords` in the order in which they are queued for the relay.

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::{PutInput, PutMachine};
use atoll_protocol::record::Record;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::{Extended, Extensions, PeerNotice};
use bytes::Bytes;

use super::driver::Run;
use super::running_put::{CopyAttempt, PutOperation, RunningPut};
use crate::request::delta::{self, Chain, SentRecord};
use crate::store::replica::DELTA_BASE_BYTES_MIN;
use crate::telemetry::counters::Counter;

/// An encoded delta.
struct Delta {
    payload: Bytes,
    /// The previously sent record that the delta is based on; `None` if it is based on the record that the put replaced.
    base: Option<SentRecord>,
}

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
        let mut notice = Extended::new(apply, Extensions::traced(trace));
        if !inner.peers.has_receipts(to) {
            notice.extensions.is_checked = self.operation.checked_in.is_some();
            self.send(run, to, &notice, self.own_mint().bytes.clone(), Class::Request);
            return;
        }
        notice.extensions.is_asynchronous = run.machine.remote_class() == Class::Replication;
        self.send_tracked(run, to, notice, CopyAttempt::First);
    }

    /// Sends the record again to a relay that lacks the base of its delta.
    pub(super) fn on_base_missing(self: &Arc<Self>, from: NodeIndex) {
        let inner = &self.coordinator.inner;
        let mut run = self.lock();
        let Some(index) = run.state.sent_as_delta.iter().position(|(to, ..)| *to == from) else {
            return;
        };
        let (_, notice, attempt) = run.state.sent_as_delta.swap_remove(index);
        inner.counters.increment(Counter::DeltasRejected);
        inner.delta_backoff.start(&self.operation.target.stored, inner.env.mono());
        self.send_tracked(&mut run, from, notice, attempt);
        self.handle(&mut run, PutInput::Tick);
    }

    /// Sends `notice` to the replica `to`, and returns whether it was queued. A failure is also reported to the state machine.
    pub(super) fn send(
        &self,
        run: &mut Run<PutOperation>,
        to: NodeIndex,
        notice: &Extended<PeerNotice>,
        payload: Bytes,
        class: Class,
    ) -> bool {
        let target = &self.operation.target;
        let traffic = Traffic::new(class, Scope::Keyspace(target.keyspace.id));
        let peers = &self.coordinator.inner.peers;
        let queued = peers.notify_extended(to, target.planned(), notice.as_ref(), payload, traffic);
        if queued.is_err() {
            run.push(Some(PutInput::Failed { from: to }));
        }
        queued.is_ok()
    }

    fn send_tracked(
        &self,
        run: &mut Run<PutOperation>,
        to: NodeIndex,
        mut notice: Extended<PeerNotice>,
        attempt: CopyAttempt,
    ) {
        let inner = &self.coordinator.inner;
        let (key, record) = (&self.operation.target.stored, &self.own_mint().bytes);
        let class =
            if notice.extensions.is_asynchronous { Class::Replication } else { Class::Request };
        let delta = self.delta(run, to, class, attempt);
        let order = self.is_kept_as_base().then(|| inner.send_order.lock(key.token().0));
        let now = inner.env.mono();
        // Discard the delta if its base is no longer the last record sent to this relay. Another put may have sent a newer one
        // while the delta was computed.
        let delta = delta.filter(|Delta { base, .. }| {
            base.is_none()
                || *base
                    == order.as_ref().and_then(|_| inner.sent_records.lock().last(key, to, now))
        });
        let continues: Option<Chain> =
            delta.as_ref().and_then(|delta| delta.base.as_ref()).map(|base| base.chain);
        notice.extensions.is_delta = delta.is_some();
        let payload = delta.map_or_else(|| record.clone(), |delta| delta.payload);
        let is_queued = self.send(run, to, &notice, payload, class);
        let chain: Option<Chain> = (order.is_some() && is_queued).then(|| {
            inner.sent_records.lock().insert(key.clone(), to, record.clone(), continues, now)
        });
        drop(order);
        if notice.extensions.is_delta {
            inner.counters.increment(Counter::DeltasSent);
            let next = match (attempt, chain) {
                (CopyAttempt::First, Some(chain)) => CopyAttempt::Second(chain),
                _ => CopyAttempt::Last,
            };
            run.state.sent_as_delta.push((to, notice, next));
        }
        run.machine.track(to, class, inner.env.mono());
        self.coordinator.probe_relays(&run.machine);
    }

    /// Whether this node and the relay keep the record as the base for the next delta.
    fn is_kept_as_base(&self) -> bool {
        self.own_mint().bytes.len() >= DELTA_BASE_BYTES_MIN
    }

    /// The delta for the relay `to`; `None` if it gets the whole record.
    fn delta(
        &self,
        run: &mut Run<PutOperation>,
        to: NodeIndex,
        class: Class,
        attempt: CopyAttempt,
    ) -> Option<Delta> {
        let (inner, minted) = (&self.coordinator.inner, self.own_mint());
        let replaced = minted.previous.as_ref()?;
        let rejected: Option<Chain> = match attempt {
            CopyAttempt::First => None,
            CopyAttempt::Second(chain) => Some(chain),
            CopyAttempt::Last => return None,
        };
        let is_paused = rejected.is_some()
            || inner.delta_backoff.is_active(&self.operation.target.stored, inner.env.mono());
        // Copies that no client waits for may use a delta even during the backoff after a rejection. They share one ordered
        // channel, so a delta cannot overtake the whole record that it is based on. A delta that a client waits for could.
        if (class == Class::Replication || !is_paused)
            && let Some(delta) = self.delta_to_sent(run, to, rejected)
        {
            return Some(delta);
        }
        if is_paused {
            return None;
        }
        let encode = || delta::encode(&replaced.encode(), &minted.bytes);
        Some(Delta {
            payload: run.state.delta_to_replaced.get_or_init(encode).clone()?,
            base: None,
        })
    }

    /// Encodes the record as a delta to the last record sent to the relay `to`. Returns `None` if that record belongs to
    /// `rejected`, a series of deltas that the relay could not apply.
    fn delta_to_sent(
        &self,
        run: &mut Run<PutOperation>,
        to: NodeIndex,
        rejected: Option<Chain>,
    ) -> Option<Delta> {
        if !self.is_kept_as_base() {
            return None;
        }
        let (inner, key) = (&self.coordinator.inner, &self.operation.target.stored);
        let last = inner.sent_records.lock().last(key, to, inner.env.mono());
        let base = last.filter(|last| Some(last.chain) != rejected)?;
        let digest = Record::digest_of(&base.record);
        let payload = match run.state.delta_to_sent.take() {
            Some((known, payload)) if known == digest => payload,
            _ => delta::encode(&base.record, &self.own_mint().bytes),
        };
        run.state.delta_to_sent = Some((digest, payload.clone()));
        Some(Delta { payload: payload?, base: Some(base) })
    }
}

impl super::Coordinator {
    /// Reports the transmission progress of the copies to `machine`.
    pub(super) fn observe_copies(&self, machine: &mut PutMachine) {
        let inner = &self.inner;
        machine.observe(inner.env.mono(), |node, class| inner.peers.relay_progress(node, class));
        self.probe_relays(machine);
    }

    pub(super) fn probe_relays(&self, machine: &PutMachine) {
        let inner = &self.inner;
        machine.to_probe(inner.env.mono()).into_iter().for_each(|node| inner.peers.probe(node));
    }

    /// The bases of the deltas that this node receives as a relay.
    pub(in crate::request) fn received_records(&self) -> &delta::ReceivedRecords {
        &self.inner.received_records
    }

    /// Forgets all records that are kept as the bases of deltas.
    pub(crate) fn clear_delta_bases(&self) {
        self.inner.sent_records.lock().clear();
        self.inner.received_records.clear();
    }
}
