//! I1/P1: every acknowledged write is present at the end of the run, or was superseded by a write that had seen it.
//!
//! - `siblings`: the dot of an acknowledged put is live at every owner, unless some put or delete that may have been
//!   applied carried it in its client's context.
//! - `lww`: what every owner stores is at least as late as every acknowledged write, by (timestamp, dot).
//!
//! If every replica that stored an acknowledged write lost its data, the write is a *permitted loss*: no protocol can keep it. In
//! an `lww` keyspace, a replica that stored a later write counts as storing this one, even if it was overwritten before the
//! recorder saw it. `superseded.rs` checks the effect of acknowledged deletes on other writes.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::version::{Dot, Timestamp};

use super::promise;
use super::view::{AckedWrite, KeyView, last_dots, winner};
use crate::history::{OpId, OpKind, Violation};

/// The final state of an acknowledged write.
enum WriteState {
    Kept,
    /// Every replica that stored the write lost its data.
    LostWithPermission,
    /// These owners lack the write, and no data loss explains that.
    Lost(Vec<NodeIndex>),
    /// Never observed on any replica, and no write can have superseded it.
    NeverSeen,
}

pub(super) fn lost_writes(view: &KeyView<'_>) -> Vec<Violation> {
    let blame = |write: AckedWrite<'_>| {
        let detail = match state_of(view, &write) {
            WriteState::Kept | WriteState::LostWithPermission => return None,
            WriteState::Lost(nodes) => {
                let dot = view.dot_of(write.id).map_or_else(String::new, |dot| format!(" ({dot})"));
                let nodes: Vec<String> = nodes.iter().map(|node| format!("n{}", node.0)).collect();
                let nodes = nodes.join(", ");
                format!("the acked write{dot} is missing at {nodes}, and no write had seen it")
            }
            WriteState::NeverSeen => "the acked write was never seen anywhere".to_owned(),
        };
        Some(view.violation(promise::LOST, &[write.id], detail))
    };
    view.acked_writes().filter_map(blame).collect()
}

/// Finds acknowledged `lww` writes whose timestamp is not above that of their client's context: timestamps must respect
/// causality.
pub(super) fn outdated_writes(view: &KeyView<'_>) -> Vec<Violation> {
    let blame = |write: AckedWrite<'_>| {
        let (seen, own) = (write.op.context()?.timestamp(), write.context.timestamp());
        (view.is_lww() && own <= seen).then(|| {
            let detail = format!("written at {}, after what was written at {}", own.0, seen.0);
            view.violation(promise::OUTDATED, &[write.id], detail)
        })
    };
    view.acked_writes().filter_map(blame).collect()
}

/// Acknowledged writes that are gone because every node that stored them lost its data.
pub(super) fn permitted_losses(view: &KeyView<'_>) -> Vec<OpId> {
    let is_lost =
        |write: &AckedWrite<'_>| matches!(state_of(view, write), WriteState::LostWithPermission);
    view.acked_writes().filter(is_lost).map(|write| write.id).collect()
}

fn state_of(view: &KeyView<'_>, write: &AckedWrite<'_>) -> WriteState {
    if view.is_lww() {
        return match winner(write.context) {
            Some(version) if view.is_beaten_by_purged(version, END) => WriteState::Kept,
            Some(version) => {
                let state =
                    state_of_version(view, version.1, |record| last_write(record) >= Some(version));
                match state {
                    WriteState::Lost(_) if view.was_beaten_and_lost(version) => {
                        WriteState::LostWithPermission
                    }
                    state => state,
                }
            }
            None => WriteState::NeverSeen,
        };
    }
    let OpKind::Put { value, .. } = write.op.kind else {
        return WriteState::Kept;
    };
    match view.dot_of(write.id) {
        Some(dot) if view.is_superseded(dot, END) || view.is_purged(dot, END) => WriteState::Kept,
        Some(dot) => {
            state_of_version(view, dot, |record| record.cells().any(|(live, _)| live == dot))
        }
        // Assume that the write was kept: its value is too short to be unique, so its dot cannot be determined.
        None if view.puts_of(value).len() > 1 => WriteState::Kept,
        None if last_dots(write.context).any(|dot| view.is_superseded(dot, END)) => {
            WriteState::Kept
        }
        None => WriteState::NeverSeen,
    }
}

/// A time later than every event.
const END: MonoTime = MonoTime::from_nanos(u64::MAX);

fn state_of_version(view: &KeyView<'_>, dot: Dot, holds: impl Fn(&Record) -> bool) -> WriteState {
    let lacks = |record: Option<&Record>| !record.is_some_and(&holds);
    let lacking: Vec<_> =
        view.final_records().filter(|(_, record)| lacks(*record)).map(|(node, _)| node).collect();
    if lacking.is_empty() {
        WriteState::Kept
    } else if view.is_permitted_loss(dot) {
        WriteState::LostWithPermission
    } else {
        WriteState::Lost(lacking)
    }
}

fn last_write(record: &Record) -> Option<(Timestamp, Dot)> {
    record.cells().map(|(dot, cell)| (cell.timestamp, dot)).max()
}
