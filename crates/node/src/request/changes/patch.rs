//! A merge patch in a siblings keyspace: one get, and one put with its context.
//!
//! Invariants
//! - A patch has a round of its own, so the context of its reply covers only the value in that reply.
//! - The put replaces only what the get has read. A concurrent write becomes a sibling.

use atoll_protocol::patch::Options;
use atoll_protocol::record::Record;
use atoll_protocol::serial::{Outcome, Version};
use atoll_protocol::types::{Kind, Reply, Update};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{Failure, Invalid, SerialReply};

use super::non_serial::unwritten;
use super::{Cost, Decided, KeyChange, KeyChanges, Pending};
use crate::request::coordinator::{Target, answer_of};

impl KeyChanges {
    /// Runs the patch of `pending`, and answers it.
    pub(super) async fn patch_and_write(&self, pending: Pending, options: Options) {
        match self.run_patch(&pending.request, pending.fetched.as_deref(), options).await {
            Ok(decided) => (pending.answer)(Ok(decided)),
            Err(failure) => self.pass_on(pending, failure),
        }
    }

    /// Patches the result of a get, joined with the record that was `fetched` for the session.
    async fn run_patch(
        &self,
        request: &KeyChange,
        fetched: Option<&Record>,
        options: Options,
    ) -> Result<Decided, Failure> {
        let get = self.get_for(request)?;
        let found = answer_of(|answer| self.coordinator.get(get.clone(), answer)).await;
        let mut record = found.map_err(|_| Failure::nothing_acked(get.level))??.record;
        fetched.into_iter().for_each(|other| record.join(other));
        // The keyspace may have got data types since the patch was admitted, and the record's writer may have learned that first.
        if get.target.kind == Kind::Merged || record.is_mergeable() {
            return Err(refusal_of_patches(&get.target, Kind::Merged).into());
        }
        let (token, now) = (get.target.stored.binding(), self.env.wall());
        let (context, text) = (record.context(token), request.value.clone());
        let bytes = text.len() + record.encoded_len();
        let patched = self.compute(Cost::of_bytes(bytes), move |_| {
            options.apply_to_siblings(&text, &record, now)
        });
        let (body, expires_at) = match patched.await {
            Ok(patched) => patched,
            Err(rejection) => {
                // The client has seen no value, so its context covers none.
                let acknowledged = unwritten(Context::new(token).encode(), 0);
                let reply = SerialReply { outcome: Outcome::PatchFailed(rejection), acknowledged };
                return Ok(Decided { reply, record: None, replies: Vec::new() });
            }
        };
        let replies = body.value().cloned().map(Reply::Bulk).into_iter().collect();
        let written = self.store(Update::Put(body, expires_at), context, &get).await?;
        let acknowledged = written.expect("a put is acknowledged");
        let reply = SerialReply { outcome: Outcome::Applied(Version(0)), acknowledged };
        Ok(Decided { reply, record: None, replies })
    }
}

/// Refuses a patch of `target`, whose keyspace is of a `kind` that keeps only one of two concurrent strings.
pub(crate) fn refusal_of_patches(target: &Target, kind: Kind) -> Invalid {
    let detail = format!(
        "keyspace `{}` is of the kind {}, where concurrent patches of different fields would lose one; use a keyspace \
         with --kind serial, or with --kind siblings for merge patches",
        target.keyspace.name,
        kind.name()
    );
    Invalid::Keyspace { detail }
}
