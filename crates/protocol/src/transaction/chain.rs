//! The parts of a group with several keyspaces, and the order in which their outcomes are found and stored.
//!
//! The first part decides. A prepared part takes the outcome of the nearest earlier one whose keyspace is not erased, and is discarded
//! if there is none. No client has had an answer then, and no surviving key has been written.
//!
//! Invariants
//! - A part is committed only after the earlier ones, and the reply to that step is its outcome, whatever the step has asked for.
//! - A part is forgotten only when all later ones are final. So an empty key before a prepared part has not been purged.

use std::sync::Arc;

use crate::ids::KeyspaceId;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{PartState, Term, Verdict};
use crate::serial::{Found, Step};
use crate::version::Timestamp;

/// What a driver knows about the parts, in their order. Empty until it has found one of a group with several keyspaces.
#[derive(Debug, Default)]
pub(super) struct Chain(Vec<(KeyspaceId, Seen)>);

/// What a driver knows about one part.
#[derive(Debug)]
pub(super) enum Seen {
    Unread,
    Prepared,
    Committed(Arc<Verdict>),
    /// Its key was empty under a term with this time: the group has aborted, or the part has been purged.
    Empty(Timestamp),
    Erased,
}

/// Which parts a driver visits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// Those that it needs for the outcome in its own keyspace, and all later ones of a committed group.
    Outcome,
    /// All, because it has keys or needs results in each.
    All,
}

impl Seen {
    /// What the content of a decision key means for `attempt`. Only a client that has copied the group's ID can have stored
    /// anything else there.
    pub(super) fn of(found: Found, attempt: Term) -> Self {
        match found {
            Found::Verdict(part) if part.attempt != attempt => Self::Empty(attempt.time),
            Found::Verdict(part)
                if part.state == PartState::Prepared
                    && !seeded_bug(Mutant::PreparedIsCommitted) =>
            {
                Self::Prepared
            }
            Found::Verdict(part) => Self::Committed(part),
            Found::Nothing(time) => Self::Empty(time),
            Found::Claim(_) => Self::Empty(attempt.time),
        }
    }

    fn is_open(&self) -> bool {
        matches!(self, Self::Unread | Self::Prepared)
    }
}

impl Chain {
    pub(super) fn new(keyspaces: &[KeyspaceId]) -> Self {
        Self(keyspaces.iter().map(|keyspace| (*keyspace, Seen::Unread)).collect())
    }

    pub(super) fn set(&mut self, keyspace: KeyspaceId, seen: Seen) {
        if let Some((_, own)) = self.0.iter_mut().find(|(own, _)| *own == keyspace) {
            *own = seen;
        }
    }

    pub(super) fn get(&self, keyspace: KeyspaceId) -> Option<&Seen> {
        self.0.iter().find(|(own, _)| *own == keyspace).map(|(_, seen)| seen)
    }

    /// Whether the outcome is stored in `keyspace`, so that its keys can be unlocked.
    pub(super) fn is_final(&self, keyspace: KeyspaceId) -> bool {
        self.get(keyspace).is_some_and(|seen| !seen.is_open())
    }

    pub(super) fn committed(&self) -> impl Iterator<Item = (KeyspaceId, &Verdict)> {
        self.0.iter().filter_map(|(keyspace, seen)| match seen {
            Seen::Committed(part) => Some((*keyspace, &**part)),
            _ => None,
        })
    }

    pub(super) fn has_empty(&self) -> bool {
        self.0.iter().any(|(_, seen)| matches!(seen, Seen::Empty(_)))
    }

    /// The next step for the parts of `attempt`, by a driver that has begun in `home`. `None` once it is through.
    pub(super) fn next(
        &self,
        attempt: Term,
        home: KeyspaceId,
        reach: Reach,
    ) -> Option<(KeyspaceId, Step)> {
        let has_committed = self.committed().next().is_some();
        if reach == Reach::Outcome && self.is_final(home) && !has_committed {
            return None;
        }
        let unread = self.0.iter().take_while(|(_, seen)| matches!(seen, Seen::Unread)).count();
        let (before, rest) = self.0.split_at(unread);
        let mut surviving = rest.iter().filter(|(_, seen)| !matches!(seen, Seen::Erased));
        let needs_earlier = surviving.clone().next().is_some_and(|(_, seen)| seen.is_open())
            && !seeded_bug(Mutant::PreparedIsAborted)
            || has_committed && reach == Reach::All;
        if let Some((keyspace, _)) = before.last().filter(|_| needs_earlier) {
            return Some((*keyspace, Step::Resolve(attempt)));
        }
        let mut step = Step::Discard(attempt);
        loop {
            match surviving.next()? {
                (keyspace, seen) if seen.is_open() => return Some((*keyspace, step)),
                (_, Seen::Committed(_)) => step = Step::Commit(attempt),
                _ => step = Step::Discard(attempt),
            }
        }
    }

    /// Drops the keys and cells of the parts.
    pub(super) fn shrink(&mut self) {
        for (_, seen) in &mut self.0 {
            if let Seen::Committed(part) = seen {
                *part = Arc::new(Verdict { results: Vec::new(), ..part.done() });
            }
        }
    }
}
