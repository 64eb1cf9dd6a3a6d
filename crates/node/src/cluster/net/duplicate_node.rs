//! Two processes that claim to be one node.
//!
//! A node that was killed and started again connects while its old connection still looks open. A copied machine does the
//! same while the original lives. Only the older process can tell which it is:
//!
//! 1. A link on which another process shows itself than on an open one is on trial ([`Peers::admit`]).
//! 2. The older process is asked something. If it answers, it stays, and the newer one is turned away. If not, it is gone.
//!
//! Invariant: a process that lives keeps its connections, also when another one claims to be the same node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::Traffic;
use atoll_protocol::wire::PeerRequest;
use bytes::Bytes;

use super::peers::{OpenLink, Peers, SlotState, Trial};
use super::requests::Answered;
use super::rpc::CallError;
use super::{LinkClose, LinkId, PeerLink};

/// Longest wait for the older process: some round trips of 200 ms, and a busy machine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause between two looks at a trial that another task has begun.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Whether a process may be connected as the node that it claims to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It may.
    Admitted,
    /// Another one lives that has been connected longer.
    Refused {
        /// Where that one is connected from.
        rival: String,
    },
}

/// What is known of a link once the process at its other end is.
enum Contest {
    /// No other process is connected as this peer.
    None,
    /// Another one is, or was.
    With(PeerLink),
    /// That is being found out already.
    UnderWay,
}

impl SlotState {
    /// The last link of another process than `boot`, which is at the other end of `link`, that showed itself earlier. A process may die
    /// before it has said anything on its link; what it said arrives when the next one is known already.
    fn older_process(&self, link: LinkId, boot: u64) -> Option<&OpenLink> {
        let is_silent = self.links.iter().any(|open| open.id == link && open.boot.is_none());
        self.links.iter().rev().find(|open| {
            (open.id < link || is_silent)
                && open.id != link
                && !open.link.is_closed()
                && open.boot.is_some_and(|of| of != boot)
        })
    }
}

impl Peers {
    /// Whether `peer` has a link on trial. It is heard on that link, while frames for it may still go to a dead process.
    pub(crate) fn is_contested(&self, peer: NodeIndex) -> bool {
        self.slots[peer].state.read().links.iter().any(|open| open.trial != Trial::Over)
    }

    /// Whether the process `boot` is the only one at the other end of open links of the peer. Costs a lock.
    pub fn is_alone(&self, link: &PeerLink, boot: u64) -> bool {
        let mut state = self.slots[link.peer].state.write();
        let has_other = state.older_process(link.id, boot).is_some();
        let Some(own) = state.links.iter_mut().find(|open| open.id == link.id) else { return true };
        own.trial = match own.trial {
            Trial::UnderWay => Trial::UnderWay,
            Trial::Over | Trial::Open if has_other => Trial::Open,
            Trial::Over | Trial::Open => Trial::Over,
        };
        own.trial == Trial::Over
    }

    /// Waits until it is known whether the process `boot` may be connected on `link`, and closes the links of a process that is
    /// gone. A link that is refused is left to the caller.
    pub async fn admit(&self, link: &PeerLink, boot: u64) -> Admission {
        loop {
            if self.is_alone(link, boot) {
                return Admission::Admitted;
            }
            match self.contest(link, boot) {
                Contest::None => return Admission::Admitted,
                Contest::With(older) => return self.settle(&older, link).await,
                Contest::UnderWay => self.env.sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn contest(&self, link: &PeerLink, boot: u64) -> Contest {
        let mut state = self.slots[link.peer].state.write();
        let other = state.older_process(link.id, boot).cloned();
        let Some(own) = state.links.iter_mut().find(|open| open.id == link.id) else {
            return Contest::None;
        };
        match (own.trial, other) {
            (Trial::Over, _) => Contest::None,
            (Trial::UnderWay, _) => Contest::UnderWay,
            (Trial::Open, None) => {
                own.trial = Trial::Over;
                Contest::None
            }
            (Trial::Open, Some(other)) => {
                own.trial = Trial::UnderWay;
                Contest::With(PeerLink { peer: link.peer, id: other.id, link: other.link })
            }
        }
    }

    /// Asks the older process whether it lives.
    async fn settle(&self, older: &PeerLink, newer: &PeerLink) -> Admission {
        let deadline = self.env.mono().after(REPLY_TIMEOUT);
        let lives = self.ask_on(older, &PeerRequest::Status, deadline).await.is_ok();
        let slot = &self.slots[newer.peer];
        let mut state = slot.state.write();
        if lives {
            if let Some(own) = state.links.iter_mut().find(|open| open.id == newer.id) {
                own.trial = Trial::Open;
            }
            return Admission::Refused { rival: older.link.remote() };
        }
        let mut outdated = Vec::new();
        for open in &mut state.links {
            if open.id == newer.id {
                open.trial = Trial::Over;
            } else if open.id < newer.id {
                outdated.push(open.link.clone());
            }
        }
        drop(state);
        slot.notify_changed();
        outdated.into_iter().for_each(|link| link.close(LinkClose::Replaced));
        Admission::Admitted
    }

    /// Asks the process at the other end of a certain link.
    ///
    /// # Errors
    /// As [`call`](Peers::call).
    pub async fn ask_on(
        &self,
        to: &PeerLink,
        request: &PeerRequest,
        deadline: MonoTime,
    ) -> Result<Answered, CallError> {
        self.call_on(to, self.epoch(), request.into(), Bytes::new(), Traffic::CONTROL, deadline)
            .await
    }

    /// Notes how far the store of a peer is. What a process says before it was [judged](Peers::reset_sequence) does not count: it would
    /// be taken for what the process before it had.
    pub fn note_sequence(&self, from: &PeerLink, sequence: u64) {
        let slot = &self.slots[from.peer];
        if from.id.0 <= slot.judged.load(Ordering::Relaxed) {
            slot.sequence.fetch_max(sequence, Ordering::Relaxed);
        }
    }

    /// Begins anew with how far the store of a peer is: its process was judged by this.
    pub fn reset_sequence(&self, from: &PeerLink, sequence: u64) {
        let slot = &self.slots[from.peer];
        slot.sequence.store(sequence, Ordering::Relaxed);
        slot.judged.fetch_max(from.id.0, Ordering::Relaxed);
    }

    /// Whether a process was judged that has connected later than on `link`.
    pub fn has_judged_later(&self, link: &PeerLink) -> bool {
        link.id.0 < self.slots[link.peer].judged.load(Ordering::Relaxed)
    }

    /// How far the store of `peer` is, as its present process has told.
    pub fn sequence_of(&self, peer: NodeIndex) -> u64 {
        self.slots[peer].sequence.load(Ordering::Relaxed)
    }
}
