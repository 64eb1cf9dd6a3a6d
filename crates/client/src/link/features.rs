//! Feature negotiation with the node at the other end of a link.

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Epoch;
use atoll_protocol::wire::{self, Envelope, Failure, Features, Kind, Reply, Request};
use bytes::Bytes;
use tokio::sync::SetOnce;

/// The ID of the request that a link sends when it opens. No slot of `Pending` has it.
pub(super) const REQUEST_ID: u64 = u64::MAX;

/// The outcome of that request: the node's features, or `None` if it failed.
#[derive(Debug, Default)]
pub(super) struct NodeFeatures(SetOnce<Option<Features>>);

impl NodeFeatures {
    pub(super) fn get(&self) -> Option<Features> {
        self.0.get().copied().flatten()
    }

    /// Waits for the outcome.
    pub(super) async fn wait(&self) -> Option<Features> {
        *self.0.wait().await
    }

    /// Stores the first outcome.
    pub(super) fn set(&self, features: Option<Features>) {
        let _ = self.0.set(features);
    }
}

/// The features in the reply to a [`request`]; `None` after a transient failure.
pub(super) fn read(reply: &Frame) -> Option<Features> {
    if Kind::from_byte(reply.kind) != Some(Kind::Reply) {
        return None;
    }
    match wire::from_frame(reply).ok()? {
        Reply::Features(features) => Some(features),
        // The first release does not know the request.
        Reply::Failed(Failure::Invalid(_)) => Some(Features::NONE),
        _ => None,
    }
}

/// Asks a node for its features.
pub(super) fn request() -> Frame {
    let envelope = Envelope { request: REQUEST_ID, epoch: Epoch(0), budget: None };
    wire::to_frame(&Request::Features, Bytes::new(), envelope).expect("the message has four bytes")
}
