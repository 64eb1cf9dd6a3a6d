//! Shows the structures of a log segment or a value file: header, records, operations.
//!
//! Called by `inspect/dump.rs`; both kinds of file have the same format.
//!
//! Invariant: invalid bytes are reported as damaged, and the dump resumes at the next valid record.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::batch::{Operation, OperationKind, operations};
use crate::entry::digest;
use crate::files::StoreFile;
use crate::finding::{Item, Sink};
use crate::wal::{Origin, RecordHeader, SegmentHeader, record_header_bytes, segment_header_bytes};

use super::compress::Encoding;
use super::footer::{DICTIONARY_KEY, FOOTER_KEY, Footer};
use super::verify::{RecordWalk, Section};

/// Hands all structures of `file`, which is `end` bytes long, to `sink`.
pub(crate) fn dissect_records(
    file: &StoreFile,
    file_id: u64,
    end: u64,
    sink: &mut Sink<'_>,
) -> ControlFlow<()> {
    sink(header_item(file, file_id, end))?;

    let mut walk = RecordWalk::new(file, file_id, end);
    loop {
        match walk.step() {
            Ok(None) => return ControlFlow::Continue(()),
            Ok(Some(Section::Damaged { offset, bytes })) => {
                sink(Item::damaged(offset, bytes, "no valid record"))?;
            }
            Ok(Some(Section::Record { offset, header, encoded })) => {
                dissect_record(offset, &header, encoded, sink)?;
            }
            Err(error) => {
                sink(Item::failed(0, error))?;
                return ControlFlow::Continue(());
            }
        }
    }
}

fn header_item(file: &StoreFile, file_id: u64, end: u64) -> Item {
    let count = usize::try_from(segment_header_bytes().min(end)).unwrap_or(0);
    let bytes = match file.read_exact(0, count) {
        Ok(bytes) => bytes,
        Err(error) => return Item::failed(0, error),
    };
    let Some(header) = SegmentHeader::decode(&bytes, file_id) else {
        return Item::damaged(0, bytes.len() as u64, "header does not check");
    };
    let origin = match header.origin {
        Origin::Fresh => "fresh",
        Origin::Relog => "relog",
    };
    Item::new(0, "header")
        .number("file_id", header.file_id)
        .text("origin", origin)
        .number("sequence_before", header.sequence_before)
}

fn dissect_record(
    offset: u64,
    header: &RecordHeader,
    encoded: Bytes,

    sink: &mut Sink<'_>,
) -> ControlFlow<()> {
    let item = Item::new(offset, "record")
        .number("bytes", header.record_bytes())
        .number("operations", header.operations)
        .number("sequence_first", header.sequence_first)
        .number("durable_bytes", header.durable_bytes);
    sink(item)?;
    let begin = offset + record_header_bytes();
    let mut at = begin;
    // Recognize a sorted value file by the empty keys of its values rather than by its footer, which may be damaged.
    let is_sorted = has_no_keys(&encoded);
    for (number, operation) in (0u64..).zip(operations(encoded)) {
        let Some(operation) = operation else {
            let bytes = (offset + header.record_bytes()).saturating_sub(at);
            return sink(Item::damaged(at, bytes, "malformed operation"));
        };
        let kind = match operation.kind {
            OperationKind::Put => "put",
            OperationKind::Merge => "merge",
            OperationKind::Delete => "delete",
        };
        let mut item = Item::new(at, kind)
            .number("sequence", header.sequence_first.saturating_add(number))
            .key("key", &operation.key);
        if is_sorted {
            item =
                sorted_item(at, &operation).number("value_at", begin + operation.value_at as u64);
        } else if operation.kind != OperationKind::Delete {
            item = item
                .number("value_bytes", operation.value.len() as u64)
                .number("value_at", begin + operation.value_at as u64)
                .digest("value_digest", digest(&operation.value));
        }
        sink(item)?;
        at = begin + (operation.value_at + operation.value.len()) as u64;
    }
    ControlFlow::Continue(())
}

fn has_no_keys(encoded: &Bytes) -> bool {
    operations(encoded.clone())
        .flatten()
        .all(|operation| matches!(&operation.key[..], [] | DICTIONARY_KEY | FOOTER_KEY))
}

/// An operation of a sorted value file.
fn sorted_item(at: u64, Operation { key, value, .. }: &Operation) -> Item {
    let bytes = value.len() as u64;
    let item = match &key[..] {
        DICTIONARY_KEY => {
            Some(Item::new(at, "dictionary").number("bytes", bytes).digest("digest", digest(value)))
        }
        FOOTER_KEY => Footer::decode(value).map(|footer| {
            Item::new(at, "footer")
                .number("dictionary_at", footer.offset)
                .number("dictionary_bytes", footer.bytes)
                .digest("dictionary_digest", footer.digest)
        }),
        _ => Encoding::split(value).map(|(encoding, _)| {
            Item::new(at, "value").text("encoding", encoding.name()).number("stored_bytes", bytes)
        }),
    };
    item.unwrap_or_else(|| Item::damaged(at, bytes, "malformed operation"))
}
