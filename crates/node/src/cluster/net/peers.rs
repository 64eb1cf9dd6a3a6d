//! Tracks the links to each peer, and sends on them.
//!
//! One slot per node. A slot usually has one link; it has two for a while when both ends dialled at
//! once, and the newest is used for sending.
//!
//! 1. `links.rs` adopts links as they are made and drops them as they break.
//! 2. [`Peers::notify`] queues a notice, `Peers::invoke` a request whose reply it waits for (`requests.rs`).
//! 3. A peer that shows a new boot id was restarted, or another process claims to be the same node (`duplicate_node.rs`). Until that is
//!    clear its new link is *on trial*: it is read, and nothing is sent on it but answers.
//!
//! Invariants
//! - A peer is alive exactly while it has an open link and is not down; losing the last one is reported once.
//! - A peer that sends on a new link is up, regardless of its previous health.
//! - No lock is held across an await.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::{PeerProgress, Traffic};
use atoll_protocol::wire::{Envelope, Extended, PeerNotice};
use atoll_quic::PathStatistics;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::forwarding::Forwarding;
use super::health::{AtomicPeerHealth, Greeting, PeerHealth};
use super::latency::ReadLatency;
use super::rpc::{Calls, LinkId};
use super::wan::Wan;
use super::{Link, LinkClose, SendFailure};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::runtime::per_node::PerNode;

/// How long a replaced link takes to drain: frames need a round trip, and most requests at most a second.
const SETTLED_AFTER: Duration = Duration::from_secs(5);

/// All peers of one node.
pub struct Peers {
    pub(super) env: Env,
    /// The topology epoch, for outgoing frames.
    pub(super) epoch: Arc<AtomicU64>,
    /// The highest epoch received from a peer.
    pub(super) latest_epoch: AtomicU64,
    /// The number of peer links that were accepted or dialled.
    links_opened: AtomicU64,
    pub(super) calls: Calls,
    pub(crate) wan: Wan,
    pub(super) slots: PerNode<Slot>,
    /// Returns this node's storage sequence number, which every notice carries.
    sequence: Box<dyn Fn() -> u64 + Send + Sync>,
}

pub(super) struct Slot {
    pub(super) state: RwLock<SlotState>,
    /// Notified whenever a link is added or dropped.
    changed: Notify,
    /// When the last frame or datagram came, in nanoseconds of `MonoTime`.
    pub(super) heard_nanos: AtomicU64,
    reads: ReadLatency,
    pub(super) probes: Mutex<Probes>,
    pub(super) forwarding: Forwarding,
    /// The failure detector's verdict.
    pub(super) health: AtomicPeerHealth,
    /// The storage sequence number that the peer has reported.
    pub(super) sequence: AtomicU64,
    /// The ID of the newest link on which the peer's data directory was verified.
    pub(super) judged: AtomicU64,
    /// The connections from the peer that are in their handshake.
    pub(super) calling: AtomicUsize,
}

/// The probes that test whether a peer has stalled (`progress.rs`).
#[derive(Default)]
pub(super) struct Probes {
    pub(super) last_sent: MonoTime,
    pub(super) progress: PeerProgress,
}

pub(super) struct SlotState {
    /// Open links, the newest last.
    pub(super) links: Vec<OpenLink>,
    since: MonoTime,
    was_connected: WasConnected,
    /// Whether any connection attempt has succeeded or failed yet.
    was_tried: bool,
    trouble: String,
}

#[derive(Clone)]
pub(super) struct OpenLink {
    pub(super) id: LinkId,
    pub(super) link: Arc<dyn Link>,
    pub(super) boot: Option<u64>,
    pub(super) trial: Trial,
    pub(super) adopted: MonoTime,
    /// When a frame last arrived on this link while its certificate was outdated (`renewal`).
    pub(super) used: Option<MonoTime>,
}

/// Whether a link may be used for sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trial {
    /// The link is usable.
    Over,
    /// The link is not used for sending yet, because the peer has another open link that may belong to a different process.
    Open,
    /// The link is not used for sending yet, while a probe checks whether the peer's older process is still alive.
    Probing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WasConnected {
    Never,
    Once,
}

/// A peer's connection, for `atoll status`.
#[derive(Clone, Debug)]
pub struct PeerState {
    /// Whether the peer can receive requests.
    pub liveness: Liveness,
    /// Smoothed round-trip time while connected.
    pub rtt: Option<Duration>,
    /// Traffic and packet statistics of its links, while connected.
    pub path: Option<PathStatistics>,
    /// Time since the last contact.
    pub silent_for: Duration,
    /// Time since it last connected or disconnected.
    pub since: Duration,
    /// Whether it ever was connected.
    pub ever_connected: bool,
    /// The last connection error.
    pub trouble: String,
}

/// The effect of dropping one of a peer's links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterDrop {
    /// Nothing was in flight on the link: it was never used for sending, or was replaced long enough ago.
    Unused,
    /// Another link is open.
    StillConnected,
    /// The peer has no link left.
    Disconnected,
}

impl Peers {
    /// Creates slots for `count` nodes, none connected. `epoch` tracks the topology epoch, and `sequence` returns this node's
    /// storage sequence number.
    pub fn new(
        env: Env,
        epoch: Arc<AtomicU64>,
        count: usize,
        sequence: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        let clock = env.clone();
        let slot = move |_| Slot {
            state: RwLock::new(SlotState {
                links: Vec::new(),
                since: clock.mono(),
                was_connected: WasConnected::Never,
                was_tried: false,
                trouble: "not connected yet".to_owned(),
            }),
            changed: Notify::new(),
            heard_nanos: AtomicU64::new(0),
            reads: ReadLatency::new(),
            probes: Mutex::default(),
            forwarding: Forwarding::default(),
            health: AtomicPeerHealth::default(),
            sequence: AtomicU64::new(0),
            judged: AtomicU64::new(0),
            calling: AtomicUsize::new(0),
        };
        let slots = PerNode::new(count, slot);
        let (latest_epoch, calls) = (AtomicU64::default(), Calls::new(env.sizing()));
        Self {
            wan: Wan::new(env.clone()),
            env,
            epoch,
            latest_epoch,
            links_opened: AtomicU64::new(0),
            calls,
            slots,
            sequence: Box::new(sequence),
        }
    }

    /// Smoothed round-trip time to `peer`, if it is connected.
    pub fn rtt(&self, peer: NodeIndex) -> Option<Duration> {
        self.with_newest(peer, |open| open.link.rtt())
    }

    /// The link that is used for sending to `peer`, if it is connected.
    pub fn newest_link(&self, peer: NodeIndex) -> Option<LinkId> {
        self.with_newest(peer, |open| open.id)
    }

    /// The boot ID of `peer`, once it has identified itself. It changes at every restart.
    pub fn boot(&self, peer: NodeIndex) -> Option<u64> {
        self.with_newest(peer, |open| open.boot)?
    }

    /// The state of `peer`'s connection.
    pub fn state(&self, peer: NodeIndex) -> PeerState {
        let (liveness, newest) = (self.liveness(peer), self.newest(peer));
        let state = self.slots[peer].state.read();
        // Sum over all links, because the two ends may send on different ones.
        let paths = state.links.iter().filter(|open| !open.link.is_closed());
        PeerState {
            liveness,
            rtt: newest.as_ref().map(|open| open.link.rtt()),
            path: paths.map(|open| open.link.path()).reduce(|all, path| all + path),
            silent_for: self.env.mono().since(self.last_heard(peer)),
            since: self.env.mono().since(state.since),
            ever_connected: state.was_connected == WasConnected::Once,
            trouble: state.trouble.clone(),
        }
    }

    /// Queues a notice.
    ///
    /// # Errors
    /// [`SendFailure`]; nothing was sent.
    pub fn notify(
        &self,
        to: NodeIndex,
        notice: &PeerNotice,
        payload: Bytes,
    ) -> Result<(), SendFailure> {
        self.notify_planned((to, self.epoch()), notice, payload)
    }

    /// Queues a notice that belongs to a request planned in epoch `planned`.
    ///
    /// # Errors
    /// As [`notify`](Peers::notify).
    pub fn notify_planned(
        &self,
        (to, planned): (NodeIndex, Epoch),
        notice: &PeerNotice,
        payload: Bytes,
    ) -> Result<(), SendFailure> {
        self.notify_extended(to, planned, notice.into(), payload, Traffic::CONTROL)
    }

    /// [`notify_planned`](Peers::notify_planned) with extensions and a priority.
    pub(crate) fn notify_extended(
        &self,
        to: NodeIndex,
        planned: Epoch,
        notice: Extended<&PeerNotice>,
        payload: Bytes,
        traffic: Traffic,
    ) -> Result<(), SendFailure> {
        let open = self.newest(to).ok_or(SendFailure::Closed)?;
        let envelope = Envelope { epoch: self.epoch_of(planned), ..self.envelope_of_notice() };
        let frame = notice.to_frame(payload, envelope);
        self.wan.send(to, open.id, &*open.link, frame.map_err(|_| SendFailure::TooLarge)?, traffic)
    }

    /// The envelope for a notice. Notices get no reply, so the request ID field carries the sender's storage sequence number
    /// instead. Peers thereby learn the sequence number behind every acknowledged or minted write.
    pub fn envelope_of_notice(&self) -> Envelope {
        Envelope { request: (self.sequence)(), epoch: self.epoch(), budget: None }
    }

    /// Sends a datagram on the newest link; lost if there is none.
    pub fn send_datagram(&self, to: NodeIndex, datagram: Bytes) {
        if let Some(open) = self.newest(to) {
            if let Some(path) = self.wan.path_to(to) {
                path.on_datagram_sent(open.id, datagram.len());
            }
            // Ignore a send failure, because datagrams are unreliable anyway.
            let _ = open.link.send_datagram(datagram);
        }
    }

    /// Registers a new link to `peer`.
    pub fn adopt(&self, peer: NodeIndex, link: Arc<dyn Link>) -> LinkId {
        self.adopt_numbered(peer, link, self.next_link_number())
    }

    /// Numbers a link before its handshake. Handshakes finish in any order, but a dead process's link must have a lower number
    /// than its successor's.
    pub(super) fn next_link_number(&self) -> u64 {
        self.links_opened.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn adopt_numbered(
        &self,
        peer: NodeIndex,
        link: Arc<dyn Link>,
        number: u64,
    ) -> LinkId {
        let slot = &self.slots[peer];
        let mut state = slot.state.write();
        let id = LinkId((number << 16) | u64::from(peer.0));
        if state.links.is_empty() {
            state.since = self.env.mono();
            state.was_connected = WasConnected::Once;
        }
        state.was_tried = true;
        let is_known = state.links.iter().any(|open| open.boot.is_some() && !open.link.is_closed());
        let trial = if is_known { Trial::Open } else { Trial::Over };
        let adopted = self.env.mono();
        let position = state.links.partition_point(|open| open.id < id);
        let open = OpenLink { id, link, boot: None, trial, adopted, used: None };
        state.links.insert(position, open);
        drop(state);
        slot.changed.notify_waiters();
        id
    }

    /// Records the boot ID of `peer` on `link`. The first call for a link marks the peer up.
    pub fn learn_boot(&self, peer: NodeIndex, link: LinkId, boot: u64) -> Greeting {
        let slot = &self.slots[peer];
        let mut state = slot.state.write();
        let mut greeting = Greeting::Another;
        if let Some(open) = state.links.iter_mut().find(|open| open.id == link)
            && open.boot.replace(boot).is_none()
        {
            slot.health.store(PeerHealth::Up);
            slot.forwarding.on_reconnected();
            greeting = Greeting::First;
        }
        greeting
    }

    /// Forgets a broken link and fails the calls on it.
    pub fn drop_link(&self, peer: NodeIndex, id: LinkId, why: &str) -> AfterDrop {
        let slot = &self.slots[peer];
        let mut state = slot.state.write();
        // Nothing is sent on a link before its other end has identified itself and passed the duplicate node check.
        let is_unused = state.links.iter().any(|open| open.id == id && open.trial != Trial::Over);
        state.links.retain(|open| open.id != id);
        // If all remaining links were waiting for the duplicate node check, the newest has no rival left and becomes usable.
        if state.links.iter().all(|open| open.trial != Trial::Over)
            && let Some(open) = state.links.last_mut()
        {
            open.trial = Trial::Over;
        }
        why.clone_into(&mut state.trouble);
        let after = if state.links.is_empty() {
            state.since = self.env.mono();
            self.wan.announcements.forget(peer);
            AfterDrop::Disconnected
        } else if (is_unused && !seeded_bug(Mutant::UnusedLinkFailsPuts))
            || state.has_replaced(id, self.env.mono())
        {
            AfterDrop::Unused
        } else {
            AfterDrop::StillConnected
        };
        drop(state);
        // Fail the calls after removing the link, so that retries use another one.
        self.calls.fail_link(id);
        slot.changed.notify_waiters();
        after
    }

    /// Records why connecting to `peer` failed. Returns true if the reason has changed.
    pub fn note_trouble(&self, peer: NodeIndex, detail: &str) -> bool {
        let mut state = self.slots[peer].state.write();
        state.was_tried = true;
        let has_changed = state.trouble != detail;
        detail.clone_into(&mut state.trouble);
        has_changed
    }

    /// Whether any attempt to connect to `peer` has succeeded or failed yet.
    pub fn was_tried(&self, peer: NodeIndex) -> bool {
        self.slots[peer].state.read().was_tried
    }

    /// Resolves when a link of `peer` is adopted or dropped after this call.
    pub async fn changed(&self, peer: NodeIndex) {
        self.slots[peer].changed.notified().await;
    }

    /// Resolves once `peer` is connected.
    pub(crate) async fn connected(&self, peer: NodeIndex) {
        loop {
            // Register before checking, so that no change is missed.
            let changed = self.slots[peer].changed.notified();
            if self.newest_link(peer).is_some() {
                return;
            }
            changed.await;
        }
    }

    /// Whether a connection from `peer` is in its handshake.
    pub(crate) fn is_calling(&self, peer: NodeIndex) -> bool {
        self.slots[peer].calling.load(Ordering::Acquire) > 0
    }

    /// Closes every link.
    pub fn close_all(&self) {
        for (peer, _) in self.slots.used() {
            self.close(peer, &LinkClose::Shutdown);
        }
    }

    /// Closes the links of one peer.
    pub fn close(&self, peer: NodeIndex, reason: &LinkClose) {
        let links: Vec<_> = self.slots[peer].state.read().links.clone();
        for open in links {
            open.link.close(reason.clone());
        }
    }

    pub(super) fn reads_of(&self, peer: NodeIndex) -> &ReadLatency {
        &self.slots[peer].reads
    }

    /// Records the latency of a read that was sent to `peer` at `began`.
    pub(super) fn note_read(&self, peer: NodeIndex, began: MonoTime) {
        let now = self.env.mono();
        self.reads_of(peer).took(now.since(began), now);
    }

    pub(super) fn newest(&self, peer: NodeIndex) -> Option<OpenLink> {
        self.with_newest(peer, OpenLink::clone)
    }

    /// Applies a function to the newest usable link, under the peer's lock.
    pub(super) fn with_newest<T>(
        &self,
        peer: NodeIndex,
        inspect: impl FnOnce(&OpenLink) -> T,
    ) -> Option<T> {
        let state = self.slots[peer].state.read();
        let is_usable = |open: &&OpenLink| open.trial == Trial::Over && !open.link.is_closed();
        state.links.iter().rev().find(is_usable).map(inspect)
    }
}

impl OpenLink {
    /// Whether the link is usable for sending and at least `span` old.
    pub(super) fn is_used_for(&self, span: Duration, now: MonoTime) -> bool {
        self.trial == Trial::Over && !self.link.is_closed() && now.since(self.adopted) >= span
    }
}

impl SlotState {
    /// Whether a newer link than `id` has been used in its place for [`SETTLED_AFTER`].
    fn has_replaced(&self, id: LinkId, now: MonoTime) -> bool {
        self.links.iter().any(|open| open.id > id && open.is_used_for(SETTLED_AFTER, now))
    }
}

impl Slot {
    pub(super) fn notify_changed(&self) {
        self.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::net::fake_link::FakeLink;
    use crate::runtime::env::RealEnv;

    #[tokio::test]
    async fn links_rank_by_acceptance_even_if_their_handshakes_overtake() {
        let (peers, peer) = (Peers::new(RealEnv::create(), Arc::default(), 2, || 0), NodeIndex(1));
        let first = peers.next_link_number();
        let newer = peers.adopt(peer, FakeLink::create());
        assert!(peers.adopt_numbered(peer, FakeLink::create(), first) < newer);
        assert_eq!(peers.newest_link(peer), Some(newer));
    }

    #[tokio::test]
    async fn a_second_link_that_was_never_used_loses_no_request() {
        let (peers, peer) = (Peers::new(RealEnv::create(), Arc::default(), 2, || 0), NodeIndex(1));
        let used = peers.adopt(peer, FakeLink::create());
        peers.learn_boot(peer, used, 7);
        let unused = peers.adopt(peer, FakeLink::create());
        assert_eq!(peers.drop_link(peer, unused, "closed"), AfterDrop::Unused);
        peers.adopt(peer, FakeLink::create());
        assert_eq!(peers.drop_link(peer, used, "closed"), AfterDrop::StillConnected);
    }
}
