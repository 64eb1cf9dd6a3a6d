//! I6/P2 and I4/P6: wherever a write is stored, the versions that it superseded are gone.
//!
//! 1. At the end, no owner stores a version covered by an acknowledged put or delete, unless every replica with that write lost
//!    its data.
//! 2. If two cells are live in the same record or reply, neither one's client had seen the other.
//! 3. A context is accurate: each dot that it covers is visible or was superseded, and nothing that a covered write superseded is
//!    visible. Otherwise the next put with that context would discard a sibling that no client read. An acknowledgement shows no
//!    siblings, so only its own write counts as visible.
//!
//! Rules 2 and 3 hold at every read level and for writes of unknown outcome, because records are replicated whole. Rule 3 exempts
//! dots whose minting node had undetected data loss: it may mint higher counters without knowing its earlier writes.
//!
//! Applies only to `siblings` keyspaces. In `lww` keyspaces, contexts supersede nothing.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::version::{Context, Dot};

use super::promise;
use super::view::{AckedWrite, KeyView, Read};
use crate::history::{OpId, OpKind, ValueId, Violation};

/// The cells in one reply, or in one owner's final record.
struct Observation {
    /// A description of the source, for reports.
    whose: String,
    /// The client operation that got the reply; `None` for an owner's final record.
    op: Option<OpId>,
    /// For a get, the upper bound of the serving node's wall clock. Only gets hide tombstones and expired values.
    reads_at: Option<WallTime>,
    at: MonoTime,
    context: Context,
    live: Vec<Dot>,
}

/// Finds versions that an acknowledged write superseded but an owner still stores.
pub(super) fn kept_by_owners(view: &KeyView<'_>) -> Vec<Violation> {
    if view.is_lww() {
        return Vec::new();
    }
    let writes = view.acked_writes().filter(|write| write.op.context().is_some());
    let standing = writes.filter(|write| !view.is_permitted_loss_of(write));
    standing
        .filter_map(|write| {
            let context = write.op.context()?;
            let mut owners =
                view.final_records().filter_map(|(node, record)| Some((node, record?)));
            owners.find_map(|(node, record)| kept_by(view, &write, context, (node, record)))
        })
        .collect()
}

fn kept_by(
    view: &KeyView<'_>,
    write: &AckedWrite<'_>,
    context: &Context,
    (node, record): (NodeIndex, &Record),
) -> Option<Violation> {
    let (dot, _) = record.cells().find(|(dot, _)| context.covers(*dot))?;
    let ops: Vec<OpId> = [Some(write.id), view.writer_of(dot)].into_iter().flatten().collect();
    let detail = format!("n{} still holds {dot}, which an acked write had seen", node.0);
    Some(view.violation(promise_of(write), &ops, detail))
}

/// The invariant that is violated if a version superseded by `write` reappears.
pub(super) fn promise_of(write: &AckedWrite<'_>) -> &'static str {
    match write.op.kind {
        OpKind::Delete { .. } => promise::RESURRECTED,
        OpKind::Put { .. } | OpKind::Get => promise::KEPT,
    }
}

/// Finds siblings that are not concurrent: the writer of one had seen the other.
pub(super) fn not_concurrent(view: &KeyView<'_>) -> Vec<Violation> {
    let blame = |observation: Observation| {
        let context_of = |dot| view.op(view.writer_of(dot)?)?.context();
        let pairs =
            observation.live.iter().flat_map(|&b| observation.live.iter().map(move |&a| (a, b)));
        let mut covered =
            pairs.filter(|&(a, b)| a != b && context_of(b).is_some_and(|seen| seen.covers(a)));
        let (a, b) = covered.next()?;
        let detail =
            format!("{} shows {a} beside {b}, whose writer had seen it", observation.whose);
        let writers = [observation.op, view.writer_of(a), view.writer_of(b)];
        let ops: Vec<OpId> = writers.into_iter().flatten().collect();
        Some(view.violation(promise::TOGETHER, &ops, detail))
    };
    observations(view).into_iter().filter_map(blame).collect()
}

/// Finds contexts that cover writes which were never seen.
pub(super) fn dishonest_contexts(view: &KeyView<'_>) -> Vec<Violation> {
    observations(view)
        .iter()
        .filter_map(|observation| {
            hidden(view, observation).or_else(|| visible_again(view, observation))
        })
        .collect()
}

/// Finds a write that the observed context covers, although it is missing from the observed cells and was not superseded.
fn hidden(view: &KeyView<'_>, observation: &Observation) -> Option<Violation> {
    let is_missing = |dot: Dot| observation.context.covers(dot) && !observation.live.contains(&dot);
    let is_excused = |dot: Dot| {
        view.is_superseded(dot, observation.at)
            || view.minter_forgot(dot, observation.at)
            || view.is_purged(dot, observation.at)
    };
    let is_due = |dot: Dot, value: Option<ValueId>| match observation.reads_at {
        Some(latest) => value.is_some() && view.is_lasting(dot, latest),
        None => true,
    };
    let mut missing = view.seen.iter().filter(|(dot, _)| is_missing(*dot) && !is_excused(*dot));
    let (dot, _) = missing.find(|(dot, value)| is_due(*dot, *value))?;
    let detail = format!(
        "the context of {} covers {dot}, which is not there, and no write had seen it",
        observation.whose
    );
    let ops = observation.op.into_iter().chain(view.writer_of(*dot)).collect::<Vec<_>>();
    Some(view.violation(promise::DISHONEST, &ops, detail))
}

/// Finds a version that is still visible, although the observed context covers a write that superseded it.
fn visible_again(view: &KeyView<'_>, observation: &Observation) -> Option<Violation> {
    for &(id, op) in &view.ops {
        let (Some(seen), Some(own)) = (op.context(), view.dot_of(id)) else {
            continue;
        };
        if !observation.context.covers(own) || view.minter_forgot(own, observation.at) {
            continue;
        }
        if let Some(dot) = observation.live.iter().find(|dot| seen.covers(**dot)) {
            let detail = format!(
                "{} shows {dot}; its context covers {own}, whose writer had seen that",
                observation.whose
            );
            let ops: Vec<OpId> = observation.op.into_iter().chain([id]).collect();
            return Some(view.violation(promise::DISHONEST, &ops, detail));
        }
    }
    None
}

fn observations(view: &KeyView<'_>) -> Vec<Observation> {
    if view.is_lww() {
        return Vec::new();
    }
    let reads = view.reads().map(|read: Read<'_>| Observation {
        whose: "a get".to_owned(),
        op: Some(read.id),
        reads_at: Some(read.wall.1),
        at: read.end,
        context: read.context.clone(),
        live: read.cells.iter().map(|cell| cell.dot).collect(),
    });
    let writes = view.acked_writes().filter_map(|write| {
        Some(Observation {
            whose: "an acknowledgement".to_owned(),
            op: Some(write.id),
            reads_at: None,
            at: write.end,
            context: write.context.clone(),
            live: vec![view.dot_of(write.id)?],
        })
    });
    let owners = view.final_records().filter_map(|(node, record)| {
        let record = record?;
        Some(Observation {
            whose: format!("n{}'s final record", node.0),
            op: None,
            reads_at: None,
            at: MonoTime::from_nanos(u64::MAX),
            context: record.context(view.key.token),
            live: record.cells().map(|(dot, _)| dot).collect(),
        })
    });
    reads.chain(writes).chain(owners).collect()
}
