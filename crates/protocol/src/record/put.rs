//! Chooses the incarnation for a put's dot, and builds the context returned to the client.
//!
//! The returned context should cover only the put's own context and the new write. But its entry for the new write, (incarnation,
//! counter), also covers every earlier write of that incarnation. Therefore:
//!
//! 1. A put uses an incarnation whose writes to this key the client has all seen ([`Record::actor_of`]). This is usually the
//!    node's own, or a derived one if there are unread siblings (`version/actor.rs`). A put with the returned context can reuse
//!    it, so a chain of puts does not grow the record.
//! 2. A blind put would always need an unused incarnation. To keep records small, once [`ACTORS_BEFORE_REUSE`] are in use, it reuses the
//!    least recently used one whose unread writes are all superseded. The returned context then covers all superseded writes of
//!    the record ([`Record::context_of_put`]), because a context that covers a write must also cover that write's causal past.
//!
//! Invariant: the context of an acknowledgement covers no live write but the new one and what the put's context covered.

use super::{Cell, Entry, Record};
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::mutants::{Mutant, seeded_bug};
use crate::version::{Context, Dot, actors};

/// How many incarnations one node start uses in a record before reusing them, unless unread siblings need more. Each costs 18
/// bytes, and 16 in every context. Repeated blind writes and deletes of a key reach this limit.
const ACTORS_BEFORE_REUSE: usize = 8;

impl Record {
    /// A `siblings` record whose version vector is `context`, and whose only cell is `cell`. A put with that context supersedes
    /// the cell whatever its dot is, so this can stand in for a stored record that was not read.
    pub fn placeholder(context: &Context, cell: Cell) -> Self {
        let mut record = Self::empty(Conflict::Siblings);
        record.entries.reserve(context.entries().count());
        for (incarnation, floor) in context.entries().filter(|(_, counter)| *counter > 0) {
            record.entries.push(incarnation, Entry { floor, ..Entry::default() });
        }
        if let Some((_, entry)) = record.entries.iter_mut().next() {
            entry.cells.push((entry.floor, cell));
            entry.floor -= 1;
        }
        record
    }

    /// For each incarnation with superseded writes, the counter up to which they are superseded.
    #[inline]
    pub fn floors(&self) -> impl Iterator<Item = (Incarnation, u64)> + '_ {
        let floors = self.entries.iter().map(|(incarnation, entry)| (incarnation, entry.floor));
        floors.filter(|(_, floor)| *floor > 0)
    }

    /// The incarnation for a put with this context, on the node whose base incarnation is `life`. `None` if all of its
    /// incarnations have siblings that the client has not read.
    pub fn actor_of(&self, life: Incarnation, context: &Context) -> Option<Incarnation> {
        if self.conflict == Conflict::Lww {
            return Some(life);
        }
        let known = actors(life).enumerate().find(|(_, actor)| self.is_read(*actor, context));
        if let Some((number, actor)) = known
            && (number < ACTORS_BEFORE_REUSE || self.counter_max(actor) > 0)
        {
            return Some(actor);
        }
        let has_unread = |actor: Incarnation| {
            let mut own = self.cells().filter(|(dot, _)| dot.incarnation == actor);
            own.any(|(dot, _)| !context.covers(dot))
        };
        let superseded = actors(life).filter(|actor| self.counter_max(*actor) > 0);
        let superseded = superseded.filter(|actor| !has_unread(*actor));
        let least_recent = superseded.min_by_key(|actor| self.counter_max(*actor));
        least_recent.or(known.map(|(_, actor)| actor))
    }

    /// The incarnation for a put to a merged key. `context` must cover all its writes, so that the put adds to the
    /// latest state of that incarnation's counter totals.
    pub fn informed_actor(&self, life: Incarnation, context: &Context) -> Option<Incarnation> {
        actors(life)
            .find(|actor| self.is_read(*actor, context) || seeded_bug(Mutant::UnreadTallyExtended))
    }

    fn is_read(&self, actor: Incarnation, context: &Context) -> bool {
        self.counter_max(actor) <= context.counter(actor).unwrap_or_default()
    }

    /// The newest write and the floors. Replicated instead of the whole record after a put, if the record exceeds a frame.
    ///
    /// Its context covers no omitted cell, because the put superseded all other live cells of its incarnation.
    pub fn latest_alone(&self) -> Self {
        self.latest().map_or_else(|| self.clone(), |(dot, _)| self.only(dot))
    }

    pub(crate) fn latest(&self) -> Option<(Dot, &Cell)> {
        self.cells().max_by_key(|(dot, cell)| (cell.timestamp, *dot))
    }

    /// The context to return for a put. `self` is the record right after the put, and `context` is the one that the client sent.
    ///
    /// The new write has the record's highest timestamp, because a put is timestamped after everything that its coordinator
    /// knows.
    pub fn context_of_put(&self, context: &Context) -> Context {
        if self.conflict == Conflict::Lww {
            return self.context(context.token());
        }
        let mut seen = context.to_ordinary();
        let Some((dot, cell)) = self.latest() else { return seen };
        let floor = self.entries.get(dot.incarnation).map_or(0, |entry| entry.floor);
        if floor > context.counter(dot.incarnation).unwrap_or_default() {
            for (incarnation, entry) in self.entries.iter().filter(|(_, entry)| entry.floor > 0) {
                seen.observe(incarnation, entry.floor);
            }
        }
        seen.observe(dot.incarnation, dot.counter);
        seen.observe_timestamp(cell.timestamp);
        debug_assert!(
            self.cells().all(|(live, _)| live == dot || context.covers(live) || !seen.covers(live)),
            "nothing that is unread is covered"
        );
        seen
    }
}
