//! Sends gossip to every peer once a second, and immediately when a peer falls silent or the topology or this node's health changes.
//!
//! A peer in another datacenter gets unchanged gossip less often, because its connection has heartbeats. Under a bandwidth limit,
//! neighbours gossip more often, to divide it. Long lists are abridged (`abridge.rs`).

use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, Epoch, NodeIndex};
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::wan::{Traffic, UNMET_DEMAND};
use atoll_protocol::wire::{Envelope, Extended, Extensions, PeerNotice, WanGossip};
use bytes::Bytes;

use super::Membership;
use super::abridge::{sample, witnesses};
use crate::cluster::net::{LinkId, silence_digest};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};

/// Pause between gossip rounds: keyspaces created during a partition spread within a second of its end.
const GOSSIP_PERIOD: Duration = Duration::from_secs(1);

/// Pause between gossip rounds under a bandwidth limit.
const SHARING_PERIOD: Duration = Duration::from_millis(200);

/// How many times changed gossip is sent to a peer in another datacenter. The repeats make it retry a failed fetch of the change.
const REPEATS: u32 = 4;

/// How many times a changed report is sent while the peer cannot tell it from the previous one by its sequence number. That one may
/// still be in flight; these repeats last for three idle timeouts of a connection.
const UNORDERED_REPEATS: u32 = 13;

/// The longest time without gossip for a remote peer.
const REFRESH_PERIOD: Duration = Duration::from_secs(10);

/// Gossips with all peers.
pub(super) struct Gossiper {
    membership: Membership,
    /// The epoch last announced to the peers.
    announced: Epoch,
    remote: VecMap<NodeIndex, Sent>,
    /// The earliest time for the next round.
    rests_until: MonoTime,
}

/// The last gossip for a remote peer.
struct Sent {
    content: (Extended<PeerNotice>, Epoch, Option<LinkId>),
    sequence: u64,
    at: MonoTime,
    repeats: u32,
    /// Whether a different report was sent with the same sequence number and epoch.
    is_unordered: bool,
}

impl Gossiper {
    pub(super) fn new(membership: Membership) -> Self {
        let announced = membership.cluster.view().topology.epoch();
        Self { membership, announced, remote: VecMap::new(), rests_until: MonoTime::ZERO }
    }

    /// Applies the link settings. Returns the bytes per second that this node wants on each link that has a bandwidth limit.
    fn configure_paths(&self, topology: &Topology) -> Vec<(DcIndex, u64)> {
        let Membership { cluster, peers, .. } = &self.membership;
        let here = cluster.own_dc();
        let configure = |dc| {
            let neighbours =
                topology.nodes_in(here).filter(|node| peers.liveness(*node) == Liveness::Alive);
            let demands = neighbours
                .map(|node| peers.wan.announcements.demand(node, dc).unwrap_or(UNMET_DEMAND));
            Some((
                dc,
                peers
                    .wan
                    .path(dc)
                    .configure(&topology.link_settings(here, dc), demands.collect())?,
            ))
        };
        topology.dc_indices().filter(|dc| *dc != here).filter_map(configure).collect()
    }

    /// Builds two gossip messages: one with the silence report `silent`, and one with only the report's digest.
    fn notices(
        &self,
        silent: &[NodeIndex],
        demands: Vec<(DcIndex, u64)>,
    ) -> [Extended<PeerNotice>; 2] {
        let Membership { cluster, peers, boot, .. } = &self.membership;
        let view = cluster.view();
        let mut wan = peers.wan.announcements.own();
        let thresholds = self.membership.env.thresholds();
        if thresholds.is_large(&view.topology) {
            sample(cluster.own(), &mut wan.waiting_for, thresholds.listed_nodes_max);
            sample(cluster.own(), &mut wan.delivering_to, thresholds.listed_nodes_max);
        }
        wan.demands = demands;
        let mut extensions = Extensions::NONE;
        extensions.wan = (wan != WanGossip::default()).then(|| Box::new(wan));
        extensions.is_impaired =
            cluster.health.is_impaired() && !seeded_bug(Mutant::ImpairmentNotGossiped);
        let gossip = view.gossip(*boot, silent.to_vec());
        let full = Extended::new(gossip, extensions);
        let mut abridged = Extended::from(view.gossip(*boot, Vec::new()));
        abridged.extensions = full.extensions.clone();
        abridged.extensions.silence_digest = Some(silence_digest(silent));
        [full, abridged]
    }

    /// The peers that get the full list of `silent` nodes rather than its digest; `None` if all peers get the list.
    fn witnesses(&self, topology: &Topology, silent: &[NodeIndex]) -> Option<Vec<NodeIndex>> {
        let thresholds = self.membership.env.thresholds();
        (silent.len() > thresholds.listed_nodes_max && thresholds.is_large(topology)).then(|| {
            let heard = topology.node_indices().filter(|node| silent.binary_search(node).is_err());
            // Use the wall clock, so that all nodes rotate their recipients together and each receives equally many lists.
            let turn =
                u128::from(self.membership.env.wall().as_micros()) / REFRESH_PERIOD.as_micros();
            witnesses(
                self.membership.cluster.own(),
                &heard.collect::<Vec<_>>(),
                thresholds.small_nodes_max,
                turn.try_into().unwrap_or(0),
            )
        })
    }

    /// Whether a remote peer with heartbeats is sent `notice` in this round.
    fn is_due(&mut self, peer: NodeIndex, notice: &Extended<PeerNotice>) -> bool {
        let Membership { env, peers, .. } = &self.membership;
        let Envelope { request: sequence, epoch, .. } = peers.envelope_of_notice();
        let content = (notice.clone(), epoch, peers.newest_link(peer));
        let now = env.mono();
        let mut repeats = 1;
        if let Some(sent) = self.remote.get(&peer).filter(|sent| sent.content == content) {
            let repeats_min = if sent.is_unordered { UNORDERED_REPEATS } else { REPEATS };
            let is_fresh = sent.repeats < repeats_min || sent.sequence != sequence;
            if now.since(sent.at) < if is_fresh { GOSSIP_PERIOD } else { REFRESH_PERIOD } {
                return false;
            }
            repeats = sent.repeats.saturating_add(1);
        }
        let is_unordered = self.remote.get(&peer).is_some_and(|sent| {
            (sent.content.1, sent.sequence) == (epoch, sequence)
                && (sent.is_unordered || report_in(&sent.content.0) != report_in(notice))
        });
        self.remote.insert(peer, Sent { content, sequence, at: now, repeats, is_unordered });
        true
    }
}

impl Membership {
    /// This node's current gossip message.
    pub(super) fn gossip(&self) -> PeerNotice {
        self.cluster.view().gossip(self.boot, self.detection.suspicions().silent.clone())
    }
}

impl Worker for Gossiper {
    async fn step(&mut self, _report: &Report) -> Next {
        let Membership { env, cluster, peers, detection, .. } = self.membership.clone();
        let topology = cluster.view().topology.clone();
        let demands = self.configure_paths(&topology);
        let period = if demands.is_empty() { GOSSIP_PERIOD } else { SHARING_PERIOD };
        let silent = &detection.suspicions().silent;
        let witnesses = self.witnesses(&topology, silent);
        let [local, local_abridged] = self.notices(silent, demands);
        let [remote, remote_abridged] = self.notices(silent, Vec::new());
        self.remote.retain(|peer, _| topology.has(*peer));
        self.rests_until =
            env.mono().after(env.thresholds().batching_pause(topology.node_indices().count()));
        for peer in topology.node_indices().filter(|&peer| peer != cluster.own()) {
            let is_abridged = witnesses.as_ref().is_some_and(|all| !all.contains(&peer));
            let (local, remote) =
                if is_abridged { (&local_abridged, &remote_abridged) } else { (&local, &remote) };
            let notice = if !peers.has_receipts(peer) {
                local
            } else if self.is_due(peer, remote) {
                remote
            } else {
                continue;
            };
            // Ignore a send failure: a peer without a connection gets the gossip in a later round.
            let _ = peers.notify_extended(
                peer,
                peers.epoch(),
                notice.as_ref(),
                Bytes::new(),
                Traffic::CONTROL,
            );
        }
        Next::Wait(period)
    }

    async fn woken(&mut self) -> Duration {
        tokio::select! {
            biased;
            () = self.membership.detection.silence_changed() => {}
            () = self.membership.cluster.health.changed() => {}
            epoch = self.membership.cluster.later_epoch(self.announced) => self.announced = epoch,
        }
        self.rests_until.since(self.membership.env.mono())
    }
}

/// What gossip says about silent and impaired nodes.
fn report_in(notice: &Extended<PeerNotice>) -> impl PartialEq {
    let silent =
        if let PeerNotice::Gossip(gossip) = &notice.message { Some(&gossip.silent) } else { None };
    (silent, notice.extensions.silence_digest, notice.extensions.is_impaired)
}
