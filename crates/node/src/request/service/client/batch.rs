//! Batches of `load` and restore: many gets or puts in one message, with one reply. Each runs like a single request.

use std::sync::Arc;

use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::WallTime;
use atoll_protocol::types::Kind;
use atoll_protocol::wire::{
    BATCH_KEYS_MAX, BatchRequest, BatchedPut, Failure, Invalid, PutRequest, QuorumKind, Reply,
};
use bytes::Bytes;
use parking_lot::Mutex;

use super::ClientService;
use crate::request::check::check_key;
use crate::request::coordinator::{Answer, Get, Target};
use crate::request::service::ServiceParts;
use crate::request::service::params::RequestParams;
use crate::request::service::put::Origin;
use crate::request::service::reply::ReplyTo;
use crate::telemetry::request_latency::RequestKind;

/// Collects results, and sends them when the last request drops its reference.
struct Results<T> {
    results: Mutex<Vec<Option<Result<T, Failure>>>>,
    reply: fn(Vec<Result<T, Failure>>) -> Reply,
    reply_to: Option<ReplyTo>,
    parts: Arc<ServiceParts>,
}

/// The requests of a batch. Each call of `next` starts one, and returns the bytes of its value.
pub(super) type Starts<'a> = Box<dyn Iterator<Item = usize> + Send + 'a>;

impl ClientService {
    /// Prepares to read the context of each key.
    pub(super) fn contexts(
        &self,
        batch: BatchRequest<Bytes>,
        params: RequestParams,
        reply_to: ReplyTo,
    ) -> Starts<'_> {
        let BatchRequest { keyspace, level, items } = batch;
        if items.len() > BATCH_KEYS_MAX {
            return refuse_malformed(reply_to);
        }
        let results = self.results(items.len(), Reply::Contexts, reply_to);
        Box::new(items.into_iter().enumerate().map(move |(index, key)| {
            let answer = results.answer(index, RequestKind::Get(level), params);
            self.context_of(&keyspace, key, level, params, answer);
            0
        }))
    }

    /// Prepares each put; `values` has their values in order.
    pub(super) fn put_batch(
        &self,
        batch: BatchRequest<BatchedPut>,
        mut values: Bytes,
        params: RequestParams,
        reply_to: ReplyTo,
    ) -> Starts<'_> {
        let BatchRequest { keyspace, level, items } = batch;
        if items.len() > BATCH_KEYS_MAX
            || items.iter().try_fold(values.len(), |left, put| left.checked_sub(put.length))
                != Some(0)
        {
            return refuse_malformed(reply_to);
        }
        let results = self.results(items.len(), Reply::Puts, reply_to);
        Box::new(items.into_iter().enumerate().map(move |(index, put)| {
            let BatchedPut { key, context, body, ttl, length } = put;
            let (value, answer) =
                (values.split_to(length), results.answer(index, RequestKind::Put(level), params));
            let put = PutRequest {
                keyspace: keyspace.clone(),
                key,
                level,
                context,
                body,
                ttl,
                quorum: QuorumKind::Strict,
                at_least: None,
            };
            match self.check_cap(params.arrival.at) {
                Ok(()) => self.puts.put(put, value, params, Origin::Client, answer),
                Err(failure) => answer(Err(failure)),
            }
            length
        }))
    }

    fn context_of(
        &self,
        keyspace: &Name,
        key: Bytes,
        level: Level,
        params: RequestParams,
        answer: Answer<Bytes>,
    ) {
        let RequestParams { local, deadline, arrival, .. } = params;
        let located = check_key(&key).and_then(|()| Target::locate(&self.cluster, keyspace, key));
        let target = match self.check_cap(arrival.at).and_then(|()| Ok(located?)) {
            Ok(target) => target,
            Err(failure) => return answer(Err(failure)),
        };
        let (binding, kind) = (target.stored.binding(), target.kind);
        let deadline = deadline.min(arrival.at.after(self.parts.purge.get_max()));
        let get = Get::plain(target, level, local, deadline, arrival);
        // Consensus has already removed an expired value.
        let now = if get.is_linearizable() { WallTime::default() } else { self.env.wall() };
        self.coordinator.get(get, move |found| {
            answer(found.map(|found| match kind {
                Kind::Serial => found.record.serial_context(binding, now).encode(),
                Kind::Merged => found.record.context(binding).into_read().encode(),
                Kind::Siblings | Kind::Lww => found.record.context(binding).encode(),
            }));
        });
    }

    fn results<T: Clone>(
        &self,
        count: usize,
        reply: fn(Vec<Result<T, Failure>>) -> Reply,
        reply_to: ReplyTo,
    ) -> Arc<Results<T>> {
        Arc::new(Results {
            results: Mutex::new(vec![None; count]),
            reply,
            reply_to: Some(reply_to),
            parts: self.parts.clone(),
        })
    }
}

impl<T: Send + 'static> Results<T> {
    fn answer(
        self: &Arc<Self>,
        index: usize,
        kind: RequestKind,
        params: RequestParams,
    ) -> Answer<T> {
        let (this, began) = (self.clone(), params.arrival.at);
        Box::new(move |result| {
            this.parts.record_latency(kind, began, result.as_ref().err());
            if let Some(place) = this.results.lock().get_mut(index) {
                *place = Some(result);
            }
        })
    }
}

impl<T> Drop for Results<T> {
    /// Sends the collected results. If one is missing, dropping the [`ReplyTo`] reports an unknown outcome instead.
    fn drop(&mut self) {
        if let (Some(reply_to), Some(results)) =
            (self.reply_to.take(), self.results.get_mut().drain(..).collect())
        {
            reply_to.send(&(self.reply)(results), Bytes::new());
        }
    }
}

fn refuse_malformed(reply_to: ReplyTo) -> Starts<'static> {
    let detail =
        format!("a batch has at most {BATCH_KEYS_MAX} keys, and their values fill its payload");
    reply_to.fail(Invalid::Message { detail }.into());
    Box::new(std::iter::empty())
}
