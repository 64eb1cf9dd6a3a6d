//! I21 and I29: scans find every value that was not overwritten, and no value expires earlier than reported.
//!
//! Both apply only to readers whose quorum must intersect the replicas that store the value (`levels.rs`).

use atoll_protocol::time::MonoTime;
use atoll_protocol::version::Dot;

use super::fresh::writes_back;
use super::levels::{Asked, Quorums};
use super::promise;
use super::view::{KeyView, Read, asked};
use crate::history::{Op, OpKind, ReadCell, Scan, Violation};

/// Finds scans that did not return the key, although a put of it was acknowledged before they began.
pub(super) fn missed_by_scans(view: &KeyView<'_>) -> Vec<Violation> {
    let blame = |scan: &Scan| {
        let mut before = view.acked_writes().filter(|write| write.end < scan.start);
        let missed = before.find(|write| {
            let stays = |dot| !may_be_replaced(view, dot, scan.end);
            is_for_ever(write.op)
                && view.dot_of(write.id).is_some_and(stays)
                && meets(view, write.op, (scan.asked, scan.end))
        })?;
        let Scan { asked: (level, _), start, end, .. } = scan;
        let detail = format!("a scan at {level} from {start:?} to {end:?} lacks the key");
        Some(view.violation(promise::UNLISTED, &[missed.id], detail))
    };
    let lacking = view.history.scans.iter().filter(|scan| scan.missing.contains(&view.id));
    lacking.filter_map(blame).collect()
}

/// Finds values that expire earlier than their put or an earlier reply specified.
pub(super) fn expired_early(view: &KeyView<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    for earlier in view.reads() {
        for cell in earlier.cells.iter().filter(|cell| cell.expires_at.is_some()) {
            let dot = cell.dot;
            if view.writer_of(dot).and_then(|id| view.op(id)).is_some_and(is_for_ever) {
                let detail = format!("{dot} was put for ever, and expires");
                violations.push(view.violation(promise::SHORTENED, &[earlier.id], detail));
            }
            let mut later = view.reads().filter(|read| earlier.end < read.op.start);
            let is_wrong = |read: &Read<'_>| {
                is_shortened(view, cell, read)
                    && meets(view, earlier.op, (asked(read.op), read.end))
            };
            if writes_back(earlier.op.level)
                && let Some(read) = later.find(is_wrong)
            {
                let detail = format!("{dot} was to live until {:?}", cell.expires_at);
                violations.push(view.violation(promise::SHORTENED, &[earlier.id, read.id], detail));
            }
        }
    }
    violations
}

/// Whether `read` shows the value `earlier` with an earlier expiry time, or lacks it although it has not expired or been
/// replaced.
fn is_shortened(view: &KeyView<'_>, earlier: &ReadCell, read: &Read<'_>) -> bool {
    let Some(until) = earlier.expires_at else { return false };
    if let Some(cell) = read.cells.iter().find(|cell| cell.dot == earlier.dot) {
        return cell.expires_at.is_some_and(|at| at < until);
    }
    // A purge of the expired value excuses its absence, because the owners' clocks may be ahead of the reader's.
    let mut purges = view.history.purges.get(&view.id).into_iter().flatten();
    read.wall.1 < until
        && !purges.any(|purge| purge.at < read.end && until <= purge.expired_by)
        && !may_be_replaced(view, earlier.dot, read.end)
}

fn is_for_ever(op: &Op) -> bool {
    matches!(op.kind, OpKind::Put { expires: false, .. })
}

/// Whether another write may have superseded `dot` before the given time.
fn may_be_replaced(view: &KeyView<'_>, dot: Dot, before: MonoTime) -> bool {
    if !view.is_lww() {
        return view.is_superseded(dot, before);
    }
    let version = |dot| view.history.cells.get(&(view.id, dot)).map(|cell| (cell.timestamp, dot));
    let begun = view.ops.iter().filter(|(_, op)| op.start < before && op.may_have_applied());
    let mut writes = begun.filter(|(_, op)| !matches!(op.kind, OpKind::Get));
    writes.any(|(id, _)| {
        view.dot_of(*id).and_then(version).is_none_or(|other| Some(other) > version(dot))
    })
}

/// Whether the quorum of a read that ends at `end` must intersect that of `earlier`.
fn meets(view: &KeyView<'_>, earlier: &Op, (reader, end): (Asked, MonoTime)) -> bool {
    let lost = view.lost_between(earlier.start, end);
    view.key
        .all_counts()
        .all(|counts| Quorums::new(counts).sure_to_meet(asked(earlier), reader, &lost))
}
