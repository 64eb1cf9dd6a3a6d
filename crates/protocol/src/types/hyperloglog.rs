//! HyperLogLog in Redis's string format, so that values can be copied in both directions.
//!
//! ```text
//! header   "HYLL", encoding (0 dense, 1 sparse), 3 unused bytes, cached count (8 bytes; stale if its top bit is set)
//! dense    16,384 registers of 6 bits, least significant first
//! sparse   00nnnnnn: n+1 zeros    01nnnnnn nnnnnnnn: n+1 zeros    1vvvvvnn: n+1 registers of v+1
//! ```
//!
//! Source of the estimator: Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017.

use bytes::Bytes;

use super::reply::Outcome;
use super::{Key, Reply};

/// The hash bits that select a register.
const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;

/// The registers at 6 bits each.
const DENSE_BYTES: usize = REGISTERS * 6 / 8;

/// The magic, the encoding with its padding, and the cached count: 4 + 4 + 8.
const HEADER_BYTES: usize = 16;

/// The hash bits that remain for the value of a register.
const VALUE_BITS: usize = 64 - INDEX_BITS as usize;

/// Redis's default `hll-sparse-max-bytes`, which includes the header.
const SPARSE_BYTES_MAX: usize = 3_000;

/// The largest register that the sparse encoding can hold.
const SPARSE_VALUE_MAX: u8 = 32;

pub(crate) struct Sketch {
    registers: Vec<u8>,
    is_dense: bool,
}

/// Merges concurrent HyperLogLogs by taking the maximum of each register. Returns `None` unless `newest` and at least one of
/// `others` are valid HyperLogLogs.
pub(super) fn union(newest: &[u8], others: impl Iterator<Item = Bytes>) -> Option<Bytes> {
    let mut others = others.filter_map(|bytes| Sketch::decode(&bytes).ok()).peekable();
    others.peek()?;
    let mut union: Sketch = Sketch::decode(newest).ok()?;
    for other in others {
        for (ours, theirs) in union.registers.iter_mut().zip(other.registers) {
            *ours = theirs.max(*ours);
        }
    }
    Some(union.encode().into())
}

pub(super) fn is_sketch(bytes: &[u8]) -> bool {
    Sketch::decode(bytes).is_ok()
}

impl Sketch {
    pub(crate) fn of(key: &Key) -> Outcome<Self> {
        let Some(bytes) = key.string()? else {
            return Ok(Self { registers: vec![0; REGISTERS], is_dense: false });
        };
        Self::decode(bytes)
    }

    /// Adds the elements of `other`.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.is_dense |= other.is_dense;
        self.registers
            .iter_mut()
            .zip(&other.registers)
            .for_each(|(own, theirs)| *own = *theirs.max(own));
    }

    fn decode(bytes: &[u8]) -> Outcome<Self> {
        match bytes.split_first_chunk::<HEADER_BYTES>() {
            Some(([b'H', b'Y', b'L', b'L', 0, ..], body)) if body.len() == DENSE_BYTES => {
                let unpack = |&[a, b, c]: &[u8; 3]| {
                    [a & 63, a >> 6 | (b & 15) << 2, b >> 4 | (c & 3) << 4, c >> 2]
                };
                Ok(Self {
                    registers: body.as_chunks().0.iter().flat_map(unpack).collect(),
                    is_dense: true,
                })
            }
            Some(([b'H', b'Y', b'L', b'L', 1, ..], body)) => {
                let registers = decode_sparse(body).ok_or_else(|| {
                    Reply::Error("INVALIDOBJ Corrupted HLL object detected".to_owned())
                })?;
                Ok(Self { registers, is_dense: false })
            }
            _ => Err(Reply::Error(
                "WRONGTYPE Key is not a valid HyperLogLog string value.".to_owned(),
            )),
        }
    }

    /// Adds `element` to the sketch, and returns whether a register has changed.
    pub(crate) fn add(&mut self, element: &[u8]) -> bool {
        let hash = murmur64a(element);
        let index = usize::try_from(hash % REGISTERS as u64).unwrap_or_default();
        let value = u8::try_from((hash >> INDEX_BITS | 1 << VALUE_BITS).trailing_zeros() + 1)
            .unwrap_or_default();
        let register = self.registers.get_mut(index).expect("decoding checked the count");
        std::mem::replace(register, value.max(*register)) < value
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        assert_eq!(self.registers.len(), REGISTERS);
        let sparse = if self.is_dense { None } else { encode_sparse(&self.registers) };
        let mut bytes = [&b"HYLL"[..], &[u8::from(sparse.is_some())], &[0; 10], &[0x80]].concat();
        let pack = |&[a, b, c, d]: &[u8; 4]| [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
        match sparse {
            Some(body) => bytes.extend(body),
            None => bytes.extend(self.registers.as_chunks().0.iter().flat_map(pack)),
        }
        assert!(bytes.len() <= HEADER_BYTES + DENSE_BYTES, "the sparse encoding is never larger");
        bytes
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "the estimate is rounded, and the cast saturates"
    )]
    pub(crate) fn estimate(&self) -> i64 {
        let mut histogram = [0_u32; 64];
        for register in &self.registers {
            *histogram.get_mut(usize::from(*register)).expect("a register has 6 bits") += 1;
        }
        let histogram = histogram.map(f64::from);
        let total = REGISTERS as f64;
        let saturated = total * tau((total - histogram[VALUE_BITS + 1]) / total);
        let sum = histogram[1..=VALUE_BITS]
            .iter()
            .rev()
            .fold(saturated, |sum, count| (sum + count) * 0.5);
        (0.5 * std::f64::consts::LOG2_E * total * total
            / (sum + total * sigma(histogram[0] / total)))
        .round() as i64
    }
}

fn decode_sparse(mut body: &[u8]) -> Option<Vec<u8>> {
    let mut registers = Vec::with_capacity(REGISTERS);
    while let Some(&code) = body.split_off_first() {
        let (value, extra) = match code >> 6 {
            0 => (0, u16::from(code)),
            1 => (0, u16::from_be_bytes([code & 63, *body.split_off_first()?])),
            _ => ((code >> 2 & 31) + 1, u16::from(code & 3)),
        };
        let length =
            Some(registers.len() + usize::from(extra) + 1).filter(|length| *length <= REGISTERS)?;
        registers.resize(length, value);
    }
    (registers.len() == REGISTERS).then_some(registers)
}

/// Encodes the registers in the sparse format; `None` if they need the dense one.
fn encode_sparse(registers: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    for run in registers.chunk_by(u8::eq) {
        match (*run.first()?, u16::try_from(run.len() - 1).ok()?.to_be_bytes()) {
            (0, [0, extra @ ..64]) => body.push(extra),
            (0, [high, low]) => body.extend([0x40 | high, low]),
            (value @ ..=SPARSE_VALUE_MAX, _) => {
                for part in run.chunks(4) {
                    body.push(0x80 | (value - 1) << 2 | u8::try_from(part.len() - 1).ok()?);
                }
            }
            _ => return None,
        }
    }
    debug_assert_eq!(decode_sparse(&body).as_deref(), Some(registers), "it reads back");
    (HEADER_BYTES + body.len() <= SPARSE_BYTES_MAX).then_some(body)
}

/// The correction for empty registers: x + Σ x^(2^k) · 2^(k−1).
fn sigma(share: f64) -> f64 {
    if share == 1.0 {
        return f64::INFINITY;
    }
    let powers = std::iter::successors(Some(share * share), |power| Some(power * power));
    (0..64).zip(powers).fold(share, |sum, (step, power)| sum + power * 2_f64.powi(step))
}

/// The correction for saturated registers: (1 − x − Σ (1 − x^(2^−k))² · 2^−k) / 3.
fn tau(share: f64) -> f64 {
    let roots = std::iter::successors(Some(share.sqrt()), |root| Some(root.sqrt()));
    (1..64)
        .zip(roots)
        .fold(1.0 - share, |sum, (step, root)| sum - (1.0 - root).powi(2) * 0.5_f64.powi(step))
        / 3.0
}

/// MurmurHash64A with the seed that the format prescribes.
fn murmur64a(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xadc8_3b19;
    let multiply = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |word: u64| word ^ word >> 47;
    let (words, tail) = bytes.as_chunks();
    let mut hash = SEED ^ multiply(bytes.len() as u64);
    for word in words {
        hash = multiply(hash ^ multiply(fold(multiply(u64::from_le_bytes(*word)))));
    }
    if !tail.is_empty() {
        hash =
            multiply(hash ^ tail.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)));
    }
    fold(multiply(fold(hash)))
}
