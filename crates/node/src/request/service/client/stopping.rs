//! Handles requests that arrive during shutdown.
//!
//! 1. Clients are notified ([`Service::stop_notice`]).
//! 2. Operations in flight finish, while new requests are held.
//! 3. The held requests are rejected together, and the connections are closed.
//!
//! Rejecting immediately would make this node look fastest, so clients would keep choosing it and retrying elsewhere. That would
//! exhaust the retry budget of released clients, which is ten.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use atoll_protocol::frame::Frame;
use atoll_protocol::wire::{self, Envelope, Failure, NOTICE, Reply};
use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::ClientService;
use crate::request::service::Service;
use crate::request::service::reply::ReplyTo;

/// The shutdown state, and the number of held requests.
#[derive(Default)]
pub(super) struct Stopping {
    /// Whether the node has begun to shut down. Every request checks this flag.
    is_draining: AtomicBool,
    waiting: AtomicUsize,
    /// Cancelled when the shutdown begins, which ends the long polls of change feeds.
    draining: CancellationToken,
    refusing: CancellationToken,
}

impl Service {
    /// Stops starting new requests. Those in flight continue.
    pub fn drain(&self) {
        self.clients.stopping.is_draining.store(true, Ordering::Relaxed);
        self.clients.stopping.draining.cancel();
    }

    /// The shutdown notice for clients: an unsolicited reply, which older clients ignore.
    pub fn stop_notice(&self) -> Option<Frame> {
        let epoch = self.parts.deps.cluster.view().topology.epoch();
        let envelope = Envelope { request: NOTICE, epoch, budget: None };
        wire::to_frame(&Reply::Failed(self.clients.is_stopping()), Bytes::new(), envelope).ok()
    }

    /// Rejects the requests held since [`drain`](Self::drain), and all later ones, with `NotServing`.
    pub fn refuse(&self) {
        self.clients.stopping.refusing.cancel();
    }

    /// The number of requests held for rejection.
    pub fn waiting(&self) -> usize {
        self.clients.stopping.waiting.load(Ordering::Acquire)
    }
}

impl ClientService {
    pub(in crate::request::service) fn is_draining(&self) -> bool {
        self.stopping.is_draining.load(Ordering::Relaxed)
    }

    /// Resolves when the node begins to stop.
    pub(super) async fn draining(&self) {
        self.stopping.draining.cancelled().await;
    }

    /// Holds a request that arrived after [`drain`](Service::drain), and rejects it once `refuse` is called.
    pub(super) fn refuse_late(self: &Arc<Self>, reply_to: ReplyTo) {
        let service = self.clone();
        self.stopping.waiting.fetch_add(1, Ordering::AcqRel);
        self.tasks.spawn("refusal", async move {
            let stopping = &service.stopping;
            stopping.refusing.cancelled().await;
            reply_to.fail(service.is_stopping());
            stopping.waiting.fetch_sub(1, Ordering::AcqRel);
        });
    }

    pub(super) fn is_stopping(&self) -> Failure {
        let node = self.parts.facts.node.clone();
        Failure::NotServing { node, reason: "it is stopping".to_owned() }
    }
}
