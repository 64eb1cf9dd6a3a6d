//! Reads a Redis snapshot (RDB): decodes strings, and skips the values of other types.
//!
//! ```text
//! "REDIS" version │ (opcode operands │ type key value)* │ 0xFF │ CRC-64
//! ```
//!
//! Values have no common length field, so an unknown type fails the input.
//!
//! Source: the type and opcode numbers in `rdb.h` of Redis 7.4, and snapshots that Redis 8.8 wrote.

use std::io::{self, Read};

use super::commands::{inline, number};
use super::operation::{Change, Content, Event, Expiry, Operation, Visit};
use crate::error::Stop;

/// `REDIS` and four digits.
pub(super) const SIGNATURE_BYTES: usize = 9;

/// The first version that ends with a checksum.
const CHECKSUM_VERSION: u32 = 5;

/// The reflected polynomial of CRC-64/Jones.
const POLYNOMIAL: u64 = 0x95AC_9329_AC4B_C9B5;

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

/// A part of a value that is skipped.
#[derive(Clone, Copy)]
enum Part {
    Length,
    Text,
    Fixed(u64),
    /// A floating-point number as text with a one-byte length.
    Score,
    /// Tagged fields of a module, up to the tag 0.
    Module,
    /// A count, and that many repetitions.
    List(&'static [Part]),
    Group(&'static [Part]),
}

/// How a string is stored.
enum Stored {
    Plain(u64),
    Integer(i32),
    Compressed { stored: u64, length: u64 },
}

/// Decodes the primitives, and computes the checksum of all that it reads.
struct Decoder<R> {
    source: R,
    table: [u64; 256],
    checksum: u64,
    bytes_max: u64,
}

/// The format version, if `head` starts a snapshot.
pub(super) fn version(head: &[u8]) -> Option<u32> {
    number(head.get(..SIGNATURE_BYTES)?.strip_prefix(b"REDIS0")?)
}

/// Passes every entry to `visit`, and leaves `source` at the end of the snapshot.
pub(super) fn read(
    source: impl Read,
    version: u32,
    bytes_max: usize,
    visit: &mut Visit<'_>,
) -> Result<(), Stop> {
    let mut decoder = Decoder::new(source, bytes_max);
    decoder.array::<SIGNATURE_BYTES>()?;
    let (mut line, mut database, mut expiry) = (0, 0, Expiry::Never);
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
            kind => {
                line += 1;
                let (key, content) = decoder.entry(kind)?;
                let change =
                    Change::Restore(content, std::mem::replace(&mut expiry, Expiry::Never));
                visit(Event::Key(Operation { line, database, key: key.into(), change }))?;
            }
        }
    }
    // With `rdbchecksum no`, Redis writes zero.
    let accepted = [decoder.checksum, 0];
    if version >= CHECKSUM_VERSION && !accepted.contains(&u64::from_le_bytes(decoder.array()?)) {
        return Err(damaged("a wrong checksum").into());
    }
    Ok(())
}

/// The name and structure of a type other than string.
fn structure(kind: u8) -> Option<(&'static str, &'static [Part])> {
    use Part::{Fixed, Group, Length, List, Module, Score, Text};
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
        1 | 14 => ("list", &[List(&[Text])]),
        10 => ("list", &[Text]),
        18 => ("list", &[List(&[Length, Text])]),
        2 => ("set", &[List(&[Text])]),
        11 | 20 => ("set", &[Text]),
        3 => ("sorted set", &[List(&[Text, Score])]),
        5 => ("sorted set", &[List(&[Text, Fixed(8)])]),
        12 | 17 => ("sorted set", &[Text]),
        4 => ("hash", &[List(&[Text, Text])]),
        9 | 13 | 16 => ("hash", &[Text]),
        24 => ("hash", &[Fixed(8), List(&[Length, Text, Text])]),
        25 => ("hash", &[Fixed(8), Text]),
        7 => ("module value", &[Length, Module]),
        15 => ("stream", &[ENTRIES, Group(&[Length; 3]), GROUPS_1]),
        19 => ("stream", &[ENTRIES, Group(&[Length; 8]), GROUPS_2]),
        21 => ("stream", &[ENTRIES, Group(&[Length; 8]), GROUPS_3]),
        26 => ("stream", &[ENTRIES, Group(&[Length; 8]), GROUPS_3, PRODUCERS]),
        27 => ("stream", &[ENTRIES, Group(&[Length; 8]), GROUPS_5, PRODUCERS]),
        _ => return None,
    })
}

impl<R: Read> Decoder<R> {
    fn new(source: R, bytes_max: usize) -> Self {
        let shift = |crc: u64, _| (crc >> 1) ^ ((crc & 1) * POLYNOMIAL);
        let table = std::array::from_fn(|byte| (0..8).fold(byte as u64, shift));
        Self { source, table, checksum: 0, bytes_max: bytes_max as u64 }
    }

    fn entry(&mut self, kind: u8) -> Result<(Vec<u8>, Content), Stop> {
        if kind == 0 {
            return Ok((self.string()?, Content::String(self.string()?)));
        }
        let Some((name, parts)) = structure(kind) else {
            return Err(Stop::refused(
                format!("has a Redis value of the unknown type {kind}"),
                "unless the file is damaged, delete the keys that are not strings in a copy of the server, and save it again",
            ));
        };
        let key = self.string()?;
        self.skip(parts)?;
        let (reason, text) = (format!("is a {name}; only strings are loaded"), inline(&[&key]));
        Ok((key, Content::Unsupported { reason, text }))
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read_exact(&mut bytes).map(|()| bytes)
    }

    fn byte(&mut self) -> io::Result<u8> {
        self.array().map(|[byte]| byte)
    }

    fn length(&mut self) -> io::Result<u64> {
        let first = self.byte()?;
        self.length_after(first)
    }

    fn length_after(&mut self, first: u8) -> io::Result<u64> {
        Ok(match first {
            0x00..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3F, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(damaged("an invalid length")),
        })
    }

    fn stored(&mut self) -> io::Result<Stored> {
        Ok(match self.byte()? {
            0xC0 => Stored::Integer(i8::from_le_bytes(self.array()?).into()),
            0xC1 => Stored::Integer(i16::from_le_bytes(self.array()?).into()),
            0xC2 => Stored::Integer(i32::from_le_bytes(self.array()?)),
            0xC3 => Stored::Compressed { stored: self.length()?, length: self.length()? },
            first => Stored::Plain(self.length_after(first)?),
        })
    }

    fn string(&mut self) -> Result<Vec<u8>, Stop> {
        let mut bytes = Vec::new();
        match self.stored()? {
            Stored::Integer(number) => return Ok(number.to_string().into_bytes()),
            Stored::Plain(length) if length <= self.bytes_max => {
                self.take(length).read_to_end(&mut bytes)?;
            }
            Stored::Compressed { stored, length } if stored.max(length) <= self.bytes_max => {
                self.take(stored).read_to_end(&mut bytes)?;
                bytes =
                    decompress(&bytes, length).ok_or_else(|| damaged("invalid compressed data"))?;
            }
            Stored::Plain(_) | Stored::Compressed { .. } => {
                let what =
                    format!("has a string that exceeds the limit of {} bytes", self.bytes_max);
                return Err(Stop::refused(
                    what,
                    "find it with redis-cli --bigkeys, and save a snapshot without it",
                ));
            }
        }
        Ok(bytes)
    }

    fn skip(&mut self, parts: &[Part]) -> io::Result<()> {
        parts.iter().try_for_each(|part| match *part {
            Part::Length => self.length().map(drop),
            Part::Fixed(length) => io::copy(&mut self.take(length), &mut io::sink()).map(drop),
            Part::Text => match self.stored()? {
                Stored::Integer(_) => Ok(()),
                Stored::Plain(stored) | Stored::Compressed { stored, .. } => {
                    self.skip(&[Part::Fixed(stored)])
                }
            },
            Part::Score => match self.byte()? {
                // NaN and the infinities.
                253.. => Ok(()),
                length => self.skip(&[Part::Fixed(length.into())]),
            },
            Part::Module => loop {
                let field = match self.length()? {
                    0 => break Ok(()),
                    1 | 2 => Part::Length,
                    3 => Part::Fixed(4),
                    4 => Part::Fixed(8),
                    5 => Part::Text,
                    _ => break Err(damaged("an invalid module value")),
                };
                self.skip(&[field])?;
            },
            Part::List(parts) => (0..self.length()?).try_for_each(|_| self.skip(parts)),
            Part::Group(parts) => self.skip(parts),
        })
    }
}

impl<R: Read> Read for Decoder<R> {
    /// Fails at the end of the source, because a snapshot marks its own end.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(out)?;
        if count == 0 && !out.is_empty() {
            return Err(damaged("no end marker"));
        }
        for byte in out.iter().take(count) {
            let index = usize::from(self.checksum.to_le_bytes()[0] ^ byte);
            self.checksum = self.table.get(index).unwrap_or(&0) ^ (self.checksum >> 8);
        }
        Ok(count)
    }
}

/// Decompresses LZF, a sequence of literal runs and back references, to exactly `length` bytes.
fn decompress(mut input: &[u8], length: u64) -> Option<Vec<u8>> {
    let (mut out, length) = (Vec::new(), usize::try_from(length).ok()?);
    while out.len() <= length
        && let Some(&control) = input.split_off_first()
    {
        let (mut run, low) = (usize::from(control >> 5), usize::from(control & 0x1F));
        if run == 0 {
            out.extend_from_slice(input.split_off(..low + 1)?);
            continue;
        }
        if run == 7 {
            run += usize::from(*input.split_off_first()?);
        }
        let start =
            out.len().checked_sub((low << 8) + usize::from(*input.split_off_first()?) + 1)?;
        // The reference may overlap its own output.
        for at in start..start + run + 2 {
            out.push(*out.get(at)?);
        }
    }
    (out.len() == length).then_some(out)
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the Redis snapshot has {what}"))
}
