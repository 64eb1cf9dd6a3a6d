//! Which incarnation a put is minted under, and what its client has seen afterwards.
//!
//! The context of an acknowledgement covers what the put's own context covered and the new write, and nothing else. It names
//! the new write by (incarnation, counter), which covers every earlier write of that incarnation, too. So:
//!
//! 1. A put is minted under an incarnation of which its client knows every write of this key ([`Record::actor_of`]): usually
//!    the node's own; beside siblings that the client has not read one that derives from it (`version/actor.rs`). The next
//!    put with the returned context fits there again, so that following one's own puts makes no record longer.
//! 2. A put without a context fits nowhere but under a fresh one. So that records stay short, only [`APART_MAX`] are begun
//!    for puts that find nothing unread there but writes which have been superseded: further ones go on where that was
//!    longest ago. What was superseded in this record is then covered as well ([`Record::context_of_put`]): all of it, because
//!    a context that covers a write must cover what that write had seen.
//!
//! Invariant: the context of an acknowledgement covers no live write but the new one and what the put's context covered.

use super::{Cell, Record};
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::version::{Context, Dot, actors};

/// Incarnations of one life in a record, beyond those that unread siblings need: 18 bytes each, and 16 in every context. A key
/// that is written and deleted without contexts all the time comes to so many.
const APART_MAX: usize = 8;

impl Record {
    /// The incarnation under which the node that lives as `life` mints a put with this context; `None` if the client has left
    /// unread siblings under all of them.
    pub fn actor_of(&self, life: Incarnation, context: &Context) -> Option<Incarnation> {
        if self.conflict == Conflict::Lww {
            return Some(life);
        }
        let knows_all = |actor: Incarnation| {
            self.counter_max(actor) <= context.counter(actor).unwrap_or_default()
        };
        let known = actors(life).enumerate().find(|(_, actor)| knows_all(*actor));
        if let Some((number, actor)) = known
            && (number < APART_MAX || self.counter_max(actor) > 0)
        {
            return Some(actor);
        }
        let has_unread = |actor: Incarnation| {
            let mut own = self.cells().filter(|(dot, _)| dot.incarnation == actor);
            own.any(|(dot, _)| !context.covers(dot))
        };
        let superseded = actors(life).filter(|actor| self.counter_max(*actor) > 0);
        let superseded = superseded.filter(|actor| !has_unread(*actor));
        let longest_ago = superseded.min_by_key(|actor| self.counter_max(*actor));
        longest_ago.or(known.map(|(_, actor)| actor))
    }

    /// What other replicas are sent of a put that has just been minted here, where the record is too long for a frame: the new
    /// write, and what is superseded.
    ///
    /// That claims nothing which it lacks: a put is minted under an incarnation of which its client has seen all that lives.
    pub fn latest_alone(&self) -> Self {
        self.latest().map_or_else(|| self.clone(), |(dot, _)| self.only(dot))
    }

    fn latest(&self) -> Option<(Dot, &Cell)> {
        self.cells().max_by_key(|(dot, cell)| (cell.timestamp, *dot))
    }

    /// What a client has seen once its put is acknowledged. `self` is the record as it was minted, `context` that of the put.
    ///
    /// The new write is the latest of the record: a put is minted later than all that its coordinator knows.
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
