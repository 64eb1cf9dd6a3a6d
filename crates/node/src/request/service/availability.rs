//! Which consistency levels are available. The node's status page and the cluster report of `atoll-admin` share this rule.
//!
//! 1. For each partition of each keyspace, count the total and live replicas per datacenter. There are few distinct patterns, so
//!    partitions are grouped by pattern.
//! 2. Evaluate each level on each pattern with [`QuorumSpec`], as requests do.
//! 3. Serial keyspaces need `QUORUM` whatever the level of the request, so they are also reported separately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::{Level, QuorumSpec, Tally, Verdict};
use atoll_protocol::wire::{ClusterView, Condition};

use super::Service;
use crate::cluster::state::View;

/// The levels that operators ask about; the others lie between them.
const LEVELS: [Level; 5] =
    [Level::One, Level::LocalQuorum, Level::Quorum, Level::EachQuorum, Level::All];

/// The availability of one consistency level for the clients in one datacenter.
#[derive(Clone, Debug, PartialEq)]
pub struct Availability {
    /// The level.
    pub level: Level,
    /// The datacenter that the clients are in.
    pub dc: Name,
    /// The share of partitions that can be read and written, in the keyspace that is worst off. `None` if the level needs more replicas
    /// than any keyspace has.
    pub share: Option<f64>,
}

/// The availability of the cluster from each datacenter.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ClusterAvailability {
    /// By consistency level and datacenter.
    pub levels: Vec<Availability>,
    /// The share of partitions that have a majority, in the serial keyspace that is worst off. Empty without serial keyspaces.
    pub serial: BTreeMap<Name, f64>,
    /// By group of keyspaces.
    pub groups: Vec<GroupAvailability>,
}

/// The availability of keyspaces that have the same replicas.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct GroupAvailability {
    /// The keyspaces.
    pub keyspaces: Vec<Arc<Keyspace>>,
    /// By consistency level and datacenter.
    pub levels: Vec<Availability>,
}

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Overview {
    /// The cluster's name.
    pub cluster: Name,
    /// The observing node.
    pub node: Name,
    /// The reasons why it is not ready; empty if it is.
    pub obstacles: Vec<&'static str>,
    /// The availability by level. Each level lists the datacenters in the same order.
    pub availability: Vec<Availability>,
    /// All nodes.
    pub nodes: Vec<NodeOverview>,
    /// The conditions raised on the observing node.
    pub conditions: Vec<Condition>,
}

/// One node, as another one sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeOverview {
    /// Its name.
    pub name: Name,
    /// Its datacenter.
    pub dc: Name,
    /// Its rack.
    pub rack: Name,
    /// Whether it is reachable.
    pub is_up: bool,
    /// The round trip to it, while connected.
    pub round_trip: Option<Duration>,
}

/// The number of partitions for each pattern of (total, live) replicas per datacenter.
type Patterns = BTreeMap<Vec<(u8, u8)>, u32>;

impl Service {
    /// The cluster as this node sees it.
    pub fn overview(&self) -> Overview {
        self.overview_with_cuts(&|_, _| false)
    }

    /// The overview under network partitions: `is_cut` tells whether one datacenter is cut off from another.
    pub(crate) fn overview_with_cuts(&self, is_cut: &dyn Fn(&Name, &Name) -> bool) -> Overview {
        let deps = &self.parts.deps;
        let view = deps.cluster.view();
        let nodes = view.topology.node_indices().filter_map(|index| {
            let node = view.topology.node(index)?;
            Some(NodeOverview {
                name: node.name.clone(),
                dc: view.dc_name(node.dc)?.clone(),
                rack: node.rack.clone(),
                is_up: self.parts.deps.lives(index),
                round_trip: deps.peers.state(index).rtt,
            })
        });
        Overview {
            cluster: view.topology.cluster().clone(),
            node: self.parts.facts.node.clone(),
            obstacles: self.obstacles(),
            availability: availability(&view, &|node| deps.lives(node), is_cut).levels,
            nodes: nodes.collect(),
            conditions: deps.conditions.list(),
        }
    }

    /// The availability of the cluster as this node sees it.
    pub(crate) fn availability(
        &self,
        is_cut: &dyn Fn(&Name, &Name) -> bool,
    ) -> ClusterAvailability {
        let deps = &self.parts.deps;
        availability(&deps.cluster.view(), &|node| deps.lives(node), is_cut)
    }
}

impl Availability {
    /// The levels of [`ClusterAvailability::of_cluster`].
    #[doc(hidden)]
    pub fn of_cluster(
        cluster: &ClusterView,
        is_up: &dyn Fn(NodeIndex) -> bool,
        is_cut: &dyn Fn(&Name, &Name) -> bool,
    ) -> Vec<Self> {
        ClusterAvailability::of_cluster(cluster, is_up, is_cut).levels
    }
}

impl ClusterAvailability {
    /// Computes every level for every datacenter outside a node, which includes computing the placement.
    #[doc(hidden)]
    pub fn of_cluster(
        cluster: &ClusterView,
        is_up: &dyn Fn(NodeIndex) -> bool,
        is_cut: &dyn Fn(&Name, &Name) -> bool,
    ) -> Self {
        let view = View::new(cluster.topology.clone().into(), cluster.keyspaces.clone());
        availability(&view, is_up, is_cut)
    }
}

impl GroupAvailability {
    /// The share of partitions that clients in `dc` can use at `level`; `None` if the level needs more replicas than exist.
    pub fn share(&self, level: Level, dc: &Name) -> Option<f64> {
        self.levels.iter().find(|of| of.level == level && of.dc == *dc)?.share
    }
}

/// Computes the availability of each level from each datacenter.
fn availability(
    view: &View,
    is_up: &dyn Fn(NodeIndex) -> bool,
    is_cut: &dyn Fn(&Name, &Name) -> bool,
) -> ClusterAvailability {
    let mut groups = Vec::new();
    for (group, representative) in view.representatives() {
        let ids = view.keyspaces_of(group).into_iter();
        let keyspaces = Vec::from_iter(ids.filter_map(|id| view.in_use.by_id(id).cloned()));
        if keyspaces.is_empty() {
            continue;
        }
        let patterns = count_patterns(view, representative, is_up);
        let levels = tabulate(view, &LEVELS, |level, index, dc| {
            share(&without_cut_dcs(view, &patterns, |other| is_cut(dc, other)), level, index)
        });
        groups.push(GroupAvailability { keyspaces, levels });
    }
    let levels = tabulate(view, &LEVELS, |level, _, dc| {
        groups.iter().filter_map(|group| group.share(level, dc)).min_by(f64::total_cmp)
    });
    let serial = tabulate(view, &[Level::Quorum], |level, _, dc| {
        let serial =
            groups.iter().filter(|group| group.keyspaces.iter().any(|of| of.id.is_serial()));
        serial.filter_map(|group| group.share(level, dc)).min_by(f64::total_cmp)
    });
    let serial = serial.into_iter().filter_map(|of| Some((of.dc, of.share?))).collect();
    ClusterAvailability { levels, serial, groups }
}

/// Evaluates `share` for each of `levels` and each datacenter that has nodes.
fn tabulate(
    view: &View,
    levels: &[Level],
    share: impl Fn(Level, DcIndex, &Name) -> Option<f64>,
) -> Vec<Availability> {
    let mut dcs = Vec::from_iter(view.topology.dc_indices().zip(view.topology.dcs()));
    dcs.retain(|(index, _)| view.topology.nodes_in(*index).next().is_some());
    let mut table = Vec::new();
    for &level in levels {
        table.extend(dcs.iter().map(|(index, dc)| Availability {
            level,
            dc: dc.name.clone(),
            share: share(level, *index, &dc.name),
        }));
    }
    table
}

fn count_patterns(view: &View, keyspace: &Keyspace, is_up: &dyn Fn(NodeIndex) -> bool) -> Patterns {
    let mut patterns = Patterns::new();
    for partition in view.topology.partitions().iter() {
        let replicas = view.replicas(keyspace, partition);
        let mut pattern: Vec<_> = replicas.counts.iter().map(|&all| (all, 0)).collect();
        for (node, dc) in replicas.complete() {
            if let Some((_, up)) = pattern.get_mut(usize::from(dc.0)) {
                *up += u8::from(is_up(node));
            }
        }
        *patterns.entry(pattern).or_default() += 1;
    }
    patterns
}

/// Counts the replicas in unreachable datacenters as down.
fn without_cut_dcs(view: &View, patterns: &Patterns, is_cut: impl Fn(&Name) -> bool) -> Patterns {
    let mut seen = Patterns::new();
    for (pattern, count) in patterns {
        let dcs = pattern.iter().zip(view.topology.dcs());
        let reachable = dcs.map(|(&(all, up), dc)| (all, if is_cut(&dc.name) { 0 } else { up }));
        *seen.entry(reachable.collect()).or_default() += count;
    }
    seen
}

/// The share of `patterns` that `level` can serve for clients in `local`.
fn share(patterns: &Patterns, level: Level, local: DcIndex) -> Option<f64> {
    let (mut served, mut all) = (0, 0);
    for (pattern, count) in patterns {
        let replicas: Vec<u8> = pattern.iter().map(|(all, _)| *all).collect();
        let spec = QuorumSpec::new(level, &replicas, local).ok()?;
        let mut tally = Tally::new(&spec);
        for (dc, (all, up)) in (0..).map(DcIndex).zip(pattern) {
            (*up..*all).for_each(|_| tally.fail(dc));
        }
        all += count;
        served += if tally.verdict(&spec) == Verdict::Unreachable { 0 } else { *count };
    }
    assert!(served <= all, "a part is not more than all");
    Some(f64::from(served) / f64::from(all.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_serve_what_their_replicas_allow() {
        // Three local replicas and one remote. Half the partitions have lost two local ones, and all have lost the remote one.
        let patterns = Patterns::from([(vec![(3, 3), (1, 0)], 8), (vec![(3, 1), (1, 0)], 8)]);
        let shares = |local| LEVELS.map(|level| share(&patterns, level, DcIndex(local)));
        assert_eq!(shares(0), [1.0, 0.5, 0.5, 0.0, 0.0].map(Some));
        assert_eq!(shares(1), [1.0, 0.0, 0.5, 0.0, 0.0].map(Some));
        let no_replica_here = Patterns::from([(vec![(3, 3), (0, 0)], 1)]);
        assert_eq!(share(&no_replica_here, Level::LocalQuorum, DcIndex(1)), None);
        let none_in_first_dc = Patterns::from([(vec![(0, 0), (3, 1)], 1)]);
        assert_eq!(share(&none_in_first_dc, Level::LocalQuorum, DcIndex(1)), Some(0.0));
    }
}
