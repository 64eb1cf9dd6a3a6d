//! Tells nodes that are down from those that only the observer cannot reach.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_client::Name;
use atoll_protocol::report::ConditionKind;

use super::{ClusterReport, LinkState, Liveness, NodeHealth};

/// Twice the time in which nodes mark a dead one down. Until then, those that still count it as up may only be late.
pub(super) const DETECTION_MAX: Duration = Duration::from_secs(10);

/// The nodes of other datacenters that `observer` has marked down, but that some node still hears.
pub(crate) fn cut_off_nodes(nodes: &[NodeHealth], observer: &Name) -> BTreeSet<Name> {
    let home = nodes.iter().find(|node| node.name == *observer).map(|node| &node.dc);
    let links = nodes.iter().flat_map(|node| &node.replication).flatten();
    let heard = BTreeSet::from_iter(links.flat_map(|link| &link.reachable_elsewhere));
    let is_cut_off = |node: &&NodeHealth| {
        node.liveness == Liveness::Down
            && Some(&node.dc) != home
            && node.silent_for.is_none_or(|silent| silent > DETECTION_MAX)
            && (node.heard_by.is_some() || heard.contains(&node.name))
    };
    nodes.iter().filter(is_cut_off).map(|node| node.name.clone()).collect()
}

impl ClusterReport {
    /// Whether the observer was removed from the cluster. All nodes then refuse it, so the report says nothing about them.
    pub fn is_observer_removed(&self) -> bool {
        let own = self.nodes.iter().find(|node| node.name == self.observer);
        own.is_none_or(|own| own.reports(ConditionKind::Removed))
    }

    /// Where `dc` is unreachable from: the observer's whole datacenter if no node there is connected to it, or else the observer.
    pub(crate) fn unreachable_from(&self, dc: &Name) -> &Name {
        let dcs = self.dcs();
        let home = dcs
            .iter()
            .find(|candidate| candidate.nodes.iter().any(|node| node.name == self.observer));
        match home.zip(dcs.iter().find(|candidate| candidate.name == dc)) {
            Some((home, far)) if home.link_to(far) == LinkState::Down => home.name,
            _ => &self.observer,
        }
    }

    /// Whether all of `dc` is unreachable, and no third datacenter can tell an outage from a cut link.
    pub fn is_state_unknown(&self, dc: &Name) -> bool {
        let running = self
            .nodes
            .iter()
            .filter(|node| node.liveness != Liveness::Down || self.cut_off.contains(&node.name));
        let running = BTreeSet::from_iter(running.map(|node| &node.dc));
        running.len() == 1 && !running.contains(dc)
    }

    /// Whether `dc` has unreachable nodes, and all of them are known to be running.
    pub(crate) fn is_only_cut_off(&self, dc: &Name) -> bool {
        let mut down = self
            .nodes
            .iter()
            .filter(|node| node.dc == *dc && node.liveness == Liveness::Down)
            .peekable();
        down.peek().is_some() && down.all(|node| self.cut_off.contains(&node.name))
    }
}
