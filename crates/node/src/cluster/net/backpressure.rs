//! How the outbox to a peer is shared between new work and answers.
//!
//! An overloaded node must still be able to reply to its peers: a reply that finds no outbox slot is lost, and the requester
//! waits until its deadline.
//!
//! 1. Requests and records leave the last quarter of the slots to answers, acknowledgements and gossip.
//! 2. A put is not started while the outboxes to the replicas that it needs are half full. The margin is needed because its
//!    record is sent only after minting, and other puts are in progress too.

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wan::RequestBacklog;
use atoll_protocol::wire::Kind;

use super::OutboxCapacity;
use super::peers::Peers;

/// Whether a peer outbox with capacity `room` accepts `frame`.
pub fn takes(room: OutboxCapacity, frame: &Frame) -> bool {
    let is_work = match Kind::from_byte(frame.kind) {
        Some(Kind::PeerRequest) => true,
        // Notices with a record ask for a write; the others are acknowledgements, gossip and cancelled reads.
        Some(Kind::PeerNotice) => !frame.payload.is_empty(),
        Some(Kind::PeerReply | Kind::Request | Kind::Reply) | None => false,
    };
    !is_work || room.free > room.slots / 4
}

impl Peers {
    /// Whether `peer` is connected, but has too large a send backlog for new requests.
    pub fn is_full(&self, peer: NodeIndex) -> bool {
        let Some((id, room)) = self.with_newest(peer, |open| (open.id, open.link.room())) else {
            return false;
        };
        room.free <= room.slots / 2
            || self.wan.path_to(peer).is_some_and(|path| path.is_overloaded(id))
    }

    /// The predicted queueing delay of a request to `peer`. `None` unless it is in another datacenter and requests to it are
    /// persistently queued.
    pub(crate) fn request_backlog(&self, peer: NodeIndex) -> Option<RequestBacklog> {
        self.wan.path_to(peer)?.request_backlog(self.newest_link(peer)?)
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::{Epoch, OperationId};
    use atoll_protocol::wire::{
        self, ApplyOutcome, Envelope, Message, PeerNotice, PeerReply, PeerRequest,
    };
    use bytes::Bytes;

    use super::*;

    fn frame(message: &impl Message, payload: &'static str) -> Frame {
        let envelope = Envelope { request: 1, epoch: Epoch(1), budget: None };
        wire::to_frame(message, Bytes::from_static(payload.as_bytes()), envelope).unwrap()
    }

    #[test]
    fn the_last_quarter_is_for_answers() {
        let outcome = ApplyOutcome::Durable;
        let applied = PeerNotice::Applied { operation: OperationId(1), outcome };
        let rows = [
            (frame(&PeerRequest::Status, ""), false),
            (frame(&PeerNotice::Cancel { request: 1 }, "a record"), false),
            (frame(&PeerReply::Absent, ""), true),
            (frame(&PeerReply::Record, "a record"), true),
            (frame(&applied, ""), true),
        ];
        for (frame, is_answer) in rows {
            assert!(takes(OutboxCapacity { free: 26, slots: 100 }, &frame));
            assert_eq!(
                takes(OutboxCapacity { free: 25, slots: 100 }, &frame),
                is_answer,
                "{frame:?}"
            );
        }
    }
}
