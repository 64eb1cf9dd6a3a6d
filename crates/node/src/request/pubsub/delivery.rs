//! Delivers a batch to this node's subscribers, and relays it to the other recipients of this datacenter.
//!
//! Invariant: a batch is skipped only after the publisher's node has given it up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::pubsub::{Batch, Outcome, Publication, Recipient};
use bytes::Bytes;

use super::PubSub;
use super::calls::RETRY_PAUSE;
use super::relay::{LOCAL_SPEEDUP, transfer_time};
use crate::runtime::join::join_all;

/// How long a batch waits for its predecessor, and a relay for a recipient that is busy: enough to replace a failed relay.
pub(super) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a relay waits for a recipient that is silent: three probes.
const RECIPIENT_SILENCE_MAX: Duration = Duration::from_millis(250);

impl PubSub {
    /// Delivers and relays a peer's batch. Returns the recipients that have not confirmed it.
    pub(crate) async fn on_batch(
        self: &Arc<Self>,
        batch: &Batch,
        payload: &Bytes,
    ) -> BTreeSet<NodeIndex> {
        let bytes = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        if let Ok(_memory) = self.receiving.try_acquire_many(bytes) {
            return self.distribute(batch, payload).await;
        }
        // The memory limit is reached. Still deliver the batch locally if it is next in order: the buffered batches may be
        // waiting for it.
        let mut missed = BTreeSet::from_iter(batch.nodes());
        if let Some(own) =
            batch.recipients.iter().find(|recipient| recipient.node == self.deps.cluster.own())
            && self.is_due(batch, *own)
        {
            self.accept(batch, payload);
            missed.remove(&own.node);
        }
        missed
    }

    /// Gives each recipient its own copy, and returns those that have not confirmed it.
    pub(super) async fn distribute(
        self: &Arc<Self>,
        batch: &Batch,
        payload: &Bytes,
    ) -> BTreeSet<NodeIndex> {
        let env = &self.deps.env;
        let deadline =
            env.mono().after(DELIVERY_TIMEOUT + transfer_time(payload.len()) / LOCAL_SPEEDUP);
        let copies = batch.recipients.iter().copied().map(|recipient| async move {
            let node = recipient.node;
            let is_confirmed = if node != self.deps.cluster.own() {
                tokio::select! {
                    biased;
                    is_confirmed = self.forward(batch, recipient, payload) => is_confirmed,
                    () = self.silent(node, RECIPIENT_SILENCE_MAX) => false,
                    () = env.sleep_until(deadline) => false,
                }
            } else {
                self.deliver(batch, recipient, payload).await
            };
            (!is_confirmed).then_some(node)
        });
        join_all(copies).await.into_iter().flatten().collect()
    }

    async fn forward(&self, batch: &Batch, to: Recipient, payload: &Bytes) -> bool {
        let copy = batch.only_for(to);
        loop {
            match self.send_batch(to.node, &copy, payload.clone()).await {
                Outcome::NotSent => self.deps.env.sleep(RETRY_PAUSE).await,
                outcome => return outcome == Outcome::Answered(BTreeSet::new()),
            }
        }
    }

    /// Accepts `batch` after its predecessor. Returns false if it must be sent again.
    async fn deliver(self: &Arc<Self>, batch: &Batch, own: Recipient, payload: &Bytes) -> bool {
        let env = &self.deps.env;
        let deadline = env.mono().after(DELIVERY_TIMEOUT);
        if !self.is_due(batch, own) {
            // Wake the waiting batches: this one may have reported that the predecessor of one of them was given up.
            self.advanced.notify_waiters();
        }
        loop {
            let advanced = self.advanced.notified();
            if self.is_due(batch, own) {
                self.accept(batch, payload);
                return true;
            }
            if env.mono() >= deadline {
                return false;
            }
            env.until(deadline, advanced).await;
        }
    }

    fn is_due(&self, batch: &Batch, own: Recipient) -> bool {
        self.state.lock().inbox.is_due(batch, own)
    }

    /// Queues the messages for this node's subscribers, unless the batch is a duplicate.
    fn accept(self: &Arc<Self>, batch: &Batch, payload: &Bytes) {
        // Accept a malformed batch as empty. If it were refused, it would be resent unchanged and block all later batches.
        let publications = codec::decode_payload::<Vec<Publication>>(payload)
            .inspect_err(|error| tracing::warn!(%error, "malformed published messages dropped"))
            .unwrap_or_default();
        self.update(|state| {
            if state.inbox.accept(batch) {
                for publication in publications {
                    state.registry.deliver(batch.origin.keyspace, publication);
                }
            }
        });
        self.advanced.notify_waiters();
    }
}
