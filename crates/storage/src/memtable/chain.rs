//! [`Chain`]: all entries of one key in a memtable.
//!
//! Every [`CHAIN_FOLD_LENGTH`] operands, the writer stores the join so far in the newest link. This bounds the number of operands
//! that a read of a hot key has to join.
//!
//! Invariant: links are append-only. The only modification is storing a join in the newest link.

use bytes::Bytes;

use crate::entry::{Entry, Fetch, Pointer, Value};
use crate::error::Error;
use crate::fold::{Floor, Fold, Stack};
use crate::merge::MergeOperator;

/// A key's chain stores the merged result after every this many operands. A read then joins at most 17 entries, and only one
/// write in 16 pays for a join.
const CHAIN_FOLD_LENGTH: usize = 16;

/// Initial capacity of a chain when it gets its second entry.
const LINKS_FIRST: usize = 4;

/// The entries of a key, oldest first.
pub(super) enum Chain {
    /// A single entry, the common case.
    One(Entry),
    /// Two or more.
    Many(Vec<Link>),
}

/// One entry of a key that has several in the memtable.
pub(super) struct Link {
    entry: Entry,
    /// The precomputed join of this entry with the older ones, back to the last put or delete or the start of the chain.
    folded: Option<Value>,
}

impl Chain {
    /// The payload bytes of each entry, newest first.
    pub(super) fn payload_sizes(&self) -> Vec<u64> {
        match self {
            Chain::One(entry) => vec![entry.value.payload_bytes()],
            Chain::Many(links) => {
                links.iter().rev().map(|link| link.entry.value.payload_bytes()).collect()
            }
        }
    }

    fn make_many(&mut self) -> &mut Vec<Link> {
        if let Chain::One(entry) = self {
            let mut links = Vec::with_capacity(LINKS_FIRST);
            links.push(Link { entry: entry.clone(), folded: None });
            *self = Chain::Many(links);
        }
        match self {
            Chain::Many(links) => links,
            Chain::One(_) => unreachable!("it was changed above"),
        }
    }
}

/// Appends `entry` to `chain`. Returns the size of the join that this stored, or 0 if it stored none.
pub(super) fn append(
    chain: &mut Chain,
    key: &[u8],
    entry: Entry,
    merge: &dyn MergeOperator,
) -> u64 {
    let links = chain.make_many();
    debug_assert!(links.last().is_none_or(|link| link.entry.sequence < entry.sequence));
    let sequence = entry.sequence;
    let plain = |link: &&Link| link.folded.is_none() && !link.entry.value.is_base();
    let unfolded = links.iter().rev().take_while(plain).count();
    links.push(Link { entry, folded: None });
    if unfolded < CHAIN_FOLD_LENGTH {
        return 0;
    }
    let mut stack = Stack::default();
    push_visible(chain, sequence, &mut stack);
    let Ok(Fold::One(joined)) = stack.fold(key, Floor::Maybe, merge, &InMemory) else {
        return 0;
    };
    let bytes = joined.value.payload_bytes();
    if let Some(link) = chain.make_many().last_mut() {
        link.folded = Some(joined.value);
    }
    bytes
}

/// Pushes the entries that are visible at `sequence` onto `stack`, newest first, until older ones cannot affect the value.
pub(super) fn push_visible(chain: &Chain, sequence: u64, stack: &mut Stack) {
    for entry in visible(chain, sequence) {
        if stack.is_settled() {
            break;
        }
        stack.push(entry);
    }
}

/// The entries of a chain that a reader at `sequence` needs, newest first, ending with a put, a delete or a precomputed join.
pub(super) fn visible(chain: &Chain, sequence: u64) -> impl Iterator<Item = Entry> {
    let (one, many) = match chain {
        Chain::One(entry) => (Some(entry), &[][..]),
        Chain::Many(links) => (None, links.as_slice()),
    };
    let mut complete = false;
    let one = one.filter(|entry| entry.sequence <= sequence).cloned();
    let newest_first = many.iter().rev().skip_while(move |link| link.entry.sequence > sequence);
    let many = newest_first.map_while(move |link| {
        if complete {
            return None;
        }
        let value = link.folded.as_ref().unwrap_or(&link.entry.value).clone();
        complete = link.folded.is_some() || value.is_base();
        Some(Entry { sequence: link.entry.sequence, value })
    });
    one.into_iter().chain(many)
}

/// A `Fetch` that is never called, because a memtable holds all its values in memory.
struct InMemory;

impl Fetch for InMemory {
    fn fetch(&self, pointer: &Pointer) -> Result<Bytes, Error> {
        unreachable!("a memtable has no pointers, such as {pointer:?}")
    }
}
