//! The steps of a round of a keyspace that is not serial: one get, all waiting operations on the merged siblings, and one put or touch.
//!
//! Invariants
//! - Another round may run for the same key at the same time. The two writes become siblings.
//! - Once its put is minted, a round can fail only with an unknown outcome, so no other replica repeats its additions.

use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::record::{CellBody, Record};
use atoll_protocol::redis::{Operation, ScriptEngine, decode_operations};
use atoll_protocol::serial::Action;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::IfAbsent;
use atoll_protocol::types::{Key, Kind, Merged, Reply, RequestHorizon, Round, Rules, Update};
use atoll_protocol::version::{Context, Timestamp};
use atoll_protocol::wire::{Acknowledged, Failure, QuorumKind};
use bytes::Bytes;

use super::{Cost, KeyChange, KeyChanges};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Get, Put, Target, answer_of};
use crate::store::replica::Expiry;

/// The replies to each request of a round, and the acknowledgement of its write.
pub(super) type Answers = (Vec<Vec<Reply>>, Acknowledged);

/// The operations of one request.
pub(super) type Commands = (Rules, Vec<Operation>);

/// A round whose operations have run, but whose result is not stored yet. Its write replaces only what it has read.
pub(super) struct Draft {
    pub(super) replies: Vec<Vec<Reply>>,
    pub(super) update: Update,
    pub(super) context: Context,
    /// In a merged keyspace, the context to acknowledge if nothing is written.
    read: Option<Context>,
}

/// What a deletion among the operations removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deletion {
    Whole,
    /// The key's expired contents stay, for a concurrent renewal. The deletion must be the last operation.
    OfVisible,
}

impl KeyChanges {
    /// A get with the key, level and deadline of `request`.
    pub(super) fn get_for(&self, request: &KeyChange) -> Result<Get, Failure> {
        let KeyChange { ref target, level, deadline, arrival, .. } = *request;
        Ok(Get::plain(
            self.coordinator.retarget(target)?,
            level,
            self.cluster.own_dc(),
            deadline,
            arrival,
        ))
    }

    /// Stores the result of `draft`, within the deadline of the `get` that it began with.
    pub(super) async fn commit(&self, draft: Draft, get: &Get) -> Result<Answers, Failure> {
        let Draft { replies, update, context, read } = draft;
        let written = self.store(update, context, get).await?;
        let acknowledged = match read {
            Some(read) => written.unwrap_or_else(|| unwritten(read.encode(), 1)),
            None => unwritten(Bytes::new(), 0),
        };
        Ok((replies, acknowledged))
    }

    /// Reads the key, and runs the operations on it.
    pub(super) async fn draft(
        &self,
        get: &Get,
        all: Vec<Commands>,
        fetched: &[&Record],
        deletion: Deletion,
    ) -> Result<Draft, Failure> {
        let Get { ref target, level, .. } = *get;
        let is_merged = get.target.kind == Kind::Merged;
        // Read the settled time (up to which counters may be compacted) first: it applies only to records that are read later.
        let settled = if is_merged { self.settled_time(target) } else { None };
        let found = answer_of(|answer| self.coordinator.get(get.clone(), answer)).await;
        let mut record = found.map_err(|_| Failure::nothing_acked(level))??.record;
        fetched.iter().for_each(|other| record.join(other));
        // Check the record and the requests too: their writers may have learned before this node that the keyspace has data
        // types.
        if is_merged
            || record.is_mergeable()
            || all.iter().any(|(rules, _)| rules.kind == Kind::Merged)
        {
            return Ok(self.run_merged(all, record, settled, get, deletion).await);
        }
        let (now, context) = (self.env.wall(), record.context(target.stored.binding()));
        let cost = cost_of(&all, &record);
        let run = move |engine: &dyn ScriptEngine| {
            let (merged, mut key, mut replies) = (Merged::new(&record, now), None, Vec::new());
            for (rules, operations) in all {
                let key = key.get_or_insert_with(|| Key::new(&merged.cell, rules, now));
                replies.push(key.run(&operations, rules, engine));
            }
            let update = key.map_or(Update::None, |key| merged.update(&key));
            let update = match (deletion, &update) {
                (Deletion::OfVisible, Update::Put(..)) => {
                    merged.removal_sparing_expired(now).unwrap_or(update)
                }
                _ => update,
            };
            (replies, update)
        };
        let (replies, update) = self.compute(cost, run).await;
        Ok(Draft { replies, update, context, read: None })
    }

    /// Runs the operations on the `record` that `get` has found.
    async fn run_merged(
        &self,
        all: Vec<Commands>,
        mut record: Record,
        settled: Option<Timestamp>,
        get: &Get,
        deletion: Deletion,
    ) -> Draft {
        let target = &get.target;
        let settled = self.join_settled(target, &mut record, settled).await;
        let mut round = self.begin_round(target, &record, settled.unwrap_or_default());
        if deletion == Deletion::OfVisible {
            round = round.sparing_expired();
        }
        if round.awaits_settling() {
            self.replica.frontiers().request_settling(target.keyspace.id, target.partition);
        }
        let has_script =
            all.iter().flat_map(|(_, operations)| operations).any(Operation::has_script);
        let scripts = Cost::Scripts(target.keyspace.id, get.deadline);
        let cost = if has_script { scripts } else { cost_of(&all, &record) };
        let run = move |engine: &dyn ScriptEngine| {
            let replies: Vec<_> = all
                .into_iter()
                .map(|(rules, operations)| {
                    round.run(&operations, Rules { kind: Kind::Merged, ..rules }, engine)
                })
                .collect();
            (round, replies)
        };
        let (round, replies) = self.compute(cost, run).await;
        let token = target.stored.binding();
        let context = round.context(token);
        let read = Some(record.context(token).into_read());
        Draft { replies, update: round.finish(), context, read }
    }

    fn begin_round(&self, target: &Target, record: &Record, settled: Timestamp) -> Round {
        let rules = Rules { kind: Kind::Merged, ..target.rules(IfAbsent::Refuse) };
        let (frontiers, partitions) = (self.replica.frontiers(), self.replica.partitions());
        let (frontier, age) =
            frontiers.timestamp_and_age(&target.stored, partitions, self.env.mono());
        Round::new(record, rules, self.env.wall(), settled)
            .with_horizon(RequestHorizon::new(frontier, age))
            .in_version(target.view.topology.cluster_version())
    }

    fn settled_time(&self, target: &Target) -> Option<Timestamp> {
        self.replica.frontiers().settled_time(target.keyspace.id, target.partition)
    }

    /// Joins the local record into `record`, and returns `settled`, the time up to which counters may be compacted, if it is
    /// still valid. That time applies only to the local record, whereas other replicas may have answered the get.
    pub(super) async fn join_settled(
        &self,
        target: &Target,
        record: &mut Record,
        settled: Option<Timestamp>,
    ) -> Option<Timestamp> {
        if seeded_bug(Mutant::SettledReadAfterGet) {
            return self.settled_time(target);
        }
        let settled = settled?;
        let own = self.coordinator.own_record(target).await.ok()??;
        let is_valid = own.conflict() == record.conflict()
            && self.replica.standing() == ServingState::Serving
            && self.settled_time(target) >= Some(settled);
        if is_valid && !record.absorbs(&own) {
            record.join(&own);
        }
        is_valid.then_some(settled)
    }

    /// Executes `update` as a put or a touch. Returns the acknowledgement if it is a put.
    pub(super) async fn store(
        &self,
        update: Update,
        context: Context,
        get: &Get,
    ) -> Result<Option<Acknowledged>, Failure> {
        let level = get.level;
        match update {
            Update::None => Ok(None),
            Update::Touch(until) => {
                let left = until.as_micros().saturating_sub(self.env.wall().as_micros());
                let left = Duration::from_micros(left);
                let ttl = Some(if until == WallTime::MAX { Duration::MAX } else { left });
                let touched = self.coordinator.await_get(Get { ttl, ..get.clone() }).await;
                let found = touched.map_err(|_| Failure::nothing_acked(level))?;
                // Without a value, the key expired or was deleted after the read, so the computed replies are invalid.
                if found.record.values(found.touched_at.unwrap_or_default()).next().is_none() {
                    return Err(self.coordinator.not_serving("the key has changed meanwhile"));
                }
                Ok(None)
            }
            Update::Put(body, expires_at) => {
                self.put(self.put_for(body, expires_at, context, get)?).await.map(Some)
            }
        }
    }

    /// A put with the key, level and deadline of `get`.
    pub(super) fn put_for(
        &self,
        body: CellBody,
        expires_at: Option<WallTime>,
        context: Context,
        get: &Get,
    ) -> Result<Put, Failure> {
        let Get { level, local, deadline, arrival, .. } = *get;
        let target = self.coordinator.retarget(&get.target)?;
        self.coordinator.has_room_until(&target, level, local, deadline)?;
        Ok(Put {
            target,
            level,
            local,
            quorum: QuorumKind::Strict,
            body,
            context,
            at_least: None,
            expiry: expires_at.map(Expiry::At),
            is_checked: false,
            deadline,
            arrival,
        })
    }

    pub(super) fn put(
        &self,
        put: Put,
    ) -> impl Future<Output = Result<Acknowledged, Failure>> + use<> {
        let (level, written) = (put.level, answer_of(|answer| self.coordinator.put(put, answer)));
        async move { written.await.map_err(|_| Failure::nothing_acked(level))? }
    }
}

fn cost_of(all: &[Commands], record: &Record) -> Cost {
    let operations = all.iter().flat_map(|(_, operations)| operations);
    if Operation::are_heavy(operations, record.encoded_len()) { Cost::Heavy } else { Cost::Light }
}

pub(super) fn commands_of(request: &KeyChange) -> Commands {
    let Action::Redis(rules) = request.change.action else {
        unreachable!("other changes need a serial keyspace")
    };
    (rules, decode_operations(&request.value).unwrap_or_default())
}

/// An acknowledgement that counts no replicas. Its context is empty outside a merged keyspace, where clients get only Redis replies.
pub(super) fn unwritten(context: Bytes, siblings: u16) -> Acknowledged {
    Acknowledged { context, siblings, acked: 0, held: 0 }
}
