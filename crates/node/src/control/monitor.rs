//! Samples this node's disk and peers, and updates its health (`protocol::health`).

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::bottleneck::BottleneckDetector;
use atoll_protocol::health::{
    Contact, DiskState, SAMPLE_INTERVAL, StallDetector, is_isolated, is_partly_isolated,
};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;

use super::overload::sample_overload;
use crate::cluster::state::Impairment;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::IoKind;

/// The silence after which a peer is probed. Gossip and heartbeats arrive once a second.
const PROBE_AFTER: Duration = Duration::from_millis(1_100);

/// Periodically checks for overload, a stalled disk and isolation from the peers, and updates the node's health. Never returns.
pub(crate) async fn monitor_health(deps: Deps) {
    let mut detectors =
        [IoKind::Read, IoKind::Write, IoKind::Sync].map(|kind| (kind, StallDetector::default()));
    let started = deps.env.mono();
    let mut bottleneck = BottleneckDetector::new(started, deps.env.processors());
    loop {
        let due = deps.env.mono().after(SAMPLE_INTERVAL);
        deps.env.sleep_until(due).await;
        sample_overload(&deps, &mut bottleneck, due);
        let states =
            detectors.iter_mut().map(|(kind, detector)| detector.sample(deps.env.io_count(*kind)));
        let disk =
            states.max().filter(|_| !seeded_bug(Mutant::StalledDiskUnnoticed)).unwrap_or_default();
        let now = deps.env.mono();
        deps.cluster.health.update(&[
            (Impairment::DiskStalled, disk >= DiskState::Stalled),
            (Impairment::DiskHung, disk >= DiskState::Hung),
            (Impairment::Isolated, now.since(started) > PROBE_AFTER && check_isolation(&deps, now)),
            (Impairment::PartlyIsolated, check_partial_isolation(&deps, now)),
        ]);
        if disk >= DiskState::Hung {
            let detail = "disk operations hang or take seconds, so other replicas coordinate this node's writes; check the volume and its I/O limits, or replace the node";
            deps.conditions.raise(ConditionKind::DiskStalled, "", detail);
        } else {
            deps.conditions.clear(ConditionKind::DiskStalled, "");
        }
    }
}

/// Returns whether this node is cut off from its peers. If it has not recently heard from any node in its own datacenter, it also
/// probes the silent peers.
fn check_isolation(Deps { cluster, peers, .. }: &Deps, now: MonoTime) -> bool {
    let view = cluster.view();
    let others = || view.topology.holders().filter(|node| *node != cluster.own());
    let is_heard = |node| now.since(peers.last_heard(node)) <= PROBE_AFTER;
    if view.topology.nodes_in(cluster.own_dc()).any(is_heard) {
        return false;
    }
    others().filter(|node| !is_heard(*node)).for_each(|node| peers.probe(node));
    let is_unresponsive = |node| {
        if cluster.health.has(Impairment::Isolated) {
            peers.is_still_unresponsive(node, now)
        } else {
            peers.is_unresponsive(node, now)
        }
    };
    let responsive = BTreeSet::from_iter(others().filter(|node| !is_unresponsive(*node)));
    let contact = |node| {
        if responsive.contains(&node) {
            Contact::Direct
        } else if !responsive.is_empty()
            && peers.has_relay(node, |relay| responsive.contains(&relay))
        {
            Contact::Indirect
        } else {
            Contact::None
        }
    };
    let contacts = others().filter_map(|node| Some((view.topology.node(node)?.dc, contact(node))));
    is_isolated(cluster.own_dc(), &contacts.collect::<Vec<_>>())
}

/// Returns whether this node has lost several nodes of its datacenter that its other peers still hear. It probes them first.
fn check_partial_isolation(Deps { cluster, peers, .. }: &Deps, now: MonoTime) -> bool {
    let view = cluster.view();
    let holders = view.topology.holders_in(cluster.own_dc());
    let met = holders.filter(|node| peers.last_heard(*node) != MonoTime::ZERO);
    let neighbours = met.clone().count();
    let is_heard = |node| now.since(peers.last_heard(node)) <= PROBE_AFTER;
    let rack = |node: &NodeIndex| view.topology.node(*node).map(|node| &node.rack);
    let are_too_many = |lost: &[NodeIndex]| {
        is_partly_isolated(
            &rack(&cluster.own()),
            &lost.iter().map(rack).collect::<Vec<_>>(),
            neighbours,
        )
    };
    let mut lost: Vec<_> = met.filter(|node| !is_heard(*node)).collect();
    if !are_too_many(&lost) || seeded_bug(Mutant::OnePeerHidesIsolation) {
        return false;
    }
    let relays = BTreeSet::from_iter(cluster.others().filter(|node| is_heard(*node)));
    lost.retain(|node| peers.has_relay(*node, |relay| relays.contains(&relay)));
    lost.iter().for_each(|node| peers.probe(*node));
    let was_isolated = cluster.health.has(Impairment::PartlyIsolated);
    lost.retain(|node| {
        if was_isolated {
            peers.is_still_unresponsive(*node, now)
        } else {
            peers.is_unresponsive(*node, now)
        }
    });
    are_too_many(&lost)
}
