//! `RENAME` in a database that merges concurrent writes. It runs at a replica of the old key.
//!
//! 1. One round reads the old key, and computes its removal.
//! 2. The value is written to the new key.
//! 3. The removal is stored. It is concurrent with every write since step 1, so those stay under the old key.
//!
//! Invariants
//! - All steps share one deadline, because purging and the compaction of counters assume that a round has ended by then.
//! - The round is outside the old key's queue. Otherwise two renames in opposite directions would wait for each other.

use atoll_protocol::redis::{Operation, Step};
use atoll_protocol::serial::{Outcome, Version};
use atoll_protocol::types::{Item, ItemStatus, Reply, Rules};
use atoll_protocol::wire::{Failure, SerialReply};
use bytes::Bytes;

use super::non_serial::{Deletion, Draft, commands_of, unwritten};
use super::{Decided, KeyChange, KeyChanges, Preparation, RedisCall};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Answer, Get, Target, answer_of};
use crate::store::replica::StoredKey;

impl KeyChanges {
    /// Moves the value that `dump` reads to the key `to`, and replies `OK`. If the key is missing, or its proposer has an older
    /// release, nothing changes, and the reply is that of `dump`.
    pub(crate) fn rename(&self, dump: RedisCall, to: &[u8], answer: Answer<Decided>) {
        match dump.into_change() {
            Ok(change) => self.route(change, Some(Preparation::Rename(to.into())), answer),
            Err(failure) => answer(Err(failure)),
        }
    }

    pub(super) async fn run_rename(
        &self,
        request: &KeyChange,
        to: Bytes,
    ) -> Result<Decided, Failure> {
        let (get, (rules, _)) = (self.get_for(request)?, commands_of(request));
        let removal: Draft = self.draft_removal(&get, rules).await?;
        let replies: Vec<Reply> = match removal.replies.iter().flatten().next() {
            Some(Reply::Item(item)) if item.status == ItemStatus::Done => {
                self.copy(item, to, &get, rules).await?
            }
            other => other.cloned().into_iter().collect::<Vec<_>>(),
        };
        if replies == [Reply::OK] {
            // The new key is written, so no failure may claim that the command had no effect.
            let removed = self.commit_removal(removal, &get, rules).await;
            removed.map_err(|_| self.coordinator.unknown_outcome(&get.target, get.level))?;
        }
        let acknowledged = unwritten(Bytes::new(), 0);
        let reply = SerialReply { outcome: Outcome::Applied(Version(0)), acknowledged };
        Ok(Decided { reply, record: None, replies })
    }

    /// Computes the removal of the key. The first reply has the value that it removes.
    pub(super) async fn draft_removal(&self, get: &Get, rules: Rules) -> Result<Draft, Failure> {
        let steps = [Step::Dump, Step::Command(vec!["del".into(), get.target.key.clone()])];
        let commands = vec![(rules, steps.map(Operation::Single).into())];
        self.draft(get, commands, &[], Deletion::OfVisible).await
    }

    pub(super) async fn commit_removal(
        &self,
        mut removal: Draft,
        get: &Get,
        rules: Rules,
    ) -> Result<(), Failure> {
        if seeded_bug(Mutant::RenameRemovesUncopied) {
            removal = Box::pin(self.draft_removal(get, rules)).await?;
        }
        self.commit(removal, get).await.map(drop)
    }

    async fn copy(
        &self,
        item: &Item,
        to: Bytes,
        get: &Get,
        rules: Rules,
    ) -> Result<Vec<Reply>, Failure> {
        let Get { target: Target { ref keyspace, .. }, level, deadline, arrival, .. } = *get;
        let stored = StoredKey::new(keyspace.id, &to);
        let target = Target::at((self.cluster.view(), keyspace.clone()), to, stored);
        let rules = Rules { kind: rules.kind, ..target.rules(rules.if_absent) };
        let operations =
            vec![Operation::Single(Step::Restore(item.value.clone(), item.expires_at))];
        let call = RedisCall { target, rules, operations, level, deadline, arrival };
        let written = answer_of(|answer| self.redis_write(call, answer)).await;
        written.map_err(|_| Failure::nothing_acked(level))?
    }
}
