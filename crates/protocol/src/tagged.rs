//! Tagged fields: the encoding of message extensions, and of the sections of a topology document.
//!
//! ```text
//! size field
//!    2 tag      bits 0 to 14: the field number, from 1; bit 15: critical
//!    4 length
//!    … value
//! ```
//!
//! Invariants
//! - Field numbers are strictly ascending, so no field occurs twice.
//! - A reader skips an unknown field, unless it is critical.

use smallvec::SmallVec;

use crate::codec::CodecError;

/// The tag bit of a field that a reader must not ignore.
pub(crate) const CRITICAL: u16 = 1 << 15;

/// Encodes fields.
#[derive(Default)]
pub(crate) struct Writer {
    /// The encoded fields. The inline capacity holds the extensions of a get or put without a heap allocation.
    bytes: SmallVec<u8, 64>,
    last: u16,
}

impl Writer {
    /// Appends an empty field, if there is a tag.
    #[inline]
    pub(crate) fn put_flag(&mut self, tag: Option<u16>) {
        if let Some(tag) = tag {
            self.put(tag, &[]);
        }
    }

    pub(crate) fn put(&mut self, tag: u16, value: &[u8]) {
        assert!(tag & !CRITICAL > self.last, "field numbers are ascending");
        self.last = tag & !CRITICAL;
        let length = u32::try_from(value.len()).expect("a field is shorter than a frame");
        self.bytes.extend_from_slice_copy(&tag.to_le_bytes());
        self.bytes.extend_from_slice_copy(&length.to_le_bytes());
        self.bytes.extend_from_slice_copy(value);
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Decodes fields.
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    last: u16,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, last: 0 }
    }

    /// The tag and value of the next field; `None` at the end.
    pub(crate) fn next_field(&mut self) -> Result<Option<(u16, &'a [u8])>, CodecError> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let (tag, value, rest) =
            split(self.rest).ok_or(CodecError::Trailing { extra: self.rest.len() })?;
        let number = tag & !CRITICAL;
        if number <= self.last {
            return Err(CodecError::Malformed {
                detail: format!("field {number} is repeated or out of order"),
            });
        }
        debug_assert!(rest.len() < self.rest.len(), "the reader advances");
        *self = Self { rest, last: number };
        Ok(Some((tag, value)))
    }
}

/// Checks that an unknown field may be skipped.
pub(crate) fn skip(tag: u16) -> Result<(), CodecError> {
    if tag & CRITICAL == 0 {
        return Ok(());
    }
    let detail =
        format!("this release does not support critical field {}; upgrade it", tag & !CRITICAL);
    Err(CodecError::Malformed { detail })
}

fn split(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let (tag, rest) = bytes.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((u16::from_le_bytes(*tag), value, rest))
}
