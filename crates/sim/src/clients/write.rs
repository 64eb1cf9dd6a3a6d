//! How a client writes.
//!
//! Reports
//! - `I10/P1 strict quorum`: Only sloppy puts count fallbacks.
//! - `I10/P1 acknowledgements`: A put never counts more replicas and fallbacks together than the
//!   key has replicas.
//! - `I6/P9 sibling bound`: An acknowledged blind put leaves no more siblings than the limit.

use std::time::Duration;

use atoll_protocol::limits::SIBLINGS_MAX;
use atoll_protocol::quorum::Level;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{self, PutBody, PutRequest, QuorumKind, Reply, Request};
use bytes::Bytes;

use super::Client;
use super::answers::internal;
use crate::history::{KeyId, OpId, OpKind, Outcome};
use crate::record::value_bytes;

/// A write's payload, and its representation in the history.
struct Write {
    kind: OpKind,
    context: Option<Context>,
    body: PutBody,
    value: Bytes,
    ttl: Option<Duration>,
}

impl Client {
    /// Writes a fresh value of about this length.
    pub async fn put(
        &mut self,
        key: KeyId,
        level: Level,
        context: Option<Context>,
        (length, expires): (usize, bool),
    ) {
        let (value, length) = self.recorder.fresh_value(key, length);
        let kind = OpKind::Put { value, length, context: context.clone(), expires };
        let ttl = expires.then_some(Duration::from_secs(3));
        let value = value_bytes(value, length);
        self.write(key, level, Write { kind, context, body: PutBody::Value, value, ttl }).await;
    }

    /// Deletes the versions that `context` covers.
    pub async fn delete(&mut self, key: KeyId, level: Level, context: Option<Context>) {
        let kind = OpKind::Delete { context: context.clone() };
        let (body, value) = (PutBody::Tombstone, Bytes::new());
        self.write(key, level, Write { kind, context, body, value, ttl: None }).await;
    }

    async fn write(&mut self, key: KeyId, level: Level, write: Write) {
        let Write { kind, context, body, value, ttl } = write;
        let Some((name, bytes, token)) = self.names(key) else { return };
        let node = self.choose_node().await;
        let is_sloppy = self.prng.per_mille(self.sloppy_per_mille);
        let quorum = if is_sloppy { QuorumKind::Sloppy } else { QuorumKind::Strict };
        let context = context.map(|context| context.encode());
        let request = Request::Put(PutRequest {
            keyspace: name,
            key: bytes,
            level,
            context: context.clone(),
            body,
            ttl,
            quorum,
            at_least: self.at_least(key),
        });
        let op = self.invoke(node, key, level, kind);
        let outcome = match self.ask(node, &request, value).await {
            None => Outcome::NoAnswer,
            Some((Reply::Put(acknowledged), _)) => {
                self.check_siblings(context.as_ref(), &acknowledged);
                match Context::decode(&acknowledged.context, token) {
                    Ok(context) => {
                        self.saw(key, &context);
                        if acknowledged.held > 0 {
                            self.on_held(op, level, &acknowledged, quorum);
                        }
                        match acknowledged.acked {
                            // Record an unknown outcome: only fallbacks acknowledged, so no replica need have the write.
                            0 => Outcome::NoAnswer,
                            acked => Outcome::Acked { context, acked },
                        }
                    }
                    Err(error) => internal(&error.to_string()),
                }
            }
            Some((Reply::Failed(failure), _)) => Outcome::Failed(failure),
            Some((other, _)) => internal(&format!("{other:?}")),
        };
        self.note_refusal(&outcome);
        self.recorder.complete(op, outcome);
    }

    /// Checks the acknowledgement of a put that fallbacks helped to store, and lowers its recorded level to `ONE`. Fallbacks
    /// count for durability but not for reads, so the requested level's read guarantees do not apply.
    fn on_held(
        &self,
        op: OpId,
        level: Level,
        acknowledged: &wire::Acknowledged,
        asked: QuorumKind,
    ) {
        self.recorder.reach("put held by a fallback");
        let (acked, held) = (acknowledged.acked, acknowledged.held);
        let all = {
            let state = self.recorder.state();
            let key = state.history.ops.get(op.0).map(|op| op.key);
            // Count former owners too, because the put may have chosen its replicas before they left.
            let key = key.and_then(|key| state.history.keys.get(key.0));
            key.map(|key| key.all_owners().count())
        };
        if asked == QuorumKind::Strict {
            let detail = format!("a strict put at {level} was acknowledged with {held} fallbacks");
            self.recorder.find("I10/P1 strict quorum", detail);
        }
        if all.is_some_and(|all| usize::from(acked + held) > all) {
            let detail = format!("{acked} replicas and {held} fallbacks are more than replicas");
            self.recorder.find("I10/P1 acknowledgements", detail);
        }
        if let Some(op) = self.recorder.state().history.ops.get_mut(op.0) {
            op.level = Level::One;
        }
    }

    /// Checks that a put whose context covers no version does not exceed the sibling limit.
    fn check_siblings(&self, context: Option<&Bytes>, acknowledged: &wire::Acknowledged) {
        let siblings = usize::from(acknowledged.siblings);
        if siblings == SIBLINGS_MAX {
            self.recorder.reach("siblings at their limit");
        }
        if context.is_none() && siblings > SIBLINGS_MAX {
            let detail = format!("a blind put was acknowledged that left {siblings} siblings");
            self.recorder.find("I6/P9 sibling bound", detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::tests::{KEY, assert_clean, assert_reported, client, plan, started};

    #[test]
    fn fallbacks_that_must_not_count_are_reported() {
        let world = started(&plan(1, 1));
        let client = client(&world);
        let op = client.invoke(0, KEY, Level::One, OpKind::Get);
        let reply =
            |acked| wire::Acknowledged { context: Bytes::new(), siblings: 1, acked, held: 1 };
        client.on_held(op, Level::One, &reply(0), QuorumKind::Sloppy);
        assert_clean(&world);
        client.on_held(op, Level::One, &reply(0), QuorumKind::Strict);
        assert_reported("I10/P1 strict quorum", &world);
        client.on_held(op, Level::One, &reply(1), QuorumKind::Sloppy);
        assert_reported("I10/P1 acknowledgements", &world);
    }
}
