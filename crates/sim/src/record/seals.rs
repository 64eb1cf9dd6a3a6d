//! I14: a new owner that reports completion has every write that the old owners had acknowledged when they were *sealed*, that
//! is, told to stop serving the partition under the old topology.
//!
//! The check looks at one old and one new owner. It therefore holds while other owners are down or have lost their disks.
//!
//! Reports
//! - `I14/P1 a complete owner has what sealed ones had`: When a new owner says that it is complete,
//!   it has every write that its sources had acknowledged at their seals.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{Move, Placement, Topology};
use atoll_protocol::version::Dot;
use atoll_protocol::wire::{MoveReply, MoveRequest};

use super::Recorder;
use super::owners::{present_factors, replicas};
use super::state::State;
use crate::history::KeyId;

/// Identifies a node's part in the move of a key: the node, the epoch in which the move's joint phase began, and the key.
type Joint = (NodeIndex, Epoch, KeyId);

/// The state of old owners when they were sealed (told to stop serving a partition under the old topology), and the new owners
/// already checked against it.
#[derive(Default)]
pub(super) struct Seals {
    /// The cells that each old owner had acknowledged when it was first told to stop serving under the old topology.
    held: BTreeMap<Joint, Vec<Dot>>,
    /// The completion reports that were already checked. A new owner repeats its report, and only the first is checked.
    checked: BTreeSet<Joint>,
}

/// The unit of data that enters the joint phase.
#[derive(Clone, Copy)]
enum Change {
    /// A partition gets other owners.
    Partition(Partition),
    /// A keyspace gets other replication factors.
    Keyspace(KeyspaceId),
}

impl Recorder {
    /// If `request` seals `node` (stops it from serving data under the old topology), records the writes that it has
    /// acknowledged.
    pub(super) fn on_move_request(&self, node: NodeIndex, request: &MoveRequest) {
        let sealed = match request {
            MoveRequest::Seal(partitions) => joint(partitions, Change::Partition),
            MoveRequest::SealKeyspace(keyspace, since) => {
                vec![(Change::Keyspace(*keyspace), *since)]
            }
            MoveRequest::Progress
            | MoveRequest::KeyspaceProgress
            | MoveRequest::KeyspaceCopied(_) => return,
        };
        let state = &mut *self.state();
        for (change, since) in sealed {
            for key in state.keys_in(change) {
                let held = state.acknowledged(node, key);
                state.seals.held.entry((node, since, key)).or_insert(held);
            }
        }
    }

    /// Checks the data of every move that `node` reports as complete in `reply`, before the reply is sent.
    pub(super) fn on_move_reply(&self, node: NodeIndex, reply: &MoveReply) {
        let complete = match reply {
            MoveReply::Progress(progress) => joint(&progress.complete, Change::Partition),
            MoveReply::KeyspaceProgress(progress) => joint(&progress.complete, Change::Keyspace),
            MoveReply::Sealed(_) | MoveReply::KeyspaceSealed(_) | MoveReply::KeyspaceCopied(_) => {
                return;
            }
        };
        for (change, since) in complete {
            let keys = self.state().keys_in(change);
            for key in keys {
                if self.state().seals.checked.insert((node, since, key)) {
                    self.check_complete((node, since, key), change);
                }
            }
        }
    }

    /// Checks that a new owner has the writes that its sources had acknowledged when sealed, or until now if never sealed. In a
    /// partition move, a source that received no seal request is also a violation.
    fn check_complete(&self, (node, since, key): Joint, change: Change) {
        let Some(Ok(record)) = self.read(node, key) else { return };
        let (state, now) = (self.state(), self.exec.now());
        let forgot = |node| state.history.has_forgotten(node);
        let mut sources = state.sources((node, since, key), change).unwrap_or_default();
        sources.retain(|source| !forgot(*source) && !forgot(node));
        let is_missing = |dot: &Dot| {
            let timestamp = state.history.cells.get(&(key, *dot)).map(|cell| cell.timestamp);
            !record.as_ref().is_some_and(|record| state.is_in(key, record, *dot))
                && !state.history.is_purged(key, (timestamp, *dot), now)
        };
        let missing = sources.iter().find_map(|&source| {
            let held = state.seals.held.get(&(source, since, key)).cloned();
            let held = held.unwrap_or_else(|| state.acknowledged(source, key));
            held.into_iter().find(is_missing).map(|dot| (source, dot))
        });
        let is_unsealed =
            |source: &&NodeIndex| !state.seals.held.contains_key(&(**source, since, key));
        let unsealed =
            sources.iter().find(is_unsealed).filter(|_| matches!(change, Change::Partition(_)));
        drop(state);
        if let Some(source) = unsealed {
            let detail = format!(
                "n{} is complete since epoch {since}, and n{} was never asked for a seal",
                node.0, source.0
            );
            self.find_for(key, "I14/P1 a complete owner has what sealed ones had", detail);
        }
        if !sources.is_empty() {
            self.reach("new owner compared with a sealed one");
        }
        if let Some((source, dot)) = missing {
            let detail = format!(
                "n{} is complete since epoch {since} without {dot}, which n{} has acknowledged",
                node.0, source.0
            );
            self.find_for(key, "I14/P1 a complete owner has what sealed ones had", detail);
        }
    }
}

impl State {
    /// The keys of the workload that a change concerns.
    fn keys_in(&self, change: Change) -> Vec<KeyId> {
        let keys = self.ids.iter().filter(|(_, (keyspace, _, partition))| match change {
            Change::Partition(of) => of.0 == *partition,
            Change::Keyspace(of) => of == *keyspace,
        });
        keys.map(|(key, _)| *key).collect()
    }

    /// The cells of `key` that `node` was seen to hold durably since it became an owner.
    fn acknowledged(&self, node: NodeIndex, key: KeyId) -> Vec<Dot> {
        let is_held = |dot: &Dot| {
            self.history.holders.get(&(key, *dot)).is_some_and(|nodes| nodes.contains_key(&node))
        };
        self.known(key).map(|(dot, _)| dot).filter(is_held).collect()
    }

    /// The owners whose records of a key a new owner must have. `None` if the latest topology does not show that change.
    fn sources(&self, (node, since, id): Joint, change: Change) -> Option<Vec<NodeIndex>> {
        let topology: &Topology = self.latest.as_ref()?;
        let (key, (_, _, partition)) = (self.history.keys.get(id.0)?, self.ids.get(&id)?);
        let partition = Partition(*partition);
        let mut sources: Vec<NodeIndex> = match change {
            Change::Partition(_) => {
                let dc = topology.node(node)?.dc;
                let factor = *key.counts.get(usize::from(dc.0))?;
                topology
                    .move_of((dc, partition))
                    .and_then(Move::joint)
                    .filter(|epoch| *epoch == since)?;
                let handovers = topology.handovers((dc, partition), factor).into_iter();
                handovers
                    .filter(|handover| handover.to == node)
                    .map(|handover| handover.from)
                    .collect()
            }
            Change::Keyspace(keyspace) => {
                let next =
                    topology.next_factors(keyspace).filter(|next| next.joint == Some(since))?;
                let factors = next.factors.iter().map(|(dc, factor)| (*dc, *factor));
                let tables = &mut Placement::default();
                replicas(topology, tables, factors, partition)
                    .iter()
                    .find(|(replica, _)| *replica == node)?;
                let present = replicas(topology, tables, present_factors(topology, key), partition);
                present
                    .into_iter()
                    .map(|(replica, _)| replica)
                    .filter(|replica| *replica != node)
                    .collect()
            }
        };
        sources.retain(|source| !topology.is_lost(*source));
        Some(sources)
    }
}

/// Converts the partitions or keyspaces in a message to `Change`s, each with its joint epoch.
fn joint<T: Copy>(named: &[(T, Epoch)], change: fn(T) -> Change) -> Vec<(Change, Epoch)> {
    named.iter().map(|(subject, since)| (change(*subject), *since)).collect()
}
