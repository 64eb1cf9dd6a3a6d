//! The primitives of a snapshot: lengths, strings and the checksum.

use std::io::{self, Read};

/// The reflected polynomial of CRC-64/Jones.
const POLYNOMIAL: u64 = 0x95AC_9329_AC4B_C9B5;

/// A part of a value that is skipped.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Length,
    Text,
    Fixed(u64),
    /// A floating-point number as text with a one-byte length.
    Score,
    /// Tagged fields of a module, up to the tag 0.
    Module,
    /// The sparse array of Redis 8.8.
    Array,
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
pub(super) struct Decoder<R> {
    source: R,
    table: [u64; 256],
    pub(super) checksum: u64,
    pub(super) bytes_max: u64,
}

impl<R: Read> Decoder<R> {
    pub(super) fn new(source: R, bytes_max: usize) -> Self {
        let shift = |crc: u64, _| (crc >> 1) ^ ((crc & 1) * POLYNOMIAL);
        let table = std::array::from_fn(|byte| (0..8).fold(byte as u64, shift));
        Self { source, table, checksum: 0, bytes_max: bytes_max as u64 }
    }

    pub(super) fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read_exact(&mut bytes).map(|()| bytes)
    }

    pub(super) fn byte(&mut self) -> io::Result<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(super) fn length(&mut self) -> io::Result<u64> {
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

    /// Reads a string, or skips it and returns `None` if it exceeds the size limit.
    pub(super) fn string(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(match self.stored()? {
            Stored::Integer(number) => Some(number.to_string().into_bytes()),
            Stored::Plain(length) if length <= self.bytes_max => Some(self.exactly(length)?),
            Stored::Compressed { stored, length } if stored.max(length) <= self.bytes_max => {
                let bytes = decompress(&self.exactly(stored)?, length);
                Some(bytes.ok_or_else(|| damaged("invalid compressed data"))?)
            }
            Stored::Plain(stored) | Stored::Compressed { stored, .. } => {
                self.skip(&[Part::Fixed(stored)])?;
                None
            }
        })
    }

    pub(super) fn exactly(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.take(length).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn skip(&mut self, parts: &[Part]) -> io::Result<()> {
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
            Part::Array => self.skip_array(),
        })
    }

    /// An array has a count, an optional insert position, and an index, a tag and a value per element.
    fn skip_array(&mut self) -> io::Result<()> {
        let count = self.length()?;
        if self.length()? != 0 {
            self.length()?;
        }
        (0..count).try_for_each(|_| {
            self.length()?;
            match self.length()? {
                0 | 3 => self.skip(&[Part::Text]),
                1 | 2 => self.skip(&[Part::Fixed(8)]),
                _ => Err(damaged("an invalid array element")),
            }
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

pub(super) fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the Redis snapshot has {what}"))
}
