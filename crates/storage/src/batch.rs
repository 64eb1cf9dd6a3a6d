//! [`Batch`]: writes that become durable and visible together.
//!
//! Built by the caller; becomes a log record, which the memtable keeps slices of.
//!
//! 1. Each operation is appended to one buffer in the log's entry format (`docs/internals/formats-storage.md`), behind room for the
//!    record header, so a large batch that is logged alone is never copied.
//! 2. The log writes the buffer. Replay, the memtable and value file verification decode it with [`operations`].
//!
//! Invariant: operations keep their order; a later one of the same key wins over (or joins onto) an earlier one.

use bytes::{Buf, Bytes};

use crate::codec::{Reader, put_varint};
use crate::entry::{Payload, Value, digest};

/// Bytes in front of the operations, which the log fills with the header of its record.
pub(crate) const HEADROOM_BYTES: usize = 32;

/// Minimum size at which a batch keeps its own allocation instead of being copied into the log's shared arena.
const LONG_BYTES: usize = 4_096;

/// Maximum encoding overhead of an operation: the kind byte and two length varints (at most 5 bytes each below 4 GiB).
const OPERATION_OVERHEAD_BYTES_MAX: usize = 1 + 5 + 5;

/// Operations that are applied atomically by [`Engine::write`](crate::Engine::write).
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// [`HEADROOM_BYTES`] of space for the log record's header, followed by the encoded operations. Empty in a new batch.
    record: Vec<u8>,
    /// The digest of each operation's value, computed on insertion while the value is still in the CPU cache.
    digests: Vec<u64>,
    key_bytes_longest: usize,
    value_bytes_longest: usize,
    purpose: Purpose,
    needs_sync: bool,
    /// Keys whose older values the operations make obsolete.
    deleted: Vec<Bytes>,
}

/// Why a batch is written, in ascending order of priority. The higher the priority, the less free disk space the batch needs to
/// be accepted. All but `Store` may also use the reserve, which is disk space set aside for when the disk fills up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// New data. Refused below [`free_bytes_min`](crate::Options::free_bytes_min).
    #[default]
    Store,
    /// Data that has to be stored before other data may be deleted. Refused below `free_bytes_min`.
    CatchUp,
    /// Tombstones that the caller stores as small values. Refused if free space is below 6/8 of `free_bytes_min`.
    Tombstone,
    /// Removal of keys. Refused below 5/8 of `free_bytes_min`; the rest is left to flush and compaction.
    Delete,
    /// Removal of finished entries from a queue, which keeps the queue bounded. Refused only if free space is below 1/8 of
    /// `free_bytes_min`.
    Dequeue,
}

impl Batch {
    /// An empty batch. Writing it is allowed and does nothing.
    pub fn new() -> Batch {
        Batch::default()
    }

    /// Replaces the value of `key`.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.push(OperationKind::Put, key, value);
    }

    /// Adds a merge operand for `key`, without reading the current value.
    pub fn merge(&mut self, key: &[u8], operand: &[u8]) {
        self.push(OperationKind::Merge, key, operand);
    }

    /// Removes `key`.
    pub fn delete(&mut self, key: &[u8]) {
        self.push(OperationKind::Delete, key, &[]);
    }

    /// Sets the purpose of the batch. The default is [`Purpose::Store`].
    pub fn set_purpose(&mut self, purpose: Purpose) {
        self.purpose = purpose;
    }

    /// Makes the batch durable before it can be read, also with [`Durability::Periodic`](crate::Durability::Periodic).
    pub fn require_sync(&mut self) {
        self.needs_sync = true;
    }

    pub(crate) fn needs_sync(&self) -> bool {
        self.needs_sync
    }

    /// Notes that an operation of this batch deletes `key`, so that the space of its older values is
    /// [reclaimed](crate::Engine::plan_reclaim) without waiting for more writes. Changes nothing that is stored.
    pub fn note_deleted(&mut self, key: Bytes) {
        self.deleted.push(key);
    }

    /// Concatenates `batches` in order, so that they become durable and visible together. The result has the lowest-priority
    /// purpose among them.
    ///
    /// Cost: one copy, unless there is one batch only.
    pub fn concat(batches: Vec<Batch>) -> Batch {
        if batches.len() == 1 {
            return batches.into_iter().next().unwrap_or_default();
        }
        let mut all = Batch::new();
        let bytes = batches.iter().map(Batch::encoded_len).sum::<usize>();
        all.record.reserve_exact(HEADROOM_BYTES + bytes);
        all.record.resize(HEADROOM_BYTES, 0);
        all.digests.reserve_exact(batches.iter().map(Batch::len).sum());
        let purposes = batches.iter().filter(|batch| !batch.is_empty()).map(Batch::purpose);
        all.purpose = purposes.min().unwrap_or_default();
        for mut batch in batches {
            all.needs_sync |= batch.needs_sync;
            all.deleted.append(&mut batch.deleted);
            all.record.extend_from_slice(batch.record.get(HEADROOM_BYTES..).unwrap_or_default());
            all.digests.extend_from_slice(&batch.digests);
            all.key_bytes_longest = all.key_bytes_longest.max(batch.key_bytes_longest);
            all.value_bytes_longest = all.value_bytes_longest.max(batch.value_bytes_longest);
        }
        all
    }

    /// Reserves capacity for `operations` more operations whose keys and values total `bytes`, to avoid reallocation.
    pub fn reserve(&mut self, operations: usize, bytes: usize) {
        let overhead = OPERATION_OVERHEAD_BYTES_MAX.saturating_mul(operations);
        let headroom = HEADROOM_BYTES.saturating_sub(self.record.len());
        self.record.reserve_exact(bytes.saturating_add(overhead).saturating_add(headroom));
        self.record.resize(self.record.len().max(HEADROOM_BYTES), 0);
        self.digests.reserve_exact(operations);
    }

    /// Number of operations.
    pub fn len(&self) -> usize {
        self.digests.len()
    }

    /// Whether there are no operations.
    pub fn is_empty(&self) -> bool {
        self.digests.is_empty()
    }

    /// Bytes this batch takes in the log.
    pub fn encoded_len(&self) -> usize {
        self.record.len().saturating_sub(HEADROOM_BYTES)
    }

    pub(crate) fn purpose(&self) -> Purpose {
        self.purpose
    }

    pub(crate) fn take_deleted(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.deleted)
    }

    pub(crate) fn key_bytes_longest(&self) -> usize {
        self.key_bytes_longest
    }

    pub(crate) fn value_bytes_longest(&self) -> usize {
        self.value_bytes_longest
    }

    /// The operations in the log's format, and the digests of their values.
    pub(crate) fn into_encoded(self) -> EncodedBatch {
        EncodedBatch { record: self.record, digests: self.digests, needs_sync: self.needs_sync }
    }

    fn push(&mut self, kind: OperationKind, key: &[u8], value: &[u8]) {
        debug_assert!(value.is_empty() || kind != OperationKind::Delete, "a delete has no value");
        if self.record.is_empty() {
            let bytes = HEADROOM_BYTES + OPERATION_OVERHEAD_BYTES_MAX + key.len() + value.len();
            self.record.reserve_exact(bytes);
            self.record.resize(HEADROOM_BYTES, 0);
        }
        put_operation(&mut self.record, kind, key, value);
        self.digests.push(digest(value));
        self.key_bytes_longest = self.key_bytes_longest.max(key.len());
        self.value_bytes_longest = self.value_bytes_longest.max(value.len());
    }
}

/// A batch that is ready to be appended to the log.
#[derive(Clone, Debug)]
pub(crate) struct EncodedBatch {
    pub(crate) needs_sync: bool,
    /// [`HEADROOM_BYTES`] of space for the log record's header, followed by the operations in the log's format.
    record: Vec<u8>,
    /// The digest of each operation's value.
    pub(crate) digests: Vec<u64>,
}

impl EncodedBatch {
    /// The operations in the log's format.
    pub(crate) fn operations(&self) -> &[u8] {
        self.record.get(HEADROOM_BYTES..).unwrap_or_default()
    }

    /// Moves the buffer out of the batch, so that the log can use it without copying. It includes the space for the record
    /// header. Returns `None` if the buffer is small or has much unused capacity.
    pub(crate) fn take_long_record(&mut self) -> Option<Vec<u8>> {
        let (bytes, unused) = (self.record.len(), self.record.capacity() - self.record.len());
        (bytes >= LONG_BYTES && unused <= bytes / 8).then(|| std::mem::take(&mut self.record))
    }
}

/// The type of an operation. The discriminant is its tag in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperationKind {
    /// Replaces the value.
    Put = 1,
    /// Adds a merge operand.
    Merge = 2,
    /// Removes the key.
    Delete = 3,
}

impl OperationKind {
    fn from_tag(tag: u8) -> Option<OperationKind> {
        match tag {
            1 => Some(OperationKind::Put),
            2 => Some(OperationKind::Merge),
            3 => Some(OperationKind::Delete),
            _ => None,
        }
    }
}

/// Appends an operation in the log's format; returns where in `out` its value begins.
pub(crate) fn put_operation(
    out: &mut Vec<u8>,
    kind: OperationKind,
    key: &[u8],
    value: &[u8],
) -> usize {
    out.reserve(OPERATION_OVERHEAD_BYTES_MAX + key.len() + value.len());
    out.push(kind as u8);
    put_varint(out, key.len() as u64);
    put_varint(out, value.len() as u64);
    out.extend_from_slice(key);
    let value_at = out.len();
    out.extend_from_slice(value);
    value_at
}

/// A decoded operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    /// Put, merge or delete.
    pub(crate) kind: OperationKind,
    /// The key.
    pub(crate) key: Bytes,
    /// Value or operand; empty for a delete.
    pub(crate) value: Bytes,
    /// The offset of the value in the encoded operations.
    pub(crate) value_at: usize,
}

impl Operation {
    /// Converts to a memtable entry. `begin` is the segment offset of the encoded operations, and `digest` is that of the value.
    pub(crate) fn into_logged(self, begin: u64, digest: u64) -> (Bytes, Value) {
        let offset = begin + self.value_at as u64;
        let payload = Payload::Logged { bytes: self.value, offset, digest };
        let value = match self.kind {
            OperationKind::Put => Value::Put(payload),
            OperationKind::Merge => Value::Merge(payload),
            OperationKind::Delete => Value::Delete,
        };
        (self.key, value)
    }
}

/// Iterates over operations in the log's format; `None` as an item means malformed bytes and ends the iteration.
pub(crate) fn operations(encoded: Bytes) -> Operations {
    Operations { rest: encoded, taken: 0 }
}

/// See [`operations`].
pub(crate) struct Operations {
    rest: Bytes,
    /// The number of bytes already decoded, which is the offset of `rest` in the input.
    taken: usize,
}

impl Iterator for Operations {
    type Item = Option<Operation>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let operation = self.take_operation();
        if operation.is_none() {
            self.rest.clear();
        }
        Some(operation)
    }
}

impl Operations {
    fn take_operation(&mut self) -> Option<Operation> {
        let whole = self.rest.len();
        let mut reader = Reader::new(&self.rest);
        let kind = OperationKind::from_tag(reader.u8()?)?;
        let key_bytes = reader.length()?;
        let value_bytes = reader.length()?;
        let body = reader.remaining();
        if key_bytes.checked_add(value_bytes)? > body {
            return None;
        }
        if kind == OperationKind::Delete && value_bytes > 0 {
            return None;
        }
        self.rest.advance(whole - body);
        let key = self.rest.split_to(key_bytes);
        let value = self.rest.split_to(value_bytes);
        let end = self.taken + whole - self.rest.len();
        self.taken = end;
        Some(Operation { kind, key, value, value_at: end - value_bytes })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::{Batch, HEADROOM_BYTES, OperationKind, operations};

    #[test]
    fn operations_come_back_in_order() {
        let mut batch = Batch::new();
        batch.put(b"a", b"1");
        batch.merge(b"bb", b"");
        batch.delete(b"a");
        assert_eq!(
            (batch.len(), batch.key_bytes_longest(), batch.value_bytes_longest()),
            (3, 2, 1)
        );
        let (length, part) = (batch.encoded_len(), batch.into_encoded());
        assert_eq!((length, 3), (part.operations().len(), part.digests.len()));
        assert_eq!(part.digests[0], super::digest(b"1"));
        let encoded = Bytes::copy_from_slice(part.operations());
        let read: Vec<_> = operations(encoded.clone()).map(Option::unwrap).collect();
        let shape: Vec<_> = read.iter().map(|op| (op.kind, &op.key[..], &op.value[..])).collect();
        let expected = [
            (OperationKind::Put, &b"a"[..], &b"1"[..]),
            (OperationKind::Merge, b"bb", b""),
            (OperationKind::Delete, b"a", b""),
        ];
        assert_eq!(shape, expected);
        for op in read {
            assert_eq!(encoded.slice(op.value_at..op.value_at + op.value.len()), op.value);
        }
    }

    #[test]
    fn only_long_batches_in_memory_that_they_fill_are_taken_whole() {
        let part = |values: &[usize]| {
            let mut batch = Batch::new();
            values.iter().for_each(|bytes| batch.put(b"key", &vec![1; *bytes]));
            batch.into_encoded()
        };
        assert!(part(&[1_000]).take_long_record().is_none());
        // The second value doubles the buffer's capacity, which leaves too much of it unused for the buffer to be taken.
        assert!(part(&[5_000, 1]).take_long_record().is_none());
        let (mut long, same) = (part(&[5_000]), part(&[5_000]));
        let record = long.take_long_record().unwrap();
        assert_eq!(record[HEADROOM_BYTES..], *same.operations());
        assert!(long.operations().is_empty());
    }

    #[test]
    fn a_batch_behind_another_is_the_same_as_one_of_all_operations() {
        let fill = |batch: &mut Batch, keys: &[&[u8]]| {
            keys.iter().for_each(|key| batch.merge(key, &[7; 40]));
        };
        let (first, second): (&[&[u8]], &[&[u8]]) = (&[b"a", b"longest"], &[b"bb", b"a"]);
        assert!(Batch::concat(Vec::new()).is_empty());
        for (first, second) in [(first, second), (first, &[]), (&[], second), (&[], &[])] {
            let mut together = Batch::new();
            fill(&mut together, &[first, second].concat());
            let (mut front, mut back) = (Batch::new(), Batch::new());
            fill(&mut front, first);
            back.reserve(second.len(), 300);
            fill(&mut back, second);
            let front = Batch::concat(vec![front, back]);
            assert_eq!(front.len(), together.len());
            assert_eq!(front.encoded_len(), together.encoded_len());
            assert_eq!(front.key_bytes_longest(), together.key_bytes_longest());
            assert_eq!(front.value_bytes_longest(), together.value_bytes_longest());
            let (front, together) = (front.into_encoded(), together.into_encoded());
            assert_eq!(front.operations(), together.operations());
            assert_eq!(front.digests, together.digests);
        }
    }

    #[test]
    fn a_batch_that_was_given_room_does_not_move() {
        let mut batch = Batch::new();
        batch.reserve(3, 3 * 2_000);
        let capacity = batch.record.capacity();
        (0..3).for_each(|_| batch.put(&[1; 500], &[2; 1_500]));
        assert_eq!(batch.record.capacity(), capacity);
        assert!(batch.into_encoded().take_long_record().is_some());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic_and_always_end(bytes: Vec<u8>) {
            prop_assert!(operations(Bytes::from(bytes)).count() <= 100);
        }
    }
}
