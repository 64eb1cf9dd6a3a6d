//! The servers of one datacenter, and the partitions that move between them.

use std::collections::VecDeque;
use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::bottleneck::Resource;
use atoll_protocol::collections::{VecMap, VecSet, sort, tree_of};
use atoll_protocol::ids::{DcIndex, DirectoryId, Name, NodeIndex};
use atoll_protocol::scale::{Group, Kind, Overloads, Rules};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{
    Addresses, ClusterVersion, DirectoryVersion, Edit, Placement, SectionEdit, Topology,
    TopologyFile,
};

use super::servers::{Server, Stage, whole};
use super::{Faults, Scenario};

/// The replication factor of the modelled datacenter.
pub(super) const REPLICAS: u8 = 3;

/// The minimum number of partitions. It is small enough to simulate a thousand days, and still gives each of thirty servers about
/// ten partitions.
const PARTITIONS_MIN: usize = 128;

/// A server that has not started within this time is requested again.
const START_MAX: Duration = Duration::from_mins(10);

/// The mean number of faults per server and day.
const FAULTS_PER_DAY: f64 = 2.0;

/// The only datacenter.
const DC: DcIndex = DcIndex(0);

/// A requested server that has not started yet.
#[derive(Debug)]
struct Wanted {
    rack: Name,
    /// When the server starts; `None` if it never does.
    starts_at: Option<Duration>,
    again_at: Duration,
}

/// A pending transfer of one replica of a partition.
#[derive(Clone, Copy, Debug)]
struct Copy {
    partition: usize,
    from: NodeIndex,
    left: f64,
}

pub(super) struct World<'a> {
    scenario: &'a Scenario,
    prng: Prng,
    pub(super) now: Duration,
    topology: Topology,
    /// The current owners of each partition.
    rows: Vec<Vec<NodeIndex>>,
    /// The cached result of `shares_of`: each live server's relative request load. It is emptied when the owners change.
    shares: VecMap<NodeIndex, f64>,
    pub(super) servers: VecMap<NodeIndex, Server>,
    copies: VecMap<NodeIndex, VecDeque<Copy>>,
    wanted: Vec<Wanted>,
    /// The [`Server::limit`] of each server.
    pub(super) limit: fn(NodeIndex) -> Option<(Resource, f64)>,
    /// Bytes that were copied.
    pub(super) copied: f64,
    /// Servers that were removed while they had data.
    pub(super) removed_with_data: usize,
}

impl<'a> World<'a> {
    /// Creates a datacenter with `per_rack` servers in each rack. All but the first are of the kind `added`.
    pub(super) fn new(scenario: &'a Scenario, per_rack: u16, added: Kind) -> Option<Self> {
        // Use at least three partitions per server, so that with three replicas each server holds at least nine.
        let partitions =
            (3 * scenario.racks * usize::from(per_rack)).next_power_of_two().max(PARTITIONS_MIN);
        let racks: Vec<String> = (0..scenario.racks).map(|rack| format!("r{rack}")).collect();
        let node = |rack: &String| {
            format!(
                "[[node]]\nid = \"{rack}-0\"\ndc = \"dc\"\nrack = \"{rack}\"\naddress = \"{rack}:1\"\n"
            )
        };
        let nodes: String = racks.iter().map(node).collect();
        let file =
            format!("cluster = \"c\"\npartitions = {partitions}\n[[dc]]\nname = \"dc\"\n{nodes}");
        let mut topology = TopologyFile::parse(&file).ok()?.check(Addresses::Required).ok()?;
        if partitions > PARTITIONS_MIN {
            topology = finalized(&topology)?;
        }
        let more: Vec<Edit> = (1..per_rack)
            .flat_map(|number| racks.iter().map(move |rack| addition(rack, u32::from(number))))
            .collect::<Option<_>>()?;
        if !more.is_empty() {
            topology = settled(topology.after_proposal(&more).ok()?, |_| true)?;
        }
        let rows = rows_of(&topology)?;
        let nodes =
            topology.node_indices().filter_map(|index| Some((index, topology.node(index)?)));
        let server = |(index, node): (NodeIndex, &atoll_protocol::topology::Node)| {
            let kind = if usize::from(index.0) < scenario.racks { Kind::Fixed } else { added };
            (index, Server::new(node.name.clone(), node.rack.clone(), kind))
        };
        let servers = nodes.map(server).collect();
        Some(Self {
            scenario,
            prng: Prng::stream(scenario.seed, "elastic"),
            now: Duration::ZERO,
            topology,
            rows,
            shares: VecMap::new(),
            servers,
            copies: VecMap::new(),
            wanted: Vec::new(),
            limit: |_| None,
            copied: 0.0,
            removed_with_data: 0,
        })
    }

    /// Whether data is moving or a requested server has yet to start.
    pub(super) fn is_changing(&self) -> bool {
        !self.copies.is_empty() || !self.wanted.is_empty()
    }

    /// Advances the simulation by `step`.
    pub(super) fn advance(&mut self, step: Duration) -> Option<()> {
        self.now += step;
        self.inject_faults(step);
        self.admit()?;
        self.spread_requests();
        self.copy(step);
        self.retire()
    }

    /// Asks for `per_rack` servers in each rack.
    pub(super) fn ask_for(&mut self, per_rack: u16) {
        let racks: Vec<Name> = self.racks();
        for rack in racks {
            for _ in 0..per_rack {
                let wanted = self.order(rack.clone());
                self.wanted.push(wanted);
            }
        }
    }

    fn racks(&self) -> Vec<Name> {
        let mut racks: Vec<Name> =
            self.servers.values().map(|server| server.rack.clone()).collect();
        sort::ascending(&mut racks);
        racks.dedup();
        racks
    }

    fn order(&mut self, rack: Name) -> Wanted {
        let usual = self.scenario.server.starts_after;
        let again_at = self.now + START_MAX;
        let starts_at = match self.scenario.faults {
            Faults::None => Some(self.now + usual),
            Faults::Some if self.prng.per_mille(50) => None,
            Faults::Some => Some(self.now + usual.mul_f64(1.0 + 2.0 * self.prng.fraction())),
        };
        Wanted { rack, starts_at, again_at }
    }

    /// Starts decommissioning the servers in `names`.
    pub(super) fn decommission(&mut self, names: &[Name]) -> Option<()> {
        let mut edits = Vec::new();
        for server in self.servers.values_mut().filter(|server| names.contains(&server.name)) {
            server.stage = Stage::Leaving;
            edits.push(Edit::Weigh { node: server.name.clone(), capacity: 0 });
        }
        self.change(&edits)
    }

    /// Builds the input of a scaling decision: the datacenter's servers and the load that they report.
    pub(super) fn group(&self, rules: &Rules, overloads: &mut Overloads) -> Group {
        let mut group = Group { replicas: REPLICAS.into(), ..Group::default() };
        let model = &self.scenario.server;
        let (now, all) = (MonoTime::ZERO.after(self.now), || self.servers.iter());
        let mut signals = tree_of(
            all().filter_map(|(node, server)| Some((*node, server.signals(model, self.now)?))),
        );
        let bottlenecks =
            tree_of(all().filter_map(|(node, server)| Some((*node, server.bottleneck()?))));
        overloads.correct(now, self.servers.len(), &bottlenecks, &mut signals);
        for (node, server) in all() {
            let told =
                signals.get(node).map(|signals| (signals.load(rules.objective), signals.disk));
            if server.stage == Stage::Leaving {
                group.load_of_leaving += told.map_or(0, |(load, _)| load);
                continue;
            }
            let seen = atoll_protocol::scale::Server {
                name: server.name.clone(),
                kind: server.kind,
                told,
            };
            group.racks.entry(server.rack.clone()).or_default().push(seen);
        }
        for (number, wanted) in self.wanted.iter().enumerate() {
            let name = Name::new(&format!("wanted-{number}")).ok();
            let seen = name.map(|name| atoll_protocol::scale::Server {
                name,
                kind: Kind::Coming,
                told: None,
            });
            group.racks.entry(wanted.rack.clone()).or_default().extend(seen);
        }
        group.unrest = if self.is_changing() {
            Some("data moves".to_owned())
        } else {
            overloads.scale_in_obstacle(now, self.servers.len(), &signals)
        };
        group.data = self.scenario.data * u64::from(REPLICAS);
        // While serving requests, a server spends only a quarter of its time copying.
        group.copy_rate = whole(model.copy_rate / 4.0);
        group
    }

    fn inject_faults(&mut self, step: Duration) {
        if self.scenario.faults == Faults::None {
            return;
        }
        let chance = step.as_secs_f64() / 86_400.0 * FAULTS_PER_DAY;
        let now = self.now;
        for server in self.servers.values_mut() {
            if self.prng.fraction() < chance {
                let until = now + Duration::from_secs(self.prng.between(30, 900));
                if self.prng.per_mille(500) {
                    server.dead_until = until
                } else {
                    server.silent_until = until
                }
            }
        }
    }

    /// Adds servers that have started, and asks again for those that have not.
    fn admit(&mut self) -> Option<()> {
        let now = self.now;
        let (started, mut waiting): (Vec<Wanted>, Vec<Wanted>) = std::mem::take(&mut self.wanted)
            .into_iter()
            .partition(|wanted| wanted.starts_at.is_some_and(|at| at <= now));
        for wanted in &mut waiting {
            if wanted.again_at <= now {
                *wanted = self.order(wanted.rack.clone());
            }
        }
        self.wanted = waiting;
        if started.is_empty() {
            return Some(());
        }
        let first = self.topology.nodes().len();
        let edits = started
            .iter()
            .zip(first..)
            .map(|(wanted, number)| addition(wanted.rack.as_str(), u32::try_from(number).ok()?));
        self.change(&edits.collect::<Option<Vec<_>>>()?)?;
        let new = |index: &NodeIndex| usize::from(index.0) >= first;
        for index in self.topology.node_indices().filter(new) {
            let node = self.topology.node(index)?;
            let server = Server::new(node.name.clone(), node.rack.clone(), Kind::Elastic);
            self.servers.insert(index, server);
        }
        Some(())
    }

    /// Applies `edits`, and replans the unfinished transfers.
    fn change(&mut self, edits: &[Edit]) -> Option<()> {
        let copying: VecSet<usize> =
            self.copies.values().flatten().map(|copy| copy.partition).collect();
        let present = settled(self.topology.clone(), |partition| !copying.contains(&partition))?;
        self.topology = present.after_proposal(edits).ok()?;
        self.rows = rows_of(&self.topology)?;
        self.shares.clear();
        self.copies.clear();
        let size = self.scenario.data as f64 / self.rows.len() as f64;
        for (place, _) in self.topology.moves() {
            let partition = place.1.0 as usize;
            for handover in self.topology.handovers(place, REPLICAS) {
                let copy = Copy { partition, from: handover.from, left: size };
                self.copies.entry(handover.to).or_default().push_back(copy);
            }
        }
        Some(())
    }

    /// Divides each partition's requests evenly among its live replicas.
    fn spread_requests(&mut self) {
        let each = self.scenario.traffic.at(self.now) / self.rows.len() as f64;
        let living = self.servers.iter().filter(|(_, server)| server.lives(self.now));
        let living = living.map(|(index, _)| index);
        if !living.clone().eq(self.shares.keys()) {
            self.shares = shares_of(&self.rows, living.copied());
        }
        for (index, server) in self.servers.iter_mut() {
            server.asked = self.shares.get(index).map_or(0.0, |share| each * share);
            server.limit = (self.limit)(*index);
        }
    }

    /// Advances the transfers by `step`, at the rate that each receiver's pacer allows.
    fn copy(&mut self, step: Duration) {
        let (model, now) = (self.scenario.server, self.now);
        self.servers.values_mut().for_each(|server| server.copying = 0.0);
        // Without transfers, one sample a minute is enough for the pacer's latency baseline.
        if !self.copies.is_empty() || now.as_secs().is_multiple_of(60) {
            self.servers.values().for_each(|server| server.note_requests(&model, now));
        }
        let mut copied = Vec::new();
        for (to, queue) in self.copies.iter_mut() {
            let Some(receiver) = self.servers.get(to).filter(|server| server.lives(now)) else {
                continue;
            };
            let share = receiver.may_copy(&model, now);
            let mut room = share * model.copy_rate * step.as_secs_f64();
            while let Some(copy) = queue.front_mut() {
                let done = copy.left.min(room);
                (copy.left, room) = (copy.left - done, room - done);
                self.copied += done;
                if copy.left > 0.0 {
                    break;
                }
                copied.push((copy.partition, copy.from, *to));
                queue.pop_front();
            }
            if let Some(receiver) = self.servers.get_mut(to) {
                receiver.copying = share;
            }
        }
        self.copies.retain(|_, queue| !queue.is_empty());
        for (partition, from, to) in copied {
            let row = self.rows.get_mut(partition);
            row.into_iter().flatten().filter(|node| **node == from).for_each(|node| *node = to);
            self.shares.clear();
        }
    }

    /// Gives the fully copied partitions to their new owners, and removes the servers that have handed over all their data.
    fn retire(&mut self) -> Option<()> {
        if !self.copies.is_empty() {
            return Some(());
        }
        if self.topology.moves().len() > 0 {
            self.topology = settled(self.topology.clone(), |_| true)?;
        }
        let gone: Vec<NodeIndex> = self
            .servers
            .iter()
            .filter(|(_, server)| server.stage == Stage::Leaving)
            .map(|(index, _)| *index)
            .collect();
        for index in gone {
            let node = self.servers.remove(&index)?.name;
            self.removed_with_data += usize::from(self.rows.iter().any(|row| row.contains(&index)));
            self.topology = self.topology.after(&[Edit::Remove { node }]).ok()?;
        }
        Some(())
    }
}

/// The relative request load of each node in `living`. Each partition counts as 1, divided equally among its live owners.
fn shares_of(
    rows: &[Vec<NodeIndex>],
    living: impl Iterator<Item = NodeIndex>,
) -> VecMap<NodeIndex, f64> {
    let mut shares: VecMap<NodeIndex, f64> = living.map(|node| (node, 0.0)).collect();
    for row in rows {
        let replicas = row.iter().filter(|node| shares.contains_key(node)).count();
        for node in row {
            shares.entry(*node).and_modify(|share| *share += 1.0 / replicas as f64);
        }
    }
    shares
}

/// Returns `topology` upgraded to the latest cluster version, which plans no moves for unused replication factors.
fn finalized(topology: &Topology) -> Option<Topology> {
    let directories = (1..).map(|id| DirectoryVersion { id: DirectoryId(id), generation: 0 });
    let directories = Edit::Directories(topology.node_indices().zip(directories).collect());
    topology
        .after(&[directories, SectionEdit::Finalize { version: ClusterVersion::LATEST }.to_edit()])
        .ok()
}

fn addition(rack: &str, number: u32) -> Option<Edit> {
    let node = Name::new(&format!("{rack}-{number}")).ok()?;
    let (dc, rack) = (Name::new("dc").ok()?, Name::new(rack).ok()?);
    let address = format!("{node}:1");
    Some(Edit::Add { node, dc, rack, address, capacity: 100 })
}

/// The current owners of each partition.
fn rows_of(topology: &Topology) -> Option<Vec<Vec<NodeIndex>>> {
    let placement = Placement::compute(topology, [(DC, REPLICAS)]);
    let row = |partition: Partition| placement.replicas(partition, DC, REPLICAS).map(<[_]>::to_vec);
    topology.partitions().iter().map(row).collect()
}

/// Returns `topology` with the moves of the `copied` partitions completed, so that only their new owners count.
fn settled(topology: Topology, copied: impl Fn(usize) -> bool) -> Option<Topology> {
    let places = topology.moves().map(|(place, _)| place);
    let places: Vec<_> = places.filter(|place| copied(place.1.0 as usize)).collect();
    if places.is_empty() {
        return Some(topology);
    }
    let joint = topology.after(&[Edit::Join(places)]).ok()?;
    let since = joint.moves().filter_map(|(place, next)| Some((place, next.joint()?))).collect();
    joint.after(&[Edit::Settle(since)]).ok()
}
