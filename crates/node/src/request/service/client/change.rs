//! Begins a conditional write, an addition or a patch. A patch returns the whole value, so it first waits for memory like a get.

use std::sync::Arc;

use atoll_protocol::wire::{Reply, SerialRequest};
use bytes::Bytes;

use super::ClientService;
use super::decode::level_of_change;
use crate::request::changes::Preparation;
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::runtime::read_memory::ReadKind;
use crate::telemetry::request_latency::RequestKind;

/// An admitted change.
pub(super) struct ClientChange {
    pub(super) request: SerialRequest,
    /// The new value, or the text of a patch.
    pub(super) value: Bytes,
    pub(super) params: RequestParams,
    pub(super) session: Option<Preparation>,
}

impl ClientService {
    pub(super) fn change(self: &Arc<Self>, change: ClientChange, mut reply_to: ReplyTo) {
        let view = self.cluster.view();
        let asked = RequestKind::Put(level_of_change(&view, &change.request));
        if change.request.change.action.is_patch()
            && reply_to.memory.is_none()
            && let Some(keyspace) = view.keyspace(&change.request.keyspace)
        {
            // A write takes long, so it must not delay local gets.
            let kind = ReadKind::key(keyspace).remote();
            reply_to.memory = reply_to.reader().try_reserve(kind);
            if reply_to.memory.is_none() {
                return self.clone().patch_later(change, kind, asked, reply_to);
            }
        }
        let ClientChange { request, value, params, session } = change;
        self.puts.change(
            request,
            value,
            params,
            None,
            session,
            Box::new(move |result| {
                reply_to.record_latency(asked, params.arrival.at, result.as_ref().err());
                match result {
                    Ok(decided) => {
                        let value = decided.patched_value();
                        if let Some(memory) = reply_to.memory.as_mut().filter(|_| !value.is_empty())
                        {
                            // The patch has applied, so it is answered even if it does not fit.
                            memory.settle(value.len());
                        }
                        reply_to.send(&Reply::Serial(decided.reply), value);
                    }
                    Err(failure) => reply_to.fail(failure),
                }
            }),
        );
    }

    #[cold]
    fn patch_later(
        self: Arc<Self>,
        patch: ClientChange,
        kind: ReadKind,
        asked: RequestKind,
        reply_to: ReplyTo,
    ) {
        self.tasks.clone().spawn("waiting-patch", async move {
            if let Some(reply_to) = self.await_memory(kind, asked, patch.params, reply_to).await {
                self.change(patch, reply_to);
            }
        });
    }
}
