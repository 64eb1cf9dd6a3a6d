//! Recovers locally unreadable keys from the other replicas.
//!
//! `healing/scrub` calls this before it salvages a damaged file.
//!
//! 1. Find the other replicas of the keys in every datacenter, and the leaves that each key range overlaps.
//! 2. Remove the purge frontiers of these partitions, because this replica no longer has every write that they cover.
//! 3. Fetch from each replica: single keys directly, ranges by leaf. The records are stored durably without a local read; the
//!    engine merges them later.
//!
//! Invariants
//! - A key is recovered only if every other replica of it has replied in full. A replica that cannot read the key or its leaf
//!   counts as missing.
//! - Single keys are recovered independently. Longer ranges come from a table, which needs all of them.
//! - Keys without another replica are never discarded.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::Leaf;
use atoll_protocol::put::Liveness;
use atoll_protocol::token::{Partition, Partitions};
use atoll_storage::KeyRange;
use bytes::Bytes;

use super::bisect::Bisection;
use super::error::RepairError;
use super::owned::MerkleTreeId;
use super::purged::Repaired;
use super::ranges::{partitions_of, tokens_of_keys};
use super::state::Initiator;
use crate::cluster::state::View;
use crate::store::replica::StoredKey;

/// The outcome of recovering keys from other replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gathered {
    /// Every other replica has replied. Contains the number of records joined.
    Complete(usize),
    /// Some keys have no other replica.
    Alone,
    /// A replica is busy: ask again soon.
    Busy,
    /// A replica is down, or could not return all of its records.
    Missing(String),
}

/// The result of a recovery that may be partial.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// The ranges for which every other replica has replied, in the order of the request.
    pub(crate) ranges: Vec<KeyRange>,
    /// The number of records joined.
    pub(crate) records: usize,
    /// Why other ranges were not recovered. Never [`Gathered::Complete`].
    pub(crate) obstacle: Option<Gathered>,
}

/// The keys and leaves to fetch from each peer.
#[derive(Debug, Default, PartialEq, Eq)]
struct Plan {
    keys: BTreeMap<NodeIndex, Vec<Bytes>>,
    leaves: BTreeMap<(NodeIndex, MerkleTreeId), BTreeSet<Leaf>>,
    is_alone: bool,
}

impl Initiator {
    /// Fetches the records in `lost` from all other replicas, and joins them locally.
    pub(super) async fn recover(&self, lost: &[KeyRange]) -> Recovery {
        let (view, own) = (self.cluster.view(), self.cluster.own());
        let mut recovery = Recovery::default();
        let are_keys = lost.iter().all(|range| range.first == range.last);
        for unit in lost.chunks(if are_keys { 1 } else { lost.len() }) {
            match self.obstacle_to(&view, &Plan::of(&view, own, unit)) {
                None => recovery.ranges.extend_from_slice(unit),
                Some(obstacle) => recovery.note(obstacle),
            }
        }
        if !recovery.ranges.is_empty()
            && let Err(error) = self.fetch_ranges(&view, &mut recovery).await
        {
            recovery.ranges.clear();
            recovery.note(obstacle_of(error));
        }
        recovery
    }

    /// Why `plan` cannot succeed now.
    fn obstacle_to(&self, view: &View, plan: &Plan) -> Option<Gathered> {
        if plan.is_alone {
            return Some(Gathered::Alone);
        }
        let mut peers = plan.keys.keys().chain(plan.leaves.keys().map(|(peer, _)| peer));
        let away = peers.find(|peer| self.peers.liveness(**peer) != Liveness::Alive)?;
        let name = view.topology.node(*away).map_or("?", |node| node.name.as_str());
        Some(Gathered::Missing(format!("node {name} is not connected")))
    }

    /// Fetches `recovery.ranges`, and removes the single keys that some replica did not return.
    async fn fetch_ranges(&self, view: &View, recovery: &mut Recovery) -> Result<(), RepairError> {
        let plan = Plan::of(view, self.cluster.own(), &recovery.ranges);
        let partitions = view.topology.partitions();
        let touched: BTreeSet<Partition> =
            recovery.ranges.iter().flat_map(|range| partitions_of(partitions, range)).collect();
        let forgotten = self.local.forget_frontiers(|partition| touched.contains(&partition)).await;
        forgotten.map_err(RepairError::Failed)?;
        let mut repaired = Repaired::default();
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
        for ((peer, tree), leaves) in plan.leaves {
            let (leaves, wanted) = (leaves.into_iter().collect(), recovery.ranges.as_slice());
            let fetching = self.fetch_everything((peer, tree), leaves, Some(wanted), &mut repaired);
            self.claimed(peer, tree.partition, fetching).await?;
        }
        recovery.ranges.retain(|range| !unfetched.contains(&range.first));
        recovery.records = repaired.fetched;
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

impl Recovery {
    /// Keeps the first reason why recovery failed, unless a later one means that keys are lost.
    fn note(&mut self, obstacle: Gathered) {
        if self.obstacle.is_none() || obstacle == Gathered::Alone {
            self.obstacle = Some(obstacle);
        }
    }
}

impl Plan {
    fn of(view: &View, own: NodeIndex, ranges: &[KeyRange]) -> Self {
        let mut plan = Self::default();
        for range in ranges {
            if range.first == range.last {
                plan.add_key(view, own, &range.first);
            } else {
                plan.add_range(view, own, range);
            }
        }
        plan
    }

    fn add_key(&mut self, view: &View, own: NodeIndex, key: &Bytes) {
        // Skip keys of unknown keyspaces: no request can read them, so they need no recovery.
        let keyspace = StoredKey::keyspace_in(key).and_then(|id| view.keyspaces.by_id(id));
        let (Some(keyspace), Some(token)) = (keyspace, StoredKey::head(key)) else { return };
        let partition = view.topology.partitions().partition_of(token);
        let nodes = view.replicas(keyspace, partition).nodes;
        for peer in self.others(own, &nodes) {
            self.keys.entry(peer).or_default().push(key.clone());
        }
    }

    fn add_range(&mut self, view: &View, own: NodeIndex, range: &KeyRange) {
        let partitions = view.topology.partitions();
        for (group, keyspace) in view.representatives() {
            for partition in partitions_of(partitions, range) {
                let nodes = view.replicas(keyspace, partition).nodes;
                let tree = MerkleTreeId { sets: group, partition };
                for peer in self.others(own, &nodes) {
                    let leaves = leaves_of(partitions, partition, range);
                    self.leaves.entry((peer, tree)).or_default().extend(leaves);
                }
            }
        }
    }

    /// The replicas other than `own`. Empty if `own` is not a replica, because the data is then never read here.
    fn others<D>(&mut self, own: NodeIndex, nodes: &[(NodeIndex, D)]) -> Vec<NodeIndex> {
        let nodes: Vec<NodeIndex> = nodes.iter().map(|(node, _)| *node).collect();
        self.is_alone |= nodes == [own];
        if !nodes.contains(&own) {
            return Vec::new();
        }
        nodes.into_iter().filter(|node| *node != own).collect()
    }
}

fn obstacle_of(error: RepairError) -> Gathered {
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

    use atoll_protocol::ids::KeyspaceId;
    use atoll_protocol::keyspace::KeyspaceMap;
    use atoll_protocol::topology::{Addresses, TopologyFile};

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
            let plan = Plan::of(&view, *own, &[lone]);
            assert_eq!(plan.keys.keys().copied().collect::<BTreeSet<_>>(), others);
            assert!(plan.keys.values().all(|keys| *keys == [key.clone()]) && !plan.is_alone);
            let last = Bytes::from([&key[..], b"x"].concat());
            let plan = Plan::of(&view, *own, &[KeyRange { first: key, last }]);
            assert_eq!(plan.leaves.len(), others.len());
            let leaf = BTreeSet::from([Leaf::of(token, partitions)]);
            for ((peer, tree), leaves) in &plan.leaves {
                assert!(others.contains(peer) && tree.partition == partition);
                assert_eq!(*leaves, leaf);
            }
        }
        let stranger = KeyRange { first: key(1), last: key(1) };
        let key = StoredKey::new(KeyspaceId(77), b"key").bytes().clone();
        let unknown = KeyRange { first: key.clone(), last: key };
        assert_eq!(Plan::of(&view, NodeIndex(0), &[unknown]), Plan::default());
        let plan = Plan::of(&view, NodeIndex(u16::MAX), &[stranger]);
        assert_eq!(plan, Plan::default(), "who is no replica has nothing to ask for");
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
