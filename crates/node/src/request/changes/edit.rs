//! Native edits of counters, maps and sets. An edit is a change of its key, and needs no Redis database.
//!
//! In a merged keyspace, the expiry is merged like a field, so touches and the deletion of expired keys are edits too.

use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Holder;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::IfAbsent;
use atoll_protocol::types::{EditAction, Edited, KeyEdit};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{Acknowledged, Failure, Invalid};
use bytes::Bytes;

use super::{Decided, KeyChange, KeyChanges, Preparation};
use crate::healing::purge::KeySweeper;
use crate::request::coordinator::not_applied;
use crate::request::coordinator::with_session;
use crate::request::coordinator::{Answer, Get, GetAnswer, Target, answer_of};
use crate::runtime::env::BoxFuture;
use crate::store::replica::StoredKey;
use crate::telemetry::Arrival;

/// An edit of one key.
pub(crate) struct EditCall {
    pub(crate) target: Target,
    pub(crate) edit: KeyEdit,
    pub(crate) level: Level,
    /// When the edit times out. It is at most `purge_after` from now, because purging and the compaction of counters assume that
    /// earlier edits have ended by then.
    pub(crate) deadline: MonoTime,
    pub(crate) arrival: Arrival,
}

impl EditCall {
    fn into_change(self) -> Result<KeyChange, Failure> {
        let Self { target, edit, level, deadline, arrival } = self;
        let rules = target.rules(IfAbsent::Refuse);
        KeyChange::of_operations(target, rules, &[edit.into()], level, deadline, arrival)
    }
}

impl KeyChanges {
    /// Runs an edit at the first live replica of its key.
    pub(crate) fn edit(
        &self,
        call: EditCall,
        session: Option<Preparation>,
        answer: Answer<(Edited, Acknowledged)>,
    ) {
        let key_bytes = u32::try_from(call.target.key.len()).unwrap_or(0);
        let finish = move |decided: Decided| result_of(decided, key_bytes);
        match call.into_change() {
            Ok(change) => self.route(
                change,
                session,
                Box::new(move |decided| answer(decided.and_then(finish))),
            ),
            Err(failure) => answer(Err(failure)),
        }
    }

    /// Raises the TTL of a merged key to at least `ttl`, and then reads the key.
    pub(super) fn touch_by_edit(&self, get: Get, ttl: Duration, answer: Answer<GetAnswer>) {
        let node = self.clone();
        self.tasks.spawn("touch", async move {
            // A touch can be repeated, so an unknown outcome is reported like the timeout of a get.
            answer(node.touch_and_get(Get { ttl: None, ..get }, ttl).await.map_err(not_applied));
        });
    }

    async fn touch_and_get(&self, get: Get, ttl: Duration) -> Result<GetAnswer, Failure> {
        let Get { level, deadline, arrival, .. } = get;
        let edit = KeyEdit::new(EditAction::Touch(ttl));
        let call = EditCall { target: get.target.clone(), edit, level, deadline, arrival };
        let session =
            get.at_least.as_ref().map(|seen| Preparation::Session(seen.encode().as_ref().into()));
        let edited = answer_of(|answer| self.edit(call, session, answer)).await;
        let (_, acknowledged) = edited.map_err(|_| Failure::nothing_acked(level))??;
        let touched = Context::decode(&acknowledged.context, get.target.stored.binding())
            .map_err(|error| Failure::Internal { detail: error.to_string() })?;
        let at_least = Some(with_session(&touched, get.at_least.as_ref()));
        self.coordinator.await_get(Get { at_least, ..get }).await
    }
}

impl KeySweeper for KeyChanges {
    fn resolve(&self, keyspace: KeyspaceId, holder: Holder, key: Option<Bytes>) {
        if key.is_some() || !self.is_waiting_for_readers(keyspace, holder.lock) {
            Self::resolve(self, keyspace, holder, key, self.env.mono());
        }
    }

    /// Deletes `key` unless it has a value. This is never forwarded, because the local replica has just fetched the writes of all
    /// owners.
    fn sweep(&self, key: StoredKey, deadline: MonoTime) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let view = self.cluster.view();
            let id = StoredKey::keyspace_in(key.as_bytes());
            // A dropped keyspace takes no writes.
            let Some(keyspace) = id.and_then(|id| view.in_use.by_id(id).cloned()) else {
                return Ok(());
            };
            let target = Target::at((view, keyspace), key.user_key(), key);
            self.coordinator.check_clock(&target)?;
            let edit = KeyEdit::new(EditAction::Sweep);
            let arrival = Arrival { at: self.env.mono(), trace: None };
            let change =
                EditCall { target, edit, level: Level::One, deadline, arrival }.into_change()?;
            self.run_round(&[&change], &[]).await.map(drop)
        })
    }
}

fn result_of(decided: Decided, key_bytes: u32) -> Result<(Edited, Acknowledged), Failure> {
    let missing = || Failure::Internal { detail: "the proposer returned no reply".to_owned() };
    match Edited::from_reply(decided.replies.first().ok_or_else(missing)?) {
        // An edit measures only the value, but the error and `record_bytes_max` include the key.
        Err(Failure::Invalid(Invalid::TooLarge { limit, got })) => {
            let [limit, got] = [limit, got].map(|bytes| bytes.saturating_add(key_bytes));
            Err(Invalid::TooLarge { limit, got }.into())
        }
        edited => Ok((edited?, decided.reply.acknowledged)),
    }
}
