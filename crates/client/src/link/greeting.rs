//! The first exchange on a link, in which the node reports its features and its cluster.
//!
//! Requests are routed over a link only after [`Link::verify`] has accepted that cluster. It costs one round trip per connection.
//! A node that lacks cluster version 7 is refused here, so no request depends on what a node supports.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Epoch;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::{
    self, ClusterClaim, ClusterMismatch, Envelope, Failure, Kind, Reply, Request,
};
use bytes::Bytes;
use tokio::sync::SetOnce;

use super::Link;
use crate::error::Error;

/// The ID of the request that a link sends when it opens. No slot of `Pending` has it.
pub(super) const REQUEST_ID: u64 = u64::MAX;

/// What the node has reported.
#[derive(Debug, Default)]
pub(super) struct Greeting {
    /// Set when the link's first request has succeeded or failed.
    finished: SetOnce<()>,
    claim: ArcSwapOption<ClusterClaim>,
    /// The [`key_of`] the cluster that `claim` was verified against; 0 if there is none.
    verified: AtomicU64,
}

impl Greeting {
    /// Records the outcome of the link's first request. After a failure, [`Link::claim`] asks again.
    pub(super) fn finish(&self, reply: Option<&Frame>) {
        if let Some(reply) = reply {
            let _ = self.record(reply);
        }
        let _ = self.finished.set(());
    }

    /// Returns `None` if the node's release is too old.
    fn record(&self, reply: &Frame) -> Result<Option<Arc<ClusterClaim>>, String> {
        if Kind::from_byte(reply.kind) != Some(Kind::Reply) {
            return Err(format!("it replied with frame kind {}", reply.kind));
        }
        let features = match wire::from_frame(reply).map_err(|error| error.to_string())? {
            Reply::Features(features) if features.includes(ClusterVersion::V7.features()) => {
                features
            }
            // The first release does not know the request.
            Reply::Features(_) | Reply::Failed(Failure::Invalid(_)) => return Ok(None),
            Reply::Failed(failure) => return Err(failure.to_string()),
            _ => return Err("it did not report its features".to_owned()),
        };
        let claim = ClusterClaim::decode(&reply.payload, features);
        let claim = Arc::new(claim.map_err(|error| error.to_string())?);
        self.claim.store(Some(Arc::clone(&claim)));
        self.verified.store(0, Ordering::Release);
        Ok(Some(claim))
    }
}

impl Link {
    /// Whether [`verify`](Self::verify) has succeeded for `cluster`.
    pub(crate) fn is_verified(&self, cluster: &ClusterClaim) -> bool {
        self.shared.greeting.verified.load(Ordering::Acquire) == key_of(cluster)
    }

    /// Checks that the node belongs to `cluster`. The outer error means that it did not say, or is too old. The caller sets the timeout.
    pub(crate) async fn verify(
        &self,
        cluster: &ClusterClaim,
    ) -> Result<Result<(), ClusterMismatch>, Error> {
        let mut verdict = cluster.check(&*self.claim(Epoch(0)).await?);
        if verdict == Err(ClusterMismatch::NotJoined) {
            // It may have joined since the link opened.
            verdict = cluster.check(&*self.ask_claim().await?);
        }
        if verdict.is_ok() {
            self.shared.greeting.verified.store(key_of(cluster), Ordering::Release);
        }
        Ok(verdict)
    }

    /// The node's claim. One without an ID is requested again if it is older than `epoch`. The caller sets the timeout.
    pub(crate) async fn claim(&self, epoch: Epoch) -> Result<Arc<ClusterClaim>, Error> {
        self.shared.greeting.finished.wait().await;
        match self.shared.greeting.claim.load_full() {
            Some(claim) if claim.id().is_some() || claim.ancestry.epoch >= epoch => Ok(claim),
            _ => self.ask_claim().await,
        }
    }

    async fn ask_claim(&self) -> Result<Arc<ClusterClaim>, Error> {
        let failed = |reason: String| Error::unreachable(self.node.as_str(), &reason);
        let reply = self.send(request()).map_err(failed)?.reply().await;
        let reply = reply.ok_or_else(|| failed(self.end_reason()))?;
        let claim = self.shared.greeting.record(&reply).map_err(failed)?;
        claim.ok_or_else(|| Error::OlderRelease { node: self.node.clone() })
    }
}

/// Asks a node for its features and its claim.
pub(super) fn request() -> Frame {
    let envelope = Envelope { request: REQUEST_ID, epoch: Epoch(0), budget: None };
    wire::to_frame(&Request::Features, Bytes::new(), envelope).expect("the message has four bytes")
}

/// A nonzero number that changes with the cluster ID.
fn key_of(cluster: &ClusterClaim) -> u64 {
    cluster.id().map_or(u64::MAX, |id| id.0.get())
}
