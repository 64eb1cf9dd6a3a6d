//! Reads a Redis or Valkey snapshot (RDB): decodes strings and collections, and skips the values of other types.
//!
//! ```text
//! signature │ (opcode operands │ type key value)* │ 0xFF │ CRC-64
//! ```
//!
//! Values have no common length field, so an unknown type fails the input.
//!
//! Source: the type and opcode numbers in `rdb.h` of Redis 7.4, and snapshots that Redis 8.8 and Valkey 9.1 wrote.

use std::io::Read;

use atoll_protocol::record::ValueType;

use super::collections::{Elements, Encoding, Rules};
use super::commands::{inline, number};
use super::decoder::{Decoder, Part, damaged};
use super::operation::{Change, Content, Event, Expiry, Operation, Visit};
use super::packed::Packing;
use crate::error::Stop;

/// `REDIS` and four digits, or `VALKEY` and three.
pub(super) const SIGNATURE_BYTES: usize = 9;

/// The first version that ends with a checksum.
const CHECKSUM_VERSION: u32 = 5;

/// Only in Valkey.
const SLOT_IMPORT: u8 = 243;
/// Only in Redis.
const KEY_METADATA: u8 = 243;
const SLOT_INFO: u8 = 244;
const FUNCTION: u8 = 245;
const MODULE_AUX: u8 = 247;
const IDLE: u8 = 248;
const FREQUENCY: u8 = 249;
const AUX: u8 = 250;
const RESIZE: u8 = 251;
const EXPIRY: u8 = 252;
const LEGACY_EXPIRY: u8 = 253;
const SELECT: u8 = 254;
const END: u8 = 255;

/// The format of a snapshot. Valkey has its own since version 9, with other meanings for the types from 22 on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    Redis(u32),
    Valkey,
}

/// The format version, if `head` starts a snapshot.
pub(super) fn version(head: &[u8]) -> Option<Version> {
    let after = |prefix: &[u8]| number(head.get(..SIGNATURE_BYTES)?.strip_prefix(prefix)?);
    after(b"REDIS0").map(Version::Redis).or(after(b"VALKEY").map(|_| Version::Valkey))
}

/// Passes every entry to `visit`, and leaves `source` at the end of the snapshot. Without `rules`, collections are skipped.
pub(super) fn read(
    source: impl Read,
    version: Version,
    bytes_max: usize,
    rules: Option<&Rules>,
    visit: &mut Visit<'_>,
) -> Result<(), Stop> {
    let mut decoder = Decoder::new(source, bytes_max);
    decoder.array::<SIGNATURE_BYTES>()?;
    let mut line = 0;
    let mut database = 0;
    let mut expiry = Expiry::Never;
    loop {
        match decoder.byte()? {
            END => break,
            SELECT => database = decoder.length()?,
            EXPIRY => expiry = Expiry::At(i64::from_le_bytes(decoder.array()?)),
            LEGACY_EXPIRY => {
                expiry = Expiry::At(i64::from(u32::from_le_bytes(decoder.array()?)) * 1_000)
            }
            RESIZE => decoder.skip(&[Part::Length; 2])?,
            AUX => decoder.skip(&[Part::Text; 2])?,
            FREQUENCY => decoder.skip(&[Part::Fixed(1)])?,
            IDLE => decoder.skip(&[Part::Length])?,
            MODULE_AUX => decoder.skip(&[Part::Length, Part::Module])?,
            FUNCTION => decoder.skip(&[Part::Text])?,
            SLOT_INFO => decoder.skip(&[Part::Length; 3])?,
            SLOT_IMPORT if version == Version::Valkey => {
                return Err(Stop::refused(
                    "was saved during a Valkey slot migration, so it may have partial slots",
                    "save it again after the migration",
                ));
            }
            KEY_METADATA => decoder.skip(&[Part::List(&[Part::Fixed(4), Part::Module])])?,
            kind => {
                line += 1;
                let (key, content) = entry(&mut decoder, kind, version, rules)?;
                let change =
                    Change::Restore(content, std::mem::replace(&mut expiry, Expiry::Never));
                visit(Event::Key(Operation { line, database, key: key.into(), change }))?;
            }
        }
    }
    // With `rdbchecksum no`, Redis writes zero.
    let accepted = [decoder.checksum, 0];
    let has_checksum = !matches!(version, Version::Redis(..CHECKSUM_VERSION));
    if has_checksum && !accepted.contains(&u64::from_le_bytes(decoder.array()?)) {
        return Err(damaged("a wrong checksum").into());
    }
    Ok(())
}

/// Reads a key and its value of the type `kind`.
fn entry(
    decoder: &mut Decoder<impl Read>,
    kind: u8,
    version: Version,
    rules: Option<&Rules>,
) -> Result<(Vec<u8>, Content), Stop> {
    let key;
    let content = if kind == 0 {
        key = read_key(decoder)?;
        let value = decoder.string()?.map(Content::String);
        value.ok_or_else(|| {
            format!("is a string that exceeds the limit of {} bytes", decoder.bytes_max)
        })
    } else if let Some((value_type, encoding)) = collection(kind, version) {
        key = read_key(decoder)?;
        if let Some(rules) = rules {
            let bytes_max = rules.record_bytes.saturating_sub(key.len());
            Elements::read(decoder, value_type, encoding, bytes_max)?
                .encode(rules)
                .map(Content::Collection)
        } else {
            decoder.skip(encoding.parts(value_type))?;
            let name =
                if value_type == ValueType::SortedSet { "sorted set" } else { value_type.name() };
            Err(format!(
                "is a {name}; only strings are loaded, unless the keyspace is a Redis database (atoll redis create)"
            ))
        }
    } else if let Some((name, parts)) = unsupported(kind, version) {
        key = read_key(decoder)?;
        decoder.skip(parts)?;
        Err(format!("is {name}, which Atoll does not support"))
    } else {
        let server = if version == Version::Valkey { "Valkey" } else { "Redis" };
        return Err(Stop::refused(
            format!("has a {server} value of the unknown type {kind}"),
            "unless the file is damaged, start a server with it, and use `atoll redis import`",
        ));
    };
    let content =
        content.unwrap_or_else(|reason| Content::Unsupported { reason, text: inline(&[&key]) });
    Ok((key, content))
}

fn read_key(decoder: &mut Decoder<impl Read>) -> Result<Vec<u8>, Stop> {
    decoder.string()?.ok_or_else(|| {
        let what = format!("has a key that exceeds the limit of {} bytes", decoder.bytes_max);
        Stop::refused(what, "save a snapshot without it")
    })
}

/// The type and encoding of a collection.
fn collection(kind: u8, version: Version) -> Option<(ValueType, Encoding)> {
    use Encoding::Packed;
    use ValueType::{Hash, List, Set, SortedSet};
    Some(match (kind, version) {
        (1, _) => (List, Encoding::Strings),
        (10, _) => (List, Packed(Packing::Ziplist)),
        (14, _) => (List, Encoding::Ziplists),
        (18, _) => (List, Encoding::Quicklist),
        (2, _) => (Set, Encoding::Strings),
        (11, _) => (Set, Packed(Packing::Intset)),
        (20, _) => (Set, Packed(Packing::Listpack)),
        (3, _) => (SortedSet, Encoding::TextScores),
        (5, _) => (SortedSet, Encoding::BinaryScores),
        (12, _) => (SortedSet, Packed(Packing::Ziplist)),
        (17, _) => (SortedSet, Packed(Packing::Listpack)),
        (4, _) => (Hash, Encoding::Strings),
        (9, _) => (Hash, Packed(Packing::Zipmap)),
        (13, _) => (Hash, Packed(Packing::Ziplist)),
        (16, _) => (Hash, Packed(Packing::Listpack)),
        (22, Version::Valkey) => (Hash, Encoding::AbsoluteTtls),
        (24, Version::Redis(_)) => (Hash, Encoding::RelativeTtls),
        (25, Version::Redis(_)) => (Hash, Encoding::PackedTtls),
        _ => return None,
    })
}

/// The name and structure of a type that is skipped.
fn unsupported(kind: u8, version: Version) -> Option<(&'static str, &'static [Part])> {
    use Part::{Array, Fixed, Group, Length, List, Module, Text};
    // A stream has entries, counters and consumer groups; a group has pending entries and consumers.
    const ENTRIES: Part = List(&[Text, Text]);
    const PENDING: Part = List(&[Fixed(24), Length]);
    const IDS: Part = List(&[Fixed(16)]);
    const GROUP: Part = Group(&[Text, Length, Length]);
    const GROUPS_1: Part = List(&[GROUP, PENDING, List(&[Text, Fixed(8), IDS])]);
    const GROUPS_2: Part = List(&[GROUP, Length, PENDING, List(&[Text, Fixed(8), IDS])]);
    const GROUPS_3: Part = List(&[GROUP, Length, PENDING, List(&[Text, Fixed(16), IDS])]);
    // Redis 8 adds idempotent producers to a stream, and then released entries to each group.
    const PRODUCERS: Part =
        Group(&[Length, Length, List(&[Text, List(&[Text, Length, Length])]), Length, Length]);
    const GROUPS_5: Part = List(&[GROUP, Length, PENDING, List(&[Text, Fixed(16), IDS]), IDS]);
    Some(match kind {
        7 => ("a module value", &[Length, Module]),
        15 => ("a stream", &[ENTRIES, Group(&[Length; 3]), GROUPS_1]),
        19 => ("a stream", &[ENTRIES, Group(&[Length; 8]), GROUPS_2]),
        21 => ("a stream", &[ENTRIES, Group(&[Length; 8]), GROUPS_3]),
        _ if version == Version::Valkey => return None,
        26 => ("a stream", &[ENTRIES, Group(&[Length; 8]), GROUPS_3, PRODUCERS]),
        27 => ("a stream", &[ENTRIES, Group(&[Length; 8]), GROUPS_5, PRODUCERS]),
        28 => ("an array", &[Array]),
        _ => return None,
    })
}
