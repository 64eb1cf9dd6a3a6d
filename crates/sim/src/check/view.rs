//! The history of one key, with derived facts: each write's dot, the writes that may have superseded it, and whether its loss is
//! permitted.
//!
//! How the dot of a write is known:
//!
//! 1. A put is identified by its value, which is always observed together with its dot. (Values too short to be unique
//!    identify nothing.)
//! 2. An acknowledgement's context ends, for one incarnation of the coordinator, exactly at the new dot. So the dot is one of
//!    the context's last counters, and not one that the client had seen before; what is known to be another write's is ruled
//!    out. In an `lww` keyspace the context has that one entry only.

use std::collections::BTreeMap;

use atoll_protocol::ids::{Incarnation, NodeIndex};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::Record;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::version::{Context, Dot, Timestamp, is_of_life};

use super::levels::{Asked, Lost};
use crate::history::{
    Final, History, Key, KeyId, LossKind, Op, OpId, OpKind, Outcome, ReadCell, ValueId, Violation,
};

/// The history of one key, indexed for the checkers.
pub(super) struct KeyView<'a> {
    pub(super) history: &'a History,
    pub(super) id: KeyId,
    pub(super) key: &'a Key,
    /// The operations on this key in order of invocation.
    pub(super) ops: Vec<(OpId, &'a Op)>,
    /// Every observed pair of dot and value, sorted. The value of a tombstone is `None`.
    pub(super) seen: Vec<(Dot, Option<ValueId>)>,
    /// The dot of each write, where known. `writers` is the inverse.
    dots: BTreeMap<OpId, Dot>,
    writers: BTreeMap<Dot, OpId>,
    /// For each dot, the start time of the first write that may have superseded it.
    superseders: BTreeMap<Dot, MonoTime>,
    /// When each cell of the final records expires.
    expiries: BTreeMap<Dot, Option<WallTime>>,
}

/// A write that was acknowledged.
#[derive(Clone, Copy)]
pub(super) struct AckedWrite<'a> {
    pub(super) id: OpId,
    pub(super) op: &'a Op,
    pub(super) end: MonoTime,
    /// The context in the acknowledgement.
    pub(super) context: &'a Context,
    pub(super) acked: u16,
}

/// A read that was answered.
#[derive(Clone, Copy)]
pub(super) struct Read<'a> {
    pub(super) id: OpId,
    pub(super) op: &'a Op,
    pub(super) end: MonoTime,
    pub(super) context: &'a Context,
    pub(super) cells: &'a [ReadCell],
    pub(super) answered: u16,
    pub(super) wall: (WallTime, WallTime),
}

impl<'a> KeyView<'a> {
    pub(super) fn new(history: &'a History, id: KeyId, key: &'a Key) -> Self {
        let numbered = history.ops.iter().enumerate();
        let ops: Vec<_> =
            numbered.filter(|(_, op)| op.key == id).map(|(at, op)| (OpId(at), op)).collect();
        let mut view = Self {
            history,
            id,
            key,
            ops,
            seen: Vec::new(),
            dots: BTreeMap::new(),
            writers: BTreeMap::new(),
            superseders: BTreeMap::new(),
            expiries: BTreeMap::new(),
        };
        view.seen = view.everything_seen();
        view.dots = view.dots_by_value();
        let by_context = view.dots_by_context();
        view.dots.extend(by_context);
        view.writers = view.dots.iter().map(|(&id, &dot)| (dot, id)).collect();
        let dots = view.seen.iter().map(|(dot, _)| dot).chain(view.writers.keys());
        view.superseders =
            dots.filter_map(|&dot| Some((dot, view.first_superseder(dot)?))).collect();
        let final_cells =
            view.final_records().filter_map(|(_, record)| record).flat_map(Record::cells);
        view.expiries = final_cells.map(|(dot, cell)| (dot, cell.expires_at)).collect();
        view
    }

    pub(super) fn is_lww(&self) -> bool {
        self.key.conflict == Conflict::Lww
    }

    pub(super) fn op(&self, id: OpId) -> Option<&'a Op> {
        self.history.ops.get(id.0)
    }

    /// Acknowledged puts and deletes.
    pub(super) fn acked_writes(&self) -> impl Iterator<Item = AckedWrite<'a>> + '_ {
        self.ops.iter().filter_map(|&(id, op)| match (&op.outcome, op.end) {
            (Outcome::Acked { context, acked }, Some(end)) => {
                Some(AckedWrite { id, op, end, context, acked: *acked })
            }
            _ => None,
        })
    }

    /// The gets that succeeded.
    pub(super) fn reads(&self) -> impl Iterator<Item = Read<'a>> + '_ {
        self.ops.iter().filter_map(|&(id, op)| as_read(id, op))
    }

    /// The state of each feed consumer's copy at the end of a pass, as a read. These are not in `ops`, so their IDs are
    /// meaningless.
    pub(super) fn feed_copies(&self) -> impl Iterator<Item = Read<'a>> {
        let copies = self.history.feed_copies.get(&self.id).into_iter().flatten();
        copies.filter_map(|op| as_read(OpId(usize::MAX), op))
    }

    /// The final record of each readable owner; `None` if it stores none.
    pub(super) fn final_records(&self) -> impl Iterator<Item = (NodeIndex, Option<&'a Record>)> {
        let (history, id) = (self.history, self.id);
        self.key.owners.iter().filter_map(move |&(node, _)| {
            match history.finals.get(&(id, node))? {
                Final::Record(record) => Some((node, Some(record))),
                Final::Absent => Some((node, None)),
                Final::Unreadable(_) => None,
            }
        })
    }

    /// The dot that `write` minted, if it is known.
    pub(super) fn dot_of(&self, write: OpId) -> Option<Dot> {
        self.dots.get(&write).copied()
    }

    /// The write that minted `dot`, if it is known.
    pub(super) fn writer_of(&self, dot: Dot) -> Option<OpId> {
        self.writers.get(&dot).copied()
    }

    /// The puts of `value`: more than one only if it is too short to be unique.
    pub(super) fn puts_of(&self, value: ValueId) -> Vec<OpId> {
        let wrote = |op: &Op| matches!(op.kind, OpKind::Put { value: own, .. } if own == value);
        self.ops.iter().filter(|(_, op)| wrote(op)).map(|&(id, _)| id).collect()
    }

    /// True if a write that was invoked before `before`, and may have been applied, carried `dot` in its client's
    /// context.
    pub(super) fn is_superseded(&self, dot: Dot, before: MonoTime) -> bool {
        let known = self.superseders.get(&dot).copied();
        known.or_else(|| self.first_superseder(dot)).is_some_and(|start| start < before)
    }

    /// Whether every node that ever stored `dot` lost its data at or after the last time it was seen with it.
    pub(super) fn is_permitted_loss(&self, dot: Dot) -> bool {
        let Some(holders) = self.history.holders.get(&(self.id, dot)) else {
            return false;
        };
        let forgot = |node: NodeIndex, last: MonoTime| {
            self.history.forgettings.iter().any(|f| f.node == node && f.takes(last))
        };
        !holders.is_empty() && holders.iter().all(|(&node, &last)| forgot(node, last))
    }

    /// Whether every replica that was seen to store `dot` by `before` had also lost it by then.
    pub(super) fn is_lost_by(&self, dot: Dot, before: MonoTime) -> bool {
        let since = self.history.held_since.get(&(self.id, dot));
        let mut holders = since.into_iter().flatten().filter(|(_, at)| **at <= before).peekable();
        let last = self.history.holders.get(&(self.id, dot));
        let forgot = |(node, first): (&NodeIndex, &MonoTime)| {
            let last = last.and_then(|by_node| by_node.get(node)).filter(|last| **last <= before);
            let held = *last.unwrap_or(first);
            let mut forgettings = self.history.forgettings.iter();
            forgettings.any(|f| f.node == *node && f.takes(held) && f.at <= before)
        };
        holders.peek().is_some() && holders.all(forgot)
    }

    /// Whether the loss of `version` in an `lww` keyspace is permitted because it was overwritten before any replica was seen
    /// with it, and every node that stored a later write has lost its data.
    pub(super) fn was_beaten_and_lost(&self, version: (Timestamp, Dot)) -> bool {
        let is_held = |dot: Dot| self.history.holders.contains_key(&(self.id, dot));
        let later = |dot: Dot| {
            let cell = self.history.cells.get(&(self.id, dot));
            cell.is_some_and(|cell| (cell.timestamp, dot) > version)
        };
        let dots = self.seen.iter().map(|(dot, _)| *dot);
        let held: Vec<Dot> = dots.filter(|dot| later(*dot) && is_held(*dot)).collect();
        !is_held(version.1)
            && !held.is_empty()
            && held.iter().all(|dot| self.is_permitted_loss(*dot))
    }

    /// Like `is_permitted_loss`, for an acknowledged write. If its dot is unknown, any candidate dot suffices.
    pub(super) fn is_permitted_loss_of(&self, write: &AckedWrite<'_>) -> bool {
        match self.dot_of(write.id) {
            Some(dot) => self.is_permitted_loss(dot),
            None => last_dots(write.context).any(|dot| self.is_permitted_loss(dot)),
        }
    }

    /// Whether `dot` was purged before `before`, following its deletion or expiry.
    pub(super) fn is_purged(&self, dot: Dot, before: MonoTime) -> bool {
        let cell = self.history.cells.get(&(self.id, dot));
        self.history.is_purged(self.id, (cell.map(|cell| cell.timestamp), dot), before)
    }

    /// Whether `version` or a later write was purged before the time `before`. Applies only to `lww` keyspaces.
    pub(super) fn is_beaten_by_purged(&self, version: (Timestamp, Dot), before: MonoTime) -> bool {
        self.history.is_purged(self.id, (Some(version.0), version.1), before)
    }

    /// Finds a dot that `context` covers but `wider` does not, ignoring dots that were purged before the time `before`. Only the
    /// greatest dot of each incarnation is examined.
    pub(super) fn unseen(
        &self,
        context: &Context,
        wider: &Context,
        before: MonoTime,
    ) -> Option<Dot> {
        let mut uncovered = last_dots(context).filter(|&dot| !wider.covers(dot));
        uncovered.find(|dot| !self.is_purged(*dot, before))
    }

    /// Finds a dot of `past` that a node lacked when it was first seen to store `write`. Records are replicated whole, so the
    /// write's coordinator lacked that dot too.
    ///
    /// Only the greatest dot of each incarnation is examined. Purged dots, and observations after the time `before`, are ignored.
    pub(super) fn missing_below(
        &self,
        write: Dot,
        past: &Context,
        before: MonoTime,
    ) -> Option<Dot> {
        let holders = |dot: Dot| self.history.held_since.get(&(self.id, dot));
        let is_missing = |dot: Dot| {
            let Some(seen) = self.history.cells.get(&(self.id, dot)) else { return false };
            let of_write = holders(write).into_iter().flatten();
            let mut in_time = of_write.filter(|(_, at)| seen.first < **at && **at <= before);
            let since = |node| holders(dot).and_then(|nodes| nodes.get(node));
            in_time.any(|(node, at)| since(node).is_none_or(|since| since > at))
        };
        last_dots(past).find(|&dot| is_missing(dot) && !self.is_purged(dot, before))
    }

    /// Counts, per datacenter, the owners that lost data between `from` and `to`.
    pub(super) fn lost_between(&self, from: MonoTime, to: MonoTime) -> Lost {
        let mut count = vec![0; self.key.counts.len()];
        let (mut nodes, mut is_noticed) = (0, true);
        for (node, dc) in self.key.all_owners() {
            let forgettings = self.history.forgettings.iter();
            let mut own = forgettings.filter(|f| f.node == node && f.takes(from) && f.at <= to);
            let Some(first) = own.next() else { continue };
            is_noticed &=
                first.how == LossKind::Replaced && own.all(|f| f.how == LossKind::Replaced);
            nodes += 1;
            if let Some(here) = count.get_mut(usize::from(dc.0)) {
                *here += 1;
            }
        }
        Lost { count, is_caught_up: nodes == 1 && is_noticed }
    }

    /// Whether the node that minted `dot` had undetected data loss before `before`. It may then have minted further dots of the
    /// same incarnation without knowing this one. If the minting node is unknown, such a loss on any node counts.
    pub(super) fn minter_forgot(&self, dot: Dot, before: MonoTime) -> bool {
        let mut nodes = self.history.incarnations.iter();
        let is_own = |life: &Incarnation| is_of_life(dot.incarnation, *life);
        let minter = nodes.find(|(_, had)| had.iter().any(is_own)).map(|(&node, _)| node);
        let mut forgettings = self.history.forgettings.iter();
        forgettings.any(|f| {
            let is_unnoticed = f.how == LossKind::Unnoticed;
            is_unnoticed && f.at < before && minter.is_none_or(|node| node == f.node)
        })
    }

    /// The expiry time of the value at `dot`, or `Some(None)` if it never expires. Returns `None` if the time is unknown, because
    /// no final record has the value or a touch may have changed its TTL.
    pub(super) fn expiry(&self, dot: Dot) -> Option<Option<WallTime>> {
        self.expiries.get(&dot).copied().filter(|_| !self.history.touched.contains(&self.id))
    }

    /// Whether the value at `dot` has certainly not expired for a reader whose wall clock shows at most `latest`.
    pub(super) fn is_lasting(&self, dot: Dot, latest: WallTime) -> bool {
        match self.expiry(dot) {
            Some(expiry) => expiry.is_none_or(|at| at > latest),
            None => {
                let writer = self.writer_of(dot).and_then(|id| self.op(id));
                writer.is_some_and(|op| matches!(op.kind, OpKind::Put { expires: false, .. }))
            }
        }
    }

    pub(super) fn violation(
        &self,
        invariant: &'static str,
        ops: &[OpId],
        detail: String,
    ) -> Violation {
        Violation { invariant, key: Some(self.id), detail, ops: ops.to_vec() }
    }

    fn first_superseder(&self, dot: Dot) -> Option<MonoTime> {
        let covers = |op: &Op| op.context().is_some_and(|context| context.covers(dot));
        let mut may_have = self.ops.iter().filter(|(_, op)| op.may_have_applied());
        may_have.find(|(_, op)| covers(op)).map(|(_, op)| op.start)
    }

    fn everything_seen(&self) -> Vec<(Dot, Option<ValueId>)> {
        let first = Dot { incarnation: Incarnation(0), counter: 0 };
        let sightings = self.history.cells.range((self.id, first)..);
        let sightings = sightings.take_while(|((key, _), _)| *key == self.id);
        let mut seen: Vec<_> =
            sightings.map(|((_, dot), sighting)| (*dot, sighting.value)).collect();
        for read in self.reads() {
            let genuine = read.cells.iter().filter(|cell| cell.value.is_some());
            seen.extend(genuine.map(|cell| (cell.dot, cell.value)));
        }
        seen.sort();
        seen.dedup();
        seen
    }

    fn dots_by_value(&self) -> BTreeMap<OpId, Dot> {
        let mut dots = BTreeMap::new();
        for &(dot, value) in &self.seen {
            if let Some(&[only]) = value.map(|value| self.puts_of(value)).as_deref() {
                dots.entry(only).or_insert(dot);
            }
        }
        dots
    }

    fn dots_by_context(&self) -> Vec<(OpId, Dot)> {
        let unknown = self.acked_writes().filter(|write| !self.dots.contains_key(&write.id));
        unknown
            .filter_map(|write| {
                let mut candidates =
                    last_dots(write.context).filter(|&dot| self.may_be_own(&write, dot));
                let first = candidates.next()?;
                candidates.next().is_none().then_some((write.id, first))
            })
            .collect()
    }

    /// Whether `write` may have minted `dot`, given its client's context and the cell observed under that dot.
    fn may_be_own(&self, write: &AckedWrite<'_>, dot: Dot) -> bool {
        let is_older = write.op.context().is_some_and(|seen| seen.covers(dot));
        if is_older && !self.is_lww() {
            return false;
        }
        let Some(sighting) = self.history.cells.get(&(self.id, dot)) else {
            return !self.seen.iter().any(|(seen, _)| *seen == dot);
        };
        let own = match write.op.kind {
            OpKind::Put { value, .. } => Some(value),
            OpKind::Delete { .. } | OpKind::Get => None,
        };
        sighting.value == own && sighting.first > write.op.start
    }
}

/// The greatest dot of each incarnation in `context`.
pub(super) fn last_dots(context: &Context) -> impl Iterator<Item = Dot> + '_ {
    context.entries().map(|(incarnation, counter)| Dot { incarnation, counter })
}

/// The timestamp and dot of the winning write in an `lww` context; `None` if the context is empty.
pub(super) fn winner(context: &Context) -> Option<(Timestamp, Dot)> {
    last_dots(context).last().map(|dot| (context.timestamp(), dot))
}

/// The consistency level and local datacenter of `op`.
pub(super) fn asked(op: &Op) -> Asked {
    (op.level, op.local)
}

fn as_read(id: OpId, op: &Op) -> Option<Read<'_>> {
    let Outcome::Got { context, cells, answered, wall } = &op.outcome else { return None };
    Some(Read { id, op, end: op.end?, context, cells, answered: *answered, wall: *wall })
}
