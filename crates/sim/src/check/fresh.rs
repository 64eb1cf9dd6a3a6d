//! I5b/P3: reads are fresh and monotonic. I4/P6: a read never returns a value covered by an acknowledged delete.
//!
//! 1. A version is *shown* if it is covered by the context of an acknowledged write, or of a get whose level performs read repair
//!    before replying (every level but `ONE` and `LOCAL_ONE`).
//! 2. From then on, enough replicas for that level store it. A later get whose quorum must intersect them (`levels.rs`) must
//!    cover it, and must not return versions that the write superseded.
//! 3. The get must also return each acknowledged put that it covers, unless the put was superseded or may have expired.
//!
//! The copy of a feed consumer at a mark is judged as a get that began with the pass (I26).
//!
//! In `lww` keyspaces a context names only the winner, whose (timestamp, dot) must not decrease.
//!
//! A replica that lost data between the start of the first operation and the end of the second does not count towards the
//! intersection, unless its peers detect the loss (`levels.rs`). Concurrent gets need not agree (siblings are not linearizable),
//! and levels whose quorums may be disjoint guarantee nothing.

use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::version::{Context, Dot};

use super::levels::{Asked, Quorums};
use super::promise;
use super::superseded::promise_of;
use super::view::{AckedWrite, KeyView, Read, asked, winner};
use crate::history::{Op, OpId, OpKind, Violation};

/// Versions that a reply has shown to a client. From then on, enough replicas for the request's level must store them.
struct Shown<'a> {
    id: OpId,
    asked: Asked,
    start: MonoTime,
    end: MonoTime,
    context: &'a Context,
    write: Option<AckedWrite<'a>>,
}

pub(super) fn stale_reads(view: &KeyView<'_>) -> Vec<Violation> {
    let mut quorums: Vec<_> = view.key.all_counts().map(|counts| Quorums::new(counts)).collect();
    let shown = everything_shown(view);
    let mut first_missed = |read: &Read<'_>| {
        shown.iter().filter(|shown| shown.end < read.op.start).find_map(|shown| {
            let (promise, detail) = fault(view, shown, read)?;
            let lost = view.lost_between(shown.start, read.end);
            let is_sure = quorums
                .iter_mut()
                .all(|quorums| quorums.sure_to_meet(shown.asked, asked(read.op), &lost));
            is_sure.then_some((shown.id, promise, detail))
        })
    };
    let mut violations: Vec<_> = view
        .reads()
        .filter_map(|read| {
            let (id, promise, detail) = first_missed(&read)?;
            Some(view.violation(promise, &[id, read.id], detail))
        })
        .collect();
    violations.extend(view.feed_copies().find_map(|copy| {
        let (id, _, detail) = first_missed(&copy)?;
        let Op { client, level, start, .. } = copy.op;
        let detail = format!(
            "client {client} has a mark for {level} from {start:?} to {:?}, but {detail}",
            copy.end
        );
        Some(view.violation(promise::FEED, &[id], detail))
    }));
    violations
}

fn everything_shown<'a>(view: &KeyView<'a>) -> Vec<Shown<'a>> {
    let writes = view.acked_writes().map(|write| Shown {
        id: write.id,
        asked: asked(write.op),
        start: write.op.start,
        end: write.end,
        context: write.context,
        write: Some(write),
    });
    let writing_back = view.reads().filter(|read| writes_back(read.op.level));
    let reads = writing_back.map(|read| Shown {
        id: read.id,
        asked: asked(read.op),
        start: read.op.start,
        end: read.end,
        context: read.context,
        write: None,
    });
    writes.chain(reads).collect()
}

pub(super) fn writes_back(level: Level) -> bool {
    match level {
        Level::One | Level::LocalOne => false,
        Level::Two
        | Level::Three
        | Level::LocalQuorum
        | Level::Quorum
        | Level::EachQuorum
        | Level::All
        | Level::LocalQuorumPlus(_) => true,
    }
}

/// The invariant that `read` violates, with a description, assuming that its quorum intersects that of `shown`.
fn fault(view: &KeyView<'_>, shown: &Shown<'_>, read: &Read<'_>) -> Option<(&'static str, String)> {
    let promise = if shown.write.is_some() { promise::STALE } else { promise::BACKWARD };
    if view.is_lww() {
        let (before, after) = (winner(shown.context)?, winner(read.context));
        let detail = || format!("the read's winner is {after:?}, and {before:?} was there before");
        let is_back = after < Some(before) && !view.is_beaten_by_purged(before, read.end);
        return is_back.then(|| (promise, detail()));
    }
    if let Some(dot) = view.unseen(shown.context, read.context, read.end) {
        return Some((promise, format!("the read has not seen {dot}, which was there before")));
    }
    let write = shown.write.as_ref()?;
    if let Some(dot) = unseen_value(view, write, read) {
        return Some((promise, format!("the read does not show {dot}, and no write had seen it")));
    }
    let seen = write.op.context()?;
    let back = read.cells.iter().find(|cell| seen.covers(cell.dot))?;
    Some((promise_of(write), format!("the read shows {}, which an acked write had seen", back.dot)))
}

/// Returns the dot of the acknowledged put `write` if `read` should have returned its value, but did not.
fn unseen_value(view: &KeyView<'_>, write: &AckedWrite<'_>, read: &Read<'_>) -> Option<Dot> {
    let is_put = matches!(write.op.kind, OpKind::Put { .. });
    let dot = view.dot_of(write.id).filter(|_| is_put)?;
    let is_shown = read.cells.iter().any(|cell| cell.dot == dot);
    let is_excused = view.is_superseded(dot, read.end) || view.is_purged(dot, read.end);
    (!is_shown && !is_excused && view.is_lasting(dot, read.wall.1)).then_some(dot)
}
