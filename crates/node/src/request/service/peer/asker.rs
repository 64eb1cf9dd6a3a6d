//! Sends the reply to a peer's request, with the priority of that request.

use atoll_protocol::frame::Frame;
use atoll_protocol::wan::Traffic;
use atoll_protocol::wire::{Envelope, Extended, PeerReply};
use bytes::Bytes;

use crate::cluster::net::{PeerLink, Peers, SendFailure};
use crate::deps::Deps;

/// A peer that waits for a reply.
pub(super) struct Asker {
    pub(super) from: PeerLink,
    pub(super) request: u64,
    pub(super) traffic: Traffic,
}

impl Asker {
    /// Replies immediately. The outbox reserves space for replies (`net/backpressure.rs`).
    pub(super) fn tell(&self, peers: &Peers, reply: Extended<&PeerReply>, payload: Bytes) {
        self.note(self.try_tell(peers, &reply, payload));
    }

    /// Replies immediately, or from a task if the outbox is full.
    pub(super) fn tell_eventually(self, deps: &Deps, reply: Extended<PeerReply>, payload: Bytes) {
        match self.try_tell(&deps.peers, &reply.as_ref(), payload.clone()) {
            Err(SendFailure::Full) => {
                let peers = deps.peers.clone();
                deps.tasks.spawn("late-peer-reply", async move {
                    self.tell_in_turn(&peers, reply.as_ref(), payload).await;
                });
            }
            sent => self.note(sent),
        }
    }

    fn try_tell(
        &self,
        peers: &Peers,
        reply: &Extended<&PeerReply>,
        payload: Bytes,
    ) -> Result<(), SendFailure> {
        let PeerLink { peer, id, link } = &self.from;
        peers.wan.send(*peer, *id, &**link, self.frame(peers, reply, payload)?, self.traffic)
    }

    /// Replies as soon as the outbox has space. A reply to another datacenter does not wait, because that path has its own
    /// queues.
    pub(super) async fn tell_in_turn(
        &self,
        peers: &Peers,
        reply: Extended<&PeerReply>,
        payload: Bytes,
    ) {
        if peers.wan.path_to(self.from.peer).is_some_and(|path| path.is_enabled(self.from.id)) {
            return self.tell(peers, reply, payload);
        }
        self.note(match self.frame(peers, &reply, payload) {
            Ok(frame) => self.from.link.send_wait(frame).await,
            Err(error) => Err(error),
        });
    }

    /// Builds the reply frame. It carries this node's epoch, so that a peer with a stale topology learns of the newer one.
    fn frame(
        &self,
        peers: &Peers,
        reply: &Extended<&PeerReply>,
        payload: Bytes,
    ) -> Result<Frame, SendFailure> {
        let envelope = Envelope { request: self.request, epoch: peers.epoch(), budget: None };
        reply.to_frame(payload, envelope).map_err(|_| SendFailure::TooLarge)
    }

    fn note(&self, sent: Result<(), SendFailure>) {
        if let Err(error) = sent {
            tracing::debug!(peer = %self.from.peer, %error, "reply to peer not sent");
        }
    }
}
