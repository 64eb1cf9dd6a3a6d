//! The parts of a touch that go beyond a get: deltas for other datacenters, hints, and the race with the expiry.

use std::time::Duration;

use atoll_protocol::get::{GetInput, GetMachine};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::PIECE_BYTES_MAX;
use atoll_protocol::time::WallTime;
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::{ErrorCode, Extended, PeerNotice, PeerReply, PeerRequest};
use bytes::Bytes;

use super::driver::Run;
use super::request::Get;
use super::running_get::RunningGet;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::delta;
use crate::telemetry::counters::Counter;

/// How long a touch waits for this node's clock to reach an expiry that a replica's clock has passed.
const SKEW_MAX: Duration = Duration::from_millis(500);

impl RunningGet {
    /// The delta that brings a record's renewed TTLs to `to`, and its priority, if `to` is in another datacenter.
    pub(super) fn extension_delta(&self, run: &Run<Get>, to: NodeIndex) -> Option<(Bytes, Class)> {
        let inner = &self.coordinator.inner;
        let base = run.machine.unextended()?;
        let record = run.machine.joined();
        if !inner.peers.has_receipts(to) || record.encoded_len() > PIECE_BYTES_MAX {
            return None;
        }
        let class = if run.is_answered() { Class::Replication } else { Class::Request };
        Some((delta::encode(&base.encode(), &record.encode())?, class))
    }

    /// Sends the record with its renewed TTLs as `delta`. Returns `None` if `to` needs the whole record.
    pub(super) async fn extend_by_delta(
        &self,
        to: NodeIndex,
        delta: Bytes,
        class: Class,
        before: WallTime,
    ) -> Option<GetInput> {
        let inner = &self.coordinator.inner;
        let Get { target, deadline, .. } = &self.operation;
        let mut request = Extended::from(PeerRequest::Extend {
            keyspace: target.keyspace.id,
            key: target.key.clone(),
            before,
        });
        request.extensions.is_delta = true;
        request.extensions.is_asynchronous = class == Class::Replication;
        let mut traffic = Traffic::of_request(&request.message, *deadline);
        traffic.class = class;
        // A touch can overtake the put that its delta is based on. If no client waits, retry once to give that put time to
        // arrive.
        let attempts = if class == Class::Replication { 2 } else { 1 };
        for _ in 0..attempts {
            inner.counters.increment(Counter::DeltasSent);
            let call = inner.peers.invoke(to, &request.message, *deadline).payload(delta.clone());
            let call = call.extensions(&request.extensions).planned(target.planned());
            match call.traffic(traffic).in_full().await {
                Ok(answer) if answer.reply == PeerReply::Repaired => {
                    return Some(GetInput::Repaired { from: to });
                }
                Ok(answer) if answer.extensions.error_code == Some(ErrorCode::BaseMissing) => {
                    inner.counters.increment(Counter::DeltasRejected)
                }
                _ => return Some(GetInput::Failed { from: to }),
            }
        }
        // The receiver lacks the base. If no client waits, report a failure: a hint then sends the record once for all replicas.
        (class == Class::Replication).then_some(GetInput::Failed { from: to })
    }

    /// Replicas refuse to renew the TTL of a value that has expired by their clock. The touch then starts again after the expiry,
    /// and finds either no value or one whose TTL another replica has renewed in time.
    pub(super) fn retry_if_expiring(&self, run: &mut Run<Get>) {
        let env = &self.coordinator.inner.env;
        let Some(expiry) = run.machine.extended_before() else { return };
        let wait = Duration::from_micros(expiry.as_micros().saturating_sub(env.wall().as_micros()));
        if wait >= SKEW_MAX.min(self.operation.deadline.since(env.mono()) / 2) {
            return;
        }
        let Ok(slot) = self.coordinator.enter() else { return };
        let Some(answer) = run.take_answer(None) else { return };
        let coordinator = self.coordinator.clone();
        let get = self.operation.clone();
        self.coordinator.inner.tasks.spawn("touch-retry", async move {
            coordinator.inner.env.sleep(wait).await;
            coordinator.begin_get(slot, get, answer);
        });
    }

    /// Stores hints for the replicas that missed a touch, or asks a replica to. If the local replica lacks the record, the hint includes a copy.
    pub(super) fn hint_missed_extension(&self, machine: &GetMachine) {
        let (inner, target) = (&self.coordinator.inner, &self.operation.target);
        let (own, missed) = (inner.cluster.own(), machine.missed_extension());
        let is_replica = target.replicas.nodes.iter().any(|(node, _)| *node == own)
            || seeded_bug(Mutant::TouchHintKeptAbroad);
        if !missed.is_empty() && (!is_replica || inner.handoff.delegates_hints(&target.stored)) {
            return self.delegate_hints(&missed, &machine.joined().piece(None).encode());
        }
        for &owner in missed.iter().filter(|owner| **owner != own) {
            if target.replicas.is_complete(own) && !missed.contains(&own) {
                inner.handoff.miss(owner, &target.stored);
                continue;
            }
            let (handoff, stored) = (inner.handoff.clone(), target.stored.clone());
            let record = machine.joined().piece(None).encode();
            // If the hint store is full, anti-entropy delivers the record.
            inner
                .tasks
                .spawn("touch-hint", async move { _ = handoff.hold(owner, &stored, record).await });
        }
    }

    /// Asks a replica that has `record`, with its renewed TTLs, to store the hints. If that fails, anti-entropy delivers the
    /// record.
    fn delegate_hints(&self, missed: &[NodeIndex], record: &Bytes) {
        let (inner, target) = (&self.coordinator.inner, &self.operation.target);
        let (coordinator, keyspace) = (inner.cluster.own(), target.keyspace.id);
        let replicas = target.replicas.nodes.iter().copied();
        let extended = replicas.filter(|(node, _)| *node != coordinator && !missed.contains(node));
        let nearest = extended.min_by_key(|(_, dc)| *dc != inner.cluster.own_dc());
        let Some((holder, _)) = nearest else { return };
        for &owner in missed.iter().filter(|owner| **owner != coordinator) {
            let (operation, key) = (inner.operations.next_id(), target.key.clone());
            let notice = PeerNotice::Hold { operation, coordinator, owner, keyspace, key };
            let traffic = Traffic::new(Class::Request, Scope::Keyspace(keyspace));
            let sent = inner.peers.notify_extended(
                holder,
                target.planned(),
                (&notice).into(),
                record.clone(),
                traffic,
            );
            if let Err(error) = sent {
                tracing::debug!(%holder, %error, "hint for a touch not sent");
            }
        }
    }
}
