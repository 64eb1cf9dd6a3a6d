//! The references of a table: the value files that it points into, with the live bytes in each.
//!
//! Counted by the table writer and loaded when the table is opened. The sum over all live tables is a value file's live size.
//!
//! 1. A pointer identifies its file by its index in this list, which takes one byte instead of eight.
//! 2. Files are listed in order of first use.
//!
//! Invariant: `live_bytes` is the space that a copy of the referenced values would take, including any stored keys.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::{Reader, put_varint};
use crate::entry::Pointer;
use crate::value_log::ValueKind;

/// The format version, stored as the first byte of the list of references. It must change if the layout does.
const VERSION: u8 = 1;

/// One value file that a table points into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReferenceRecord {
    /// Which kind of file it is.
    pub(crate) kind: ValueKind,
    /// Its id.
    pub(crate) file_id: u64,
    /// The bytes of the file that the table's entries reference.
    pub(crate) live_bytes: u64,
    /// The uncompressed size of the referenced values. It is tracked only for sorted value files, and is 0 for others.
    pub(crate) raw_bytes: u64,
}

/// Counts the references of a table while it is written.
#[derive(Debug, Default)]
pub(super) struct ReferenceCounter {
    kinds: BTreeMap<u64, ValueKind>,
    records: Vec<ReferenceRecord>,
    positions: BTreeMap<u64, usize>,
}

impl ReferenceCounter {
    /// Declares the kind of a file. Must precede the first pointer into it.
    pub(super) fn declare(&mut self, file_id: u64, kind: ValueKind) {
        let before = self.kinds.insert(file_id, kind);
        assert!(before.is_none_or(|before| before == kind), "ids are unique across kinds");
    }

    /// Whether the file's kind has been declared.
    pub(super) fn is_declared(&self, file_id: u64) -> bool {
        self.kinds.contains_key(&file_id)
    }

    /// Adds the value at `pointer` to the live bytes of its file. Returns that file's index in the table's references.
    pub(super) fn count(&mut self, key: &[u8], pointer: &Pointer) -> u64 {
        let at = *self.positions.entry(pointer.file_id).or_insert_with(|| {
            let kind = self.kinds.get(&pointer.file_id);
            let kind = *kind.expect("the kind of a value file is declared before pointers into it");
            let file_id = pointer.file_id;
            self.records.push(ReferenceRecord { kind, file_id, live_bytes: 0, raw_bytes: 0 });
            self.records.len() - 1
        });
        let record = self.records.get_mut(at).expect("positions are those of records");
        assert!(record.file_id == pointer.file_id);
        record.live_bytes += pointer.copy_bytes(key);
        if record.kind == ValueKind::Sorted {
            record.raw_bytes += u64::from(pointer.bytes);
        }
        at as u64
    }

    /// The references counted so far.
    pub(super) fn records(&self) -> &[ReferenceRecord] {
        &self.records
    }
}

/// Serializes `records`.
pub(super) fn encode(records: &[ReferenceRecord]) -> Vec<u8> {
    let mut out = vec![VERSION];
    for record in records {
        out.push(record.kind.tag());
        put_varint(&mut out, record.file_id);
        put_varint(&mut out, record.live_bytes);
        if record.kind == ValueKind::Sorted {
            put_varint(&mut out, record.raw_bytes);
        }
    }
    out
}

/// The records in `bytes`; `None` if they are malformed or name a file twice.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<ReferenceRecord>> {
    let mut reader = Reader::new(bytes);
    if reader.u8()? != VERSION {
        return None;
    }
    let mut records = Vec::new();
    let mut file_ids = BTreeSet::new();
    while reader.remaining() > 0 {
        let kind = ValueKind::from_tag(reader.u8()?)?;
        let file_id = reader.varint()?;
        let live_bytes = reader.varint()?;
        let raw_bytes = if kind == ValueKind::Sorted { reader.varint()? } else { 0 };
        if !file_ids.insert(file_id) {
            return None;
        }
        records.push(ReferenceRecord { kind, file_id, live_bytes, raw_bytes });
    }
    debug_assert!(records.len() == file_ids.len());
    Some(records)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{ReferenceCounter, ReferenceRecord, decode, encode};
    use crate::entry::Pointer;
    use crate::value_log::ValueKind;

    #[test]
    fn golden_bytes() {
        let mut counter = ReferenceCounter::default();
        counter.declare(5, ValueKind::Segment);
        counter.declare(300, ValueKind::Values);
        counter.declare(6, ValueKind::Values);
        let pointer =
            |file_id, bytes| Pointer { file_id, offset: 0, bytes, encoded_bytes: 0, digest: 0 };
        let positions = [(300, 100), (5, 7), (300, 100)]
            .map(|(id, bytes)| counter.count(b"key", &pointer(id, bytes)));
        assert_eq!(positions, [0, 1, 0]);
        let encoded = encode(counter.records());
        assert_eq!(encoded, [1, 2, 0xac, 2, 0xd4, 1, 1, 5, 13]);
        let expected = [
            ReferenceRecord {
                kind: ValueKind::Values,
                file_id: 300,
                live_bytes: 212,
                raw_bytes: 0,
            },
            ReferenceRecord { kind: ValueKind::Segment, file_id: 5, live_bytes: 13, raw_bytes: 0 },
        ];
        assert_eq!(decode(&encoded).unwrap(), expected);
    }

    #[test]
    fn malformed_bytes_are_refused() {
        for bytes in
            [&[][..], &[2], &[1, 3, 1, 1], &[1, 4, 1, 1], &[1, 1, 5], &[1, 1, 5, 7, 2, 5, 7]]
        {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
        assert_eq!(decode(&[1]), Some(Vec::new()));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let _ = decode(&bytes);
            let mut versioned = vec![1];
            versioned.extend(bytes);
            let _ = decode(&versioned);
        }
    }
}
