//! Operator commands: each one is checked as a whole, and becomes one decision of the voters.
//!
//! 1. A node turns a [`Change`] into a [`Plan`] for its current topology ([`plan`]). A rejected change has changed nothing.
//! 2. The voters decide on all edits of the plan together. If another decision comes first, the node plans again.
//! 3. What has to wait for data to move is recorded in the topology (`topology/intents.rs`). The nodes take those steps when they are
//!    due ([`due_steps`]), whether or not the operator is still connected.
//!
//! Invariants
//! - A change that is repeated plans no edit that changes anything.
//! - No plan removes the last replica of a key without [`Removal::LostWithData`], and such a plan records the loss.
//! - A plan that gives up a majority of the replicas of a serial key warns, and records that too.

mod depart;
mod factors;
mod restore;
mod rejection;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, KeyspaceId, Name, NodeIndex};
use crate::keyspace::{Keyspace, KeyspaceMap};
use crate::mutants::{Mutant, seeded_bug};
use crate::token::Grouping;
use crate::topology::{
    DatabaseEdit, Datacenters, Edit, InternalEdit, KeyspaceEdit, PasswordEdit, Refusal,
    ResidencyEdit, RuleChange, Topology, describe_datacenters,
};

pub use depart::{describe_loss, describe_lost_majority, due_steps};
pub use rejection::{Reason, Rejection};
pub use restore::{RestoreMarker, RestoreStep, RestoredKeyspace};

/// An administrative command that is validated and applied atomically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Change {
    /// Applies these topology edits atomically.
    Edits(Vec<Edit>),
    /// Removes a node, once other nodes have its data.
    Remove {
        /// Its name.
        node: Name,
        /// Whether the node is still running or is lost.
        removal: Removal,
    },
    /// Replaces a node with a new one that takes over its share of the data.
    Replace {
        /// The node to remove.
        old: Name,
        /// The node to add.
        new: NewNode,
        /// Whether the old node is still running or is lost.
        removal: Removal,
    },
    /// Removes all replicas, nodes and scaling rules of a datacenter.
    RemoveDc {
        /// Its name.
        dc: Name,
        /// Whether its nodes still run.
        removal: Removal,
    },
    /// Restores the nodes' capacities, which decide how much data each stores, to those of an earlier epoch.
    Revert {
        /// The epoch to restore. `None` reverts the last change of capacities, unless that was itself such a revert.
        to: Option<Epoch>,
    },
    /// Clears the conditions `data-lost`, `majority-lost` and `keys-in-doubt`.
    AcknowledgeLoss,
    /// Changes the settings and the replication factors of a keyspace together.
    Keyspace {
        /// Its name.
        keyspace: Name,
        /// The settings to change.
        edits: Vec<KeyspaceEdit>,
        /// Replication factors by datacenter. Unlisted datacenters are unchanged.
        factors: Vec<(Name, u8)>,
    },
    /// Drops a keyspace.
    DropKeyspace {
        /// Its name.
        keyspace: Name,
        /// The retention period during which it can be restored.
        keep: Duration,
    },
    /// Creates or revokes gateway passwords.
    Password(PasswordEdit),
    /// Closes or publishes the keyspaces of a restore.
    Restore(RestoreStep),
    /// Assigns or removes a keyspace's Redis database number.
    Database(DatabaseEdit),
}

impl Change {
    /// Whether a client can notice that a node has not learned of it yet. Adding, draining and removing nodes only moves replicas,
    /// which requests follow under any topology.
    pub fn is_observable(&self) -> bool {
        let moves_replicas = |edit: &Edit| {
            matches!(
                edit,
                Edit::Add { .. }
                    | Edit::Weigh { .. }
                    | Edit::Lose { .. }
                    | Edit::Remove { .. }
                    | Edit::Pause
                    | Edit::Resume
            )
        };
        match self {
            Self::Edits(edits) => !edits.iter().all(moves_replicas),
            Self::Remove { .. } | Self::Replace { .. } | Self::Revert { .. } => false,
            _ => true,
        }
    }
}

/// How nodes leave the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removal {
    /// The nodes are running and hand off their data first.
    Leaving,
    /// They are permanently gone, and the other replicas have their data. Rejected if some keys have no other replica.
    Lost,
    /// They are permanently gone, and the operator accepts losing the keys that have no other replica.
    LostWithData,
}

/// A node to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewNode {
    /// Its name.
    pub node: Name,
    /// Its datacenter.
    pub dc: Name,
    /// Its rack.
    pub rack: Name,
    /// Its address, as `host:port`.
    pub address: String,
}

/// An effect or finding reported by a [`Change`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// A machine-readable code, such as `node-lost`. Any release may add new codes.
    pub code: String,
    /// A human-readable description.
    pub detail: String,
}

impl Action {
    /// The code of a revoke that named a client without a grant.
    pub const NO_SUCH_GRANT: &str = "no-such-grant";

    /// The code of a revoke that matched no password.
    pub const NO_SUCH_PASSWORD: &str = "no-such-password";

    /// Creates an action from its code and description.
    pub fn new(code: &str, detail: impl Into<String>) -> Self {
        Self { code: code.to_owned(), detail: detail.into() }
    }
}

/// The edits and effects of a change, planned against one topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The edits, to be decided together.
    pub edits: Vec<Edit>,
    /// Descriptions of the edits' effects.
    pub actions: Vec<Action>,
    /// Nodes that the edits declare lost. The change must be rejected if one of them answers.
    pub lost: Vec<NodeIndex>,
    /// Nodes that are removed when the change is complete.
    pub departing: Vec<NodeIndex>,
}

/// The plan for `change`. `keyspaces` has all definitions. A change of a keyspace needs [`plan_keyspace`]: the caller looks its name up
/// with the client's grants.
///
/// # Errors
/// Why the change cannot be made.
pub fn plan(
    change: &Change,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    let plan = match change {
        Change::Edits(edits) => depart::check_edits(edits, topology, keyspaces)?,
        Change::Remove { node, removal } => depart::remove(node, *removal, topology, keyspaces)?,
        Change::Replace { old, new, removal } => {
            depart::replace(old, new, *removal, topology, keyspaces)?
        }
        Change::RemoveDc { dc, removal } => depart::remove_dc(dc, *removal, topology, keyspaces)?,
        Change::Revert { to } => revert(*to, topology)?,
        Change::Password(edit) => return change_passwords(edit, topology),
        Change::Database(edit) => return change_databases(*edit, topology, keyspaces),
        Change::Restore(step) => restore::plan(step, topology, keyspaces)?,
        Change::AcknowledgeLoss => acknowledge_loss(topology, keyspaces),
        Change::Keyspace { .. } | Change::DropKeyspace { .. } => {
            return Err(
                Refusal::new("the keyspace was not looked up", "report this as a defect").into()
            );
        }
    };
    factors::check_enough_nodes(topology, &edited(topology, &plan.edits)?, keyspaces)?;
    let records_loss =
        plan.edits.iter().any(|edit| matches!(edit, Edit::Internal(InternalEdit::RecordLoss(_))));
    assert!(!records_loss || !plan.lost.is_empty(), "only a lost node takes data with it");
    debug_assert!(plan.lost.iter().chain(&plan.departing).all(|node| topology.has(*node)));
    Ok(plan)
}

/// Checks that `topology` is the one that a change was planned for, if the change names an epoch.
///
/// # Errors
/// [`Reason::StalePlan`].
pub fn check_epoch(expected: Option<Epoch>, topology: &Topology) -> Result<(), Rejection> {
    let current = topology.epoch();
    let Some(expected) = expected.filter(|expected| *expected != current) else { return Ok(()) };
    let detail = format!(
        "the plan was made for epoch {expected}, but the topology is at epoch {current}; nothing was changed. Make a new plan"
    );
    Err(Rejection::new(Reason::StalePlan, detail))
}

/// The plan that makes `edits` to `keyspace`, and gives it `factors` in some datacenters.
///
/// # Errors
/// Why one of these cannot be made.
pub fn plan_keyspace(
    keyspace: KeyspaceId,
    edits: &[KeyspaceEdit],
    factors: &[(Name, u8)],
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    let unknown = || Refusal::new("this node does not know the keyspace yet", "repeat the command");
    let definition = keyspaces.by_id(keyspace).ok_or_else(unknown)?;
    let mut plan = Plan::default();
    let name = factors::name_of(definition, topology);
    for edit in edits {
        plan.edits.push(Edit::Keyspace { keyspace, edit: edit.clone() });
        if let (KeyspaceEdit::Revoke(client), Some(grants)) = (edit, topology.grants_of(keyspace))
            && !grants.contains_key(client)
            && edits != KeyspaceEdit::closing()
        {
            let granted: Vec<&str> = grants.keys().map(Name::as_str).collect();
            let granted = if granted.is_empty() { "none".to_owned() } else { granted.join(", ") };
            let detail = format!(
                "client `{client}` has no grant for keyspace `{name}`; clients with one: {granted}"
            );
            plan.actions.push(Action::new(Action::NO_SUCH_GRANT, detail));
        }
    }
    factors::change(definition, factors, topology, &mut plan)?;
    edited(topology, &plan.edits)?;
    assert!(plan.departing.is_empty(), "a change of a keyspace removes no node");
    assert!(plan.edits.len() >= edits.len(), "no part of the change is left out");
    Ok(plan)
}

/// Like [`plan_keyspace`], and also sets the residency `rule`, with the factor 0 in all other datacenters. An empty rule is lifted.
///
/// # Errors
/// Why one of these cannot be made.
pub fn plan_residency(
    (keyspace, rule): (&Keyspace, &Datacenters),
    edits: &[KeyspaceEdit],
    factors: &[(Name, u8)],
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    let name = factors::name_of(keyspace, topology);
    let adopt: Edit =
        ResidencyEdit::Adopt(RuleChange::new(keyspace.id, name.clone(), rule.clone())).into();
    let ruled = edited(topology, std::slice::from_ref(&adopt))?;
    let (kept, excluded): (Vec<_>, Vec<_>) = factors::target(keyspace, topology)
        .into_keys()
        .partition(|dc| !ruled.excludes(keyspace.id, *dc));
    if kept.is_empty() && factors.is_empty() {
        let found = format!("keyspace `{name}` has no replicas in {}", describe_datacenters(rule));
        return Err(Refusal::new(found, "add some with --rf DC=N").into());
    }
    let zeros = excluded.into_iter().filter_map(|dc| Some((topology.dc(dc)?.name.clone(), 0)));
    let factors: Vec<(Name, u8)> = zeros.chain(factors.iter().cloned()).collect();
    let mut plan = plan_keyspace(keyspace.id, edits, &factors, &ruled, keyspaces)?;
    plan.edits.insert(0, adopt);
    Ok(plan)
}

/// Applies `edits` to `topology` without planning moves. The proposer checks which limits apply.
fn edited(topology: &Topology, edits: &[Edit]) -> Result<Topology, Refusal> {
    topology.edited(&[edits, &[Edit::Internal(InternalEdit::IgnoreRemoved)]].concat())
}

fn revert(to: Option<Epoch>, topology: &Topology) -> Result<Plan, Rejection> {
    let mut plan = Plan::default();
    let Some(epoch) = to.or_else(|| topology.earlier_aims().next()) else {
        return Err(Refusal::new(
            "the shares of the nodes have never changed",
            "there is nothing to revert",
        )
        .into());
    };
    if to.is_none() && topology.is_reverted() && !seeded_bug(Mutant::RevertRedone) {
        let detail = format!(
            "the last change is already reverted; to make it again: atoll topology revert {epoch}"
        );
        plan.actions.push(Action::new("already-reverted", detail));
        return Ok(plan);
    }
    debug_assert!(to.is_some() || epoch < topology.epoch(), "earlier shares are of earlier epochs");
    plan.edits.push(Edit::Revert { to: epoch });
    plan.edits.extend(to.is_none().then_some(Edit::Internal(InternalEdit::MarkRevert)));
    plan.actions
        .push(Action::new("reverted", format!("the nodes have the shares of epoch {epoch}")));
    Ok(plan)
}

fn acknowledge_loss(topology: &Topology, keyspaces: &KeyspaceMap) -> Plan {
    let doubts = topology.doubts().to_loss();
    let losses = topology
        .losses()
        .iter()
        .chain(&doubts)
        .map(|loss| describe_loss(loss, topology, keyspaces));
    let majorities = topology.lost_majorities().iter();
    let actions: Vec<Action> = losses
        .chain(majorities.map(|loss| describe_lost_majority(loss, topology, keyspaces)))
        .map(|loss| Action::new("loss-acknowledged", format!("acknowledged: {loss}")))
        .collect();
    let edit = (!actions.is_empty()).then_some(Edit::Internal(InternalEdit::AcknowledgeLosses));
    Plan { edits: edit.into_iter().collect(), actions, ..Plan::default() }
}

/// Plans a password edit. It is proposed even if it changes nothing in the local topology, because this node may not yet know the
/// password that is to be revoked.
fn change_passwords(edit: &PasswordEdit, topology: &Topology) -> Result<Plan, Rejection> {
    let (PasswordEdit::Create { name, .. } | PasswordEdit::Revoke { name, .. }) = edit;
    let edits = vec![Edit::Internal(InternalEdit::Password(edit.clone()))];
    let (before, after) =
        (topology.passwords_of(name), edited(topology, &edits)?.passwords_of(name));
    let created = after.iter().filter(|id| !before.contains(id)).map(|id| ("created", id));
    let revoked = before.iter().filter(|id| !after.contains(id)).map(|id| ("revoked", id));
    let action = |(verb, id)| {
        Action::new(&format!("password-{verb}"), format!("{verb} password {id} of `{name}`"))
    };
    let mut actions: Vec<Action> = created.chain(revoked).map(action).collect();
    assert_eq!(actions.len(), before.len().abs_diff(after.len()), "an edit adds or removes");
    if let (PasswordEdit::Revoke { id, .. }, true) = (edit, actions.is_empty()) {
        let id = id.map(|id| format!(" {id}")).unwrap_or_default();
        actions
            .push(Action::new(Action::NO_SUCH_PASSWORD, format!("`{name}` has no password{id}")));
    }
    Ok(Plan { edits, actions, ..Plan::default() })
}

/// Plans a database edit. It is proposed even if it changes nothing in the local topology, which may be stale.
fn change_databases(
    edit: DatabaseEdit,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    let action = match edit {
        DatabaseEdit::Remove(number) => topology.database(number).map(|_| {
            Action::new(
                "database-removed",
                format!("removed database {number}; its keyspace and data stay"),
            )
        }),
        DatabaseEdit::Set(database) => {
            if keyspaces.by_id(database.keyspace).is_none()
                || !topology.is_in_use(database.keyspace)
            {
                return Err(Rejection::new(
                    Reason::Overtaken,
                    "the keyspace was dropped, or this node does not know it yet; repeat the command",
                ));
            }
            if database.keyspace.grouping() != Ok(Grouping::WholeKey) {
                return Err(Refusal::new(
                    "a keyspace with groups cannot be a Redis database",
                    "name another or a new keyspace",
                )
                .into());
            }
            (topology.database(database.number) != Some(database)).then(|| {
                Action::new("database-set", format!("defined database {}", database.number))
            })
        }
    };
    let edits = vec![Edit::Internal(InternalEdit::Database(edit))];
    edited(topology, &edits)?;
    Ok(Plan { edits, actions: action.into_iter().collect(), ..Plan::default() })
}
