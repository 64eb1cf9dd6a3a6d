//! Which consistency levels are available. The node's status page and the cluster report of `atoll-admin` share this rule.
//!
//! 1. Count the replicas of each partition that serve reads or accept writes, once per datacenter and replication factor.
//! 2. For each placement group, add up the datacenters that clients reach. Datacenters that reach the same ones share the result.
//! 3. Above `ONE`, only replicas that do both count, because a get must write its result back to the stale ones.
//! 4. Serial keyspaces need `QUORUM` whatever the level of the request. They are also reported separately.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ReplicaAccess;
use crate::collections::{VecMap, tree_of};
use crate::ids::{DcIndex, Name, NodeIndex};
use crate::keyspace::{Keyspace, KeyspaceMap};
use crate::merkle::PlacementGroup;
use crate::quorum::{Level, QuorumSpec};
use crate::topology::{Placement, Topology};

/// Whether the first datacenter cannot reach the second.
pub type IsCut<'a> = &'a dyn Fn(&Name, &Name) -> bool;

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
pub struct GroupAvailability {
    /// The keyspaces.
    pub keyspaces: Vec<Arc<Keyspace>>,
    /// The availability for each consistency level and datacenter.
    pub levels: Vec<Availability>,
    /// The fraction of partitions that have a majority for serial requests, by datacenter. Empty without serial keyspaces.
    pub serial: BTreeMap<Name, f64>,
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

impl GroupAvailability {
    /// The fraction of partitions that clients in `dc` can use at `level`; `None` if the level needs more replicas than exist.
    pub fn share(&self, level: Level, dc: &Name) -> Option<f64> {
        self.levels
            .iter()
            .find(|availability| availability.level == level && availability.dc == *dc)?
            .share
    }
}

impl ClusterAvailability {
    /// Computes the availability of the keyspaces `in_use`, whose tables `placement` has. Cost: visits every partition.
    pub fn new(
        topology: &Topology,
        placement: &Placement,
        in_use: &KeyspaceMap,
        access: &dyn Fn(NodeIndex) -> ReplicaAccess,
        is_cut: IsCut<'_>,
    ) -> Self {
        let tables = count_replicas(topology, placement, access);
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for keyspace in in_use.iter() {
            let group =
                PlacementGroup::of_change(keyspace.pairs(topology), keyspace.next_pairs(topology));
            by_group.entry(group).or_default().push(keyspace.clone());
        }
        let mut groups = Vec::new();
        for keyspaces in by_group.into_values() {
            let Some(first) = keyspaces.first() else { continue };
            let replicas: GroupReplicas<'_> = first
                .pairs(topology)
                .filter_map(|pair| Some((pair.0, tables.get(&pair)?)))
                .collect();
            let shares = |levels: &[Level]| {
                let mut known = VecMap::new();
                tabulate(topology, levels, |level, local, name| {
                    let mut cut: Vec<_> = replicas.keys().copied().collect();
                    cut.retain(|dc| {
                        topology.dc(*dc).is_some_and(|other| is_cut(name, &other.name))
                    });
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
        let levels = tabulate(topology, &LEVELS, |level, _, dc| {
            groups.iter().filter_map(|group| group.share(level, dc)).min_by(f64::total_cmp)
        });
        let serial = by_dc(tabulate(topology, &[Level::Quorum], |_, _, dc| {
            groups.iter().filter_map(|group| group.serial.get(dc).copied()).min_by(f64::total_cmp)
        }));
        Self { levels, serial, groups }
    }
}

/// Counts the replicas that serve requests, in each table of `placement`.
fn count_replicas(
    topology: &Topology,
    placement: &Placement,
    access: &dyn Fn(NodeIndex) -> ReplicaAccess,
) -> VecMap<(DcIndex, u8), DcReplicas> {
    let reads = topology.by_node(|node| access(node).reads());
    let writes = topology.by_node(|node| access(node).writes());
    // Usually all three counts are equal, and one pass over the partitions is enough.
    let is_uniform = topology.node_indices().all(|node| reads(node) == writes(node));
    let partitions = topology.partitions();
    let of_table = |(dc, factor)| {
        let table = placement.table(dc, factor)?;
        let all = u8::try_from(table.row(partitions.iter().next()?).len()).ok()?;
        let count = |is_counted: &dyn Fn(NodeIndex) -> bool| -> Vec<u8> {
            let of_row =
                |row: &[NodeIndex]| row.iter().map(|node| u8::from(is_counted(*node))).sum();
            partitions.iter().map(|partition| of_row(table.row(partition))).collect()
        };
        let both = count(&|node| reads(node) && writes(node));
        let (readers, writers) =
            if is_uniform { (both.clone(), both.clone()) } else { (count(&reads), count(&writes)) };
        (all > 0).then_some(((dc, factor), DcReplicas { all, readers, writers, both }))
    };
    placement.pairs().filter_map(of_table).collect()
}

fn by_dc(level: Vec<Availability>) -> BTreeMap<Name, f64> {
    tree_of(
        level.into_iter().filter_map(|availability| Some((availability.dc, availability.share?))),
    )
}

/// Evaluates `share` for each of `levels` and each datacenter that has nodes.
fn tabulate(
    topology: &Topology,
    levels: &[Level],
    mut share: impl FnMut(Level, DcIndex, &Name) -> Option<f64>,
) -> Vec<Availability> {
    let mut dcs: Vec<_> = topology.dc_indices().zip(topology.dcs()).collect();
    dcs.retain(|(index, _)| topology.nodes_in(*index).next().is_some());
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
    use std::time::Duration;

    use super::*;
    use crate::ids::KeyspaceId;
    use crate::quorum::{Tally, Verdict};
    use crate::topology::{Addresses, TopologyFile};
    use crate::wire::{Condition, Severity};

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
        let placement = Placement::compute(&topology, keyspaces.pairs(&topology));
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
            let found =
                ClusterAvailability::new(&topology, &placement, &keyspaces, &access, &|_, _| false);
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
