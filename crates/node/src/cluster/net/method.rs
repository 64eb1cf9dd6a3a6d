//! Named calls between nodes. `request/service/admin/methods.rs` has the table that dispatches them.

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::wan::Traffic;
use atoll_protocol::wire::{Call, Failure, NodeMethod, PeerReply, PeerRequest, from_json, to_json};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::requests::Invocation;
use super::rpc::InvokeError;
use crate::runtime::env::BoxFuture;

/// The parameters of a named call. They are sent as a JSON object, and by default the result is JSON too.
pub(crate) trait PeerMethod: Serialize + DeserializeOwned + Sync {
    const NAME: &'static str;
    type Reply: Serialize + DeserializeOwned;

    /// Whether the reply travels in binary as the payload, instead of as JSON.
    const HAS_BINARY_REPLY: bool = false;

    /// The priority between datacenters; `None` for that of `Traffic::of_request`, which the reply always has.
    fn traffic(&self) -> Option<Traffic> {
        None
    }

    fn encode_reply(reply: Self::Reply) -> (PeerReply, Bytes) {
        if Self::HAS_BINARY_REPLY {
            binary_reply(&reply)
        } else {
            (PeerReply::Call(to_json(&reply)), Bytes::new())
        }
    }

    fn decode_reply(reply: PeerReply, payload: Bytes) -> Option<Self::Reply> {
        match reply {
            PeerReply::Call(_) if Self::HAS_BINARY_REPLY => decode_payload(&payload).ok(),
            PeerReply::Call(json) => from_json(&json).ok(),
            _ => None,
        }
    }
}

/// The reply to a call, with `reply` as its payload.
pub(crate) fn binary_reply(reply: &impl Serialize) -> (PeerReply, Bytes) {
    match encode_payload(reply) {
        Ok(payload) => (PeerReply::Call("{}".to_owned()), payload),
        Err(error) => {
            (PeerReply::Failed(Failure::Storage { detail: error.to_string() }), Bytes::new())
        }
    }
}

/// One node's part of an administrative method that runs on every node.
#[derive(Serialize, Deserialize)]
pub(crate) struct OnNode<M>(pub(crate) M);

impl<M: NodeMethod> PeerMethod for OnNode<M> {
    const NAME: &'static str = M::NAME;
    type Reply = M::Report;
}

impl<'a, M: PeerMethod> IntoFuture for Invocation<'a, M> {
    type Output = Result<M::Reply, InvokeError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        self.traffic = self.traffic.or(self.message.traffic());
        Box::pin(async move {
            let request = PeerRequest::Call(Call::named(M::NAME, self.message));
            self.encoded(&request).decode(M::decode_reply).await
        })
    }
}
