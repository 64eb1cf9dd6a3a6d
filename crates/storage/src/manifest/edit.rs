//! [`Edit`]: one atomic change to the store's set of files, and its encoding.
//!
//! Built by flush, compaction and recovery; encoded into a manifest record; applied by `State`.
//!
//! Invariant: decoding never panics and an edit that decodes has no trailing bytes.

use bytes::Bytes;

use crate::codec::{Reader, put_prefixed, put_varint};
use crate::dropped::DroppedRange;
use crate::finding::KeyRange;
use crate::quarantine::{KeyTags, Quarantine};
use crate::sstable::TableMeta;

/// The format version, stored as the first byte of an edit. Version 1 had no range deletions, and was never released.
const VERSION: u8 = 2;

/// The version of an edit with quarantines. Other edits keep version 2, so that older releases can read them.
const VERSION_QUARANTINES: u8 = 3;

/// A table's entry in the manifest: its level, metadata and live key range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableRecord {
    /// The table's level. Flushes write to level 0. In each deeper level, tables are sorted by key and do not overlap.
    pub(crate) level: u8,
    /// The table's file id, size, and ranges of keys and sequence numbers.
    pub(crate) meta: TableMeta,
    /// Set if a compaction stopped inside this table. Keys below this one have moved to other tables, and are ignored here.
    pub(crate) trimmed_to: Option<Bytes>,
}

/// The change in one manifest record. The last three fields always hold absolute values, even if unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Edit {
    /// Ids of the tables to remove. A table may be removed and added again, to change its record.
    pub(crate) removes: Vec<u64>,
    /// Tables to add.
    pub(crate) adds: Vec<TableRecord>,
    /// Newly dropped ranges.
    pub(crate) drops: Vec<DroppedRange>,
    /// Ids of range drops that are complete and can be forgotten.
    pub(crate) retires: Vec<u64>,
    /// New, changed and lifted quarantines. Each replaces the record of its table.
    pub(crate) quarantines: Vec<Quarantine>,
    /// Every write up to this sequence number is in a table.
    pub(crate) sequence_flushed: u64,
    /// First log segment that is still needed.
    pub(crate) segment_low_water: u64,
    /// File ids from this one on were not used when the record was written.
    pub(crate) file_id_next: u64,
}

impl Edit {
    /// Serializes the edit.
    pub(crate) fn encode(&self) -> Vec<u8> {
        debug_assert!(self.adds.iter().all(|record| record.meta.file_id < self.file_id_next));
        debug_assert!(self.removes.iter().all(|file_id| *file_id < self.file_id_next));
        let version = if self.quarantines.is_empty() { VERSION } else { VERSION_QUARANTINES };
        let mut out = vec![version];
        out.extend_from_slice(&self.sequence_flushed.to_le_bytes());
        out.extend_from_slice(&self.segment_low_water.to_le_bytes());
        out.extend_from_slice(&self.file_id_next.to_le_bytes());
        put_varint(&mut out, self.removes.len() as u64);
        self.removes.iter().for_each(|file_id| put_varint(&mut out, *file_id));
        put_varint(&mut out, self.adds.len() as u64);
        self.adds.iter().for_each(|record| encode_record(&mut out, record));
        put_varint(&mut out, self.drops.len() as u64);
        self.drops.iter().for_each(|dropped| encode_drop(&mut out, dropped));
        put_varint(&mut out, self.retires.len() as u64);
        self.retires.iter().for_each(|id| put_varint(&mut out, *id));
        if version == VERSION_QUARANTINES {
            put_varint(&mut out, self.quarantines.len() as u64);
            self.quarantines.iter().for_each(|record| encode_quarantine(&mut out, record));
        }
        out
    }

    /// Decodes an edit. Returns `None` if it is malformed or has trailing bytes.
    pub(crate) fn decode(bytes: &Bytes) -> Option<Edit> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != VERSION && version != VERSION_QUARANTINES {
            return None;
        }
        let mut edit = Edit {
            sequence_flushed: reader.u64()?,
            segment_low_water: reader.u64()?,
            file_id_next: reader.u64()?,
            ..Edit::default()
        };
        for _ in 0..reader.varint()? {
            edit.removes.push(reader.varint()?);
        }
        for _ in 0..reader.varint()? {
            edit.adds.push(decode_record(&mut reader)?);
        }
        for _ in 0..reader.varint()? {
            edit.drops.push(decode_drop(&mut reader)?);
        }
        for _ in 0..reader.varint()? {
            edit.retires.push(reader.varint()?);
        }
        if version == VERSION_QUARANTINES {
            for _ in 0..reader.varint().filter(|count| *count > 0)? {
                edit.quarantines.push(decode_quarantine(&mut reader)?);
            }
        }
        (reader.remaining() == 0).then_some(edit)
    }
}

fn encode_record(out: &mut Vec<u8>, record: &TableRecord) {
    let meta = &record.meta;
    assert!(meta.key_first <= meta.key_last && meta.sequence_min <= meta.sequence_max);
    assert!(record.trimmed_to.as_ref().is_none_or(|key| *key <= meta.key_last), "some of it lives");
    out.push(record.level);
    put_varint(out, meta.file_id);
    put_varint(out, meta.bytes);
    put_varint(out, meta.entries);
    put_varint(out, meta.sequence_min);
    put_varint(out, meta.sequence_max);
    put_prefixed(out, &meta.key_first);
    put_prefixed(out, &meta.key_last);
    match &record.trimmed_to {
        None => out.push(0),
        Some(key) => {
            out.push(1);
            put_prefixed(out, key);
        }
    }
}

fn encode_drop(out: &mut Vec<u8>, dropped: &DroppedRange) {
    assert!(dropped.start < dropped.end, "a drop has keys");
    put_varint(out, dropped.id);
    put_varint(out, dropped.sequence);
    put_prefixed(out, &dropped.start);
    put_prefixed(out, &dropped.end);
}

fn encode_quarantine(out: &mut Vec<u8>, quarantine: &Quarantine) {
    put_varint(out, quarantine.file_id);
    put_varint(out, quarantine.ranges.len() as u64);
    for range in &quarantine.ranges {
        put_prefixed(out, &range.first);
        put_prefixed(out, &range.last);
    }
    out.push(quarantine.tags.offset);
    put_varint(out, quarantine.tags.values.len() as u64);
    out.extend(quarantine.tags.values.iter().flat_map(|tag| tag.to_le_bytes()));
}

fn decode_quarantine(reader: &mut Reader<'_>) -> Option<Quarantine> {
    let (file_id, mut ranges) = (reader.varint()?, Vec::new());
    for _ in 0..reader.varint()? {
        let first = Bytes::copy_from_slice(reader.prefixed()?);
        ranges.push(KeyRange { first, last: Bytes::copy_from_slice(reader.prefixed()?) });
    }
    let mut tags = KeyTags::new(reader.u8()?, []);
    for _ in 0..reader.varint()? {
        tags.values.insert(reader.u64()?);
    }
    let ordered = ranges.iter().all(|range| range.first <= range.last)
        && ranges.is_sorted_by(|left, right| left.last < right.first);
    ordered.then_some(Quarantine { file_id, ranges, tags })
}

fn decode_drop(reader: &mut Reader<'_>) -> Option<DroppedRange> {
    let dropped = DroppedRange {
        id: reader.varint()?,
        sequence: reader.varint()?,
        start: Bytes::copy_from_slice(reader.prefixed()?),
        end: Bytes::copy_from_slice(reader.prefixed()?),
    };
    (dropped.start < dropped.end).then_some(dropped)
}

fn decode_record(reader: &mut Reader<'_>) -> Option<TableRecord> {
    let level = reader.u8()?;
    let meta = TableMeta {
        file_id: reader.varint()?,
        bytes: reader.varint()?,
        entries: reader.varint()?,
        sequence_min: reader.varint()?,
        sequence_max: reader.varint()?,
        key_first: Bytes::copy_from_slice(reader.prefixed()?),
        key_last: Bytes::copy_from_slice(reader.prefixed()?),
    };
    let trimmed_to = match reader.u8()? {
        0 => None,
        1 => Some(Bytes::copy_from_slice(reader.prefixed()?)),
        _ => return None,
    };
    let ordered = meta.key_first <= meta.key_last
        && meta.sequence_min <= meta.sequence_max
        && trimmed_to.as_ref().is_none_or(|key| *key <= meta.key_last);
    ordered.then_some(TableRecord { level, meta, trimmed_to })
}
