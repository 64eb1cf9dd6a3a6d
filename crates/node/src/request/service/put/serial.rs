//! Validates changes of serial keys and patches, and turns ordinary puts into changes, with their context as the condition.

use atoll_protocol::ids::{DcIndex, KeyspaceId, Name};
use atoll_protocol::quorum::Level;
use atoll_protocol::quota;
use atoll_protocol::record::ValueType;
use atoll_protocol::serial::{Action, Change, Outcome, Precondition, condition_of, stale_context};
use atoll_protocol::time::{ExpiryBound, WallTime};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::types::Kind;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    Acknowledged, Failure, Invalid, PutBody, PutRequest, QuorumKind, SerialRequest,
};
use bytes::Bytes;

use super::PutRouter;
use super::patch::check_patch;
use crate::request::changes::{Decided, KeyChange, Preparation};
use crate::request::check::{check_key, check_size, check_typed};
use crate::request::coordinator::{Answer, Target};
use crate::request::service::params::RequestParams;

/// The parameters that accompany a change forwarded by a peer.
#[derive(Clone, Copy)]
pub(in crate::request::service) struct Forwarded {
    pub(in crate::request::service) keyspace: KeyspaceId,
    pub(in crate::request::service) hops: u8,
    /// The sender's datacenter.
    pub(in crate::request::service) dc: Option<DcIndex>,
}

impl PutRouter {
    /// Checks a change, and begins it.
    pub(in crate::request::service) fn change(
        &self,
        request: SerialRequest,
        value: Bytes,
        params: RequestParams,
        forwarded: Option<Forwarded>,
        preparation: Option<Preparation>,
        answer: Answer<Decided>,
    ) {
        let SerialRequest { keyspace: name, key, level, change, .. } = request;
        let target = match self.locate_change(&name, key, forwarded, preparation.as_ref()) {
            Ok(target) => target,
            Err(failure) => return answer(Err(failure)),
        };
        let checked = params.check_keyspace(&target.keyspace).map_err(Failure::from);
        if let Err(failure) =
            checked.and_then(|()| check_change(&target, change, &value, forwarded))
        {
            return answer(Err(failure));
        }
        if target.kind == Kind::Merged
            && !matches!(change.action, Action::Redis(_) | Action::Patch(_))
        {
            return self.add(target, change, level, params, preparation, answer);
        }
        if forwarded.is_none()
            && quota::refuses(&change, value.len())
            && let Err(failure) = self.sizes.check_quota(&target)
        {
            return answer(Err(failure));
        }
        if let Some(dc) = forwarded.and_then(|by| by.dc) {
            self.parts.key_changes.note_writer(target.stored.token(), dc, params.arrival.at);
        }
        let hops = forwarded.map_or(0, |by| by.hops);
        self.parts.key_changes.route(
            KeyChange { hops, ..self.bounded(target, level, change, value, params) },
            preparation,
            answer,
        );
    }

    /// Locates the key of a change. A step names its keyspace by ID, because that may have been dropped, and its name reused.
    fn locate_change(
        &self,
        name: &Name,
        key: Bytes,
        forwarded: Option<Forwarded>,
        preparation: Option<&Preparation>,
    ) -> Result<Target, Failure> {
        check_key(&key)?;
        if let (Some(by), Some(Preparation::Step)) = (forwarded, preparation) {
            return self.parts.key_changes.locate_by_id(by.keyspace, key);
        }
        let target = Target::locate(&self.parts.deps.cluster, name, key)?;
        if forwarded.is_some_and(|by| by.keyspace != target.keyspace.id) {
            return Err(Invalid::UnknownKeyspace { name: name.clone() }.into());
        }
        Ok(target)
    }

    /// Begins a checked put or delete of a serial key. From cluster version 8 on, the key must be as its context saw it. A
    /// backfill (a put that restores a missing value) only needs the key to be missing.
    pub(super) fn put_serial(
        &self,
        target: Target,
        put: &PutRequest,
        context: &Context,
        value: Bytes,
        params: RequestParams,
        answer: Answer<Acknowledged>,
    ) {
        if put.quorum == QuorumKind::Sloppy {
            let detail = format!(
                "keyspace `{}` is serial, so only its replicas can acknowledge a write; omit `sloppy`",
                put.keyspace
            );
            return answer(Err(Invalid::Keyspace { detail }.into()));
        }
        let (is_backfill, action) = (context.is_backfill(), put.body.action(put.ttl));
        let change = if is_backfill {
            backfill(put.body)
        } else if target.view.topology.cluster_version() >= ClusterVersion::V8 {
            Change { condition: condition_of(context), action }
        } else {
            // The contexts of older nodes do not show that a key was deleted.
            Change::always(action)
        };
        let acknowledge = move |Decided { reply, .. }| match reply.outcome {
            Outcome::ConditionFailed(_) if is_backfill => {
                Err(Invalid::Context { detail: "the key has a value".to_owned() }.into())
            }
            Outcome::ConditionFailed(_) => Err(stale_context()),
            _ => Ok(reply.acknowledged),
        };
        self.parts.key_changes.change(
            self.bounded(target, put.level, change, value, params),
            Box::new(move |decided| answer(decided.and_then(acknowledge))),
        );
    }

    /// Builds a client's change, with its deadline capped so that it ends before a purge can affect it, and with its expiry bound.
    fn bounded(
        &self,
        target: Target,
        level: Level,
        mut change: Change,
        value: Bytes,
        params: RequestParams,
    ) -> KeyChange {
        let RequestParams { deadline, arrival, expiry_bound, .. } = params;
        // The change may be forwarded, and older nodes cannot decode the new action.
        if expiry_bound == ExpiryBound::AtLeast
            && target.view.topology.cluster_version() >= ClusterVersion::V8
        {
            change.action = change.action.keeping_later_expiry();
        }
        let deadline = deadline.min(arrival.at.after(self.parts.purge.get_max()));
        KeyChange { target, level, change, value, hops: 0, deadline, arrival }
    }
}

/// Checks that the sender may ask for `change`, and that it suits the keyspace of `target`.
fn check_change(
    target: &Target,
    change: Change,
    value: &Bytes,
    forwarded: Option<Forwarded>,
) -> Result<(), Failure> {
    let invalid = |detail: &str| Err(Invalid::Message { detail: detail.to_owned() }.into());
    match change.action {
        // A peer has checked these, and may have learned of a finalization first. It takes a database's rules from the topology.
        Action::Redis(_) | Action::Patch(_) if forwarded.is_some() => Ok(()),
        Action::Redis(_) => invalid("Redis operations need a Redis request"),
        Action::Patch(_) => check_patch(target, change.condition, value),
        Action::PutAtLeast(..) if forwarded.is_none() => {
            invalid("a client sends a minimum expiry as an extension")
        }
        _ if !target.keyspace.id.is_serial() && target.kind != Kind::Merged => {
            let detail = format!(
                "conditions, counters and leases need a serial keyspace, and `{}` is of the kind {}; create one with \
                 `atoll keyspace create NAME --kind serial`. Counters without bounds also work with --kind merged",
                target.keyspace.name, target.keyspace.conflict
            );
            Err(Invalid::Keyspace { detail }.into())
        }
        Action::Put(_) | Action::PutUntil(_) => {
            Ok(check_size(&target.keyspace, &target.key, value)?)
        }
        Action::PutTyped(value_type, ..) | Action::PutAtLeast(value_type, _) => {
            Ok(check_typed(target, value_type, value)?)
        }
        Action::Read | Action::Delete | Action::Touch(_) | Action::Add(_) => Ok(()),
    }
}

/// Writes `body` if the key is missing, without the default TTL.
fn backfill(body: PutBody) -> Change {
    let permanent = |value_type| Action::PutTyped(value_type, Some(WallTime::MAX), None);
    let action = match body {
        PutBody::Value => permanent(ValueType::PLAIN),
        PutBody::Typed(value_type, None) => permanent(value_type),
        body => body.action(None),
    };
    Change { condition: Precondition::Absent, action }
}
