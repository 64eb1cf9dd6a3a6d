//! Identifies the process and data directory at the other end of a peer link.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::directory::Verdict;
use atoll_protocol::wire::{Extensions, Gossip, Introduction, PeerReply, PeerRequest};

use super::PeerService;
use super::gossip_order::Stamp;
use crate::cluster::net::{Admission, LinkClose, PeerLink};

/// The time that a rejected process gets to read the reason before its connection is closed.
const REJECT_DELAY: Duration = Duration::from_millis(500);

impl PeerService {
    /// Handles a peer's gossip, after checking that no other process is connected under the same name.
    pub(super) fn hear_gossip(
        self: &Arc<Self>,
        from: &PeerLink,
        stamp: Stamp,
        gossip: Gossip,
        extensions: Extensions,
    ) {
        let peers = &self.peers;
        if self.gossip_order.accept(from.peer, gossip.boot, stamp) {
            peers.hear_health(from.peer, &extensions);
            peers.wan.announcements.receive(from.peer, &gossip.silent, extensions);
        }
        if peers.is_alone(from, gossip.boot) {
            return self.on_gossip(from, stamp, gossip);
        }
        let (service, from) = (self.clone(), from.clone());
        self.tasks.spawn("identity-contest", async move {
            match service.peers.admit(&from, gossip.boot).await {
                Admission::Admitted => service.on_gossip(&from, stamp, gossip),
                Admission::Refused { rival } => service.reject_duplicate(&from, &rival).await,
            }
        });
    }

    /// Answers a peer's handshake message. After the reply, no put of this node counts acknowledgements from an outdated data
    /// directory.
    pub(super) async fn answer_introduction(
        self: &Arc<Self>,
        from: &PeerLink,
        theirs: Introduction,
    ) -> PeerReply {
        let boot = theirs.directory.progress.boot;
        let verdict = match self.peers.admit(from, boot).await {
            Admission::Admitted => {
                if let Some(path) = self.peers.wan.path_to(from.peer) {
                    path.enable(from.id);
                }
                // Do not register a closed link for pub/sub, because it may belong to the peer's process from before a restart.
                if !from.link.is_closed() {
                    self.pubsub.on_introduced(from, boot);
                }
                let verdict = self.parts.directory.judge(from, theirs).await;
                if let Verdict::Outdated { .. } = verdict {
                    self.coordinator.operations().on_directory_replaced(from.peer);
                }
                verdict
            }
            Admission::Refused { rival } => {
                let (service, from) = (self.clone(), from.clone());
                let rejection = async move { service.reject_duplicate(&from, &rival).await };
                self.tasks.spawn("identity-refused", rejection);
                Verdict::Rival
            }
        };
        PeerReply::Introduced { introduction: self.parts.directory.introduction(), verdict }
    }

    /// Handles a peer's report that it rejected another process which claims this node's name.
    pub(super) fn on_claimed_twice(&self, address: &str) -> PeerReply {
        self.parts.directory.claimed_twice(address);
        PeerReply::Noted
    }

    /// Closes the link of a process whose name is in use, and notifies the process that holds the name.
    async fn reject_duplicate(&self, from: &PeerLink, rival: &str) {
        let (env, peers) = (&self.env, &self.peers);
        let deadline = env.mono().after(REJECT_DELAY);
        if peers.invoke(from.peer, &PeerRequest::Status, deadline).on(from).await.is_err() {
            // The process has exited. Its message was delayed, and the name is held by its restarted successor.
            return from.link.close(LinkClose::Replaced);
        }
        let request = PeerRequest::ClaimedTwice { address: from.link.remote() };
        let deadline = env.mono().after(REJECT_DELAY);
        // The link is closed whether or not the other process hears of it.
        let _ = peers.invoke(from.peer, &request, deadline).await;
        env.sleep_until(deadline).await;
        let reason = format!(
            "another process, at {rival}, is connected as {}; give each machine a name, a certificate and a data directory of \
             its own",
            from.link.identity()
        );
        from.link.close(LinkClose::Denied(reason));
    }
}
