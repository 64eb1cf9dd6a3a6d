//! Receives certificate revocation lists from operators, files and peers, and stores and propagates them.
//!
//! ```text
//! `atoll cert revoke` ─▶ any node ─┐
//! `revoked.crl` beside the CA ─────┼─▶ join ─▶ handshakes and open links ─▶ metadata ─▶ every other node
//! another node ────────────────────┘
//! ```
//!
//! 1. New lists are merged with the known ones (`atoll_quic::Revoked`), so a revocation is never undone.
//! 2. They are stored before the reply is sent, and reloaded at startup.
//! 3. They are sent to a peer whenever they change or its link is new, so a node that was down catches up when it reconnects.

use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::{Failure, Invalid, PeerReply, PeerRequest};
use atoll_quic::Revoked;

use super::{Certificates, POLL_INTERVAL};
use crate::cluster::net::LinkId;
use crate::runtime::join::join_all;
use crate::runtime::workers::{Next, Report, Worker};
use crate::store::meta::MetaError;

/// The timeout for sending revocation lists to a peer, which stores them before it replies.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The worker that sends revocation lists to peers.
pub(super) struct RevocationSender {
    pub(super) certificates: Certificates,
    /// For each peer, the link last used and the digest of the lists sent on it.
    pub(super) sent: VecMap<NodeIndex, (LinkId, [u8; 32])>,
}

impl Certificates {
    /// The revocation lists that this node enforces.
    pub fn revoked(&self) -> Revoked {
        self.inner.endpoint.revoked()
    }

    /// Enforces and stores the PEM-encoded revocation `lists`. An empty string changes nothing.
    ///
    /// # Errors
    /// The lists are not validly signed, or cannot be stored. In the latter case they are enforced, but a restart would lose
    /// them.
    pub async fn revoke(&self, lists: &str) -> Result<Revoked, Failure> {
        if !lists.is_empty() {
            let invalid = |problem: atoll_quic::RevocationError| Invalid::Message {
                detail: format!("the certificates are not revoked: {problem}"),
            };
            let lists = Revoked::from_pem(lists.as_bytes()).map_err(invalid)?;
            self.inner.endpoint.revoke(&lists).map_err(invalid)?;
            self.store().await.map_err(|error| Failure::Storage { detail: error.to_string() })?;
        }
        Ok(self.revoked())
    }

    /// Stores the lists, if that was not done yet.
    pub(super) async fn store(&self) -> Result<(), MetaError> {
        let revoked = self.revoked();
        if *self.inner.stored.lock() == revoked {
            return Ok(());
        }
        let (meta, lists) = (self.inner.deps.meta.clone(), revoked.to_pem());
        let stored = self.inner.deps.env.blocking(move || meta.store_revoked(&lists)).await;
        match &stored {
            Ok(()) => {
                let lists = revoked.lists().iter();
                let certificates: usize = lists.map(|list| list.serials().len()).sum();
                tracing::warn!(certificates, "revoked certificates are refused");
                *self.inner.stored.lock() = revoked;
            }
            // A full disk is temporary; the next poll retries.
            Err(error) if error.is_full() => {}
            Err(error) => {
                self.inner.deps.env.exit(&format!("cannot store revoked certificates: {error}"));
            }
        }
        stored
    }
}

impl RevocationSender {
    /// Sends `lists` to `node`, and merges the lists in its reply. Returns `None` if there is no reply.
    async fn exchange(&self, node: NodeIndex, lists: String) -> Option<()> {
        let (env, peers) = (&self.certificates.inner.deps.env, &self.certificates.inner.deps.peers);
        let (request, deadline) =
            (PeerRequest::Revocations { lists }, env.mono().after(REPLY_TIMEOUT));
        let problem = match peers.invoke(node, &request, deadline).await {
            Ok((PeerReply::Revocations { lists }, _)) => {
                self.certificates.revoke(&lists).await.err().map(|failure| failure.to_string())
            }
            Ok((PeerReply::Failed(failure), _)) => Some(failure.to_string()),
            Ok(_) => Some("it answered something else".to_owned()),
            Err(_) => return None,
        };
        if let Some(problem) = problem {
            let view = self.certificates.inner.deps.cluster.view();
            let peer: Option<&str> = view.topology.node(node).map(|node| node.name.as_str());
            tracing::warn!(peer, problem, "cannot exchange revocation lists");
        }
        Some(())
    }
}

impl Worker for RevocationSender {
    async fn step(&mut self, _report: &Report) -> Next {
        let revoked = self.certificates.revoked();
        if revoked.is_empty() {
            return Next::Wait(POLL_INTERVAL);
        }
        let (digest, lists) = (revoked.digest(), revoked.to_pem());
        let (cluster, peers) =
            (&self.certificates.inner.deps.cluster, &self.certificates.inner.deps.peers);
        let view = cluster.view();
        let others = view.topology.node_indices().filter(|node| *node != cluster.own());
        let outdated = others.filter_map(|node| {
            let news = (peers.newest_link(node)?, digest);
            let is_due = self.sent.get(&node) != Some(&news);
            is_due.then_some((node, news))
        });
        let exchanges = outdated.map(async |(node, news)| {
            self.exchange(node, lists.clone()).await.map(|()| (node, news))
        });
        let sent = join_all(exchanges).await;
        self.sent.retain(|node, _| view.topology.has(*node));
        self.sent.extend(sent.into_iter().flatten());
        Next::Wait(POLL_INTERVAL)
    }
}
