//! The failure detector: SWIM in two pools, and several observers before a node is marked down.
//!
//! A pure state machine: the driver (`watch.rs`) supplies packets, silence reports and the time, and executes the effects.
//!
//! 1. The nodes of a datacenter monitor each other in a LAN pool, and all nodes do so in the WAN pool (`swim.rs`). The LAN pool
//!    decides the state of local nodes, and the WAN pool that of remote ones.
//! 2. A node that answers neither a direct nor an indirect probe becomes suspect, and has a few seconds to refute that.
//! 3. It is then marked down, but only if several observers report it as silent (`silence.rs`). Until they do, the decision is
//!    deferred and the suspect is notified.
//! 4. A down node that sends on a new link immediately counts as up here. It is asked to join, learns that it was marked down,
//!    and rejoins with its next generation.
//! 5. *Pause guard*: if the detector wakes more than a second late, this process was paused, and missing messages say nothing
//!    about the peers. All timers are postponed, and no node is marked down during a grace period.
//!
//! Invariants
//! - Detection adds no node to the topology and removes none: it moves no data.
//! - A node that hears no other node marks none down, in clusters of three nodes and more.
//!
//! Source: Das et al., "SWIM", 2002; Dadgar et al., "Lifeguard", 2017, for local health awareness.

mod follow;
mod mark_down;
mod publish;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::{Datagram, Pool};
use bytes::Bytes;
use foca::{OwnedNotification, Timer};

use super::member::Member;
use super::silence::SilenceReports;
use super::suspicion::Suspicions;
use super::swim::{Runtime, Swim};
use crate::cluster::net::{LastContact, PeerHealth};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::per_node::PerNode;

/// The interval between checks for disconnected and silent peers.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A wake-up later than this means that the process was paused.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// How long detection is suspended after a pause. Links that broke meanwhile reconnect within a second or two.
const GRACE_PERIOD: Duration = Duration::from_secs(3);

/// An event for the detector.
#[derive(Clone, Debug)]
pub enum Input {
    /// A datagram. The link's certificate identifies its sender.
    Datagram {
        /// The sender.
        from: NodeIndex,
        /// Its bytes.
        bytes: Bytes,
    },
    /// The peer has sent its first message on a new link.
    Greeted(NodeIndex),
    /// A peer's silence report.
    Silence {
        /// The reporter.
        from: NodeIndex,
        /// All nodes that the reporter has not heard from recently.
        silent: Vec<NodeIndex>,
    },
}

/// An action for the driver to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Send a datagram; it may be lost.
    Send { to: NodeIndex, datagram: Bytes },
    /// Set the peer health that request routing uses.
    SetHealth { node: NodeIndex, health: PeerHealth },
    /// Publish a new snapshot of the suspicions.
    Publish(Arc<Suspicions>),
}

/// A node's place in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OwnPlace {
    pub(super) own: NodeIndex,
    /// The datacenter of every node; `None` if it was removed.
    pub(super) dcs: Vec<Option<DcIndex>>,
}

/// The failure detector of one node.
pub(super) struct Detector {
    own: NodeIndex,
    /// Whether each node belongs to the cluster.
    members: Arc<[bool]>,
    pools: BTreeMap<Pool, Swim>,
    /// Keyed by due time, then by creation order.
    timers: BTreeMap<(MonoTime, u64), Timeout>,
    timers_set: u64,
    silence: SilenceReports,
    subjects: PerNode<Subject>,
    /// Suspects that are marked down once there are enough observers.
    held: BTreeMap<(Pool, NodeIndex), Timer<Member>>,
    published: Arc<Suspicions>,
}

/// The kind of a timer.
#[derive(Clone, Debug)]
enum Timeout {
    CheckPeers,
    Gossip(Pool),
    Swim(Pool, Timer<Member>),
}

/// The detector's state for one peer.
#[derive(Clone, Debug)]
struct Subject {
    /// The pool that decides the peer's state.
    judge: Pool,
    /// When the peer first sent on its current link; `None` without a link.
    greeted: Option<MonoTime>,
    /// When its pool last marked it down.
    marked_down: MonoTime,
    /// The health last published for request routing.
    health: PeerHealth,
}

impl Detector {
    /// Creates a detector and schedules its first timers.
    pub(super) fn new(
        place: &OwnPlace,
        (now, wall): (MonoTime, WallTime),
        mut random: impl FnMut() -> u64,
    ) -> Self {
        let own = place.own;
        let own_dc = place.dcs.get(usize::from(own.0)).copied().flatten();
        let members: Arc<[bool]> = place.dcs.iter().map(Option::is_some).collect();
        let is_near = |dc: &Option<DcIndex>| dc.is_some() && *dc == own_dc;
        let is_near: Arc<[bool]> = place.dcs.iter().map(is_near).collect();
        let [near, all] = [&is_near, &members].map(|of| of.iter().filter(|is_in| **is_in).count());
        let mut pools = BTreeMap::new();
        let member = Member::starting(own, wall);
        if near > 1 {
            pools.insert(Pool::Lan, Swim::new(Pool::Lan, member, is_near.clone(), random()));
        }
        if near < all {
            pools.insert(Pool::Wan, Swim::new(Pool::Wan, member, members.clone(), random()));
        }
        let is_own_dc = move |node: NodeIndex| is_near.get(usize::from(node.0)) == Some(&true);
        let subject = move |node| Subject {
            judge: if is_own_dc(node) { Pool::Lan } else { Pool::Wan },
            greeted: None,
            marked_down: MonoTime::ZERO,
            health: PeerHealth::Up,
        };
        let count = members.len();
        let mut detector = Self {
            own,
            members,
            pools,
            timers: BTreeMap::new(),
            timers_set: 0,
            silence: SilenceReports::new(own, count, now),
            subjects: PerNode::new(count, subject),
            held: BTreeMap::new(),
            published: Arc::default(),
        };
        detector.begin(now);
        detector
    }

    /// When the next timer is due.
    pub(super) fn wake_at(&self) -> MonoTime {
        self.timers.first_key_value().map_or(MonoTime::ZERO, |((at, _), _)| *at)
    }

    /// Detects a pause of this process. The driver must call this first after every wake-up.
    pub(super) fn guard(&mut self, now: MonoTime) {
        let late = now.since(self.wake_at());
        if late <= PAUSE_MIN || seeded_bug(Mutant::PauseUnguarded) {
            return;
        }
        tracing::warn!(
            late_ms = late.as_millis(),
            "this process stood still: no node is judged for {}",
            humantime::format_duration(GRACE_PERIOD)
        );
        self.silence.restart(now.after(GRACE_PERIOD));
        let timers = std::mem::take(&mut self.timers);
        for ((at, number), timeout) in timers {
            let shifted = match timeout {
                Timeout::CheckPeers | Timeout::Gossip(_) => now,
                Timeout::Swim(..) => at.after(late).after(GRACE_PERIOD),
            };
            self.timers.insert((shifted, number), timeout);
        }
    }

    /// Processes one input.
    pub(super) fn handle(&mut self, now: MonoTime, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::Datagram { from, bytes } => self.on_datagram(now, from, bytes, effects),
            Input::Greeted(node) => self.on_greeted(now, node, effects),
            // Ignore reports from a removed node, which no longer hears any peer.
            Input::Silence { from, .. } if !self.has(from) => {}
            Input::Silence { from, silent } => {
                self.silence.report(from, &silent);
                self.try_held(now, effects);
            }
        }
        self.publish(now, effects);
    }

    /// Handles the timers that are due; `last_contact` tells when each node was heard last.
    pub(super) fn wake(
        &mut self,
        now: MonoTime,
        last_contact: impl Fn(NodeIndex) -> LastContact,
        effects: &mut Vec<Effect>,
    ) {
        while let Some(due) = self.timers.first_entry().filter(|due| due.key().0 <= now) {
            match due.remove() {
                Timeout::CheckPeers => self.check_peers(now, &last_contact, effects),
                Timeout::Gossip(pool) => {
                    self.with_pool(now, pool, effects, |swim, out| swim.gossip(out))
                }
                Timeout::Swim(pool, timer) => self.on_timer(now, pool, timer, effects),
            }
        }
        self.publish(now, effects);
    }

    fn begin(&mut self, now: MonoTime) {
        self.set(now, Timeout::CheckPeers);
        let pools: Vec<Pool> = self.pools.keys().copied().collect();
        for pool in pools {
            // No peer is connected yet, so outgoing packets are discarded.
            self.with_pool(now, pool, &mut Vec::new(), |swim, out| swim.begin(out));
        }
    }

    fn on_datagram(
        &mut self,
        now: MonoTime,
        from: NodeIndex,
        bytes: Bytes,
        effects: &mut Vec<Effect>,
    ) {
        match Datagram::decode(bytes) {
            Ok(Datagram { pool, known, packet }) => {
                self.with_pool(now, pool, effects, |swim, out| {
                    swim.handle_packet((from, known), &packet, out);
                });
            }
            Err(error) => tracing::debug!(%from, %error, "datagram dropped"),
        }
    }

    fn on_greeted(&mut self, now: MonoTime, node: NodeIndex, effects: &mut Vec<Effect>) {
        let subject = &mut self.subjects[node];
        subject.greeted = Some(now);
        // `Peers` has already set the node up, but the detector may have marked it down again before this input arrived.
        subject.health = PeerHealth::Up;
        effects.push(Effect::SetHealth { node, health: PeerHealth::Up });
        self.silence.hear(node);
        for pool in [Pool::Lan, Pool::Wan] {
            self.announce(now, pool, node, effects);
        }
    }

    fn announce(&mut self, now: MonoTime, pool: Pool, node: NodeIndex, effects: &mut Vec<Effect>) {
        self.with_pool(now, pool, effects, |swim, out| {
            if swim.has(node) {
                swim.announce(node, out);
            }
        });
    }

    /// Updates each peer's link and silence state, and asks connected peers to join the pools that they are missing from.
    fn check_peers(
        &mut self,
        now: MonoTime,
        last_contact: impl Fn(NodeIndex) -> LastContact,
        effects: &mut Vec<Effect>,
    ) {
        self.set(now.after(CHECK_INTERVAL), Timeout::CheckPeers);
        for node in self.others() {
            let last_contact = last_contact(node);
            self.silence.listen(node, last_contact, now);
            if !last_contact.is_linked {
                self.subjects[node].greeted = None;
                continue;
            }
            for pool in self.absent_from(node) {
                self.announce(now, pool, node, effects);
            }
        }
        self.try_held(now, effects);
        self.notify_suspects(now, effects);
    }

    fn on_timer(
        &mut self,
        now: MonoTime,
        pool: Pool,
        timer: Timer<Member>,
        effects: &mut Vec<Effect>,
    ) {
        let Timer::ChangeSuspectToDown { member_id, .. } = &timer else {
            return self.with_pool(now, pool, effects, |swim, out| swim.fire(timer, out));
        };
        self.held.insert((pool, member_id.node), timer);
        self.try_held(now, effects);
    }

    /// Runs an operation on a pool, then handles the resulting notifications, packets and timers.
    fn with_pool(
        &mut self,
        now: MonoTime,
        pool: Pool,
        effects: &mut Vec<Effect>,
        operation: impl FnOnce(&mut Swim, &mut Runtime),
    ) {
        let Some(swim) = self.pools.get_mut(&pool) else { return };
        let mut out = Runtime::new();
        operation(swim, &mut out);
        swim.update_states();
        let mut has_returned = false;
        while let Some(notification) = out.to_notify() {
            match notification {
                OwnedNotification::MemberDown(member) => self.on_down(now, pool, member.node),
                OwnedNotification::Rejoin(_) => has_returned = true,
                OwnedNotification::MemberUp(_)
                | OwnedNotification::Rename(..)
                | OwnedNotification::Active
                | OwnedNotification::Idle
                | OwnedNotification::Defunct => {}
            }
        }
        while let Some((to, packet)) = out.to_send() {
            self.send(pool, to.node, packet, effects);
        }
        while let Some((span, timer)) = out.to_schedule() {
            self.set(now.after(span), Timeout::Swim(pool, timer));
        }
        self.schedule_gossip(now, pool);
        if has_returned {
            for node in self.others() {
                self.announce(now, pool, node, effects);
            }
        }
    }

    fn send(&self, pool: Pool, to: NodeIndex, packet: Bytes, effects: &mut Vec<Effect>) {
        if to == self.own {
            return;
        }
        if let Some(swim) = self.pools.get(&pool) {
            effects.push(Effect::Send { to, datagram: swim.datagram(to, packet).encode() });
        }
    }

    fn on_down(&mut self, now: MonoTime, pool: Pool, node: NodeIndex) {
        let subject = &mut self.subjects[node];
        if subject.judge == pool {
            subject.marked_down = now;
        }
    }

    fn schedule_gossip(&mut self, now: MonoTime, pool: Pool) {
        let Some(swim) = self.pools.get(&pool) else { return };
        let is_set = self
            .timers
            .values()
            .any(|timeout| matches!(timeout, Timeout::Gossip(of) if *of == pool));
        if swim.has_news() && !is_set {
            let at = now.after(swim.timing().gossip);
            self.set(at, Timeout::Gossip(pool));
        }
    }

    fn set(&mut self, at: MonoTime, timeout: Timeout) {
        self.timers_set += 1;
        self.timers.insert((at, self.timers_set), timeout);
    }

    fn has(&self, node: NodeIndex) -> bool {
        self.members.get(usize::from(node.0)) == Some(&true)
    }

    fn others(&self) -> impl Iterator<Item = NodeIndex> + use<> {
        let (own, members) = (self.own, self.members.clone());
        let all = (0..=u16::MAX).map(NodeIndex).take(members.len());
        all.filter(move |node| *node != own && members.get(usize::from(node.0)) == Some(&true))
    }
}
