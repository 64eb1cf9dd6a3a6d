//! Gathers the entries of one key, newest first, and joins them.
//!
//! Used alike by reads ([`Stack::resolve`]) and by flush and compaction ([`Stack::fold`]).
//!
//! 1. The caller pushes entries from newest to oldest until the stack is settled (a put or delete was pushed) or there
//!    are no older ones.
//! 2. `resolve` answers a read: the base joined with the operands above it.
//! 3. `fold` reduces the stack to the fewest equivalent entries.
//!
//! Invariants
//! - Nothing is pushed on a settled stack: older entries are hidden.
//! - If there is no base and older entries may exist, the operands fold into one operand (associativity).
//! - If no older entries can exist, a delete is discarded and operands become a put.
//! - If the operator fails, or a value is damaged, `fold` returns every entry as it was: nothing is lost.
//!
//! Snapshots need no care here: they pin the memtables and tables they read, which are never changed in place.

use bytes::Bytes;
use smallvec::SmallVec;

use crate::entry::{Entry, Fetch, Payload, Pointer, Value, digest};
use crate::error::Error;
use crate::merge::{MergeError, MergeOperator};
use crate::mutants::{Mutant, seeded_bug};

/// A key with up to this many entries is read and joined without allocating a list of them.
const ENTRIES_INLINE: usize = 4;

/// The entries of one key, newest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stack {
    entries: SmallVec<Entry, ENTRIES_INLINE>,
    /// Entries up to this sequence number were deleted by a range drop.
    floor: u64,
    /// Whether a dropped entry was reached, in which case all older ones are dropped too.
    reached_floor: bool,
}

/// Whether the key may have entries older than those being folded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Floor {
    /// Older entries of the key may exist in other memtables or tables, so tombstones must be kept.
    Maybe,
    /// The key has no older entries anywhere, so tombstones can be discarded.
    Bottom,
}

/// The value of a key, and whether it required a join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Resolved {
    /// The key does not exist.
    Absent,
    /// The value is the payload of a single entry, so no join was needed.
    StackShape(Bytes),
    /// The value was computed by joining merge operands.
    Joined(Join),
}

/// The result of combining all entries of a key with the merge operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Join {
    /// The newest entry's sequence number.
    pub(crate) sequence: u64,
    /// The value that results from joining the entries.
    pub(crate) value: Bytes,
    /// Whether the join equals the newest operand, which means that it subsumes the older entries.
    pub(crate) is_newest: bool,
}

/// What remains to be stored after a key's entries have been reduced to as few as possible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fold {
    /// The key is deleted.
    Nothing,
    /// A single entry replaces the whole stack.
    One(Entry),
    /// The entries could not be merged, because the operator failed or a value is damaged. All are kept, newest first.
    Unfolded(Vec<Entry>),
}

impl Stack {
    /// Adds the next older entry. Callers must first check entries from a file with [`accepts`](Stack::accepts).
    pub(crate) fn push(&mut self, entry: Entry) {
        debug_assert!(!self.is_settled(), "older entries are hidden by the base");
        debug_assert!(self.accepts(entry.sequence), "entries are pushed from newest to oldest");
        if entry.sequence > self.floor {
            self.entries.push(entry);
        } else {
            self.reached_floor = true;
        }
    }

    /// Whether an entry with this sequence number is older than all that were pushed.
    #[inline]
    pub(crate) fn accepts(&self, sequence: u64) -> bool {
        self.entries.last().is_none_or(|newer| newer.sequence > sequence)
    }

    /// Resets the stack for a new key. Entries with sequence numbers up to `floor` are ignored, because a range deletion covers
    /// them.
    pub(crate) fn begin(&mut self, floor: u64) {
        self.clear();
        self.floor = floor;
    }

    /// Whether older entries no longer matter, because a put, a delete or an entry of a dropped range has been reached.
    pub(crate) fn is_settled(&self) -> bool {
        self.reached_floor || self.entries.last().is_some_and(|oldest| oldest.value.is_base())
    }

    /// Whether nothing was pushed.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && !self.reached_floor
    }

    /// Resets the stack to its empty state, keeping the allocation.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.floor = 0;
        self.reached_floor = false;
    }

    /// The entries, newest first.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = Entry> {
        self.entries.into_iter()
    }

    /// The sequence number of the newest entry.
    pub(crate) fn sequence(&self) -> Option<u64> {
        self.entries.first().map(|newest| newest.sequence)
    }

    /// The newest entry, if it is an operand: the key's value then depends on older entries.
    pub(crate) fn newest_operand(&self) -> Option<(u64, &Payload)> {
        match self.entries.first() {
            Some(Entry { sequence, value: Value::Merge(operand) }) => Some((*sequence, operand)),
            _ => None,
        }
    }

    /// The key's value, if a single entry holds it and no operands have to be merged.
    pub(crate) fn lone_payload(&self) -> Option<&Payload> {
        let StackShape::Payload(payload) = self.lone() else { return None };
        Some(payload)
    }

    /// The second newest entry, if it is an operand.
    pub(crate) fn previous_operand(&self) -> Option<(u64, &Payload)> {
        match self.entries.get(1) {
            Some(Entry { sequence, value: Value::Merge(operand) }) => Some((*sequence, operand)),
            _ => None,
        }
    }

    /// Replaces all entries but the newest with `value`, which the key had at `sequence`.
    pub(crate) fn rebase(&mut self, sequence: u64, value: Payload) {
        debug_assert_eq!(self.previous_operand().map(|(previous, _)| previous), Some(sequence));
        self.entries.truncate(1);
        self.entries.push(Entry { sequence, value: Value::Put(value) });
    }

    /// The pointer to the key's value, if that is stored in a value file and needs no join.
    pub(crate) fn lone_pointer(&self) -> Option<Pointer> {
        let StackShape::Payload(Payload::Stored(pointer)) = self.lone() else { return None };
        Some(*pointer)
    }

    /// The payloads that a read loads, newest first.
    pub(crate) fn payloads(&self) -> impl Iterator<Item = &Payload> {
        self.entries.iter().filter_map(|entry| match &entry.value {
            Value::Put(payload) | Value::Merge(payload) => Some(payload),
            Value::Delete => None,
        })
    }

    /// The payload bytes of each entry, newest first; 0 for a delete.
    pub(crate) fn payload_sizes(&self) -> impl Iterator<Item = u64> {
        self.entries.iter().map(|entry| entry.value.payload_bytes())
    }

    /// Computes the key's value. The stack must hold all relevant entries.
    pub(crate) fn resolve(
        &self,
        key: &[u8],
        merge: &dyn MergeOperator,
        fetch: &dyn Fetch,
    ) -> Result<Resolved, Error> {
        match self.lone() {
            StackShape::Absent => Ok(Resolved::Absent),
            StackShape::Payload(payload) => payload.load(fetch).map(Resolved::StackShape),
            StackShape::Several => {
                let joined = join(&self.entries, key, merge, fetch)??;
                Ok(Resolved::Joined(joined))
            }
        }
    }

    /// The digest of the value a read sees; reads values only where several have to be joined.
    pub(crate) fn resolve_digest(
        &self,
        key: &[u8],
        merge: &dyn MergeOperator,
        fetch: &dyn Fetch,
    ) -> Result<Option<u64>, Error> {
        match self.lone() {
            StackShape::Absent => Ok(None),
            StackShape::Payload(payload) => Ok(Some(payload.digest())),
            StackShape::Several => {
                let joined = join(&self.entries, key, merge, fetch)??;
                Ok(Some(digest(&joined.value)))
            }
        }
    }

    /// Reduces the stack to the fewest equivalent entries, and leaves it empty.
    ///
    /// Reads values only to join operands. If one is damaged, the entries are returned unchanged, so reads of this key still
    /// report the damage and the compaction can continue.
    pub(crate) fn fold(
        &mut self,
        key: &[u8],
        floor: Floor,
        merge: &dyn MergeOperator,
        fetch: &dyn Fetch,
    ) -> Result<Fold, Error> {
        let settled = self.is_settled();
        let Some(newest) = self.entries.first() else {
            self.clear();
            return Ok(Fold::Nothing);
        };
        let sequence = newest.sequence;
        debug_assert!(self.entries.is_sorted_by(|newer, older| newer.sequence > older.sequence));
        let fold = match (self.entries.as_slice(), floor) {
            ([Entry { value: Value::Delete, .. }], Floor::Bottom) => Fold::Nothing,
            ([Entry { value: Value::Put(_) | Value::Delete, .. }], _)
            | ([Entry { value: Value::Merge(_), .. }], Floor::Maybe) => Fold::One(newest.clone()),
            ([Entry { value: Value::Merge(operand), .. }], Floor::Bottom) => {
                // Merging a single operand onto nothing yields that operand (see `MergeOperator`), so store it as a put.
                Fold::One(Entry { sequence, value: Value::Put(operand.clone()) })
            }
            (
                [Entry { value: Value::Merge(operand), .. }, Entry { value: Value::Delete, .. }],
                _,
            ) => Fold::One(Entry { sequence, value: Value::Put(operand.clone()) }),
            (entries, floor) => match join(entries, key, merge, fetch) {
                Ok(Ok(joined)) => {
                    let base =
                        settled || floor == Floor::Bottom || seeded_bug(Mutant::OperandsBecomePut);
                    // If the join equals the newest operand, reuse its payload to avoid rewriting the value.
                    let kept = newest.value.payload().filter(|_| joined.is_newest);
                    let joined = kept.cloned().unwrap_or(Payload::Inline(joined.value));
                    let value = if base { Value::Put(joined) } else { Value::Merge(joined) };
                    Fold::One(Entry { sequence, value })
                }
                Ok(Err(_)) | Err(Error::Corrupt { .. }) => {
                    Fold::Unfolded(std::mem::take(&mut self.entries).into_vec())
                }
                Err(error) => return Err(error),
            },
        };
        self.clear();
        Ok(fold)
    }

    fn lone(&self) -> StackShape<'_> {
        match self.entries.as_slice() {
            [] | [Entry { value: Value::Delete, .. }] => StackShape::Absent,
            [Entry { value: Value::Put(payload) | Value::Merge(payload), .. }]
            | [Entry { value: Value::Merge(payload), .. }, Entry { value: Value::Delete, .. }] => {
                StackShape::Payload(payload)
            }
            _ => StackShape::Several,
        }
    }
}

/// Classifies a stack by whether its value needs a join, assuming that there are no older entries.
enum StackShape<'a> {
    /// No entry, or a tombstone.
    Absent,
    /// A single entry holds the value, so nothing has to be merged.
    Payload(&'a Payload),
    /// Operands to be joined.
    Several,
}

/// Joins the operands in `entries` (newest first) onto the last entry if that is a put, or else onto no existing value.
fn join(
    entries: &[Entry],
    key: &[u8],
    merge: &dyn MergeOperator,
    fetch: &dyn Fetch,
) -> Result<Result<Join, MergeError>, Error> {
    let mut existing = None;
    let mut operands = SmallVec::<Bytes, ENTRIES_INLINE>::with_capacity(entries.len());
    for entry in entries {
        match &entry.value {
            Value::Merge(operand) => operands.push(operand.load(fetch)?),
            Value::Put(base) => existing = Some(base.load(fetch)?),
            Value::Delete => existing = None,
        }
    }
    assert!(!operands.is_empty(), "only operands need joining");
    debug_assert!(operands.len() + 1 >= entries.len(), "at most one base, below the operands");
    operands.reverse();
    let sequence = entries.first().map_or(0, |newest| newest.sequence);
    Ok(merge.merge(key, existing.as_ref(), &operands).map(|value| {
        // The operator usually returns the newest operand itself, whose bytes then need no comparison.
        let is_newest = operands
            .last()
            .is_some_and(|newest| std::ptr::eq::<[u8]>(&**newest, &*value) || *newest == value);
        Join { sequence, value, is_newest }
    }))
}

impl Resolved {
    /// The value, if there is one.
    pub(crate) fn into_value(self) -> Option<Bytes> {
        match self {
            Resolved::Absent => None,
            Resolved::StackShape(value) | Resolved::Joined(Join { value, .. }) => Some(value),
        }
    }
}

#[cfg(test)]
mod tests;
