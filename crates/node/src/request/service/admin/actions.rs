//! Describes administrative requests for the audit log.
//!
//! Invariant: a new request cannot be forgotten. The `match` on requests is exhaustive, and a method is recorded under its own name
//! unless it is a report.

use std::cmp::Reverse;

use atoll_protocol::change::{self, Change, Removal, RestoreStep};
use atoll_protocol::collections::sort;
use atoll_protocol::ids::Name;
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::{
    DatabaseEdit, Datacenters, Edit, KeyspaceEdit, PasswordEdit, describe_datacenters,
};
use atoll_protocol::units::format_span;
use atoll_protocol::wire::methods::{AlterKeyspace, CreateKeyspace};
use atoll_protocol::wire::{Call, Effect, FaultCommand, HintsCommand, Method, RepairCommand};
use atoll_quic::Revoked;
use serde_json::{Value, json};

use super::AdminRequest;
use super::action_details::{
    describe_edit, describe_fault, describe_keyspace_edit, keyspace_name, weight,
};
use super::catalog::CATALOG_ACTION;
use crate::cluster::state::View;
use crate::request::reports::Report;
use crate::telemetry::audit::Action;

impl AdminRequest {
    /// The request's description for the audit log; `None` if the request is not audited.
    pub(in crate::request::service) fn action(&self, view: &View) -> Option<Action> {
        Some(match self {
            Self::Call(call) if call.effect() != Effect::Report => of_call(call.encode()),
            Self::Create(create) => of_call(Call::new(create)),
            Self::Change { change, .. } => of_change(change, view),
            Self::Report(report) => of_report(report)?,
            Self::ReplaceVoters { lost } => Action::new("topology.force").on(joined(lost)),
            Self::ConsoleLink(_) => Action::new("console.link"),
            Self::Fault(FaultCommand::Heal) => Action::new("fault.heal"),
            Self::Fault(FaultCommand::Set { nodes, fault }) => {
                Action::new("fault.set").on(joined(nodes)).with("fault", describe_fault(*fault))
            }
            // Audit this request although it changes nothing, because it reveals the password hashes.
            Self::Catalog { keyspace: None, .. } => Action::new(CATALOG_ACTION),
            Self::Call(_)
            | Self::Fault(FaultCommand::Show)
            | Self::Catalog { .. }
            | Self::Features
            | Self::Cluster
            | Self::Topology
            | Self::Keyspaces
            | Self::Passwords
            | Self::Databases
            | Self::Explain { .. } => return None,
        })
    }

    /// Whether the request repeats a removal that is in progress or complete. The command line does so until it sees that the
    /// nodes have left.
    pub(super) fn is_poll(&self, view: &View) -> bool {
        let Self::Change { change, .. } = self else { return false };
        matches!(change, Change::Remove { .. } | Change::Replace { .. } | Change::RemoveDc { .. })
            && change::plan(change, &view.topology, &view.keyspaces).is_ok_and(|plan| {
                view.topology
                    .edited(&plan.edits)
                    .is_ok_and(|next| next.has_same_nodes(&view.topology))
            })
    }
}

fn of_call(call: Call) -> Action {
    let mut params: Value = serde_json::from_str(&call.params).unwrap_or_default();
    if let Some(member) = params.get_mut("grouping")
        && let Ok(grouping) = serde_json::from_value::<Grouping>(member.clone())
    {
        *member = (grouping != Grouping::WholeKey).then(|| grouping.to_string()).into();
    }
    if let Some(member) = params.get_mut("capacity")
        && let Ok(hundredths) = serde_json::from_value(member.clone())
    {
        *member = weight(hundredths).to_string().into();
    }
    if call.method == CreateKeyspace::NAME
        && let Some(members) = params.as_object_mut()
        && members.get("serial") == Some(&Value::Bool(true))
    {
        members.insert("conflict".to_owned(), "serial".into());
    }
    let changes_rule =
        call.method == AlterKeyspace::NAME && params.pointer("/settings/residency").is_some();
    if let Some(rule) = params.pointer_mut("/settings/residency")
        && let Ok(datacenters) = serde_json::from_value::<Datacenters>(rule.clone())
    {
        *rule = if datacenters.is_empty() {
            "none".into()
        } else {
            describe_datacenters(&datacenters).into()
        };
    }
    Action::new(if changes_rule { "keyspace.residency".to_owned() } else { call.method })
        .with_all(&params)
}

fn of_report(report: &Report) -> Option<Action> {
    Some(match report {
        Report::Repair(RepairCommand::Start) => Action::new("repair.start"),
        Report::Repair(RepairCommand::Pause) => Action::new("repair.pause"),
        Report::Repair(RepairCommand::Restore) => Action::new("repair.restore"),
        Report::Hints(HintsCommand::Replay) => Action::new("hints.replay"),
        Report::Hints(HintsCommand::Drop { target }) => {
            target.iter().fold(Action::new("hints.drop"), Action::on)
        }
        Report::Revocations { lists } if !lists.is_empty() => {
            Action::new("cert.revoke").with("serials", serials(lists))
        }
        Report::Revocations { .. }
        | Report::Repair(RepairCommand::Status)
        | Report::Hints(HintsCommand::List)
        | Report::Status
        | Report::Storage
        | Report::Tombstones
        | Report::Conditions
        | Report::Activity
        | Report::Listeners
        | Report::Scaling => return None,
    })
}

fn of_change(change: &Change, view: &View) -> Action {
    match change {
        Change::Edits(edits) => of_edits(edits, view),
        Change::Remove { node, removal } => of_removal("topology.remove", node, *removal),
        Change::Replace { old, new, removal } => {
            of_removal("topology.replace", old, *removal).with_all(new)
        }
        Change::RemoveDc { dc, removal } => of_removal("topology.remove_dc", dc, *removal),
        Change::Revert { to } => Action::new("topology.revert").with_all(&json!({"to": to})),
        Change::AcknowledgeLoss => Action::new("topology.acknowledge_loss"),
        Change::Keyspace { keyspace, edits, factors } => {
            of_keyspace_edits(edits).on(keyspace).with_all(&json!({"replication_factor": factors}))
        }
        Change::DropKeyspace { keyspace, keep } => {
            Action::new("keyspace.drop").on(keyspace).with("keep", format_span(*keep))
        }
        Change::Password(PasswordEdit::Create { name, hash, .. }) => {
            Action::new("password.create").on(name).with("id", hash.id())
        }
        Change::Password(PasswordEdit::Revoke { name, id }) => Action::new("password.revoke")
            .on(name)
            .with("id", id.map_or("all".to_owned(), |id| id.to_string())),
        Change::Database(DatabaseEdit::Set(database)) => Action::new("database.set")
            .on(keyspace_name(view, database.keyspace))
            .with("database", database.number)
            .with("across_keys", database.modes.across_keys.name())
            .with("if_absent", database.modes.if_absent.name())
            .with(
                "read_level",
                database.modes.read_level.map_or("default".to_owned(), |level| level.to_string()),
            ),
        Change::Database(DatabaseEdit::Remove(number)) => {
            let keyspace: Option<String> = view
                .topology
                .database(*number)
                .map(|database| keyspace_name(view, database.keyspace));
            keyspace
                .iter()
                .fold(Action::new("database.remove"), Action::on)
                .with("database", number)
        }
        Change::Restore(RestoreStep::Begin { name, .. }) => Action::new("restore.begin").on(name),
        Change::Restore(RestoreStep::Publish { keyspaces, passwords, .. }) => {
            Action::new("restore.publish")
                .on(joined(keyspaces.iter().map(|keyspace| &keyspace.name)))
                .with("passwords_of", joined(passwords.iter().map(|password| &password.name)))
        }
        other => Action::new("topology.change").with_all(&json!({"change": other})),
    }
}

fn of_edits(edits: &[Edit], view: &View) -> Action {
    let described: Vec<_> = edits.iter().map(|edit| describe_edit(edit, view)).collect();
    let action: Action = Action::new("topology.edit").with("edits", described.join("; "));
    let objects = edits.iter().filter_map(|edit| match edit {
        Edit::Add { node, .. }
        | Edit::Remove { node }
        | Edit::Move { node, .. }
        | Edit::Weigh { node, .. }
        | Edit::Lose { node } => Some(node),
        Edit::AddDc { dc } | Edit::Scale { dc, .. } => Some(dc),
        _ => None,
    });
    let objects = joined(objects);
    if objects.is_empty() { action } else { action.on(objects) }
}

fn of_keyspace_edits(edits: &[KeyspaceEdit]) -> Action {
    match edits {
        [KeyspaceEdit::Grant(client, right)] => {
            Action::new("keyspace.grant").with("client", client).with("right", right.as_str())
        }
        [KeyspaceEdit::Revoke(client)] => Action::new("keyspace.revoke").with("client", client),
        [KeyspaceEdit::Open] => Action::new("keyspace.open"),
        [KeyspaceEdit::Erase] => Action::new("keyspace.erase"),
        [KeyspaceEdit::Drop(_)] => Action::new("keyspace.drop"),
        [KeyspaceEdit::Name(name)] => Action::new("keyspace.restore").with("as", name),
        _ if edits == KeyspaceEdit::closing() => Action::new("keyspace.close"),
        _ => of_alteration(edits),
    }
}

fn of_alteration(edits: &[KeyspaceEdit]) -> Action {
    let mut action = Action::new("keyspace.alter");
    let mut others: Vec<String> = Vec::new();
    for edit in edits {
        match edit {
            KeyspaceEdit::Ttl(ttl) => action = action.with_all(&json!({"ttl": ttl})),
            KeyspaceEdit::RecordBytesMax(bytes) => action = action.with("record_bytes_max", bytes),
            other => others.push(describe_keyspace_edit(other)),
        }
    }
    if others.is_empty() { action } else { action.with("edits", others.join("; ")) }
}

fn of_removal(action: &str, object: &Name, removal: Removal) -> Action {
    let removal = match removal {
        Removal::Leaving => "leaving",
        Removal::Lost => "lost",
        Removal::LostWithData => "lost-with-data",
    };
    Action::new(action).on(object).with("removal", removal)
}

/// The serial numbers on revocation lists, most recently revoked first.
fn serials(pem: &str) -> String {
    let revoked: Revoked = Revoked::from_pem(pem.as_bytes()).unwrap_or_default();
    let mut serials: Vec<_> = revoked.lists().iter().flat_map(|list| list.serials()).collect();
    sort::by_key(&mut serials, |(_, since)| Reverse(**since));
    serials.into_iter().map(|(serial, _)| hex::encode(serial)).collect::<Vec<_>>().join(",")
}

fn joined<'a>(names: impl IntoIterator<Item = &'a Name>) -> String {
    names.into_iter().map(Name::as_str).collect::<Vec<_>>().join(",")
}
