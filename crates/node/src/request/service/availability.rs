//! Which consistency levels are available. The node's status page and the cluster report of `atoll-admin` share this rule.
//!
//! 1. Count the replicas of each partition that serve reads or accept writes, once per datacenter and replication factor.
//! 2. For each placement group, add up the datacenters that clients reach. Datacenters that reach the same ones share the result.
//! 3. Above `ONE`, only replicas that do both count, because a get must write its result back to the stale ones.
//! 4. Serial keyspaces need `QUORUM` whatever the level of the request. They are also reported separately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::{VecMap, tree_of};
use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::{Level, QuorumSpec};
use atoll_protocol::wire::{ClusterView, Condition};

use super::Service;
use crate::cluster::state::{ReplicaAccess, View};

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
    /// The fraction of partitions that can be read and written, in the keyspace that is worst off. `None` if the level needs more
    /// replicas than any keyspace has.
    pub share: Option<f64>,
}

/// The availability of the cluster from each datacenter.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ClusterAvailability {
    /// The availability for each consistency level and datacenter.
    pub levels: Vec<Availability>,
    /// The fraction of partitions that have a majority, in the serial keyspace that is worst off. Empty without serial keyspaces.
    pub serial: BTreeMap<Name, f64>,
    /// The availability for each group of keyspaces that have the same replicas.
    pub groups: Vec<GroupAvailability>,
}

/// The availability of keyspaces that have the same replicas.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct GroupAvailability {
    /// The keyspaces.
    pub keyspaces: Vec<Arc<Keyspace>>,
    /// The availability for each consistency level and datacenter.
    pub levels: Vec<Availability>,
    /// The fraction of partitions that have a majority for serial requests, by datacenter. Empty without serial keyspaces.
    pub serial: BTreeMap<Name, f64>,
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

/// The replicas in one datacenter at one replication factor.
struct DcReplicas {
    all: u8,
    /// For each partition, the number of replicas that serve reads, that accept writes, and that do both.
    readers: Vec<u8>,
    writers: Vec<u8>,
    both: Vec<u8>,
}

/// The replicas of a placement group, in the datacenters that have any.
type GroupReplicas<'a> = VecMap<DcIndex, &'a DcReplicas>;

impl Service {
    /// The cluster as this node sees it.
    pub fn overview(&self) -> Overview {
        self.overview_with_cuts(&|_, _| false)
    }

    /// Computes the overview on a blocking thread, because it visits every partition.
    pub(crate) async fn compute_overview(&self) -> Overview {
        let service = self.clone();
        self.parts.deps.env.blocking(move || service.overview()).await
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
            availability: self.availability(&|node| self.known_access(node), is_cut).levels,
            nodes: nodes.collect(),
            conditions: deps.conditions.list(),
        }
    }

    /// What this node knows of a running `node` without asking it. Peers announce a refill, but not a full disk.
    pub(crate) fn known_access(&self, node: NodeIndex) -> ReplicaAccess {
        if node == self.parts.deps.cluster.own() {
            ReplicaAccess::of(&self.parts.deps.conditions.list())
        } else if self.parts.directory.is_peer_filling(node) {
            ReplicaAccess::Write
        } else {
            ReplicaAccess::ReadWrite
        }
    }

    /// The availability of the cluster as this node sees it, given the `access` to the nodes that are up.
    pub(crate) fn availability(
        &self,
        access: &dyn Fn(NodeIndex) -> ReplicaAccess,
        is_cut: &dyn Fn(&Name, &Name) -> bool,
    ) -> ClusterAvailability {
        let deps = &self.parts.deps;
        let access = |node| if deps.lives(node) { access(node) } else { ReplicaAccess::None };
        availability(&deps.cluster.view(), &access, is_cut)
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
    /// Computes the availability of every level from every datacenter. It is for callers outside a node, so it first has to
    /// compute the placement.
    #[doc(hidden)]
    pub fn of_cluster(
        cluster: &ClusterView,
        is_up: &dyn Fn(NodeIndex) -> bool,
        is_cut: &dyn Fn(&Name, &Name) -> bool,
    ) -> Self {
        Self::with_access(cluster, &ReplicaAccess::by_liveness(is_up), is_cut)
    }

    /// The same, for nodes that may serve only reads or only writes.
    #[doc(hidden)]
    pub fn with_access(
        cluster: &ClusterView,
        access: &dyn Fn(NodeIndex) -> ReplicaAccess,
        is_cut: &dyn Fn(&Name, &Name) -> bool,
    ) -> Self {
        let view = View::new(cluster.topology.clone().into(), cluster.keyspaces.clone());
        availability(&view, access, is_cut)
    }
}

impl GroupAvailability {
    /// The fraction of partitions that clients in `dc` can use at `level`; `None` if the level needs more replicas than exist.
    pub fn share(&self, level: Level, dc: &Name) -> Option<f64> {
        self.levels
            .iter()
            .find(|availability| availability.level == level && availability.dc == *dc)?
            .share
    }
}

/// Computes the availability of each level from each datacenter.
fn availability(
    view: &View,
    access: &dyn Fn(NodeIndex) -> ReplicaAccess,
    is_cut: &dyn Fn(&Name, &Name) -> bool,
) -> ClusterAvailability {
    let topology = &view.topology;
    let reads = view.snapshot_liveness(|node| access(node).reads());
    let writes = view.snapshot_liveness(|node| access(node).writes());
    // Usually all three counts are equal, and one pass over the partitions is enough.
    let is_uniform = topology.node_indices().all(|node| reads(node) == writes(node));
    let tables = view.keyspaces.pairs(topology).into_iter().filter_map(|(dc, factor)| {
        let (all, both) = view.live_replicas(dc, factor, |node| reads(node) && writes(node))?;
        let count = |is_counted: &dyn Fn(NodeIndex) -> bool| {
            if is_uniform {
                Some(both.clone())
            } else {
                Some(view.live_replicas(dc, factor, is_counted)?.1)
            }
        };
        let (readers, writers) = (count(&reads)?, count(&writes)?);
        Some(((dc, factor), DcReplicas { all, readers, writers, both }))
    });
    let tables = VecMap::from_iter(tables);
    let mut groups = Vec::new();
    for members in view.keyspaces_by_sets().into_values() {
        let keyspaces: Vec<_> =
            members.iter().filter_map(|keyspace| view.in_use.by_id(keyspace.id).cloned()).collect();
        let Some(first) = members.first().filter(|_| !keyspaces.is_empty()) else { continue };
        let replicas: GroupReplicas<'_> =
            first.pairs(topology).filter_map(|pair| Some((pair.0, tables.get(&pair)?))).collect();
        let shares = |levels: &[Level]| {
            let mut known = VecMap::new();
            tabulate(view, levels, |level, local, name| {
                let mut cut: Vec<_> = replicas.keys().copied().collect();
                cut.retain(|dc| view.dc_name(*dc).is_some_and(|other| is_cut(name, other)));
                let position = LEVELS.iter().position(|candidate| *candidate == level);
                let key = (position, level.is_local().then_some(local), cut);
                *known
                    .entry(key)
                    .or_insert_with_key(|(_, _, cut)| share(&replicas, cut, level, local))
            })
        };
        let levels = shares(&LEVELS);
        let serial = if keyspaces.iter().any(|keyspace| keyspace.id.is_serial()) {
            by_dc(shares(&[Level::Quorum]))
        } else {
            BTreeMap::new()
        };
        groups.push(GroupAvailability { keyspaces, levels, serial });
    }
    let levels = tabulate(view, &LEVELS, |level, _, dc| {
        groups.iter().filter_map(|group| group.share(level, dc)).min_by(f64::total_cmp)
    });
    let serial = by_dc(tabulate(view, &[Level::Quorum], |_, _, dc| {
        groups.iter().filter_map(|group| group.serial.get(dc).copied()).min_by(f64::total_cmp)
    }));
    ClusterAvailability { levels, serial, groups }
}

fn by_dc(level: Vec<Availability>) -> BTreeMap<Name, f64> {
    tree_of(
        level.into_iter().filter_map(|availability| Some((availability.dc, availability.share?))),
    )
}

/// Evaluates `share` for each of `levels` and each datacenter that has nodes.
fn tabulate(
    view: &View,
    levels: &[Level],
    mut share: impl FnMut(Level, DcIndex, &Name) -> Option<f64>,
) -> Vec<Availability> {
    let mut dcs: Vec<_> = view.topology.dc_indices().zip(view.topology.dcs()).collect();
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

/// The fraction of partitions that one of [`LEVELS`] can serve for clients in `local`, who cannot reach the `cut` datacenters.
fn share(
    replicas: &GroupReplicas<'_>,
    cut: &[DcIndex],
    level: Level,
    local: DcIndex,
) -> Option<f64> {
    // For a local level, list only the local datacenter, so that the cost per partition does not grow with the others.
    let mut dcs: Vec<_> =
        replicas.iter().map(|(dc, replicas)| (*dc, *replicas, cut.contains(dc))).collect();
    dcs.retain(|(dc, ..)| !level.is_local() || *dc == local);
    let counts: Vec<_> = dcs.iter().map(|(_, replicas, _)| replicas.all).collect();
    let spec = QuorumSpec::new(level, &counts, DcIndex(0)).ok()?;
    let is_met = |partition: usize, counted: fn(&DcReplicas) -> &[u8]| {
        spec.is_met_by(|position| match dcs.get(usize::from(position.0)) {
            Some((_, of, false)) => counted(of).get(partition).copied().map_or(0, u16::from),
            _ => 0,
        })
    };
    let partitions = dcs.first()?.1.both.len();
    let served = (0..partitions).filter(|&partition| match level {
        Level::One => {
            is_met(partition, |replicas| &replicas.readers)
                && is_met(partition, |replicas| &replicas.writers)
        }
        _ => is_met(partition, |replicas| &replicas.both),
    });
    Some(served.count() as f64 / partitions as f64)
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::KeyspaceId;
    use atoll_protocol::keyspace::KeyspaceMap;
    use atoll_protocol::quorum::{Tally, Verdict};
    use atoll_protocol::topology::{Addresses, TopologyFile};
    use atoll_protocol::wire::Severity;

    use super::*;

    fn working(all: u8, up: Vec<u8>) -> DcReplicas {
        DcReplicas { all, readers: up.clone(), writers: up.clone(), both: up }
    }

    #[test]
    fn a_quorum_needs_replicas_that_both_read_and_write() {
        let mut text =
            "cluster = 'c'\npartitions = 8\n[[dc]]\nname = 'eu'\nreplication_factor = 3\n"
                .to_owned();
        text.extend((0..3).map(|n| format!("[[node]]\nid = 'n{n}'\ndc = 'eu'\nrack = 'a'\n")));
        let topology = TopologyFile::parse(&text).unwrap().check(Addresses::Optional).unwrap();
        let mut keyspaces = KeyspaceMap::new(&topology);
        let (id, name) = (KeyspaceId(2).to_serial(), Name::new("exact").unwrap());
        keyspaces.insert_new(Keyspace { id, name, ..Keyspace::default_for(&topology) }).unwrap();
        let view = View::new(topology.into(), keyspaces);
        let condition = |code: &str| Condition {
            code: code.to_owned(),
            severity: Severity::Degraded,
            detail: String::new(),
            since: Duration::ZERO,
        };
        for (codes, quorum) in [
            (["", "clock-wrong", "filling"], 1.0),
            (["", "disk-full", "filling"], 0.0),
            (["disk-stalled", "disk-full", "files-damaged"], 0.0),
            (["", "removed", "filling"], 0.0),
            (["", "disk-full", "disk-full"], 0.0),
        ] {
            let access =
                |node: NodeIndex| ReplicaAccess::of(&[condition(codes[usize::from(node.0)])]);
            let found = availability(&view, &access, &|_, _| false);
            let levels: Vec<_> =
                found.levels.iter().map(|availability| availability.share).collect();
            assert_eq!(levels, [1.0, quorum, quorum, quorum, 0.0].map(Some), "{codes:?}");
            assert_eq!(found.serial.into_values().next(), Some(quorum), "{codes:?}");
        }
    }

    #[test]
    fn levels_serve_what_their_replicas_allow() {
        // Three local replicas and one remote. Half the partitions have lost two local ones, and the remote one is cut off.
        let dcs = [working(3, vec![3, 1]), working(1, vec![1, 1])];
        let replicas = (0..).map(DcIndex).zip(&dcs).collect();
        let shares = |dc| LEVELS.map(|level| share(&replicas, &[DcIndex(1)], level, DcIndex(dc)));
        assert_eq!(shares(0), [1.0, 0.5, 0.5, 0.0, 0.0].map(Some));
        assert_eq!(shares(1), [1.0, 0.0, 0.5, 0.0, 0.0].map(Some));
    }

    #[test]
    fn a_level_is_available_exactly_when_a_request_can_meet_it() {
        let counts = || (0..=4_u8).flat_map(|all| (0..=all).map(move |up| (all, up)));
        for pattern in counts().flat_map(|one| counts().map(move |other| [one, other])) {
            let dcs = pattern.map(|(all, up)| working(all, vec![up]));
            let replicas =
                (0..).map(DcIndex).zip(&dcs).filter(|(_, replicas)| replicas.all > 0).collect();
            for level in Level::NAMED {
                let spec = QuorumSpec::new(level, &pattern.map(|(all, _)| all), DcIndex(1));
                let expected = spec.ok().map(|spec| {
                    let mut tally = Tally::new(&spec);
                    for (dc, (all, up)) in (0..).map(DcIndex).zip(pattern) {
                        (up..all).for_each(|_| tally.fail(dc));
                    }
                    f64::from(tally.verdict(&spec) != Verdict::Unreachable)
                });
                assert_eq!(
                    share(&replicas, &[], level, DcIndex(1)),
                    expected,
                    "{level} {pattern:?}"
                );
            }
        }
    }
}
