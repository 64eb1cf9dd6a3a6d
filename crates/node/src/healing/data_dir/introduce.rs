//! Introduction handshake: sends the state of this node's data directory to its peers, and records their verdicts (whether it is
//! outdated).

use atoll_protocol::directory::{Opinion, Origin, Presented, Progress, Verdict};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Introduction, PeerReply, PeerRequest};

use super::{Directory, Own, REPLY_TIMEOUT};
use crate::cluster::net::{CallError, PeerLink};
use crate::runtime::join::join_all;

impl Directory {
    /// Sends this node's handshake message on a new connection, and records whether the peer accepts our data directory.
    pub async fn introduce(&self, to: &PeerLink) {
        while !to.link.is_closed() {
            let request = PeerRequest::Introduce(self.introduction_to(to.peer));
            let asked = self.inner.deps.env.mono();
            let deadline = asked.after(REPLY_TIMEOUT);
            match self.inner.deps.peers.invoke(to.peer, &request, deadline).on(to).await {
                Ok((reply, _)) => {
                    self.take_reply(to.peer, asked, reply);
                    return self.note_upgraded(to.peer).await;
                }
                Err(CallError::Deadline) => {}
                Err(CallError::NotSent | CallError::Lost | CallError::Malformed) => return,
            }
        }
    }

    /// This node's release, data directory state and clock reading.
    pub fn introduction(&self) -> Introduction {
        let deps = &self.inner.deps;
        let Own { directory, origin, .. } = *self.inner.own.lock();
        let progress = Progress {
            directory: directory.id,
            starts: directory.starts,
            boot: self.inner.boot,
            sequence: deps.replica.sequence(),
        };
        let generation = directory.generation;
        let standing = deps.standing_for_peers().told();
        let presented = Presented { generation, progress, standing, origin };
        let wall = deps.env.machine_wall();
        Introduction { features: deps.env.features(), directory: presented, wall }
    }

    /// The introduction that `peer` checks. A directory is new only to the peers that have not accepted it yet.
    pub(super) fn introduction_to(&self, peer: NodeIndex) -> Introduction {
        let mut introduction = self.introduction();
        if introduction.directory.origin == Origin::Blank {
            introduction.directory.origin = self.inner.others.origin_for(peer);
        }
        introduction
    }

    fn take_reply(&self, from: NodeIndex, asked: MonoTime, reply: PeerReply) {
        let PeerReply::Introduced { introduction, verdict } = reply else { return };
        // Record the clock before the peer's verdict on our data directory, because the verdict may let this node start
        // serving.
        self.inner.clock.note_reply(from, &introduction, asked);
        let standing = introduction.directory.standing;
        self.inner.others.take_opinion(from, Opinion::Said(verdict), standing);

        if verdict == Verdict::Rival {
            let detail = "another process is connected to the other nodes as this one; this one is turned away. \
                                  Stop one of them, or give it a name, a certificate and an empty data directory of its own";
            self.inner.own.lock().claimed = Some(self.inner.deps.env.mono());
            self.inner.deps.conditions.raise(ConditionKind::ClaimedTwice, "", detail);
        }
        self.inner.changed.notify_one();
    }

    /// Sends this node's handshake message to all peers again.
    pub(super) async fn introduce_again(&self) {
        join_all(self.inner.deps.cluster.others().map(|peer| self.introduce_again_to(peer))).await;
    }

    pub(super) async fn introduce_again_to(&self, peer: NodeIndex) {
        let deps = &self.inner.deps;
        let request = PeerRequest::Introduce(self.introduction_to(peer));
        let asked = deps.env.mono();
        let deadline = asked.after(REPLY_TIMEOUT);
        // An unreachable peer gets the handshake message when it reconnects.
        if let Ok((reply, _)) = deps.peers.invoke(peer, &request, deadline).await {
            self.take_reply(peer, asked, reply);
        }
    }
}
