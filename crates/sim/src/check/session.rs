//! I2/P4: session guarantees hold, whichever node serves the next request.
//!
//! A session's *past* for a key consists of the replies to its earlier requests for that key. Clients are sequential, so these
//! are totally ordered.
//!
//! - A get covers the past: read-your-writes and monotonic reads.
//! - So does each replica that stores an acknowledged write, which is concurrent with the past or supersedes it: monotonic writes
//!   and writes follow reads. (The acknowledgement cannot show this, because its context covers no siblings.)
//! - Only a session with a non-empty past can get `SessionBehind`.
//! - In an `lww` keyspace, a session may regress once the replicas agree that none has the write it saw. Otherwise it would be
//!   refused forever.

use std::collections::BTreeMap;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::Failure;

use super::promise;
use super::view::KeyView;
use crate::history::{Op, OpId, Outcome, Violation};

/// The versions of the key that a session has seen, and its last successful operation.
type SessionState = (Context, OpId);

pub(super) fn backward_sessions(view: &KeyView<'_>) -> Vec<Violation> {
    let mut states: BTreeMap<usize, SessionState> = BTreeMap::new();
    let mut violations = Vec::new();
    for &(id, op) in view.ops.iter().filter(|(_, op)| op.in_session) {
        let past = states.get(&op.client);
        if let Some((invariant, proof)) = broken(view, (id, op), past) {
            let detail = match past {
                Some((past, _)) => format!("the session had seen {past:?}"),
                None => "the session had seen nothing".to_owned(),
            };
            violations.push(view.violation(invariant, &proof, detail));
        }
        if let Some(seen) = context_of(op) {
            let joined = match states.remove(&op.client) {
                Some((past, _)) => later(view.key.conflict, past, seen),
                None => seen.clone(),
            };
            states.insert(op.client, (joined, id));
        }
    }
    violations
}

fn broken(
    view: &KeyView<'_>,
    (id, op): (OpId, &Op),
    past: Option<&SessionState>,
) -> Option<(&'static str, Vec<OpId>)> {
    let has_seen_something = past.is_some_and(|(past, _)| past.entries().next().is_some());
    if matches!(op.outcome, Outcome::Failed(Failure::SessionBehind { .. })) && !has_seen_something {
        return Some((promise::SESSION_REFUSED, vec![id]));
    }
    let (past, shown_by) = past?;
    let invariant = match &op.outcome {
        Outcome::Got { .. } => promise::SESSION_READ,
        Outcome::Acked { .. } => promise::SESSION_WRITE,
        Outcome::Pending | Outcome::Failed(_) | Outcome::NoAnswer => return None,
    };
    let end = op.end?;
    let context = context_of(op)?;
    let own = view.dot_of(id);
    let is_forward = match view.key.conflict {
        Conflict::Siblings if matches!(op.outcome, Outcome::Acked { .. }) => {
            own.is_none_or(|own| view.missing_below(own, past, end).is_none())
        }
        Conflict::Siblings => view.unseen(past, context, end).is_none(),
        Conflict::Lww => {
            let (after, before) = (winner(context), winner(past));
            let is_gone = |version: (Timestamp, Dot)| {
                view.is_beaten_by_purged(version, end) || view.is_lost_by(version.1, end)
            };
            after >= before || before.is_some_and(is_gone)
        }
    };
    (!is_forward).then(|| (invariant, vec![*shown_by, id]))
}

fn context_of(op: &Op) -> Option<&Context> {
    match &op.outcome {
        Outcome::Got { context, .. } | Outcome::Acked { context, .. } => Some(context),
        Outcome::Pending | Outcome::Failed(_) | Outcome::NoAnswer => None,
    }
}

fn later(conflict: Conflict, past: Context, seen: &Context) -> Context {
    match conflict {
        Conflict::Siblings => {
            let mut joined = past;
            joined.join(seen);
            joined
        }
        Conflict::Lww if winner(&past) >= winner(seen) => past,
        Conflict::Lww => seen.clone(),
    }
}

/// The single write in an `lww` context. `None` sorts before every write.
fn winner(context: &Context) -> Option<(Timestamp, Dot)> {
    let dots = context.entries().map(|(incarnation, counter)| Dot { incarnation, counter });
    dots.max().map(|dot| (context.timestamp(), dot))
}
