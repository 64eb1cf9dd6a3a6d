//! Topology edits, which produce the next epoch, and the errors that reject them.
//!
//! Applying edits is pure and gives the same result on every node. Edits describe the desired state, so they are idempotent.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use super::keyspaces::KeyspaceEdit;
use super::numbers::Counting;
use super::owners::MoveEnd;
use super::problem::fix_for_unknown;
use super::raw::broken_rule;
use super::weight_history::Copying;
use super::{DcPartition, DirectoryVersion, InternalEdit, Topology};
use crate::ids::{Epoch, KeyspaceId, Name, NodeIndex};
use crate::placement::Handing;
use crate::scale::ScaleEdit;

/// A change of the topology.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    /// Adds a node.
    Add {
        /// Its name.
        node: Name,
        /// Its datacenter, which must exist.
        dc: Name,
        /// Its rack.
        rack: Name,
        /// Its address, as `host:port`.
        address: String,
        /// Relative capacity in hundredths. With 0 the node holds no data and only coordinates requests.
        capacity: u32,
    },
    /// Removes a node that holds no data.
    Remove {
        /// Its name.
        node: Name,
    },
    /// Changes a node's address.
    Move {
        /// Its name.
        node: Name,
        /// `host:port`.
        address: String,
    },
    /// Records the current data directories of these nodes.
    Directories(Vec<(NodeIndex, DirectoryVersion)>),
    /// Changes a node's share of the data.
    Weigh {
        /// Its name.
        node: Name,
        /// Relative capacity in hundredths; 0 drains the node.
        capacity: u32,
    },
    /// Declares a node permanently lost. Its data is rebuilt from the remaining replicas.
    Lose {
        /// Its name.
        node: Name,
    },
    /// Starts joint quorums of the old and new owners of these partitions.
    Join(Vec<DcPartition>),
    /// Completes these moves: quorums count only the new owners. Each partition is paired with the epoch in which it became
    /// joint.
    Settle(Vec<(DcPartition, Epoch)>),
    /// Rolls back the joint phase of these moves: quorums count only the old owners again.
    TakeBack(Vec<(DcPartition, Epoch)>),
    /// Changes a keyspace's replication factors. Datacenters that are not listed get no replicas.
    Replicate {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The target replication factor of each datacenter.
        factors: Vec<(Name, u8)>,
    },
    /// Adds a datacenter. It has no nodes yet, and no keyspace has replicas there.
    AddDc {
        /// Its name.
        dc: Name,
    },
    /// Starts joint quorums of the current and next replicas of this keyspace.
    JoinKeyspace(KeyspaceId),
    /// Completes the replication change that became joint in the given epoch: quorums count only the new replicas.
    SettleKeyspace(KeyspaceId, Epoch),
    /// Rolls back the joint phase of a keyspace: quorums count only the current replicas again.
    TakeBackKeyspace(KeyspaceId, Epoch),
    /// Pauses data transfers. Partitions with joint quorums still complete their move.
    Pause,
    /// Resumes data transfers.
    Resume,
    /// Restores the node capacities of an earlier epoch. Nodes added since then are drained.
    Revert {
        /// The epoch whose capacities to restore.
        to: Epoch,
    },
    /// Changes a datacenter's autoscaling state.
    Scale {
        /// The datacenter.
        dc: Name,
        /// The change to apply.
        edit: ScaleEdit,
    },
    /// Changes a keyspace that exists.
    Keyspace {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The change to apply.
        edit: KeyspaceEdit,
    },
    /// Plans the moves that the other edits cause with [`Handing::Scattered`]. It is an edit because every node must compute
    /// the same epoch from the same edits. The proposer adds it.
    Scatter,
    /// An edit that only nodes propose. They refuse it from clients.
    Internal(InternalEdit),
}

impl Edit {
    /// Whether the edit can move data between nodes.
    pub fn moves_data(&self) -> bool {
        match self {
            Self::Add { capacity, .. } => *capacity > 0,
            Self::Remove { .. }
            | Self::Move { .. }
            | Self::Directories(_)
            | Self::Keyspace { .. }
            | Self::Internal(_)
            | Self::Scatter => false,
            Self::Weigh { .. }
            | Self::Lose { .. }
            | Self::Join(_)
            | Self::Settle(_)
            | Self::TakeBack(_)
            | Self::Replicate { .. }
            | Self::AddDc { .. }
            | Self::JoinKeyspace(_)
            | Self::SettleKeyspace(..)
            | Self::TakeBackKeyspace(..)
            | Self::Pause
            | Self::Resume
            | Self::Revert { .. }
            | Self::Scale { .. } => true,
        }
    }
}

/// The reason why a change was rejected, with a suggested fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{found}; {fix}")]
pub struct Refusal {
    /// The problem.
    pub found: String,
    /// The suggested fix.
    pub fix: String,
}

impl Refusal {
    pub(crate) fn new(found: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { found: found.into(), fix: fix.into() }
    }
}

impl Topology {
    /// Predicts the result of proposing `edits` in this release, where the proposer adds [`Edit::Scatter`] and some
    /// [`InternalEdit`]s. All nodes are assumed to be alive.
    ///
    /// # Errors
    /// Those of [`Self::after`].
    pub fn after_proposal(&self, edits: &[Edit]) -> Result<Self, Refusal> {
        let electorate = InternalEdit::Electorate(self.node_indices().collect());
        let added = [
            Edit::Scatter,
            Edit::Internal(InternalEdit::IgnoreRemoved),
            Edit::Internal(electorate),
        ];
        self.after(&[edits, &added].concat())
    }

    /// Applies `edits` and returns the next epoch. If placement changes, this costs up to two calls of
    /// [`assign`](crate::placement::assign) for each placement table that the topology maintains.
    ///
    /// # Errors
    /// [`Refusal`] of the first edit that cannot be made.
    pub fn after(&self, edits: &[Edit]) -> Result<Self, Refusal> {
        let mut next = self.edited(edits)?;
        let is_scattered = edits.contains(&Edit::Scatter);
        next.plan_moves(self, if is_scattered { Handing::Scattered } else { Handing::Together });
        next.forget_retired();
        let alive = edits.iter().find_map(|edit| match edit {
            Edit::Internal(InternalEdit::Electorate(alive)) => Some(alive.as_slice()),
            _ => None,
        });
        next.renew_voters(alive.unwrap_or_default());
        let voter = next.voters().iter().find(|voter| !next.has(**voter));
        if let Some(node) = voter.and_then(|voter| next.node(*voter)) {
            let found = format!(
                "`{}` is a voter, and no other node that has been seen can take its vote yet",
                node.name
            );
            return Err(Refusal::new(found, "repeat this in some seconds, while all nodes run"));
        }
        // Refuse an invalid result now. Once it was stored, no node could load it after a restart.
        if let Some(rule) = broken_rule(&next) {
            return Err(Refusal::new(
                format!("the topology would break a rule: {rule}"),
                "change something else",
            ));
        }
        assert!(next.nodes.len() >= self.nodes.len(), "numbers are for life");
        assert_eq!(next.nodes.len(), next.membership.members.len(), "each node has its entry");
        Ok(next)
    }

    /// Like `after`, but plans no moves. A cheap way to find out which nodes the next epoch has.
    ///
    /// # Errors
    /// [`Refusal`] of the first edit that cannot be made.
    pub fn edited(&self, edits: &[Edit]) -> Result<Self, Refusal> {
        let epoch = Epoch(self.epoch.0 + 1);
        let mut next = Self { epoch, ..self.clone() };
        next.membership.parent = self.digest();
        let counting = Counting::of(edits);
        edits.iter().try_for_each(|edit| next.apply_edit(edit, counting))?;
        next.end_adoptions();
        Ok(next)
    }

    /// Whether `other` has the same nodes, placement and settings, ignoring the epoch and the voters.
    pub fn has_same_nodes(&self, other: &Self) -> bool {
        self.nodes == other.nodes
            && self.membership.members == other.membership.members
            && self.dcs == other.dcs
            && self.owners == other.owners
            && self.factors == other.factors
            && self.is_paused() == other.is_paused()
            && self.scaling == other.scaling
            && self.definitions == other.definitions
            && self.keyspaces == other.keyspaces
            && self.intents == other.intents
            && self.lost_majorities == other.lost_majorities
            && self.doubts == other.doubts
            && self.passwords == other.passwords
            && self.databases == other.databases
            && self.settings == other.settings
            && self.network == other.network
            && self.policy == other.policy
            && self.residency == other.residency
            && self.finalization == other.finalization
            && self.agreed == other.agreed
    }

    /// Whether `other` has the same members, owners, moves and replication factors.
    #[doc(hidden)]
    pub fn has_same_placement(&self, other: &Self) -> bool {
        self.present().eq(other.present())
            && self.dcs == other.dcs
            && self.factors == other.factors
            && self.agreed == other.agreed
            && self.owners == other.owners
    }

    /// The names of the parts that differ from `before`, for the log.
    #[doc(hidden)]
    pub fn changed_parts(&self, before: &Self) -> Vec<&'static str> {
        let parts: [(&str, bool); 11] = [
            (
                "nodes",
                self.nodes != before.nodes
                    || self.dcs != before.dcs
                    || self.intents != before.intents
                    || self.lost_majorities != before.lost_majorities
                    || self.doubts != before.doubts,
            ),
            (
                "members",
                self.membership.members != before.membership.members
                    || self.voters() != before.voters(),
            ),
            (
                "placement",
                self.owners != before.owners
                    || self.agreed != before.agreed
                    || self.is_paused() != before.is_paused(),
            ),
            ("replication factors", self.factors != before.factors),
            ("scaling", self.scaling != before.scaling),
            ("keyspaces", !self.has_same_keyspaces(before)),
            ("passwords", self.passwords != before.passwords),
            ("databases", self.databases != before.databases),
            ("network", self.network != before.network),
            ("client policy", self.policy != before.policy),
            ("cluster version", self.finalization != before.finalization),
        ];
        debug_assert!(
            self.has_same_nodes(before) || parts.iter().any(|(_, differs)| *differs),
            "every part has a name"
        );
        parts.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
    }

    fn apply_edit(&mut self, edit: &Edit, counting: Counting) -> Result<(), Refusal> {
        match edit {
            Edit::Add { node, dc, rack, address, capacity } => {
                if self.node_by_name(node).is_none() {
                    self.make_room_for_node(counting)?;
                }
                self.add(node, (dc, rack), address, *capacity)
            }
            Edit::Remove { node } => self.remove(node),
            Edit::Move { node, address } => self.relocate(node, address),
            Edit::Directories(directories) => {
                for (node, directory) in directories {
                    if self.has(*node)
                        && let Some(member) = self.membership.members.get_mut(usize::from(node.0))
                    {
                        member.directory = Some(*directory);
                    }
                }
                Ok(())
            }
            Edit::Weigh { node, capacity } => {
                self.weigh(node, *capacity).map(|index| self.clear_lost(index))
            }
            Edit::Lose { node } => self.weigh(node, 0).map(|index| self.lose(index)),
            Edit::Join(places) => {
                self.join_owners(places);
                Ok(())
            }
            Edit::Settle(places) => {
                self.end_moves(places, MoveEnd::Settled);
                Ok(())
            }
            Edit::TakeBack(places) => {
                self.end_moves(places, MoveEnd::TakenBack);
                Ok(())
            }
            Edit::Replicate { keyspace, factors } => self.replicate(*keyspace, factors),
            Edit::AddDc { dc } => self.add_dc(dc, counting),
            Edit::JoinKeyspace(keyspace) => {
                self.join_keyspace(*keyspace);
                Ok(())
            }
            Edit::SettleKeyspace(keyspace, since) => {
                self.end_joint_keyspace((*keyspace, *since), MoveEnd::Settled);
                Ok(())
            }
            Edit::TakeBackKeyspace(keyspace, since) => {
                self.end_joint_keyspace((*keyspace, *since), MoveEnd::TakenBack);
                Ok(())
            }
            Edit::Pause => {
                self.set_copying(Copying::Paused);
                Ok(())
            }
            Edit::Resume => {
                self.set_copying(Copying::On);
                Ok(())
            }
            Edit::Revert { to } => self.revert(*to),
            Edit::Scale { dc, edit } => self.scale(dc, edit),
            Edit::Keyspace { keyspace, edit } => self.change_keyspace(*keyspace, edit),
            Edit::Scatter => Ok(()),
            Edit::Internal(edit) => self.make_internal(edit),
        }
    }

    /// The error for an unknown node name.
    pub(crate) fn unknown(&self, name: &Name) -> Refusal {
        let known: Vec<&str> = self.present().map(|(_, node)| node.name.as_str()).collect();
        let fix = fix_for_unknown(name.as_str(), known);
        Refusal::new(format!("there is no node `{name}`"), fix)
    }

    /// The error for an unknown datacenter name.
    pub(crate) fn unknown_dc(&self, name: &Name) -> Refusal {
        let known = self.dcs.iter().map(|dc| dc.name.as_str());
        let fix = fix_for_unknown(name.as_str(), known);
        let fix = format!("{fix}; or add it with `atoll topology add-dc {name}`");
        Refusal::new(format!("there is no datacenter `{name}`"), fix)
    }
}
