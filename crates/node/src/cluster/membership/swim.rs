//! One SWIM pool (Das et al., 2002): configures and extends the `foca` crate.
//!
//! foca probes the members in turn, falls back to indirect probes, suspects a member if those also fail, and piggybacks updates
//! on every packet. This module adds:
//!
//! 1. The topology decides which nodes are members: detection adds and removes none.
//! 2. A packet is accepted only if its sender matches the link's certificate.
//! 3. If a peer knows this node by a higher generation, the node skips past that generation and rejoins.
//! 4. A suspect can be notified directly, because gossip stops after a few packets and may not reach it.
//!
//! Invariants
//! - No I/O and no clock: foca's output is collected in the caller's [`Runtime`].

use std::collections::BTreeSet;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::{DATAGRAM_HEADER_BYTES, Datagram, Pool};
use atoll_quic::DATAGRAM_BYTES_MAX;
use bytes::{BufMut, BytesMut};
use foca::{
    AccumulatingRuntime, Codec, Config, Foca, Header, Message, NoCustomBroadcast, State, Timer,
};
use rand_pcg::Pcg64;
use rand_pcg::rand_core::SeedableRng;

use super::codec::{SwimCodec, restrict};
use super::member::Member;
use crate::mutants::{Mutant, seeded_bug};

/// Collects foca's outgoing packets, timers and notifications.
pub(super) type Runtime = AccumulatingRuntime<Member>;

/// The number of members that are asked to probe a member that did not answer a direct probe.
const INDIRECT_PROBES: NonZeroUsize = NonZeroUsize::new(3).expect("it is 3");

/// How often an update is transmitted. With a fan-out of three, this is more than two rounds in a small pool.
const TRANSMISSIONS_MAX: NonZeroU8 = NonZeroU8::new(8).expect("it is 8");

/// The maximum number of suspects notified at once. It is low because each replies with several packets, even during an overload.
const NOTIFIED_MAX: usize = 4;

/// The maximum packet size.
const PACKET_BYTES_MAX: NonZeroUsize =
    NonZeroUsize::new(DATAGRAM_BYTES_MAX - DATAGRAM_HEADER_BYTES).expect("a datagram has a header");

/// A pool's intervals and timeouts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// The interval between probes, each to a different member.
    probe_period: Duration,
    /// The timeout of a direct probe, after which indirect probes are sent.
    probe_rtt: Duration,
    /// How long a suspect has to refute the suspicion.
    suspicion: Duration,
    /// The interval between gossip rounds while updates are pending.
    pub(super) gossip: Duration,
    /// A node that no peer has heard for this long is marked down. This is the promised detection time, minus one check interval
    /// and some slack.
    pub(super) unheard: Duration,
}

/// Detection within a datacenter: 0.5 s until some node probes, 0.5 s for the probe, 2 s of suspicion and 0.5 s to spread the
/// result. That is 3.5 s of the promised 5 s. A round trip takes 1 ms; the rest of the 200 ms allows for busy machines.
const LAN: Timing = Timing {
    probe_period: Duration::from_millis(500),
    probe_rtt: Duration::from_millis(200),
    suspicion: Duration::from_secs(2),
    gossip: Duration::from_millis(200),
    unheard: Duration::from_secs(4),
};

/// Detection between datacenters: 1.5 s until some node probes, 1.5 s for the probe, 4 s of suspicion and 1 s to spread the
/// result. That is 8 s of the promised 15 s. The direct probe gets 600 ms, twice a 300 ms round trip. The indirect probe needs
/// two round trips and gets the remaining 900 ms.
const WAN: Timing = Timing {
    probe_period: Duration::from_millis(1_500),
    probe_rtt: Duration::from_millis(600),
    suspicion: Duration::from_secs(4),
    gossip: Duration::from_millis(500),
    unheard: Duration::from_secs(10),
};

/// A pool as one of its members sees it.
pub(super) struct Swim {
    pool: Pool,
    nodes: BTreeSet<NodeIndex>,
    foca: Foca<Member, SwimCodec, Pcg64, NoCustomBroadcast>,
    /// The state of each node by index, because foca's list is unordered.
    states: VecMap<NodeIndex, MemberState>,
    /// A copy of foca's member list from the last update of `states`, used to detect changes.
    listed: Vec<foca::Member<Member>>,
    /// The suspect that was notified last.
    notified: NodeIndex,
}

/// A member's state in a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberState {
    pub(super) member: Member,
    pub(super) incarnation: u16,
    pub(super) state: State,
}

impl Swim {
    /// Creates an empty pool with `own` as the local member.
    pub(super) fn new(pool: Pool, own: Member, seed: u64) -> Self {
        Self {
            pool,
            nodes: BTreeSet::new(),
            foca: Foca::new(own, config(pool), Pcg64::seed_from_u64(seed), SwimCodec),
            states: VecMap::new(),
            listed: Vec::new(),
            notified: own.node,
        }
    }

    /// Replaces the set of members. New ones are alive but never seen, and the others keep their state.
    pub(super) fn set_nodes(&mut self, nodes: BTreeSet<NodeIndex>, out: &mut Runtime) {
        let own = self.foca.identity().node;
        let before = std::mem::replace(&mut self.nodes, nodes);
        let added = self.nodes.difference(&before).filter(|node| **node != own);
        let unmet = added.map(|node| foca::Member::alive(Member::unmet(*node)));
        log_error(self.foca.apply_many(unmet, false, &mut *out));
        for node in &before - &self.nodes {
            self.mark_down(node, out);
            if let Some(removed) = self.states.remove(&node) {
                self.fire(Timer::RemoveDown(removed.member), out);
            }
        }
    }

    /// Marks `node` down here, without telling other members.
    pub(super) fn mark_down(&mut self, node: NodeIndex, out: &mut Runtime) {
        if let Some(known) = self.member_state(node).filter(|known| known.state != State::Down) {
            let down = foca::Member::down(known.member);
            log_error(self.foca.apply_many(std::iter::once(down), false, out));
        }
    }

    pub(super) fn timing(&self) -> Timing {
        timing(self.pool)
    }

    /// Whether `node` belongs to this pool.
    pub(super) fn has(&self, node: NodeIndex) -> bool {
        self.nodes.contains(&node)
    }

    /// Handles a packet from `from`. `known` is this node's generation according to the sender.
    pub(super) fn handle_packet(
        &mut self,
        (from, known): (NodeIndex, u64),
        packet: &[u8],
        out: &mut Runtime,
    ) {
        match restrict(packet, &self.nodes) {
            Ok((sender, packet)) if sender == from => {
                self.skip_generation(known, out);
                log_error(self.foca.handle_data(&packet, out));
            }
            Ok((sender, _)) => {
                tracing::debug!(%from, %sender, "packet of failure detection dropped")
            }
            Err(error) => tracing::debug!(%from, %error, "packet of failure detection dropped"),
        }
    }

    /// Skips past generation `known` if it is ahead of the local one, as after a restart or when the clock was set back.
    fn skip_generation(&mut self, known: u64, out: &mut Runtime) {
        let own = *self.foca.identity();
        if known <= own.generation || seeded_bug(Mutant::GenerationNotOutgrown) {
            return;
        }
        if let Some(next) = (Member { generation: known, ..own }).next() {
            log_error(self.foca.change_identity(next, &mut *out));
            foca::Runtime::notify(out, foca::Notification::Rejoin(&next));
        }
    }

    /// Passes an expired timer back to foca.
    pub(super) fn fire(&mut self, timer: Timer<Member>, out: &mut Runtime) {
        log_error(self.foca.handle_timer(timer, out));
    }

    /// Announces this node to `node`, which replies with some of its members.
    pub(super) fn announce(&mut self, node: NodeIndex, out: &mut Runtime) {
        let known =
            self.member_state(node).map_or(Member::unmet(node), |member_state| member_state.member);
        log_error(self.foca.announce(known, out));
    }

    /// Sends pending updates to a few members.
    pub(super) fn gossip(&mut self, out: &mut Runtime) {
        log_error(self.foca.gossip(out));
    }

    /// Whether any updates are pending.
    pub(super) fn has_news(&self) -> bool {
        self.foca.updates_backlog() > 0
    }

    /// Notifies the next few linked suspects directly, so that they can refute the suspicion.
    pub(super) fn notify_suspects(
        &mut self,
        is_linked: impl Fn(NodeIndex) -> bool,
        out: &mut Runtime,
    ) {
        let suspects = self.states.values().copied().filter(|known| known.state == State::Suspect);
        let mut suspects: Vec<_> = suspects.filter(|known| is_linked(known.member.node)).collect();
        let next = suspects.partition_point(|known| known.member.node <= self.notified);
        suspects.rotate_left(next);
        for suspect in suspects.into_iter().take(NOTIFIED_MAX) {
            self.notified = suspect.member.node;
            self.notify_suspect(suspect, out);
        }
    }

    fn notify_suspect(&self, suspect: MemberState, out: &mut Runtime) {
        let header = Header {
            src: *self.foca.identity(),
            // Zero is a safe placeholder: it never overrides the SWIM incarnation number that the receiver has for this node.
            src_incarnation: 0,
            dst: suspect.member,
            // Send a ping, so that the reply carries the refutation. In a large pool, gossip would rarely bring it here.
            message: Message::Ping(0),
        };
        let update = foca::Member::new(suspect.member, suspect.incarnation, State::Suspect);
        let (mut codec, mut packet) = (SwimCodec, BytesMut::new());
        let written = codec.encode_header(&header, &mut packet).and_then(|()| {
            packet.put_u16(1);
            codec.encode_member(&update, &mut packet)
        });
        match written {
            Ok(()) => foca::Runtime::send_to(out, suspect.member, &packet),
            Err(error) => tracing::error!(%error, "a suspect cannot be told"),
        }
    }

    /// The cached state of `node`.
    pub(super) fn member_state(&self, node: NodeIndex) -> Option<MemberState> {
        self.states.get(&node).copied()
    }

    /// Refreshes the cached member states, and returns whether any may have changed. Must follow every call into foca.
    pub(super) fn update_states(&mut self) -> bool {
        if self.foca.iter_membership_state().eq(&self.listed) {
            return false;
        }
        for (position, known) in self.foca.iter_membership_state().enumerate() {
            if self.listed.get(position) != Some(known) {
                let (member, incarnation, state) =
                    (*known.id(), known.incarnation(), known.state());
                self.states.insert(member.node, MemberState { member, incarnation, state });
            }
        }
        self.listed.clear();
        self.listed.extend(self.foca.iter_membership_state().cloned());
        true
    }

    /// Wraps a foca packet in a datagram for `to`; `None` if it is from, to or for a node that has left the pool.
    pub(super) fn datagram(&self, to: NodeIndex, packet: &[u8]) -> Option<Datagram> {
        let known = self.member_state(to).map_or(0, |member_state| member_state.member.generation);
        let (_, packet) = restrict(packet, &self.nodes).ok()?;
        Some(Datagram { pool: self.pool, known, packet })
    }
}

fn timing(pool: Pool) -> Timing {
    match pool {
        Pool::Lan => LAN,
        Pool::Wan => WAN,
    }
}

fn config(pool: Pool) -> Config {
    let timing = timing(pool);
    Config {
        probe_period: timing.probe_period,
        probe_rtt: timing.probe_rtt,
        num_indirect_probes: INDIRECT_PROBES,
        max_transmissions: TRANSMISSIONS_MAX,
        suspect_to_down_after: timing.suspicion,
        // The topology defines the members, so down members are never removed.
        remove_down_after: None,
        max_packet_size: PACKET_BYTES_MAX,
        notify_down_members: true,
        // The detector announces and gossips on demand instead.
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        periodic_gossip: None,
    }
}

/// Logs a foca error. None of them is fatal.
fn log_error(result: Result<(), foca::Error>) {
    if let Err(error) = result {
        tracing::debug!(%error, "failure detection");
    }
}
