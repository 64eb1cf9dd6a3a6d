//! Converts the hashes, sets, lists and sorted sets of a snapshot to Atoll's encoding.
//!
//! Invariants
//! - An oversized collection is read to its end, but its elements are not kept.
//! - Whether a collection is rejected does not depend on the time, so a resumed load sees the same rows.

use std::io::{self, Read};

use atoll_protocol::record::ValueType;
use atoll_protocol::types::encode_collection;
use bytes::Bytes;

use super::commands::number;
use super::decoder::{Decoder, Part, damaged};
use super::operation::{Collection, FieldTtls};
use super::packed::Packing;
use crate::target::Target;

/// How the elements of a collection are stored.
#[derive(Clone, Copy)]
pub(super) enum Encoding {
    /// A count, and one string per member or two per hash field.
    Strings,
    /// A count, and members with scores as text.
    TextScores,
    /// A count, and members with 64-bit scores.
    BinaryScores,
    Packed(Packing),
    /// A count, and that many ziplists.
    Ziplists,
    /// A count, and that many listpacks or single elements.
    Quicklist,
    /// Redis: the earliest expiry, a count, and fields that start with an offset from that expiry.
    RelativeTtls,
    /// Redis: the earliest expiry, and a listpack of fields, values and expiry times.
    PackedTtls,
    /// Valkey: a count, and fields that end with their expiry time.
    AbsoluteTtls,
}

/// The settings for loading collections.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    pub(super) target: Target,
    pub(super) record_bytes: usize,
    /// Whether field TTLs may be dropped.
    /// Unix milliseconds.
    pub(super) now: i64,
}

/// The elements of one collection.
pub(super) struct Elements {
    value_type: ValueType,
    /// Elements per entry. The third is the expiry time of a hash field, if it is positive.
    width: usize,
    kept: Vec<Bytes>,
    bytes_max: usize,
    /// A lower bound for the encoded size.
    bytes: usize,
}

impl Encoding {
    /// The parts to skip if the collection is not loaded.
    pub(super) fn parts(self, value_type: ValueType) -> &'static [Part] {
        use Part::{Fixed, Length, List, Score, Text};
        match self {
            Self::Strings if value_type == ValueType::Hash => &[List(&[Text, Text])],
            Self::Strings | Self::Ziplists => &[List(&[Text])],
            Self::TextScores => &[List(&[Text, Score])],
            Self::BinaryScores => &[List(&[Text, Fixed(8)])],
            Self::Packed(_) => &[Text],
            Self::Quicklist => &[List(&[Length, Text])],
            Self::RelativeTtls => &[Fixed(8), List(&[Length, Text, Text])],
            Self::PackedTtls => &[Fixed(8), Text],
            Self::AbsoluteTtls => &[List(&[Text, Text, Fixed(8)])],
        }
    }
}

impl Elements {
    pub(super) fn read(
        decoder: &mut Decoder<impl Read>,
        value_type: ValueType,
        encoding: Encoding,
        bytes_max: usize,
    ) -> io::Result<Self> {
        use Encoding::{AbsoluteTtls, Packed, PackedTtls, RelativeTtls};
        let width = match (encoding, value_type) {
            (AbsoluteTtls | PackedTtls | RelativeTtls, _) => 3,
            (_, ValueType::Hash | ValueType::SortedSet) => 2,
            _ => 1,
        };
        let mut elements = Self { value_type, width, kept: Vec::new(), bytes_max, bytes: 0 };
        let earliest = match encoding {
            PackedTtls | RelativeTtls => i64::from_le_bytes(decoder.array()?),
            _ => 0,
        };
        let count =
            if matches!(encoding, Packed(_) | PackedTtls) { 1 } else { decoder.length()? };
        for _ in 0..count {
            elements.read_item(decoder, encoding, earliest)?;
        }
        Ok(elements)
    }

    /// The error continues a sentence that starts with the key.
    pub(super) fn encode(self, rules: &Rules) -> Result<Collection, String> {
        let value_type = self.value_type;
        let name = value_type.name();
        let too_large = || {
            format!(
                "is a {name} of more than the {} bytes that the keyspace allows (record_bytes_max)",
                rules.record_bytes
            )
        };
        let malformed = || format!("is an empty or malformed {name}");
        rules.target.check_type(value_type)?;
        if self.bytes > self.bytes_max {
            return Err(too_large());
        }
        let expiries = self.expiries().ok_or_else(malformed)?;
        let encode_after = |time: i64| {
            let entries = self.kept.chunks(self.width).zip(&expiries);
            let live = entries.filter(|(_, at)| at.is_none_or(|at| at > time));
            encode_collection(
                value_type,
                live.flat_map(|(entry, _)| entry.iter().take(2).cloned()).collect(),
            )
        };
        let whole = encode_after(0).ok_or_else(malformed)?;
        if whole.len() > self.bytes_max {
            return Err(too_large());
        }
        let Some(&latest) = expiries.iter().flatten().max() else {
            return Ok(Collection { value_type, data: whole, field_ttls: FieldTtls::None });
        };
        let (data, field_ttls) = match encode_after(rules.now) {
            None => (whole, FieldTtls::AllExpired),
            Some(live) if latest > rules.now => (live, FieldTtls::Dropped),
            Some(live) => (live, FieldTtls::None),
        };
        Ok(Collection { value_type, data, field_ttls })
    }

    /// The expiry time of each entry; `None` if an entry is malformed.
    fn expiries(&self) -> Option<Vec<Option<i64>>> {
        let expiry = |entry: &[Bytes]| match entry {
            [_, _, at] => number::<i64>(at).map(|at| (at > 0).then_some(at)),
            _ => (entry.len() == self.width).then_some(None),
        };
        self.kept.chunks(self.width).map(expiry).collect()
    }

    /// Reads one entry, or one string of packed entries.
    fn read_item(
        &mut self,
        decoder: &mut Decoder<impl Read>,
        encoding: Encoding,
        earliest: i64,
    ) -> io::Result<()> {
        match encoding {
            Encoding::Strings => self.read_strings(decoder, self.width)?,
            Encoding::TextScores => {
                self.read_strings(decoder, 1)?;
                match decoder.byte()? {
                    253 => self.push(b"nan"),
                    254 => self.push(b"inf"),
                    255 => self.push(b"-inf"),
                    length => self.push(&decoder.exactly(length.into())?),
                }
            }
            Encoding::BinaryScores => {
                self.read_strings(decoder, 1)?;
                self.push(format!("{:e}", f64::from_le_bytes(decoder.array()?)).as_bytes());
            }
            Encoding::Packed(packing) => self.read_packed(decoder, packing)?,
            Encoding::PackedTtls => self.read_packed(decoder, Packing::Listpack)?,
            Encoding::Ziplists => self.read_packed(decoder, Packing::Ziplist)?,
            Encoding::Quicklist => match decoder.length()? {
                1 => self.read_strings(decoder, 1)?,
                2 => self.read_packed(decoder, Packing::Listpack)?,
                _ => return Err(damaged("an invalid list node")),
            },
            Encoding::RelativeTtls => {
                // Offsets count from 1, because 0 means no TTL.
                let offset = decoder.length()?.checked_sub(1);
                let at = offset.map_or(0, |offset| earliest.saturating_add_unsigned(offset));
                self.read_strings(decoder, 2)?;
                self.push(at.to_string().as_bytes());
            }
            Encoding::AbsoluteTtls => {
                self.read_strings(decoder, 2)?;
                self.push(i64::from_le_bytes(decoder.array()?).to_string().as_bytes());
            }
        }
        Ok(())
    }

    fn read_strings(&mut self, decoder: &mut Decoder<impl Read>, count: usize) -> io::Result<()> {
        for _ in 0..count {
            match decoder.string()? {
                Some(element) => self.push(&element),
                None => self.bytes = usize::MAX,
            }
        }
        Ok(())
    }

    fn read_packed(
        &mut self,
        decoder: &mut Decoder<impl Read>,
        packing: Packing,
    ) -> io::Result<()> {
        let Some(bytes) = decoder.string()? else {
            self.bytes = usize::MAX;
            return Ok(());
        };
        let unpacked = packing.unpack(&bytes, &mut |element| self.push(element));
        unpacked.ok_or_else(|| damaged(&format!("an invalid {}", self.value_type.name())))
    }

    fn push(&mut self, element: &[u8]) {
        // Scores may become shorter, and expiry times are not stored.
        let verbatim = if self.value_type == ValueType::Hash { 2 } else { 1 };
        if self.kept.len() % self.width < verbatim {
            self.bytes = self.bytes.saturating_add(element.len() + 1);
        }
        if self.bytes <= self.bytes_max {
            self.kept.push(Bytes::copy_from_slice(element));
        }
    }
}
