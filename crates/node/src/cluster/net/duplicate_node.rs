//! Two processes that claim to be one node.
//!
//! A restarted node connects while its old connection still looks open. So does a cloned machine while the original is running.
//! Only probing the older process distinguishes the two cases:
//!
//! 1. A link whose boot ID differs from that of another open link is *on trial* ([`Peers::admit`]).
//! 2. The older process is probed. If it replies, the newer one is rejected.
//! 3. Without a reply, a process on the same host is considered dead. One on another host is dead only once its link has closed:
//!    a saturated network can delay a reply for seconds.
//!
//! Invariant: a live process keeps its connections, even if another one claims to be the same node.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::PeerRequest;

use super::peers::{OpenLink, Peers, SlotState, Trial};
use super::{LinkClose, LinkId, PeerLink};
use crate::mutants::{Mutant, seeded_bug};

/// The timeout for probing the older process: a few 200 ms round trips, plus slack for a busy machine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// A link that stays open for this long leads to a live process: the idle timeout, which one send can restart, and a margin.
const ALIVE_AFTER: Duration = atoll_quic::IDLE_TIMEOUT.saturating_mul(3);

/// The poll interval while another task probes the older process.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Whether a process may be connected as the node that it claims to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The process is accepted.
    Admitted,
    /// An older process is still alive and connected.
    Refused {
        /// The older process's address.
        rival: String,
    },
}

/// Whether a link conflicts with another process, once its boot ID is known.
enum Contest {
    /// No other process is connected as this peer.
    None,
    /// Another process is or was connected on this link.
    With(PeerLink),
    /// Another task is already probing the other process.
    Probing,
}

impl SlotState {
    /// The newest open link of a process that identified itself before `boot` did on `link`. This may be a newer link than
    /// `link`: a dead process's first message can arrive after its successor has identified itself.
    fn older_process(&self, link: LinkId, boot: u64) -> Option<&OpenLink> {
        let is_silent = self.links.iter().any(|open| open.id == link && open.boot.is_none());
        self.links.iter().rev().find(|open| {
            (open.id < link || is_silent)
                && open.id != link
                && !open.link.is_closed()
                && open.boot.is_some_and(|open_boot| open_boot != boot)
        })
    }
}

impl Peers {
    /// Whether `peer` has a new link that has not passed the duplicate process check yet. Frames arrive on that link, while
    /// outgoing ones may still go to a dead process.
    pub(crate) fn is_contested(&self, peer: NodeIndex) -> bool {
        self.slots[peer].state.read().links.iter().any(|open| open.trial != Trial::Over)
    }

    /// Whether `boot` is the only process connected as this peer. Takes the peer's write lock.
    pub fn is_alone(&self, link: &PeerLink, boot: u64) -> bool {
        let mut state = self.slots[link.peer].state.write();
        let has_other = state.older_process(link.id, boot).is_some();
        let Some(own) = state.links.iter_mut().find(|open| open.id == link.id) else { return true };
        own.trial = match own.trial {
            Trial::Probing => Trial::Probing,
            Trial::Over | Trial::Open if has_other => Trial::Open,
            Trial::Over | Trial::Open => Trial::Over,
        };
        own.trial == Trial::Over
    }

    /// Decides whether process `boot` may stay connected on `link`, and closes the links of a dead predecessor. The caller must
    /// close a rejected link.
    pub async fn admit(&self, link: &PeerLink, boot: u64) -> Admission {
        loop {
            if self.is_alone(link, boot) {
                return Admission::Admitted;
            }
            match self.contest(link, boot) {
                Contest::None => return Admission::Admitted,
                Contest::With(older) if are_on_different_hosts(&older, link) => {
                    let lives = self.is_alive(&older).await;
                    self.end_probe(link);
                    // If the link has closed, check again, because the older process may have a second one.
                    if lives {
                        return Admission::Refused { rival: older.link.remote() };
                    }
                }
                Contest::With(older) => return self.settle(&older, link).await,
                Contest::Probing => self.env.sleep(POLL_INTERVAL).await,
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
            (Trial::Probing, _) => Contest::Probing,
            (Trial::Open, None) => {
                own.trial = Trial::Over;
                Contest::None
            }
            (Trial::Open, Some(other)) => {
                own.trial = Trial::Probing;
                Contest::With(PeerLink { peer: link.peer, id: other.id, link: other.link })
            }
        }
    }

    /// Probes the older process, and waits until it replies, its link closes, or [`ALIVE_AFTER`] has passed.
    async fn is_alive(&self, older: &PeerLink) -> bool {
        let deadline = self.env.mono().after(ALIVE_AFTER);
        self.invoke(older.peer, &PeerRequest::Status, deadline).on(older).await.is_ok()
            || self.env.until(deadline, older.link.closed()).await.is_none()
    }

    fn end_probe(&self, newer: &PeerLink) {
        let mut state = self.slots[newer.peer].state.write();
        if let Some(own) = state.links.iter_mut().find(|open| open.id == newer.id)
            && own.trial == Trial::Probing
        {
            own.trial = Trial::Open;
        }
    }

    /// Probes an older process on the same host, and admits the newer one only if there is no reply.
    async fn settle(&self, older: &PeerLink, newer: &PeerLink) -> Admission {
        let deadline = self.env.mono().after(REPLY_TIMEOUT);
        let lives = self.invoke(older.peer, &PeerRequest::Status, deadline).on(older).await.is_ok();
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

    /// Records a peer's storage sequence number. Reports are ignored until the process has been
    /// [verified](Peers::reset_sequence), because they would be attributed to its predecessor.
    pub fn note_sequence(&self, from: &PeerLink, sequence: u64) {
        let slot = &self.slots[from.peer];
        if from.id.0 <= slot.judged.load(Ordering::Acquire) {
            slot.sequence.fetch_max(sequence, Ordering::Relaxed);
        }
    }

    /// Records that the peer's data directory was verified on this link, and resets its storage sequence number to the verified
    /// one.
    pub fn reset_sequence(&self, from: &PeerLink, sequence: u64) {
        let slot = &self.slots[from.peer];
        slot.sequence.store(sequence, Ordering::Relaxed);
        // Release ordering keeps the reset from overwriting a report that `note_sequence` accepts afterwards.
        slot.judged.fetch_max(from.id.0, Ordering::Release);
    }

    /// Whether the peer's data directory has been verified on a newer link than `link`.
    pub fn has_judged_later(&self, link: &PeerLink) -> bool {
        link.id.0 < self.slots[link.peer].judged.load(Ordering::Acquire)
    }

    /// The highest storage sequence number that the current process of `peer` has reported.
    pub fn sequence_of(&self, peer: NodeIndex) -> u64 {
        self.slots[peer].sequence.load(Ordering::Relaxed)
    }
}

fn are_on_different_hosts(older: &PeerLink, newer: &PeerLink) -> bool {
    let host = |peer: &PeerLink| {
        peer.link.remote().parse().ok().map(|address: SocketAddr| address.ip().to_canonical())
    };
    host(older) != host(newer) && !seeded_bug(Mutant::SlowOriginalReplaced)
}
