//! Operator control of rebalancing: the pause switch, and the history of node capacities.
//!
//! An *aim* is the list of all nodes' capacities. It determines placement, so reverting to an earlier aim moves data like any
//! other capacity change.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::edit::Refusal;
use super::{ClusterVersion, Topology};
use crate::codec::{self, CodecError};
use crate::collections::{VecMap, sort};
use crate::ids::{Epoch, Name, NodeIndex};

/// The maximum number of entries in the capacity history.
const AIMS_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Aims {
    copying: Copying,
    /// The earlier sets of node capacities, oldest first.
    earlier: Vec<Aim>,
}

/// Whether data is copied to new owners.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Copying {
    #[default]
    On,
    Paused,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "DenseAim", into = "DenseAim")]
struct Aim {
    /// The last epoch with these capacities.
    until: Epoch,
    /// The number of node indices at that time.
    indices: u16,
    /// The nonzero capacities, in hundredths.
    capacities: VecMap<NodeIndex, u32>,
}

/// The encoding before cluster version 3, with a capacity for every node index.
#[derive(Serialize, Deserialize)]
struct DenseAim {
    until: Epoch,
    capacities: Vec<u32>,
}

impl From<DenseAim> for Aim {
    fn from(DenseAim { until, capacities }: DenseAim) -> Self {
        let indices = u16::try_from(capacities.len()).unwrap_or(u16::MAX);
        let capacities = (0..indices).map(NodeIndex).zip(capacities);
        Self {
            until,
            indices,
            capacities: capacities.filter(|(_, capacity)| *capacity > 0).collect(),
        }
    }
}

impl From<Aim> for DenseAim {
    fn from(aim: Aim) -> Self {
        Self { until: aim.until, capacities: aim.dense().collect() }
    }
}

impl Aim {
    fn capacity(&self, node: NodeIndex) -> u32 {
        self.capacities.get(&node).copied().unwrap_or(0)
    }

    fn dense(&self) -> impl Iterator<Item = u32> {
        (0..self.indices).map(|index| self.capacity(NodeIndex(index)))
    }
}

impl Aims {
    /// Keeps only the earlier capacities of `nodes`, renumbered in this order.
    pub(super) fn keep_only(&mut self, nodes: &[NodeIndex]) {
        for aim in &mut self.earlier {
            let known = nodes.iter().take_while(|node| node.0 < aim.indices);
            let capacities = known.map(|node| aim.capacity(*node)).collect();
            *aim = DenseAim { until: aim.until, capacities }.into();
        }
    }

    /// The nodes that have a capacity in any entry.
    pub(super) fn nodes(&self) -> BTreeSet<NodeIndex> {
        self.earlier.iter().flat_map(|aim| aim.capacities.keys().copied()).collect()
    }

    /// Encodes this state in the format of cluster version 3 and later, which lists only nonzero capacities.
    pub(super) fn encode_sparse(&self) -> Result<Bytes, CodecError> {
        let earlier = self.earlier.iter().map(|aim| (aim.until, aim.indices, &aim.capacities));
        codec::encode_payload(&(self.copying, earlier.collect::<Vec<_>>()))
    }

    pub(super) fn decode_sparse(section: &[u8]) -> Result<Self, CodecError> {
        let (copying, earlier): (Copying, Vec<_>) = codec::decode_payload(section)?;
        let aim = |(until, indices, capacities)| Aim { until, indices, capacities };
        Ok(Self { copying, earlier: earlier.into_iter().map(aim).collect() })
    }

    /// Adds this state to a digest. Adds nothing for the default, so that the digest matches that of older releases.
    pub(super) fn describe(&self, canonical: &mut Canonical, version: ClusterVersion) {
        if *self == Self::default() {
            return;
        }
        canonical
            .number(u64::from(self.copying == Copying::Paused))
            .number(self.earlier.len() as u64);
        for aim in &self.earlier {
            canonical.number(aim.until.0).number(aim.indices.into());
            if version < ClusterVersion::V3 {
                aim.dense().for_each(|capacity| _ = canonical.number(capacity.into()));
                continue;
            }
            for (node, &capacity) in &aim.capacities {
                canonical.number(node.0.into()).number(capacity.into());
            }
        }
    }
}

impl Topology {
    /// Whether an operator has paused data transfers to new owners.
    pub fn is_paused(&self) -> bool {
        self.aims.copying == Copying::Paused
    }

    pub(super) fn set_copying(&mut self, copying: Copying) {
        if self.aims.copying != copying {
            Arc::make_mut(&mut self.aims).copying = copying;
        }
    }

    /// The last epoch before each capacity change, newest first. Each is a target for [`Edit::Revert`](super::Edit::Revert).
    pub fn earlier_aims(&self) -> impl Iterator<Item = Epoch> {
        self.aims.earlier.iter().rev().map(|aim| aim.until)
    }

    /// Appends the capacities of `before` to the history.
    pub(super) fn record_capacities(&mut self, before: &Self) {
        let holders = before.present().filter(|(_, node)| node.holds_data());
        let capacities = holders.map(|(index, node)| (index, node.capacity)).collect();
        let indices = u16::try_from(before.nodes.len()).unwrap_or(u16::MAX);
        let earlier = &mut Arc::make_mut(&mut self.aims).earlier;
        earlier.push(Aim { until: before.epoch, indices, capacities });
        let excess = earlier.len().saturating_sub(AIMS_MAX);
        earlier.drain(..excess);
        assert!(earlier.is_sorted_by(|a, b| a.until < b.until), "one epoch has one aim");
        assert!(
            earlier.iter().all(|aim| usize::from(aim.indices) <= self.nodes.len()),
            "nodes are never forgotten"
        );
    }

    /// Restores the node capacities of the epoch `to`.
    pub(super) fn revert(&mut self, to: Epoch) -> Result<(), Refusal> {
        let earlier = &self.aims.earlier;
        let Some(aim) = earlier.iter().find(|aim| to <= aim.until).cloned() else {
            // No capacity has changed since that epoch.
            return Ok(());
        };
        if earlier.len() == AIMS_MAX && earlier.first().is_some_and(|first| to < first.until) {
            let found = format!("epoch {to} is too long ago: {AIMS_MAX} earlier changes are kept");
            return Err(Refusal::new(found, "change the shares with `atoll topology weigh`"));
        }
        let capacities = aim.dense().chain(std::iter::repeat(0));
        let mut wanted: Vec<(Name, u32)> = Vec::new();
        for ((index, node), capacity) in (0..).map(NodeIndex).zip(&self.nodes).zip(capacities) {
            if capacity > 0 && (!self.has(index) || self.is_lost(index)) {
                let found = format!("`{}` had data in epoch {to}, and is gone", node.name);
                let fix =
                    "add a node in its place, or change the shares with `atoll topology weigh`";
                return Err(Refusal::new(found, fix));
            }
            if self.has(index) && node.capacity != capacity {
                wanted.push((node.name.clone(), capacity));
            }
        }
        // Apply the largest capacities first, so that no intermediate state has too few nodes in a datacenter.
        sort::by_key(&mut wanted, |(_, capacity)| std::cmp::Reverse(*capacity));
        wanted.iter().try_for_each(|(name, capacity)| self.weigh(name, *capacity).map(drop))
    }
}

#[cfg(test)]
mod tests {
    use crate::ids::{Epoch, Name};
    use crate::topology::{Addresses, Edit, Topology, TopologyFile};

    fn founders() -> Topology {
        let text = include_str!("../../../../topology/single-dc.toml");
        TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
    }

    fn name(text: &str) -> Name {
        Name::new(text).unwrap()
    }

    fn add(node: &str, port: u16) -> Edit {
        let address = format!("10.0.0.9:{port}");
        let (node, dc, rack) = (name(node), name("eu"), name("z"));
        Edit::Add { node, dc, rack, address, capacity: 100 }
    }

    fn shares(topology: &Topology) -> Vec<u32> {
        topology.nodes().iter().map(|node| node.capacity).collect()
    }

    #[test]
    fn an_earlier_aim_returns_and_can_be_undone() {
        let first = founders();
        let grown = first.after(&[add("eu-4", 1)]).unwrap();
        let shifted = grown.after(&[Edit::Weigh { node: name("eu-1"), capacity: 50 }]).unwrap();
        assert_eq!(shares(&shifted), [50, 100, 100, 100]);
        let to = |epoch| Edit::Revert { to: Epoch(epoch) };
        assert_eq!(shifted.earlier_aims().collect::<Vec<_>>(), [Epoch(2), Epoch(1)]);
        let back = shifted.after(&[to(1)]).unwrap();
        assert_eq!(shares(&back), [100, 100, 100, 0]);
        assert_eq!(shares(&shifted.after(&[to(2)]).unwrap()), [100, 100, 100, 100]);
        assert_eq!(shares(&back.after(&[to(3)]).unwrap()), shares(&shifted), "that is undone");
        // A revert is idempotent.
        assert!(back.after(&[to(1)]).unwrap().has_same_nodes(&back));
        assert_eq!(back.moves().len(), 0, "nothing was copied yet");
    }

    #[test]
    fn a_node_that_is_gone_does_not_come_back() {
        let grown = founders().after(&[add("eu-4", 1)]).unwrap();
        let lost = grown.after(&[Edit::Lose { node: name("eu-2") }]).unwrap();
        let refused = lost.after(&[Edit::Revert { to: Epoch(2) }]).unwrap_err();
        assert!(refused.found.contains("`eu-2` had data in epoch 2"), "{refused}");
    }

    #[test]
    fn losing_a_node_without_partitions_changes_nothing() {
        let drain = Edit::Weigh { node: name("eu-4"), capacity: 0 };
        let grown = founders().after(&[add("eu-4", 1), drain]).unwrap();
        let lost = grown.after(&[Edit::Lose { node: name("eu-4") }]).unwrap();
        assert!(lost.has_same_nodes(&grown));
        assert_eq!(Topology::from_document(&lost.to_document().unwrap()), Ok(lost));
    }

    #[test]
    fn a_pause_is_kept_with_the_topology() {
        let paused = founders().after(&[Edit::Pause]).unwrap();
        let read = Topology::from_document(&paused.to_document().unwrap()).unwrap();
        assert!(read.is_paused() && read == paused && read.digest() == paused.digest());
        let resumed = paused.after(&[Edit::Resume]).unwrap();
        assert!(!resumed.is_paused() && !resumed.has_same_nodes(&paused));
    }
}
