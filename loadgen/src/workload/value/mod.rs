//! Generates values. With `--validate`, each starts with a header that identifies its origin:
//!
//! ```text
//! offset  bytes  little endian
//!      0      4  "ALG1"
//!      4      4  run: seconds since 2020 at its start
//!      8      8  key number
//!     16      6  sequence number of the write, unique and increasing within its process
//!     22      2  number of the process in its run
//!     24      8  xxh3-64 of all other bytes
//!     32      …  filler
//! ```
//!
//! Invariants
//! - Except with JSON values, the filler is incompressible, so compression cannot inflate the results.
//! - A value that passes [`check`] is intact, and was written by this program for this key.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use atoll_prng::{JsonProfiles, Prng};
use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::units;

#[cfg(test)]
mod tests;

/// The first bytes of a self-verifying value.
const MAGIC: &[u8; 4] = b"ALG1";

/// The size of a self-verifying value's header: 4 magic + 4 run + 8 key + 6 sequence number + 2 process + 8 checksum.
pub(crate) const HEADER_BYTES: usize = 32;

/// The width of a write's sequence number, which is enough for 281 trillion writes per process.
const SEQUENCE_BITS: u32 = 48;

/// The offset of the checksum.
const CHECKSUM_AT: usize = 24;

/// Maximum value size: the highest limit that a cluster can be configured with, minus the key's 16 bytes.
const VALUE_BYTES_MAX: u32 = 1_024 * 1_024 - 16;

/// Extra random bytes beyond the longest value, so that values can start at this many different offsets.
const FILLER_SLACK_BYTES: usize = 64 * 1_024;

/// The size range and format of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Lengths {
    /// The minimum value size, in bytes.
    pub(crate) least: u32,
    /// The maximum value size, in bytes.
    pub(crate) most: u32,
    /// Whether values are JSON documents instead of random bytes.
    pub(crate) is_json: bool,
}

/// Identifies the write that produced a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The process that wrote the value.
    pub(crate) writer: Writer,
    /// The key.
    pub(crate) key: u64,
    /// The writer's sequence number, below 2^48.
    pub(crate) sequence: u64,
}

/// A process of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Writer {
    /// The run; later runs have higher numbers.
    pub(crate) run: u32,
    /// The process's index within the run.
    pub(crate) process: u16,
}

/// The value generator.
#[derive(Clone, Debug)]
pub(crate) struct Values {
    lengths: Lengths,
    filler: Bytes,
    /// The generator of JSON values, and its seed.
    json: Option<(Arc<JsonProfiles>, u64)>,
}

impl Values {
    /// Creates a generator, and precomputes its random filler.
    pub(crate) fn new(lengths: Lengths, mut prng: Prng) -> Self {
        let size = lengths.most as usize + FILLER_SLACK_BYTES;
        let mut filler = BytesMut::with_capacity(size + 8);
        while filler.len() < size {
            filler.put_u64_le(prng.bits());
        }
        let json = lengths.is_json.then(|| (Arc::default(), prng.bits()));
        Self { lengths, filler: filler.freeze(), json }
    }

    /// Draws a value length uniformly from the range.
    pub(crate) fn length(&self, prng: &mut Prng) -> u32 {
        let span = u64::from(self.lengths.most - self.lengths.least) + 1;
        self.lengths.least + u32::try_from(prng.below(span)).unwrap_or(0)
    }

    /// Returns a JSON document, or a zero-copy slice of the random filler.
    pub(crate) fn random(&self, length: u32, salt: u64) -> Bytes {
        if let Some((profiles, seed)) = &self.json {
            let mut value = Vec::new();
            profiles.write(&mut value, length as usize, &mut Prng::process_stream(*seed, salt, 0));
            return value.into();
        }
        let from = usize::try_from(salt % FILLER_SLACK_BYTES as u64).unwrap_or(0);
        self.filler.slice(from..from + length as usize)
    }

    /// Builds a self-verifying value of at least [`HEADER_BYTES`].
    pub(crate) fn signed(&self, length: u32, origin: Origin) -> Bytes {
        let filler = self.random(length.saturating_sub(32), origin.sequence);
        let mut value = BytesMut::with_capacity(HEADER_BYTES + filler.len());
        value.put_slice(MAGIC);
        value.put_u32_le(origin.writer.run);
        value.put_u64_le(origin.key);
        value.put_u64_le(origin.sequence | (u64::from(origin.writer.process) << SEQUENCE_BITS));
        value.put_u64_le(checksum(&value, &filler));
        value.put_slice(&filler);
        value.freeze()
    }
}

/// Returns the origin of `value`; `None` if it is corrupt or was not written for `key`.
pub(crate) fn check(value: &[u8], key: u64) -> Option<Origin> {
    let (header, filler) = value.split_at_checked(HEADER_BYTES)?;
    let (signed, stored) = header.split_at_checked(CHECKSUM_AT)?;
    let (magic, rest) = signed.split_at_checked(4)?;
    let (run, rest) = rest.split_first_chunk::<4>()?;
    let (for_key, rest) = rest.split_first_chunk::<8>()?;
    let (sequence, _) = rest.split_first_chunk::<8>()?;
    let (stored, _) = stored.split_first_chunk::<8>()?;
    let is_whole = magic == MAGIC && checksum(signed, filler) == u64::from_le_bytes(*stored);
    let sequence = u64::from_le_bytes(*sequence);
    let process = u16::try_from(sequence >> SEQUENCE_BITS).ok()?;
    let origin = Origin {
        writer: Writer { run: u32::from_le_bytes(*run), process },
        key: u64::from_le_bytes(*for_key),
        sequence: sequence & ((1 << SEQUENCE_BITS) - 1),
    };
    (is_whole && origin.key == key).then_some(origin)
}

fn checksum(header: &[u8], filler: &[u8]) -> u64 {
    let mut hasher = Xxh3::new();
    hasher.update(header);
    hasher.update(filler);
    hasher.digest()
}

impl FromStr for Lengths {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form =
            || format!("`{text}` is not a kind of value; use fixed:1k, uniform:100..4k or json:1k");
        let (kind, rest) = text.split_once(':').ok_or_else(form)?;
        let (least, most) = match (kind, rest.split_once("..")) {
            ("uniform" | "json", Some(range)) => range,
            ("fixed" | "json", _) => (rest, rest),
            _ => return Err(form()),
        };
        let lengths = Self {
            least: units::bytes(least)?,
            most: units::bytes(most)?,
            is_json: kind == "json",
        };
        let shortest = JsonProfiles::BYTES_MIN;
        if lengths.is_json && (lengths.least as usize) < shortest {
            return Err(format!("`{text}` is too short for JSON; use at least {shortest} bytes"));
        }
        if lengths.least > lengths.most {
            return Err(format!("`{text}` begins above its end; turn it around"));
        }
        if lengths.most > VALUE_BYTES_MAX {
            return Err(format!(
                "`{text}` is too long: no cluster takes more than {VALUE_BYTES_MAX} bytes"
            ));
        }
        Ok(lengths)
    }
}

impl fmt::Display for Lengths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { least, most, is_json } = self;
        let kind = |plain| if *is_json { "json" } else { plain };
        if least == most {
            f.pad(&format!("{}:{least}", kind("fixed")))
        } else {
            f.pad(&format!("{}:{least}..{most}", kind("uniform")))
        }
    }
}

impl TryFrom<String> for Lengths {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Lengths> for String {
    fn from(lengths: Lengths) -> Self {
        lengths.to_string()
    }
}
