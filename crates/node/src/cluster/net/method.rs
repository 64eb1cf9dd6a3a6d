//! Named calls between nodes. `request/service/admin/methods.rs` has the table that dispatches them.
//!
//! Invariant: a method is sent only to a peer that is known to support it.

use atoll_protocol::wan::Traffic;
use atoll_protocol::wire::{Call, Feature, NodeMethod, PeerReply, PeerRequest, from_json, to_json};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::requests::Invocation;
use super::rpc::{CallError, InvokeError};
use crate::cluster::features::{Party, Support};
use crate::runtime::env::BoxFuture;

/// The parameters of a named call. They are sent as a JSON object, and by default the result is JSON too.
pub(crate) trait PeerMethod: Serialize + DeserializeOwned + Sync {
    const NAME: &'static str;
    /// The feature that the peer needs.
    const FEATURE: Feature;
    type Reply: Serialize + DeserializeOwned;

    /// The priority between datacenters; `None` for that of `Traffic::of_request`, which the reply always has.
    fn traffic(&self) -> Option<Traffic> {
        None
    }

    fn encode_reply(reply: Self::Reply) -> (PeerReply, Bytes) {
        (PeerReply::Call(to_json(&reply)), Bytes::new())
    }

    fn decode_reply(reply: PeerReply, _payload: Bytes) -> Option<Self::Reply> {
        let PeerReply::Call(json) = reply else { return None };
        from_json(&json).ok()
    }
}

/// One node's part of an administrative method that runs on every node.
#[derive(Serialize, Deserialize)]
pub(crate) struct OnNode<M>(pub(crate) M);

impl<M: NodeMethod> PeerMethod for OnNode<M> {
    const NAME: &'static str = M::NAME;
    const FEATURE: Feature = M::FEATURE;
    type Reply = M::Report;
}

impl<'a, M: PeerMethod> IntoFuture for Invocation<'a, M> {
    type Output = Result<M::Reply, InvokeError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        self.traffic = self.traffic.or(self.message.traffic());
        Box::pin(async move {
            match self.peers.supports(Party::Node(self.to), M::FEATURE) {
                Support::Yes => {}
                Support::No => return Err(InvokeError::Unsupported),
                Support::Unknown => return Err(CallError::NotSent.into()),
            }
            let request = PeerRequest::Call(Call::named(M::NAME, self.message));
            self.encoded(&request).decode(M::decode_reply).await
        })
    }
}
