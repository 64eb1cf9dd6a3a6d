//! Writes edits for the audit log in the terms and units of the command line.

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::scale::ScaleEdit;
use atoll_protocol::topology::{Edit, KeyspaceEdit};
use atoll_protocol::wire::LinkFault;

use crate::cluster::state::View;
use crate::telemetry::audit::{describe, format_time};

pub(super) fn describe_edit(edit: &Edit, view: &View) -> String {
    match edit {
        Edit::Add { node, dc, rack, address, capacity } => {
            format!("add {dc}/{rack}/{node} {address} capacity {}", weight(*capacity))
        }
        Edit::Remove { node } => format!("remove {node}"),
        Edit::Move { node, address } => format!("address {node} {address}"),
        Edit::Weigh { node, capacity } => format!("weigh {node} {}", weight(*capacity)),
        Edit::Lose { node } => format!("lost {node}"),
        Edit::Replicate { keyspace, factors } => {
            format!("factor {} {}", keyspace_name(view, *keyspace), describe(factors))
        }
        Edit::AddDc { dc } => format!("add-dc {dc}"),
        Edit::Pause => "pause".to_owned(),
        Edit::Resume => "resume".to_owned(),
        Edit::Revert { to } => format!("revert to epoch {to}"),
        Edit::Scale { dc, edit } => format!("scale {dc} {}", describe_scaling(edit)),
        Edit::Keyspace { keyspace, edit } => {
            format!("keyspace {} {}", keyspace_name(view, *keyspace), describe_keyspace_edit(edit))
        }
        other => describe(other),
    }
}

pub(super) fn describe_keyspace_edit(edit: &KeyspaceEdit) -> String {
    match edit {
        KeyspaceEdit::Grant(client, right) => format!("grant {client} {}", right.as_str()),
        KeyspaceEdit::RecordBytesMax(bytes) => format!("record_bytes_max {bytes}"),
        KeyspaceEdit::Open => "open".to_owned(),
        KeyspaceEdit::Drop(until) => format!("drop, keep until {}", format_time(*until)),
        KeyspaceEdit::Name(name) => format!("restore as {name}"),
        KeyspaceEdit::Erase => "erase".to_owned(),
        other => describe(other),
    }
}

pub(super) fn describe_fault(fault: LinkFault) -> String {
    match fault {
        LinkFault::Block => "partition".to_owned(),
        LinkFault::Delay(delay) => format!("delay {}", describe(&delay)),
        LinkFault::LossPerMille(lost) => format!("loss {}%", f64::from(lost) / 10.0),
    }
}

/// Converts a node's weight from hundredths to the unit of the command line, in which an ordinary node has weight 1.
pub(super) fn weight(hundredths: u32) -> f64 {
    f64::from(hundredths) / 100.0
}

pub(super) fn keyspace_name(view: &View, id: KeyspaceId) -> String {
    view.in_use
        .by_id(id)
        .map_or_else(|| format!("{:016x}", id.0), |keyspace| keyspace.name.to_string())
}

fn describe_scaling(edit: &ScaleEdit) -> String {
    match edit {
        ScaleEdit::Announce(peak) => {
            format!(
                "peak of {} servers from {} to {}",
                peak.demand as f64 / 1_000.0,
                format_time(peak.from),
                format_time(peak.to)
            )
        }
        ScaleEdit::Resume => "resume".to_owned(),
        ScaleEdit::Withdraw => "withdraw peaks".to_owned(),
        other => describe(other),
    }
}
