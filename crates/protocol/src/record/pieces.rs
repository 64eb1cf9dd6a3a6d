//! Splits large records into pieces. Siblings merged after a network partition may exceed the frame size.
//!
//! A piece has all floors of its record and, for each incarnation, the lowest-numbered cells that the receiver lacks. A receiver
//! that joins the pieces in order therefore has no gaps, and its context never covers a cell that it has not received.
//!
//! After receiving a record longer than [`PIECE_BYTES_MIN`], a node repeats the read with its updated [`RecordVersion`]. This
//! needs no new message type. A node that predates pieces continues with a subset of the siblings.
//!
//! Invariant: the join of all pieces is the record.

use super::{Entry, Record, RecordVersion};
use crate::ids::Incarnation;
use crate::limits::{PAYLOAD_BYTES_MAX, RECORD_BYTES_MAX_CEILING};
use crate::mutants::{Mutant, seeded_bug};

/// The maximum encoded size of one of the pieces in which a large record is sent.
pub const PIECE_BYTES_MAX: usize = PAYLOAD_BYTES_MAX;

/// A received record below this size is complete, because a piece is filled until the next cell might not fit.
pub const PIECE_BYTES_MIN: usize = PIECE_BYTES_MAX / 2;

const _: () = assert!(2 * RECORD_BYTES_MAX_CEILING < PIECE_BYTES_MIN, "a piece holds many cells");

impl Record {
    /// The next piece for a receiver with the version `known`, or the whole record if it fits.
    pub fn piece(&self, known: Option<&RecordVersion>) -> Self {
        self.piece_of(PIECE_BYTES_MAX, known)
    }

    /// All pieces, in the order in which they have to be joined.
    pub fn pieces(&self) -> Vec<Self> {
        self.pieces_of(PIECE_BYTES_MAX)
    }

    /// A copy with all floors but only the cell at `dot`. The dot's incarnation must have no other live cells.
    pub fn only(&self, dot: crate::version::Dot) -> Self {
        let mut only = self.without_cells();
        if let Some(entry) = self.entries.get(dot.incarnation) {
            let cells = entry.cells.iter().filter(|(counter, _)| *counter == dot.counter);
            only.entries.of(dot.incarnation).cells.extend(cells.cloned());
        }
        only.drop_empty_entries();
        only
    }

    fn pieces_of(&self, bytes_max: usize) -> Vec<Self> {
        if self.is_serial() {
            return vec![self.clone()];
        }
        let (mut pieces, mut joined) = (Vec::new(), self.without_cells());
        while pieces.is_empty() || joined != *self {
            let piece = self.piece_of(bytes_max, Some(&joined.version()));
            debug_assert!(!joined.absorbs(&piece) || pieces.is_empty(), "each piece has news");
            joined.join(&piece);
            pieces.push(piece);
        }
        pieces
    }

    fn piece_of(&self, bytes_max: usize, known: Option<&RecordVersion>) -> Self {
        if self.encoded_len() <= bytes_max {
            return self.clone();
        }
        let mut piece = self.without_cells();
        let mut bytes = self.without_cells().encoded_len() + 18 * self.incarnation_count();
        for (incarnation, entry) in self.entries.iter() {
            let lacking = entry.cells.iter().filter(|(counter, cell)| {
                !known.is_some_and(|known| known.holds(incarnation, *counter, cell))
            });
            for (counter, cell) in lacking {
                let cell_bytes = cell.encoded_len();
                if bytes + cell_bytes > bytes_max && piece.sibling_count() > 0 {
                    // Skip the incarnation's later cells too, so that the receiver has no gap.
                    break;
                }
                bytes += cell_bytes;
                piece.entries.of(incarnation).cells.push((*counter, cell.clone()));
            }
        }
        if seeded_bug(Mutant::PieceClaimsAll) {
            for (incarnation, entry) in piece.entries.iter_mut() {
                entry.raise_floor(self.counter_max(incarnation).saturating_sub(1));
            }
        }
        piece.drop_empty_entries();
        piece.assert_invariants();
        piece
    }

    fn without_cells(&self) -> Self {
        let mut floors = Self::empty(self.conflict);
        floors.entries.add(self.entries.iter().map(|(incarnation, _)| incarnation));
        let floor_of = |incarnation: Incarnation| self.entries.get(incarnation).map_or(0, floor);
        for (incarnation, entry) in floors.entries.iter_mut() {
            entry.raise_floor(floor_of(incarnation));
        }
        floors
    }
}

fn floor(entry: &Entry) -> u64 {
    entry.floor
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::keyspace::Conflict;
    use crate::record::{Cell, CellBody};
    use crate::version::{Context, Dot, Timestamp};

    const KEY: u64 = 7;

    /// Builds a record from (incarnation, whether the writer has read the record, value length) triples.
    fn record(writes: &[(u64, bool, usize)]) -> Record {
        let mut record = Record::empty(Conflict::Siblings);
        for (at, (incarnation, has_seen, length)) in (1..).zip(writes) {
            let context = if *has_seen { record.context(KEY) } else { Context::new(KEY) };
            let body = CellBody::Value(Bytes::from(vec![b'v'; *length]));
            let cell = Cell { timestamp: Timestamp(at), expires_at: None, body };
            let dot = Dot { incarnation: Incarnation(*incarnation), counter: at };
            record.apply_put(dot, cell, &context);
        }
        record
    }

    proptest! {
        #[test]
        fn pieces_join_to_the_record_and_none_claims_what_it_lacks(
            writes in prop::collection::vec((1_u64..5, prop::bool::weighted(0.15), 0_usize..60), 1..24),
            bytes_max in 150_usize..600,
        ) {
            let record = record(&writes);
            let mut held = Record::empty(Conflict::Siblings);
            let pieces = record.pieces_of(bytes_max);
            for piece in &pieces {
                prop_assert!(piece.encoded_len() <= bytes_max.max(300) || piece.sibling_count() == 1);
                held.join(piece);
                let context = held.context(KEY);
                for (dot, _) in record.cells() {
                    let is_held = held.cells().any(|(cell_dot, _)| cell_dot == dot);
                    prop_assert_eq!(context.covers(dot), is_held, "{} of {:?}", dot, record);
                }
            }
            prop_assert_eq!(held, record);
        }
    }

    #[test]
    fn a_record_that_fits_is_one_piece() {
        let record = record(&[(1, false, 9), (2, false, 9)]);
        assert_eq!(record.pieces(), std::slice::from_ref(&record));
        assert_eq!(record.piece(None), record);
        let dot = Dot { incarnation: Incarnation(2), counter: 2 };
        let only = record.only(dot);
        assert_eq!(only.cells().map(|(dot, _)| dot).collect::<Vec<_>>(), [dot]);
        assert!(record.absorbs(&only));
    }
}
