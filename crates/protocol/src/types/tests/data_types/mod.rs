//! Tests of merged keys.

mod edits;
mod formats;
mod merges;
mod model;
mod oracle;
mod renewals;
mod version_6;
mod version_7;
mod version_8;

use std::time::Duration;

use super::rules::{Lines, script, transaction};
use super::*;
use crate::outcome::{ErrorCode, Failure};

const TYPES: Rules =
    Rules { kind: Kind::Merged, if_absent: IfAbsent::Local, bytes_max: 1 << 20, default_ttl: None };

fn addition(amount: i64, id: u128) -> KeyEdit {
    let request: Option<RequestId> = Some(RequestId::from_parts(at(0), id));
    KeyEdit { request, ..KeyEdit::new(EditAction::Add(amount)) }
}

/// Parses changes such as `a=1 b+2 c`, which assign, add and remove.
fn edit_of(value_type: ValueType, changes: &str) -> KeyEdit {
    let bytes = |text: &str| Bytes::from(text.to_owned());
    let change = |word: &str| match (word.split_once('='), word.split_once('+')) {
        (Some((name, value)), _) => (bytes(name), FieldEdit::Set(bytes(value))),
        (_, Some((name, amount))) => (bytes(name), FieldEdit::Add(bytes(amount))),
        _ => (bytes(word), FieldEdit::Remove),
    };
    KeyEdit::new(EditAction::Fields(value_type, changes.split_whitespace().map(change).collect()))
}

/// An edit of a map that renews its TTL to `millis`.
fn renewing(changes: &str, millis: u64) -> KeyEdit {
    let EditAction::Fields(of, fields) = edit_of(ValueType::Hash, changes).action else {
        unreachable!()
    };
    KeyEdit::new(EditAction::RenewingFields(of, fields, Duration::from_millis(millis)))
}

impl Replicas {
    /// Runs `operations` and stores them as one write. The purge frontier's timestamp decides whether counters are compacted.
    fn round(&mut self, replica: usize, operations: &[Operation]) -> Vec<Reply> {
        let settled: Timestamp = self.frontier.timestamp();
        let mut round = Round::new(&self.stored[replica], TYPES, at(self.clock), settled)
            .in_version(self.cluster);
        let replies: Vec<Reply> = round.run(operations, TYPES, &Lines);
        let context: Context = round.context(0);
        self.store(replica, round.finish(), &context);
        replies
    }

    fn write(&mut self, replica: usize, lines: &str) -> Reply {
        self.round(replica, &lines.split(';').map(command).collect::<Vec<_>>()).pop().unwrap()
    }

    fn edit(&mut self, replica: usize, edit: KeyEdit) -> Result<Edited, Failure> {
        Edited::from_payload(&encode_replies(self.round(replica, &[edit.into()])))
    }

    /// Creates replicas that all hold the result of `before`, and then runs `older` and `newer` as concurrent writes.
    fn concurrent(before: &str, older: &str, newer: &str) -> Self {
        let mut replicas = Self::new();
        replicas.write(0, before);
        replicas.repair();
        replicas.write(0, older);
        replicas.write(1, newer);
        replicas.repair();
        replicas
    }
}
