//! Unfinished operator commands, and unacknowledged data losses.
//!
//! An operator's command is one decision of the voters (`change`). What must happen later is recorded here, so that the nodes finish it
//! without the operator.
//!
//! - A *retiring* node is removed as soon as it holds no data.
//! - A *shrinking* datacenter has fewer nodes with nonzero capacity than some keyspace has replicas there. It keeps the owner
//!   tables of those replication factors, with the departing nodes in them, until every keyspace has switched to a lower factor.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::edit::Refusal;
use super::{ClusterVersion, DatabaseEdit, PasswordEdit, Topology};
use crate::codec;
use crate::ids::{DcIndex, Epoch, KeyspaceId, Name, NodeIndex};

/// The maximum number of unacknowledged losses kept. A further one replaces the oldest.
const LOSSES_MAX: usize = 16;

/// An edit that only nodes propose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InternalEdit {
    /// These nodes are alive, and may become voters in this epoch.
    Electorate(Vec<NodeIndex>),
    /// Removed nodes and empty datacenters do not count against the limits of the other edits.
    IgnoreRemoved,
    /// Lets a datacenter have fewer nodes with nonzero capacity than a keyspace has replicas there.
    BeginShrinking(DcIndex),
    /// Drops the owner tables of a datacenter that it has too few nodes for. No keyspace uses them any more.
    EndShrinking(DcIndex),
    /// Removes this node once it holds no data.
    Retire(NodeIndex),
    /// Deletes the scaling rules of a datacenter.
    EndScaling(Name),
    /// Records that the last replicas of some keys are lost.
    RecordLoss(Loss),
    /// Clears the recorded losses.
    AcknowledgeLosses,
    /// Marks the change of node capacities in this epoch as a revert of the one before.
    MarkRevert,
    /// Creates or revokes passwords.
    Password(PasswordEdit),
    /// Changes the Redis databases.
    Database(DatabaseEdit),
    /// Changes keyspace settings other than the TTL and the record size limit.  
    Settings {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The [settings](super::KeyspaceSettings) to change.
        json: String,
    },
    /// Changes a tagged section of the document. Add new kinds of edits to [`SectionEdit`](super::SectionEdit), not here.
    Section {
        /// The encoded edit.
        json: String,
    },
}

/// Keys whose last replicas, or a majority of them, were declared lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The nodes that had them.
    pub nodes: Vec<Name>,
    /// The keyspaces, each with the number of its affected partitions.
    pub keyspaces: Vec<(KeyspaceId, u32)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Intents {
    retiring: BTreeSet<NodeIndex>,
    shrinking: BTreeSet<DcIndex>,
    losses: Vec<Loss>,
    /// The epoch just before the latest revert of node capacities that named no target epoch.
    reverted: Option<Epoch>,
}

impl Intents {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds the intents to a digest. A topology without any keeps the digest that earlier releases compute.
    pub(super) fn describe(&self, canonical: &mut Canonical) {
        if !self.is_empty() {
            canonical.bytes(&codec::encode_payload(self).unwrap_or_default());
        }
    }
}

impl Topology {
    /// The nodes that are removed as soon as they hold no data.
    pub fn retiring(&self) -> impl Iterator<Item = NodeIndex> {
        self.intents.retiring.iter().copied()
    }

    /// Whether `dc` may have fewer nodes with nonzero capacity than replicas, until its replication factors are lowered.
    pub fn is_shrinking(&self, dc: DcIndex) -> bool {
        self.intents.shrinking.contains(&dc)
    }

    /// The unacknowledged losses of last replicas, or of a majority in a serial keyspace. The oldest is first.
    pub fn losses(&self) -> &[Loss] {
        &self.intents.losses
    }

    /// The unacknowledged losses of a majority of the replicas, in keyspaces that are not serial. The oldest is first.
    /// One without keyspaces is that of a majority of the voters.
    #[doc(hidden)]
    pub fn lost_majorities(&self) -> &[Loss] {
        &self.lost_majorities
    }

    pub(super) fn record_lost_majority(&mut self, loss: Loss) -> Result<(), Refusal> {
        self.require_version(ClusterVersion::V6, "recording a lost majority")?;
        push_loss(Arc::make_mut(&mut self.lost_majorities), loss);
        Ok(())
    }

    pub(super) fn describe_lost_majorities(&self, canonical: &mut Canonical) {
        if !self.lost_majorities.is_empty() {
            canonical.bytes(&codec::encode_payload(&*self.lost_majorities).unwrap_or_default());
        }
    }

    /// Whether the latest change of node capacities was a revert of the one before it.
    pub fn is_reverted(&self) -> bool {
        self.intents.reverted.is_some() && self.intents.reverted == self.earlier_aims().next()
    }

    /// Cancels the pending removal of a node, because it has a nonzero capacity again or has been removed.
    pub(super) fn end_retiring(&mut self, index: NodeIndex) {
        if self.intents.retiring.contains(&index) {
            Arc::make_mut(&mut self.intents).retiring.remove(&index);
        }
    }

    pub(super) fn make_internal(&mut self, edit: &InternalEdit) -> Result<(), Refusal> {
        let mut intents = Intents::clone(&self.intents);
        match edit {
            // These only modify how the other edits are applied.
            InternalEdit::Electorate(_) | InternalEdit::IgnoreRemoved => {}
            InternalEdit::BeginShrinking(dc) => drop(intents.shrinking.insert(*dc)),
            InternalEdit::EndShrinking(dc) => {
                intents.shrinking.remove(dc);
                self.drop_oversized_tables(*dc);
            }
            InternalEdit::Retire(index) => {
                if self.node(*index).is_none_or(|node| node.capacity > 0) || !self.has(*index) {
                    return Err(Refusal::new(
                        "only a member without a share can retire",
                        "repeat the command",
                    ));
                }
                intents.retiring.insert(*index);
            }
            InternalEdit::EndScaling(dc) => drop(Arc::make_mut(&mut self.scaling).dcs.remove(dc)),
            InternalEdit::RecordLoss(loss) => push_loss(&mut intents.losses, loss.clone()),
            InternalEdit::Password(edit) => self.change_passwords(edit)?,
            InternalEdit::Database(edit) => self.change_databases(*edit)?,
            InternalEdit::Settings { keyspace, json } => self.change_settings(*keyspace, json)?,
            InternalEdit::Section { json } => self.change_section(json)?,
            InternalEdit::AcknowledgeLosses => {
                intents.losses.clear();
                self.lost_majorities = Arc::default();
                self.doubts = Arc::default();
            }
            InternalEdit::MarkRevert => {
                assert!(self.epoch.0 > 0, "edits are made in the next epoch");
                intents.reverted = Some(Epoch(self.epoch.0 - 1));
            }
        }
        assert!(intents.losses.len() <= LOSSES_MAX, "the list of losses is bounded");
        self.intents = Arc::new(intents);
        Ok(())
    }

    /// Whether all referenced nodes and datacenters exist.
    pub(super) fn has_legal_intents(&self) -> bool {
        let Intents { retiring, shrinking, losses, .. } = &*self.intents;
        retiring.iter().all(|node| self.has(*node))
            && shrinking.iter().all(|dc| self.dc(*dc).is_some())
            && losses.len().max(self.lost_majorities.len()) <= LOSSES_MAX
    }
}

fn push_loss(losses: &mut Vec<Loss>, loss: Loss) {
    losses.push(loss);
    losses.drain(..losses.len().saturating_sub(LOSSES_MAX));
}
