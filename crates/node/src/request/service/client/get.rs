//! Answers a get or touch, once there is memory for it.
//!
//! Invariant: the key is located after any wait, because its replicas may have changed meanwhile.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::limits::RECORD_BYTES_MAX_DEFAULT;
use atoll_protocol::time::WallTime;
use atoll_protocol::types::Kind;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{Failure, GetRequest};

use super::ClientService;
use crate::request::check::{check_key, check_session};
use crate::request::coordinator::{Get, GetAnswer, Target};
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::request::service::values::ValueForm;
use crate::runtime::read_memory::ReadKind;
use crate::telemetry::request_latency::RequestKind;

/// An admitted get.
pub(super) struct KeyRead {
    pub(super) get: GetRequest,
    /// Extends the values found to at least this TTL.
    pub(super) touch: Option<Duration>,
    pub(super) form: ValueForm,
    pub(super) params: RequestParams,
}

/// What a get needs to run again, if its record turns out too large for the free memory.
struct Repetition {
    service: Arc<ClientService>,
    read: KeyRead,
    /// The node's count of dropped records when the get began.
    dropped_records: usize,
}

impl ClientService {
    pub(super) fn get(self: &Arc<Self>, read: KeyRead, mut reply_to: ReplyTo) {
        let get: Get = match self.check_get(&read) {
            Ok(get) => get,
            Err(failure) => return reply_to.fail(failure),
        };
        let Target { view, keyspace, .. } = &get.target;
        let kind = self.read_at(ReadKind::key(keyspace), view, keyspace, get.level);
        reply_to.memory = reply_to.memory.take().or_else(|| reply_to.reader().try_reserve(kind));
        if reply_to.memory.is_none() {
            return self.clone().get_later(read, kind, reply_to);
        }
        let (key, form, arrived) = (get.target.stored.clone(), read.form, get.arrival.at);
        let (is_serial, is_decided) = (get.target.keyspace.id.is_serial(), get.is_linearizable());
        let (asked, is_merged) = (RequestKind::Get(get.level), get.target.kind == Kind::Merged);
        let bytes_max = get.target.keyspace.record_bytes_max as usize;
        let again = (bytes_max > RECORD_BYTES_MAX_DEFAULT).then(|| {
            let dropped_records = self.coordinator.read_memory().dropped_records();
            Box::new(Repetition { service: self.clone(), read, dropped_records })
        });
        self.coordinator.get(get, move |result| {
            let bytes = match &result {
                Ok(found) => found.record.encoded_len(),
                Err(_) => bytes_max,
            };
            let fits = result.is_err()
                || reply_to.memory.as_mut().is_none_or(|memory| memory.settle(bytes));
            if let Some(again) = again.filter(|again| !fits || again.was_dropped(&result)) {
                reply_to.memory = None;
                return again.service.get_later(again.read, kind.at_least(bytes), reply_to);
            }
            reply_to.record_latency(asked, arrived, result.as_ref().err());
            match result {
                Ok(found) if is_serial => {
                    // If consensus has found the value to be live, check expiry at time zero, so that this node's clock cannot
                    // hide it.
                    let now = if is_decided { WallTime::default() } else { reply_to.wall() };
                    let context = found.record.serial_context(key.binding(), now);
                    reply_to.found_at(&found, &context, now, &key, form);
                }
                Ok(found) if is_merged && found.record.is_empty() => {
                    let context = Context::new(key.binding()).into_read();
                    reply_to.found_at(&found, &context, WallTime::default(), &key, form);
                }
                Ok(found) => reply_to.found(&found, &key, form),
                Err(failure) => reply_to.fail(failure),
            }
        });
    }

    fn check_get(&self, read: &KeyRead) -> Result<Get, Failure> {
        let KeyRead { ref get, touch: ttl, params, .. } = *read;
        let RequestParams { local, deadline, arrival, .. } = params;
        check_key(&get.key)?;
        let target = Target::locate(&self.cluster, &get.keyspace, get.key.clone())?;
        let at_least = check_session(&target, get.at_least.as_ref())?;
        let deadline = deadline.min(arrival.at.after(self.parts.purge.get_max()));
        Ok(Get {
            at_least,
            ttl,
            ..Get::plain(target, get.level, local, deadline, arrival).for_client()
        })
    }

    #[cold]
    fn get_later(self: Arc<Self>, read: KeyRead, kind: ReadKind, reply_to: ReplyTo) {
        self.tasks.clone().spawn("waiting-get", async move {
            let asked = RequestKind::Get(read.get.level);
            let ready = self.await_memory(kind, asked, read.params, reply_to).await;
            if let Some(reply_to) = ready.filter(|reply_to| !reply_to.link().is_closed()) {
                self.get(read, reply_to);
            }
        });
    }

    /// Returns `reply_to` with memory for its reply, or fails the request if there is none in time.
    pub(super) async fn await_memory(
        &self,
        kind: ReadKind,
        asked: RequestKind,
        params: RequestParams,
        mut reply_to: ReplyTo,
    ) -> Option<ReplyTo> {
        match reply_to.reader().reserve(&self.env, kind, params.deadline).await {
            Ok(memory) => {
                reply_to.memory = Some(memory);
                Some(reply_to)
            }
            Err(failure) => {
                reply_to.record_latency(asked, params.arrival.at, Some(&failure));
                reply_to.fail(failure);
                None
            }
        }
    }
}

impl Repetition {
    /// Whether the get may have failed because it had to drop its record, and has time for another attempt.
    fn was_dropped(&self, result: &Result<GetAnswer, Failure>) -> bool {
        matches!(result, Err(Failure::Overloaded { .. }))
            && self.service.coordinator.read_memory().dropped_records() != self.dropped_records
            && self.service.env.mono() < self.read.params.deadline
    }
}
