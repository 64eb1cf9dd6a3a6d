//! Recovers locally unreadable keys from the other replicas.
//!
//! `healing/scrub` calls this before it salvages a damaged file.
//!
//! 1. Find the other replicas of the keys in every datacenter, and the leaves that each key range overlaps.
//! 2. Fetch from each replica: single keys directly, ranges by leaf (`refetch.rs`). The records are stored durably without a local read; the
//!    engine merges them later.
//!
//! Invariants
//! - A key is recovered only if every other replica of it has replied in full. A replica that cannot read the key or its leaf
//!   counts as missing. Only nodes that are declared lost are skipped.
//! - Single keys are recovered independently. Longer ranges come from a table, which needs all of them.
//! - Keys without another replica are discarded only if an operator has accepted their loss.

use std::collections::BTreeSet;

use atoll_protocol::collections::{VecMap, VecSet};
use atoll_protocol::directory::{CaughtUp, Source};
use atoll_protocol::ids::{DcIndex, KeyspaceId, NodeIndex};
use atoll_protocol::merkle::{Leaf, PlacementGroup};
use atoll_protocol::put::Liveness;
use atoll_protocol::token::{Partition, Partitions};
use atoll_storage::KeyRange;
use bytes::Bytes;

use super::bisect::Bisection;
use super::error::RepairError;
use super::frontiers::Recovered;
use super::owned::MerkleTreeId;
use super::pace::Purpose;
use super::purged::Repaired;
use super::ranges::{partitions_of, tokens_of_keys};
use super::refetch::Leaves;
use super::state::Initiator;
use crate::cluster::state::{Replicas, View};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::StoredKey;

/// Why keys could not be recovered from other replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gathered {
    /// Some keys have no other replica.
    Alone,
    /// A replica is busy: ask again soon.
    Busy,
    /// A replica is down, or could not return all of its records.
    Missing(String),
}

/// The keyspaces that a recovery is about.
#[derive(Clone, Debug, Default)]
pub(crate) struct Selection {
    pub(crate) keyspaces: BTreeSet<KeyspaceId>,
    /// The keyspaces whose keys count as recovered where they have no other replica.
    pub(crate) accepted: BTreeSet<KeyspaceId>,
}

/// The result of a recovery that may be partial.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// The ranges for which every other replica has replied, in the order of the request.
    pub(crate) ranges: Vec<KeyRange>,
    /// The number of records joined.
    pub(crate) records: usize,
    /// Why other ranges were not recovered.
    pub(crate) obstacle: Option<Gathered>,
    /// The keyspaces that were not recovered because they have no other replica.
    pub(crate) alone: BTreeSet<KeyspaceId>,
    /// The frontiers that hold within `ranges`.
    pub(super) frontiers: Recovered,
    /// The distinct sets of other owners of the ranges.
    owners: VecSet<Owners>,
    /// The partitions of serial keyspaces that were fetched from other replicas.
    pub(crate) serial: VecMap<KeyspaceId, Vec<Partition>>,
}

/// The complete replicas of a partition other than this node, including lost ones.
type Owners = Vec<(NodeIndex, DcIndex)>;

/// How many intact replicas have answered, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Witnesses {
    /// None of the replicas that answered has all its data.
    None,
    /// A quorum may have acknowledged a write that none of them has.
    Few,
    /// They have every write that a quorum has acknowledged.
    Enough,
}

/// The keys and leaves to fetch from each peer.
#[derive(Debug, Default, PartialEq, Eq)]
struct Plan {
    keys: VecMap<NodeIndex, Vec<Bytes>>,
    leaves: Leaves,
    owners: VecSet<Owners>,
    serial: VecMap<KeyspaceId, Vec<Partition>>,
    alone: BTreeSet<KeyspaceId>,
}

impl Initiator {
    /// What a recovery would achieve if all connected replicas answered. Sends nothing.
    pub(super) fn assess(&self, view: &View, lost: &[KeyRange], selection: &Selection) -> Recovery {
        let mut recovery = Recovery::default();
        let are_keys = lost.iter().all(|range| range.first == range.last);
        for unit in lost.chunks(if are_keys { 1 } else { lost.len() }) {
            let plan = Plan::of(view, self.cluster.own(), unit, selection);
            match self.obstacle_to(view, &plan) {
                None => recovery.ranges.extend_from_slice(unit),
                Some(obstacle) => recovery.note(obstacle),
            }
            recovery.alone.extend(plan.alone);
        }
        recovery
    }

    /// Fetches the selected records in `lost` from all other replicas, and joins them locally.
    pub(super) async fn recover(&self, lost: &[KeyRange], selection: &Selection) -> Recovery {
        let view = self.cluster.view();
        let mut recovery = self.assess(&view, lost, selection);
        if !recovery.ranges.is_empty()
            && let Err(error) = self.fetch_ranges(&view, selection, &mut recovery).await
        {
            recovery.ranges.clear();
            recovery.note(obstacle_of(error));
        }
        recovery
    }

    /// Why `plan` cannot succeed now.
    fn obstacle_to(&self, view: &View, plan: &Plan) -> Option<Gathered> {
        if !plan.alone.is_empty() {
            return Some(Gathered::Alone);
        }
        let mut peers = plan.keys.keys().chain(plan.leaves.keys().map(|(peer, _)| peer));
        let away = peers.find(|peer| self.peers.liveness(**peer) != Liveness::Alive)?;
        let name = view.topology.node(*away).map_or("?", |node| node.name.as_str());
        Some(Gathered::Missing(format!("node {name} is not connected")))
    }

    /// Fetches `recovery.ranges`, and removes the single keys that some replica did not return.
    async fn fetch_ranges(
        &self,
        view: &View,
        selection: &Selection,
        recovery: &mut Recovery,
    ) -> Result<(), RepairError> {
        let plan = Plan::of(view, self.cluster.own(), &recovery.ranges, selection);
        let earlier =
            self.read_earlier_frontiers(view, &recovery.ranges, &selection.keyspaces).await?;
        let mut repaired = self.begin_repair(Purpose::Transfer);
        let mut unfetched: BTreeSet<Bytes> = BTreeSet::new();
        for (peer, mut keys) in plan.keys {
            keys.retain(|key| !unfetched.contains(key));
            let (failed, reason) = self.fetch_readable(peer, &keys, &mut repaired).await?;
            if !failed.is_empty() {
                let name = view.topology.node(peer).map_or("?", |node| node.name.as_str());
                let reason =
                    format!("node {name} did not return {} key(s): {reason}", failed.len());
                recovery.note(Gathered::Missing(reason));
                unfetched.extend(failed);
            }
        }
        self.fetch_leaves(plan.leaves, &recovery.ranges, &mut repaired).await?;
        recovery.ranges.retain(|range| !unfetched.contains(&range.first));
        recovery.frontiers = self.confirm_frontiers(earlier).await?;
        recovery.records = repaired.fetched;
        (recovery.owners, recovery.serial) = (plan.owners, plan.serial);
        Ok(())
    }

    /// Fetches the `keys` that `peer` can read. Returns the others, and the last error.
    async fn fetch_readable(
        &self,
        peer: NodeIndex,
        keys: &[Bytes],
        repaired: &mut Repaired,
    ) -> Result<(Vec<Bytes>, String), RepairError> {
        let (mut bisection, mut reason) = (Bisection::new(keys), String::new());
        while let Some(batch) = bisection.next_batch() {
            let began = self.env.mono();
            match self.fetch(peer, batch.to_vec(), repaired).await {
                // Smaller batches do not help if the local disk is full.
                Err(RepairError::Failed(detail)) if !self.local.replica.is_refusing() => {
                    bisection.on_failure(
                        batch,
                        self.env.mono().since(began),
                        self.env.random_u64(),
                    );
                    reason = detail;
                }
                result => result?,
            }
        }
        Ok((bisection.into_unfetched(), reason))
    }
}

impl Selection {
    /// All keyspaces, without any accepted loss.
    pub(crate) fn all(view: &View) -> Self {
        Self {
            keyspaces: view.keyspaces.iter().map(|keyspace| keyspace.id).collect(),
            ..Self::default()
        }
    }

    /// One selection for each placement group.
    pub(crate) fn by_group(&self, view: &View) -> Vec<Self> {
        let groups = view.representatives().map(|(group, _)| self.in_group(view, group));
        groups.filter(|part| !part.keyspaces.is_empty()).collect()
    }

    fn in_group(&self, view: &View, group: PlacementGroup) -> Self {
        let mut part = self.clone();
        part.keyspaces.retain(|id| view.replica_sets_by_id(*id) == Some(group));
        part
    }
}

impl Recovery {
    /// Whether other replicas were asked.
    pub(crate) fn has_sources(&self) -> bool {
        !self.owners.is_empty()
    }

    /// How many intact replicas have answered in the worst partition, for a node in `own_dc`.
    pub(crate) fn witnesses(
        &self,
        own_dc: DcIndex,
        is_intact: impl Fn(NodeIndex) -> bool,
    ) -> Witnesses {
        let source = |owner: &(NodeIndex, DcIndex)| Source::copied(*owner, &is_intact);
        let count = |owners: &Owners| match CaughtUp::of(
            own_dc,
            &owners.iter().map(source).collect::<Vec<_>>(),
        ) {
            CaughtUp::Fully => Witnesses::Enough,
            _ if owners.iter().any(|(node, _)| is_intact(*node)) => Witnesses::Few,
            _ => Witnesses::None,
        };
        self.owners.iter().map(count).min().unwrap_or(Witnesses::Enough)
    }

    /// Keeps the first reason why recovery failed, unless a later one means that keys are lost.
    fn note(&mut self, obstacle: Gathered) {
        if self.obstacle.is_none() || obstacle == Gathered::Alone {
            self.obstacle = Some(obstacle);
        }
    }
}

impl Plan {
    fn of(view: &View, own: NodeIndex, ranges: &[KeyRange], selection: &Selection) -> Self {
        let mut plan = Self::default();
        for range in ranges {
            if range.first == range.last {
                plan.add_key(view, own, &range.first, selection);
            } else {
                plan.add_range(view, own, range, selection);
            }
        }
        plan.alone.retain(|keyspace| !selection.accepted.contains(keyspace));
        plan
    }

    fn add_key(&mut self, view: &View, own: NodeIndex, key: &Bytes, selection: &Selection) {
        // Skip keys of unknown keyspaces: no request can read them, so they need no recovery.
        let id = StoredKey::keyspace_in(key).filter(|id| selection.keyspaces.contains(id));
        let keyspace = id.and_then(|id| view.keyspaces.by_id(id));
        let (Some(keyspace), Some(token)) = (keyspace, StoredKey::head(key)) else { return };
        let partition = view.topology.partitions().partition_of(token);
        for peer in
            self.others(view, own, partition, &view.replicas(keyspace, partition), &[keyspace.id])
        {
            self.keys.entry(peer).or_default().push(key.clone());
        }
    }

    fn add_range(&mut self, view: &View, own: NodeIndex, range: &KeyRange, selection: &Selection) {
        let partitions = view.topology.partitions();
        for (group, keyspace) in view.representatives() {
            let selected: Vec<_> = selection.in_group(view, group).keyspaces.into_iter().collect();
            if selected.is_empty() {
                continue;
            }
            for partition in partitions_of(partitions, range) {
                let tree = MerkleTreeId { sets: group, partition };
                for peer in self.others(
                    view,
                    own,
                    partition,
                    &view.replicas(keyspace, partition),
                    &selected,
                ) {
                    let leaves = leaves_of(partitions, partition, range);
                    self.leaves.entry((peer, tree)).or_default().extend(leaves);
                }
            }
        }
    }

    /// The peers to ask for the keys that `keyspaces` have on the `replicas` of `partition`.
    fn others(
        &mut self,
        view: &View,
        own: NodeIndex,
        partition: Partition,
        replicas: &Replicas,
        keyspaces: &[KeyspaceId],
    ) -> Vec<NodeIndex> {
        let peers: Vec<NodeIndex> = sources(view, own, replicas);
        if replicas.nodes.iter().any(|(node, _)| *node == own) {
            let owners: Owners = replicas.complete().filter(|(node, _)| *node != own).collect();
            // An incoming owner is no substitute for a complete one: it may have received nothing yet.
            let is_source = replicas.is_complete(own) || !owners.is_empty();
            if peers.is_empty() || is_source && owners.iter().all(|(node, _)| !peers.contains(node))
            {
                self.alone.extend(keyspaces);
            } else {
                self.owners.insert(owners);
                for id in keyspaces.iter().filter(|id| id.is_serial()) {
                    self.serial.entry(*id).or_default().push(partition);
                }
            }
        }
        peers
    }
}

/// The replicas other than `own` that are not declared lost. Empty if `own` is not a replica, because the data is then never read
/// here.
pub(super) fn sources(view: &View, own: NodeIndex, replicas: &Replicas) -> Vec<NodeIndex> {
    let nodes = replicas.nodes.iter().map(|(node, _)| *node);
    if nodes.clone().all(|node| node != own) {
        return Vec::new();
    }
    let is_lost = |node| view.topology.is_lost(node) && !seeded_bug(Mutant::SalvageAwaitsLostNode);
    nodes.filter(|node| *node != own && !is_lost(*node)).collect()
}

pub(super) fn obstacle_of(error: RepairError) -> Gathered {
    match error {
        RepairError::Busy => Gathered::Busy,
        error => Gathered::Missing(error.to_string()),
    }
}

/// The leaves of `partition` that `range` touches.
fn leaves_of(
    partitions: Partitions,
    partition: Partition,
    range: &KeyRange,
) -> impl Iterator<Item = Leaf> {
    let (first, last) = tokens_of_keys(range);
    Leaf::all().filter(move |leaf| {
        let tokens = leaf.token_range(partitions, partition);
        tokens.is_some_and(|(start, end)| start <= last && end >= first)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use atoll_protocol::keyspace::KeyspaceMap;
    use atoll_protocol::topology::{Addresses, Edit, TopologyFile};

    use super::super::ranges::is_within;
    use super::super::records::split;
    use super::*;

    fn view(text: &str) -> View {
        let topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let keyspaces = KeyspaceMap::new(&topology);
        View::new(Arc::new(topology), keyspaces)
    }

    fn key(number: usize) -> Bytes {
        StoredKey::new(KeyspaceId(1), format!("key {number}").as_bytes()).bytes().clone()
    }

    /// A key is requested from every other replica in every datacenter. For a range, the enclosing leaves are requested.
    #[test]
    fn everybody_else_is_asked() {
        let view = view(include_str!("../../../../../topology/three-dcs.toml"));
        let keyspace = view.keyspaces.iter().next().unwrap();
        let partitions = view.topology.partitions();
        for number in 0..50 {
            let stored = StoredKey::new(keyspace.id, format!("key {number}").as_bytes());
            let (key, token) = (stored.bytes().clone(), stored.token());
            let partition = stored.partition(partitions);
            let nodes: Vec<NodeIndex> = view
                .replicas(keyspace, partition)
                .nodes
                .into_iter()
                .map(|(node, _)| node)
                .collect();
            let (own, others) = nodes.split_first().unwrap();
            let others: BTreeSet<NodeIndex> = others.iter().copied().collect();
            let lone = KeyRange { first: key.clone(), last: key.clone() };
            let plan = Plan::of(&view, *own, &[lone], &Selection::all(&view));
            assert_eq!(plan.keys.keys().copied().collect::<BTreeSet<_>>(), others);
            assert!(plan.keys.values().all(|keys| *keys == [key.clone()]) && plan.alone.is_empty());
            let last = Bytes::from([&key[..], b"x"].concat());
            let plan =
                Plan::of(&view, *own, &[KeyRange { first: key, last }], &Selection::all(&view));
            assert_eq!(plan.leaves.len(), others.len());
            let leaf = VecSet::from([Leaf::of(token, partitions)]);
            for ((peer, tree), leaves) in &plan.leaves {
                assert!(others.contains(peer) && tree.partition == partition);
                assert_eq!(*leaves, leaf);
            }
        }
        let stranger = KeyRange { first: key(1), last: key(1) };
        let key = StoredKey::new(KeyspaceId(77), b"key").bytes().clone();
        let unknown = KeyRange { first: key.clone(), last: key };
        assert_eq!(
            Plan::of(&view, NodeIndex(0), &[unknown], &Selection::all(&view)),
            Plan::default()
        );
        let plan = Plan::of(&view, NodeIndex(u16::MAX), &[stranger], &Selection::all(&view));
        assert_eq!(plan, Plan::default(), "who is no replica has nothing to ask for");
    }

    #[test]
    fn only_lost_nodes_are_skipped() {
        let before = view(include_str!("../../../../../topology/three-dcs.toml"));
        let keyspace = before.keyspaces.iter().next().unwrap();
        let stored = StoredKey::new(keyspace.id, b"key");
        let replicas = before.replicas(keyspace, stored.partition(before.topology.partitions()));
        let [(own, dc), (lost, _), ref rest @ ..] = replicas.nodes[..] else { panic!("too few") };
        let node = before.node_name(lost).unwrap().clone();
        let spare = Edit::Add {
            node: "spare".parse().unwrap(),
            dc: before.dc_name(dc).unwrap().clone(),
            rack: "d".parse().unwrap(),
            address: "spare:1".to_owned(),
            capacity: 100,
        };
        let topology = before.topology.after(&[spare, Edit::Lose { node }]).unwrap();
        let after = View::new(Arc::new(topology), KeyspaceMap::new(&before.topology));
        let range = KeyRange { first: stored.bytes().clone(), last: stored.bytes().clone() };
        let plan = Plan::of(&after, own, &[range], &Selection::all(&after));
        assert!(!plan.keys.contains_key(&lost) && plan.alone.is_empty());
        assert!(rest.iter().all(|(node, _)| plan.keys.contains_key(node)));

        let recovery = Recovery { owners: plan.owners, ..Recovery::default() };
        assert_eq!(recovery.witnesses(dc, |_| true), Witnesses::Enough);
        assert_eq!(recovery.witnesses(dc, |node| node != lost), Witnesses::Few);
        assert_eq!(recovery.witnesses(dc, |_| false), Witnesses::None);

        let (mut pair, mut plan) = (replicas.clone(), Plan::default());
        pair.nodes.truncate(2);
        assert!(
            plan.others(&after, own, Partition(0), &pair, &[KeyspaceId(1)]).is_empty()
                && !plan.alone.is_empty()
        );
    }

    #[test]
    fn a_range_touches_all_leaves_between_its_ends() {
        let partitions = Partitions::new(4).unwrap();
        let at = |token: u64| Bytes::copy_from_slice(&token.to_be_bytes());
        let range = KeyRange { first: at(1 << 62 | 255 << 54), last: at(3 << 62 | 1 << 54) };
        let touched: Vec<_> = partitions_of(partitions, &range).collect();
        assert_eq!(touched, [1, 2, 3].map(Partition));
        let leaves = |partition| leaves_of(partitions, Partition(partition), &range).count();
        assert_eq!([1, 2, 3].map(leaves), [1, 256, 2]);
    }

    #[test]
    fn only_wanted_records_are_taken_and_lengths_must_fit() {
        let keys = ["a", "c", "e"].map(|key| Bytes::from_static(key.as_bytes()));
        let ranges = [("b", "c"), ("e", "f")].map(|(first, last)| KeyRange {
            first: Bytes::from_static(first.as_bytes()),
            last: Bytes::from_static(last.as_bytes()),
        });
        let within = |lengths: &[u32], payload| {
            let mut records = split(&keys, lengths, payload)?;
            records.retain(|(key, _)| is_within(&ranges, key));
            Some(records)
        };
        let payload = Bytes::from_static(b"112223");
        let records = within(&[2, 3, 1], payload.clone()).unwrap();
        let (taken, values): (Vec<Bytes>, Vec<Bytes>) = records.into_iter().unzip();
        assert_eq!(taken, keys[1..]);
        assert_eq!(values, [&b"222"[..], b"3"]);
        for wrong in [&[2, 3][..], &[2, 3, 0], &[2, 3, 2], &[9, 9, 9]] {
            assert!(within(wrong, payload.clone()).is_none(), "{wrong:?}");
        }
    }
}
