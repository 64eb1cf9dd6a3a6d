//! Estimates the data movement, duration and disk usage of a topology change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_client::admin::{ClusterView, Topology};
use atoll_client::{Error as ClientError, Invalid};
use atoll_format::size;
use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::report::activity::SAMPLES_MIN;
use schemars::JsonSchema;
use serde::Serialize;

use super::nodes::{Measured, Rates, Resting};
use super::rows::{Row, Survives, include_row, visit_rows};

/// From the last copy to the end: the new owners are counted beside the old ones for some seconds.
const SWITCH: Duration = Duration::from_secs(4);

/// The rate at which a source reads unsorted values of 1 KiB from a volume of 3,000 IOPS.
const UNSORTED_BYTES_PER_SECOND: u64 = 5_000_000;

/// Unsorted bytes of a node that are recent enough to be in its page cache.
const UNSORTED_CACHED_BYTES: u64 = 1 << 30;

/// The estimated effect of a topology change.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub struct Plan {
    /// Partition replicas that are copied to another node.
    pub moves: usize,
    /// The minimum that gives each node its share.
    pub moves_least: usize,
    /// Total number of partition replicas.
    pub replicas: usize,
    /// Estimated bytes to copy.
    pub bytes: u64,
    /// The part of `bytes` that crosses datacenters.
    pub bytes_between_dcs: u64,
    /// Estimated duration.
    pub seconds: u64,
    /// Whether the duration is based on measured transfers.
    pub speed_is_known: bool,
    /// The owners of moving partitions that are down. The move waits for them, so `seconds` does not apply.
    #[schemars(with = "Vec<String>")]
    pub down_nodes: Vec<Name>,
    /// All nodes.
    pub nodes: Vec<PlannedNode>,
    /// Transfers by pair of nodes.
    pub(super) links: Vec<PlannedTransfer>,
    /// Fault tolerance by datacenter.
    pub(super) survives: Vec<FaultTolerance>,
}

/// A node before, during and after the change.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub struct PlannedNode {
    /// Node name.
    #[schemars(with = "String")]
    pub node: Name,
    /// Datacenter name.
    #[schemars(with = "String")]
    pub dc: Name,
    /// Current partition replicas.
    pub partitions: usize,
    /// Partition replicas afterwards.
    pub partitions_after: usize,
    /// Current data size.
    pub bytes: u64,
    /// Peak data size during the change.
    pub bytes_most: u64,
    /// Data size afterwards.
    pub bytes_after: u64,
    /// Free disk space in bytes, if known.
    pub disk_free: Option<u64>,
    /// Current CPU usage of requests, if known.
    pub busy_percent: Option<u64>,
    /// Peak CPU usage at the current request rate, if known.
    pub busy_percent_most: Option<u64>,
}

/// The data that one node copies from another.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub(super) struct PlannedTransfer {
    #[schemars(with = "String")]
    from: Name,
    #[schemars(with = "String")]
    to: Name,
    partitions: usize,
    bytes: u64,
}

/// The failures that `LOCAL_QUORUM` tolerates in a datacenter, before and after the change.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
pub(super) struct FaultTolerance {
    #[schemars(with = "String")]
    pub(super) dc: Name,
    pub(super) now: Option<Survives>,
    pub(super) after: Option<Survives>,
}

/// Replicas of partitions by node.
type Loads = BTreeMap<NodeIndex, usize>;

/// Sums over all rows. A large cluster has millions, so they are not kept.
#[derive(Default)]
struct Totals {
    before: Loads,
    after: Loads,
    gained: Loads,
    /// Copies by source and destination.
    links: BTreeMap<(NodeIndex, NodeIndex), usize>,
    /// The old and new owners of the partitions that move, and their sources.
    involved: BTreeSet<NodeIndex>,
    /// Before and after the change.
    survives: BTreeMap<DcIndex, (Option<Survives>, Option<Survives>)>,
}

/// What is known of the nodes, by their numbers.
struct Known<'a> {
    next: &'a Topology,
    measured: &'a BTreeMap<Name, Measured>,
    before: Loads,
    /// What a replica of a partition takes on average, by datacenter.
    averages: BTreeMap<DcIndex, u64>,
    /// The same before compression, which is how transfer rates are measured.
    uncompressed: BTreeMap<DcIndex, u64>,
    /// How busy nodes are with that replica, in millionths.
    loads: BTreeMap<DcIndex, Option<u64>>,
    /// How fast nodes copied, in the median.
    rates: Rates,
}

impl<'a> Known<'a> {
    fn new(next: &'a Topology, measured: &'a BTreeMap<Name, Measured>, before: Loads) -> Self {
        let rates = Rates::medians(measured.values());
        let (averages, loads) = (BTreeMap::new(), BTreeMap::new());
        let mut known =
            Self { next, measured, before, averages, uncompressed: BTreeMap::new(), loads, rates };
        let data = |node: Measured| Some(node.data);
        let average = |dc| known.average(dc, data).unwrap_or(0);
        let averages = next.dc_indices().map(|dc| (dc, average(dc))).collect();
        let load = |node: Measured| node.load.map(|load| load * 1_000);
        let loads = next.dc_indices().map(|dc| (dc, known.average(dc, load))).collect();
        (known.averages, known.loads) = (averages, loads);
        let raw = |node: Measured| Some(node.data + node.values.saved_bytes());
        known.uncompressed =
            next.dc_indices().map(|dc| (dc, known.average(dc, raw).unwrap_or(0))).collect();
        known
    }

    fn of(&self, node: NodeIndex) -> Measured {
        let name = self.next.node(node).map(|node| &node.name);
        name.and_then(|name| self.measured.get(name)).copied().unwrap_or_default()
    }

    /// What a replica of a partition takes on average of what `taken` tells of nodes: in `dc`, or anywhere if that has none yet.
    fn average(&self, dc: DcIndex, taken: impl Fn(Measured) -> Option<u64>) -> Option<u64> {
        let among = |nodes: &mut dyn Iterator<Item = NodeIndex>| {
            let (mut sum, mut held) = (0_u64, 0);
            for node in nodes {
                let Some(taken) = taken(self.of(node)) else { continue };
                sum += taken;
                held += self.before.get(&node).copied().unwrap_or(0) as u64;
            }
            sum.checked_div(held)
        };
        let here = among(&mut self.next.nodes_in(dc));
        here.or_else(|| among(&mut self.next.node_indices()))
    }

    /// How busy `node` is at most while it gets so many replicas of partitions, in percent.
    fn busy_most(&self, node: NodeIndex, gained: usize) -> Option<u64> {
        let each = (*self.loads.get(&self.next.node(node)?.dc)?)?;
        let most = self.of(node).load.unwrap_or(0) * 1_000 + each * gained as u64;
        Some(most / 10_000)
    }

    /// How long `node` copies so many replicas of partitions from `sources`. Both sides rest for their requests. A node that joins has
    /// none at first, and gets more with each partition.
    fn copy_time(
        &self,
        (node, gained): (NodeIndex, usize),
        mut sources: impl Iterator<Item = NodeIndex>,
    ) -> Duration {
        let calm = self.gained_while_calm(node).unwrap_or(0).min(gained);
        let at_first = if sources.any(|source| self.of(source).has_requests) {
            Resting::Sources
        } else {
            Resting::Neither
        };
        let seconds = |resting, partitions| {
            self.copied_bytes(node, partitions) / self.of(node).rate(resting, self.rates).max(1)
        };
        Duration::from_secs(seconds(at_first, calm) + seconds(Resting::Itself, gained - calm))
    }

    /// How many replicas of partitions `node` gets before their requests are so many that copying rests for them. `None` if it rests
    /// already.
    fn gained_while_calm(&self, node: NodeIndex) -> Option<usize> {
        let own = Some(self.of(node)).filter(|own| !own.has_requests)?;
        // In thousandths.
        let timed = |measured: Measured| Some(measured.timed_requests * 1_000);
        let room = (u64::from(SAMPLES_MIN) * 1_000).saturating_sub(timed(own)?);
        let each = self.average(self.next.node(node)?.dc, timed).unwrap_or(0);
        Some(room.checked_div(each).and_then(|count| count.try_into().ok()).unwrap_or(usize::MAX))
    }

    /// The time that `source` needs to read the unsorted values of so many of its partitions.
    fn unsorted_time(&self, source: NodeIndex, partitions: usize) -> Duration {
        let cold = self.of(source).values.unsorted_bytes.saturating_sub(UNSORTED_CACHED_BYTES);
        let held = self.before.get(&source).map_or(1, |held| *held as u64).max(1);
        Duration::from_secs(cold / held * partitions as u64 / UNSORTED_BYTES_PER_SECOND)
    }

    /// The uncompressed size of so many partition replicas at `node`.
    fn copied_bytes(&self, node: NodeIndex, partitions: usize) -> u64 {
        let average = self.next.node(node).and_then(|node| self.uncompressed.get(&node.dc));
        average.copied().unwrap_or(0) * partitions as u64
    }

    /// What so many replicas of partitions take at `node`.
    fn bytes(&self, node: NodeIndex, partitions: usize) -> u64 {
        let average = self.next.node(node).and_then(|node| self.averages.get(&node.dc));
        average.copied().unwrap_or(0) * partitions as u64
    }
}

impl Plan {
    /// What becomes of `topology` if `next` follows it.
    pub(super) fn compute(
        topology: &Topology,
        next: &Topology,
        view: &ClusterView,
        measured: &BTreeMap<Name, Measured>,
    ) -> Self {
        let mut totals = Totals::default();
        visit_rows(topology, next, view, |row| totals.add(&row, topology, next));
        let survives = totals.tolerance(next);
        let down_nodes = totals.down_nodes(topology, measured);
        let Totals { before, after, gained, links, .. } = totals;
        let mut sources = BTreeMap::<NodeIndex, Vec<NodeIndex>>::new();
        links.keys().for_each(|(from, to)| sources.entry(*to).or_default().push(*from));
        let known = Known::new(next, measured, before);
        let bytes = |node, partitions| known.copied_bytes(node, partitions);
        let name = |node| next.node(node).map(|node| node.name.clone());
        let of = |loads: &Loads, node| loads.get(&node).copied().unwrap_or(0);
        let node = |index| {
            let node = next.node(index)?;
            let Measured { data, room, load, .. } = known.of(index);
            let partitions_after = of(&after, index);
            Some(PlannedNode {
                node: node.name.clone(),
                dc: next.dc(node.dc)?.name.clone(),
                partitions: of(&known.before, index),
                partitions_after,
                bytes: data,
                bytes_most: data + known.bytes(index, of(&gained, index)),
                bytes_after: known.bytes(index, partitions_after),
                disk_free: room.map(|room| room.free),
                busy_percent: load.map(|load| load / 10),
                busy_percent_most: known.busy_most(index, of(&gained, index)),
            })
        };
        let nodes: Vec<PlannedNode> = next.node_indices().filter_map(node).collect();
        let link = |(&(from, to), &partitions): (&(NodeIndex, NodeIndex), &usize)| {
            let bytes = bytes(to, partitions);
            Some(PlannedTransfer { from: name(from)?, to: name(to)?, partitions, bytes })
        };
        let dc = |node| next.node(node).map(|node| node.dc);
        let far = links.iter().filter(|((from, to), _)| dc(*from) != dc(*to));
        let took = gained.iter().map(|(node, partitions)| {
            let sources = sources.get(node).into_iter().flatten().copied();
            known.copy_time((*node, *partitions), sources) + SWITCH
        });
        let unsorted = links.iter().map(|((from, _), count)| known.unsorted_time(*from, *count));
        let least = nodes.iter().map(|node| node.partitions_after.saturating_sub(node.partitions));
        Self {
            moves: gained.values().sum(),
            moves_least: least.sum(),
            replicas: known.before.values().sum(),
            bytes: gained.iter().map(|(node, partitions)| bytes(*node, *partitions)).sum(),
            bytes_between_dcs: far.map(|((_, to), partitions)| bytes(*to, *partitions)).sum(),
            seconds: took.max().into_iter().chain(unsorted.max()).sum::<Duration>().as_secs(),
            speed_is_known: known.rates != Rates::default(),
            down_nodes,
            links: links.iter().filter_map(link).collect(),
            survives,
            nodes,
        }
    }

    /// Refuses the changes if a node has no room for what it would get. Compactions need a quarter more than that.
    pub(super) fn refuse_full_disks(&self) -> Result<(), ClientError> {
        let is_short = |node: &&PlannedNode| {
            let gained = node.bytes_most - node.bytes;
            gained > 0 && node.disk_free.is_some_and(|free| gained + gained / 4 > free)
        };
        let Some(short) = self.nodes.iter().find(is_short) else { return Ok(()) };
        let detail = format!(
            "`{}` would get {}, and its disk has {} free; give it a larger one, or add more nodes at once",
            short.node,
            size(short.bytes_most - short.bytes),
            size(short.disk_free.unwrap_or(0))
        );
        Err(Invalid::Message { detail }.into())
    }
}

impl Totals {
    fn add(&mut self, row: &Row, topology: &Topology, next: &Topology) {
        row.before.iter().for_each(|node| *self.before.entry(*node).or_default() += 1);
        row.after.iter().for_each(|node| *self.after.entry(*node).or_default() += 1);
        for (from, to) in &row.copies {
            *self.gained.entry(*to).or_default() += 1;
            *self.links.entry((*from, *to)).or_default() += 1;
            self.involved.extend(row.before.iter().chain(&row.after).chain([from]));
        }
        let (now, after) = self.survives.entry(row.dc).or_default();
        include_row(now, topology, &row.before);
        include_row(after, next, &row.after);
    }

    /// A node that the change adds is not in `topology`, and has not been measured either.
    fn down_nodes(&self, topology: &Topology, measured: &BTreeMap<Name, Measured>) -> Vec<Name> {
        let members = self.involved.iter().filter(|node| topology.has(**node));
        let names = members.filter_map(|node| Some(&topology.node(*node)?.name));
        names.filter(|name| !measured.contains_key(*name)).cloned().collect()
    }

    fn tolerance(&self, next: &Topology) -> Vec<FaultTolerance> {
        let of = |dc: DcIndex| {
            let (now, after) = self.survives.get(&dc).copied().unwrap_or_default();
            Some(FaultTolerance { dc: next.dc(dc)?.name.clone(), now, after })
        };
        next.dc_indices().filter_map(of).collect()
    }
}

#[cfg(test)]
mod tests;
