//! Validates a put, and either coordinates it on this node or forwards it to a replica.

mod forward;
mod serial;
mod edit;
mod patch;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::put::{Fitness, Liveness, PutDecision};
use atoll_protocol::record::CellBody;
use atoll_protocol::time::{ExpiryBound, WallTime};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{Acknowledged, Failure, PutBody, PutRequest, QuorumKind};
use bytes::Bytes;

use super::ServiceParts;
use super::params::RequestParams;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::check::{check_context, check_key, check_session, check_value};
use crate::request::coordinator::{Answer, Put, STALE_TOPOLOGY, Source, Target};
use crate::request::sizes::Sizes;
use crate::store::replica::Expiry;

pub(super) use atoll_protocol::put::Origin;
pub(super) use serial::Forwarded;

/// Routes the puts of clients, and those that peers have forwarded.
pub(super) struct PutRouter {
    pub(super) parts: Arc<ServiceParts>,
    pub(super) sizes: Arc<Sizes>,
}

impl PutRouter {
    /// Checks a put, then begins it here or at a replica.
    pub(super) fn put(
        self: &Arc<Self>,
        put: PutRequest,
        value: Bytes,
        params: RequestParams,
        origin: Origin,
        answer: impl FnOnce(Result<Acknowledged, Failure>) + Send + 'static,
    ) {
        let (target, context, at_least) = match self.check_put(&put, &value, &params, origin) {
            Ok(checked) => checked,
            Err(failure) => return answer(Err(failure)),
        };
        if target.keyspace.id.is_serial() {
            return self.put_serial(target, &put, &context, value, params, Box::new(answer));
        }
        let health = match self.check_coordinator(&target, &put, origin) {
            Err(failure) => Fitness::Impaired(failure),
            Ok(()) if self.has_better_coordinator(&target) => Fitness::DiskFull,
            Ok(()) if self.belongs_elsewhere(&put, &context, &target, params.local) => {
                Fitness::NotPreferred
            }
            Ok(()) => Fitness::Fit,
        };
        let RequestParams { local, deadline, arrival, .. } = params;
        let (level, quorum) = (put.level, put.quorum);
        let default_ttl = target.keyspace.ttl.filter(|_| !context.is_backfill());
        let (body, expiry) = cell_of(&put, value.clone(), default_ttl, params.expiry_bound);
        let write = Put {
            target,
            level,
            local,
            quorum,
            body,
            context,
            at_least,
            expiry,
            is_checked: false,
            deadline,
            arrival,
        };
        let (coordinator, target) = (&self.parts.coordinator, &write.target);
        let decision = match coordinator.decide_put(&write, origin, health) {
            PutDecision::Refuse(failure) => return answer(Err(failure)),
            PutDecision::Forward => {
                return self.forward(write.target, put, value, params, None, Box::new(answer));
            }
            decision => decision,
        };
        if quorum == QuorumKind::Strict
            && let Err(failure) = coordinator.has_room_until(target, level, local, deadline)
        {
            return answer(Err(failure));
        }
        let answer: Answer<Acknowledged> = match origin {
            Origin::Client => self.forward_on_storage_failure(target, put, value, params, answer),
            _ => Box::new(answer),
        };
        coordinator.put_as(decision, write, answer);
    }

    /// Declines a put that an impaired node should not coordinate.
    fn check_coordinator(
        &self,
        target: &Target,
        put: &PutRequest,
        origin: Origin,
    ) -> Result<(), Failure> {
        let coordinator = &self.parts.coordinator;
        if put.ttl.or(target.keyspace.ttl).is_some() {
            coordinator.check_clock(target)?;
        }
        let source = if origin == Origin::Client { Source::Client } else { Source::Peer };
        coordinator.check_health(target, put.level, source)
    }

    /// Validates a put. Returns its target, its context and that of its session.
    fn check_put(
        &self,
        put: &PutRequest,
        value: &Bytes,
        params: &RequestParams,
        origin: Origin,
    ) -> Result<(Target, Context, Option<Context>), Failure> {
        check_key(&put.key)?;
        let target = Target::locate(&self.parts.deps.cluster, &put.keyspace, put.key.clone())?;
        if let Err(changed) = params.check_keyspace(&target.keyspace) {
            return Err(if self.parts.deps.peers.is_outdated(target.planned()) {
                // The client may have seen a later topology than this node, so let it retry on another node.
                self.parts.not_serving(STALE_TOPOLOGY)
            } else {
                changed.into()
            });
        }
        check_value(&target, put.body, value)?;
        let context = check_context(&target, put.context.as_ref())?;
        let at_least = check_session(&target, put.at_least.as_ref())?;
        let may_grow =
            !matches!(put.body, PutBody::Tombstone) || seeded_bug(Mutant::QuotaRefusesDeletes);
        if may_grow && origin == Origin::Client {
            self.sizes.check_quota(&target)?;
        }
        Ok((target, context, at_least))
    }

    /// Whether this node's disk rejects writes and another replica of the key is alive.
    fn has_better_coordinator(&self, target: &Target) -> bool {
        let peers = &self.parts.deps.peers;
        let lives = |(node, _): &(NodeIndex, DcIndex)| peers.liveness(*node) == Liveness::Alive;
        self.parts.deps.replica.is_refusing() && target.replicas.nodes.iter().any(lives)
    }
}

/// The cell body and expiry that `put` stores.
fn cell_of(
    put: &PutRequest,
    value: Bytes,
    default_ttl: Option<Duration>,
    bound: ExpiryBound,
) -> (CellBody, Option<Expiry>) {
    let after = put.ttl.or(default_ttl).map(Expiry::After);
    let expiry = |at: WallTime| match bound {
        ExpiryBound::Exact => Expiry::At(at),
        ExpiryBound::AtLeast => Expiry::AtLeast(at),
    };
    match put.body {
        PutBody::Value => (CellBody::Value(value), after),
        PutBody::ValueUntil(at) => (CellBody::Value(value), Some(expiry(at))),
        PutBody::Typed(value_type, Some(WallTime::MAX)) => {
            (CellBody::of_type(value_type, value), None)
        }
        PutBody::Typed(value_type, until) => {
            (CellBody::of_type(value_type, value), until.map(expiry).or(after))
        }
        PutBody::Tombstone => (CellBody::Tombstone, None),
    }
}
