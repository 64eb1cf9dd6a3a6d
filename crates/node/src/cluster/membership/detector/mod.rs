//! The failure detector: SWIM in two pools, and several observers before a node is marked down.
//!
//! A pure state machine: the driver (`watch.rs`) supplies packets, silence reports and the time, and executes the effects.
//!
//! 1. The nodes of a datacenter monitor each other in a LAN pool, and all nodes do so in the WAN pool (`swim.rs`). The LAN pool
//!    decides the state of local nodes, and the WAN pool that of remote ones.
//! 2. A node that answers neither a direct nor an indirect probe becomes suspect, and has a few seconds to refute that.
//! 3. It is then marked down, but only if several observers report it as silent (`silence.rs`). Until they do, the decision is
//!    deferred and the suspect is notified. A node that no peer hears is marked down without a probe (`mark_down.rs`).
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

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::units::format_span;
use atoll_protocol::wire::{Datagram, Pool};
use bytes::Bytes;
use foca::{OwnedNotification, State, Timer};

use super::member::Member;
use super::silence::SilenceReports;
use super::suspicion::Suspicions;
use super::swim::{Runtime, Swim};
use crate::cluster::net::{HeardBy, LastContact, PeerHealth};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Thresholds;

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

/// This node's index and the cluster's members, as the failure detector needs them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OwnPlace {
    pub(super) own: NodeIndex,
    /// The datacenter of every member.
    pub(super) dcs: VecMap<NodeIndex, DcIndex>,
}

/// The failure detector of one node.
pub(super) struct Detector {
    own: NodeIndex,
    thresholds: Thresholds,
    pools: VecMap<Pool, Swim>,
    /// The pending timers, keyed by due time and then by creation order.
    timers: BTreeMap<(MonoTime, u64), Timeout>,
    timers_set: u64,
    silence: SilenceReports,
    /// All other members.
    subjects: VecMap<NodeIndex, Subject>,
    /// Suspects that are marked down once there are enough observers.
    held: VecMap<(Pool, NodeIndex), Timer<Member>>,
    published: Arc<Suspicions>,
    published_at: MonoTime,
    /// When the pending changes will be published; `None` if there are none.
    publish_at: Option<MonoTime>,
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
    /// The SWIM pool that decides the peer's state: the LAN pool in this datacenter, otherwise the WAN pool.
    judge: Pool,
    /// When the peer became a member. Its silence counts from then.
    added: MonoTime,
    /// How many peers hear this peer. Current only while it is silent or suspect.
    heard_by: HeardBy,
    /// When the peer first sent on its current link; `None` without a link.
    greeted: Option<MonoTime>,
    /// When the SWIM pool that monitors the peer last marked it down.
    marked_down: MonoTime,
    /// The health last published for request routing.
    health: PeerHealth,
}

impl Detector {
    /// Creates a detector and schedules its first timers.
    pub(super) fn new(
        place: &OwnPlace,
        thresholds: Thresholds,
        (now, wall): (MonoTime, WallTime),
        random: impl FnMut() -> u64,
    ) -> Self {
        let mut detector = Self {
            own: place.own,
            thresholds,
            pools: VecMap::new(),
            timers: BTreeMap::new(),
            timers_set: 0,
            silence: SilenceReports::new(place.own, now),
            subjects: VecMap::new(),
            held: VecMap::new(),
            published: Arc::default(),
            published_at: now,
            publish_at: None,
        };
        detector.set(now, Timeout::CheckPeers);
        detector.follow(place, (now, wall), random);
        detector
    }

    /// When the next timer is due.
    pub(super) fn wake_at(&self) -> MonoTime {
        let timer = self.timers.keys().next().map(|(at, _)| *at);
        timer.into_iter().chain(self.publish_at).min().unwrap_or_default()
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
            format_span(GRACE_PERIOD)
        );
        self.silence.restart(now.after(GRACE_PERIOD));
        self.publish_at = Some(now);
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
            Input::Silence { from, .. } if !self.subjects.contains_key(&from) => {}
            Input::Silence { from, silent } => {
                if self.silence.report(from, &silent) {
                    self.note_change(now);
                }
            }
        }
        self.publish(now, effects);
    }

    /// Handles the timers that are due. `last_contact` gives each node's last contact, and `heard_by` the other nodes that reach
    /// it.
    pub(super) fn wake(
        &mut self,
        now: MonoTime,
        last_contact: impl Fn(NodeIndex) -> LastContact,
        heard_by: impl Fn(NodeIndex) -> HeardBy,
        effects: &mut Vec<Effect>,
    ) {
        while let Some(due) = self.timers.first_entry().filter(|due| due.key().0 <= now) {
            match due.remove() {
                Timeout::CheckPeers => self.check_peers(now, &last_contact, &heard_by, effects),
                Timeout::Gossip(pool) => {
                    self.with_pool(now, pool, effects, |swim, out| swim.gossip(out))
                }
                Timeout::Swim(pool, timer) => self.on_timer(now, pool, timer, effects),
            }
        }
        self.publish(now, effects);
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
        let Some(subject) = self.subjects.get_mut(&node) else { return };
        subject.greeted = Some(now);
        // Mark the node up again. `Peers` has already done so, but the detector may have marked it down before this input
        // arrived.
        subject.health = PeerHealth::Up;
        effects.push(Effect::SetHealth { node, health: PeerHealth::Up });
        self.silence.hear(node);
        self.note_change(now);
        for pool in [Pool::Lan, Pool::Wan] {
            self.announce(now, pool, &[node], effects);
        }
    }

    fn announce(&mut self, now: MonoTime, pool: Pool, to: &[NodeIndex], effects: &mut Vec<Effect>) {
        self.with_pool(now, pool, effects, |swim, out| {
            for &node in to {
                if swim.has(node) {
                    swim.announce(node, out);
                }
            }
        });
    }

    /// Updates each peer's link and silence state, and asks connected peers to join the pools that they are missing from.
    fn check_peers(
        &mut self,
        now: MonoTime,
        last_contact: impl Fn(NodeIndex) -> LastContact,
        heard_by: impl Fn(NodeIndex) -> HeardBy,
        effects: &mut Vec<Effect>,
    ) {
        self.set(now.after(CHECK_INTERVAL), Timeout::CheckPeers);
        let mut linked = Vec::new();
        for (&node, subject) in self.subjects.iter_mut() {
            let contact = last_contact(node);
            self.silence.listen(node, contact.heard.max(subject.added), now);
            let mut states = self.pools.values().filter_map(|swim| swim.member_state(node));
            if self.silence.silent_for(node).is_some()
                || states.any(|known| known.state == State::Suspect)
            {
                subject.heard_by = heard_by(node);
            }
            if contact.is_linked {
                linked.push(node);
            } else {
                subject.greeted = None;
            }
        }
        for pool in [Pool::Lan, Pool::Wan] {
            let absent = linked.iter().filter(|node| self.absent_from(**node).contains(&pool));
            let absent: Vec<_> = absent.copied().collect();
            self.announce(now, pool, &absent, effects);
            self.mark_unheard_down(now, pool, effects);
            // Remind the suspects, or a suspicion could last forever: gossip stops after a few packets, and its source may have
            // died.
            self.with_pool(now, pool, effects, |swim, out| {
                swim.notify_suspects(|node| linked.binary_search(&node).is_ok(), out);
            });
        }
        self.publish_at = Some(now);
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
        self.note_change(now);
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
        if swim.update_states() {
            self.note_change(now);
        }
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
            self.send(pool, to.node, &packet, effects);
        }
        while let Some((span, timer)) = out.to_schedule() {
            self.set(now.after(span), Timeout::Swim(pool, timer));
        }
        self.schedule_gossip(now, pool);
        if has_returned {
            let others: Vec<_> = self.subjects.keys().copied().collect();
            self.announce(now, pool, &others, effects);
        }
    }

    fn send(&self, pool: Pool, to: NodeIndex, packet: &[u8], effects: &mut Vec<Effect>) {
        if to == self.own {
            return;
        }
        if let Some(datagram) = self.pools.get(&pool).and_then(|swim| swim.datagram(to, packet)) {
            effects.push(Effect::Send { to, datagram: datagram.encode() });
        }
    }

    fn on_down(&mut self, now: MonoTime, pool: Pool, node: NodeIndex) {
        let Some(subject) = self.subjects.get_mut(&node) else { return };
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
}
