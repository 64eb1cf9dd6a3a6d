//! Packed values: carries compressed values to another store, which keeps them without compressing them again.
//!
//! The receiver's request lists the dictionaries that it has, and the sender's header adds those that it lacks. `docs/internals/formats.md`
//! has the bytes.
//!
//! Invariant: the receiver decompresses every value and checks its digest. The sender does neither.

use std::sync::Arc;

use bytes::Bytes;

use super::compress::{Encoding, decompress};
use super::dictionary::Dictionary;
use super::file::ValueFile;
use crate::codec::{Reader, put_prefixed};
use crate::entry::{Pointer, digest};
use crate::mutants::{Mutant, seeded_bug};

/// The format version, which is the first byte of the receiver's request.
const VERSION: u8 = 1;

/// The tag of an uncompressed value. Other tags are dictionary numbers, from 1.
const PLAIN: u8 = 0;

/// Maximum number of dictionaries per transfer, at 160 KiB of memory each. Values that need another one are sent uncompressed.
const DICTIONARIES_MAX: usize = 32;

/// Encodes the values of one reply to another store, and collects the compression dictionaries that the receiver lacks.
pub struct Packer {
    digests: Vec<u64>,
    header: Vec<u8>,
}

/// Decodes the values from a `Packer`, and keeps their dictionaries between replies. Cheap to clone.
#[derive(Clone, Default)]
pub struct Unpacker {
    /// The received dictionaries, each with the number of the last reply that used it.
    dictionaries: Vec<(Arc<Dictionary>, u64)>,
    replies: u64,
}

/// A verified, uncompressed value. If it arrived compressed, that form is kept too, so it can be stored without recompression.
pub struct Unpacked {
    pub(super) value: Bytes,
    pub(super) compressed: Option<Compressed>,
}

pub(super) struct Compressed {
    pub(super) dictionary: Arc<Dictionary>,
    pub(super) stored: Bytes,
    pub(super) digest: u64,
}

impl Packer {
    /// After decompression, a scan page is at most this many times as large as its byte limit, plus one value.
    pub const EXPANSION_MAX: u32 = 4;

    /// The size that a packed value counts towards a page's limit.
    pub fn weight(packed: &[u8]) -> usize {
        packed.len().max(Self::unpacked_len(packed) / Self::EXPANSION_MAX as usize)
    }

    pub(crate) fn weight_of(pointer: &Pointer) -> u32 {
        pointer.stored_bytes().max(pointer.bytes / Self::EXPANSION_MAX)
    }

    /// Parses an [`Unpacker::request`]. Returns `None` if `request` is not one.
    pub fn new(request: &[u8]) -> Option<Self> {
        let (digests, rest) = request.strip_prefix(&[VERSION])?.as_chunks();
        let digests: Vec<_> = digests.iter().copied().map(u64::from_le_bytes).collect();
        (rest.is_empty() && digests.len() <= DICTIONARIES_MAX)
            .then_some(Self { digests, header: Vec::new() })
    }

    /// The dictionaries that the receiver lacks, for [`Unpacker::accept`].
    pub fn into_header(self) -> Bytes {
        self.header.into()
    }

    /// The length of a packed value when it is unpacked.
    pub fn unpacked_len(packed: &[u8]) -> usize {
        let mut reader = Reader::new(packed);
        match reader.u8() {
            Some(PLAIN) => reader.remaining(),
            _ => reader.u32().unwrap_or(0) as usize,
        }
    }

    pub(crate) fn plain(value: &[u8]) -> Bytes {
        [&[PLAIN], value].concat().into()
    }

    /// Encodes the `stored` bytes of a value for transfer without decompressing them. Returns `None` if they are not compressed
    /// with the file's dictionary, or the transfer has no room for another dictionary.
    pub(crate) fn pack(
        &mut self,
        file: &ValueFile,
        pointer: &Pointer,
        stored: &[u8],
    ) -> Option<Bytes> {
        let dictionary = file.dictionary()?;
        let known = self.digests.iter().position(|digest| *digest == dictionary.digest);
        let index = known.unwrap_or(self.digests.len());
        if Encoding::split(stored)?.0 != Encoding::ZstdWithDictionary || index == DICTIONARIES_MAX {
            return None;
        }
        if known.is_none() {
            self.digests.push(dictionary.digest);
            put_prefixed(&mut self.header, &dictionary.bytes);
        }
        let tag = [u8::try_from(index + 1).ok()?];
        Some(
            [&tag[..], &pointer.bytes.to_le_bytes(), &pointer.digest.to_le_bytes(), stored]
                .concat()
                .into(),
        )
    }
}

impl Unpacker {
    /// Builds the next request, which lists the dictionaries that this side has. If there is no room for another, first forgets
    /// those that the last reply did not use.
    pub fn request(&mut self) -> Bytes {
        if self.dictionaries.len() == DICTIONARIES_MAX {
            self.dictionaries.retain(|(_, used)| *used == self.replies);
        }
        let digests =
            self.dictionaries.iter().flat_map(|(dictionary, _)| dictionary.digest.to_le_bytes());
        std::iter::once(VERSION).chain(digests).collect()
    }

    /// Loads the new dictionaries in a reply's `header`, and notes which ones its `values` use. Returns `None` if either is
    /// malformed.
    pub fn accept<'a>(
        &mut self,
        header: &[u8],
        values: impl Iterator<Item = &'a Bytes>,
    ) -> Option<()> {
        self.replies += 1;
        let mut reader = Reader::new(header);
        while reader.remaining() > 0 && self.dictionaries.len() < DICTIONARIES_MAX {
            let bytes = reader.prefixed().filter(|bytes| !bytes.is_empty())?;
            self.dictionaries.push((Dictionary::new(bytes)?, self.replies));
        }
        for index in values.filter_map(|value| value.first()?.checked_sub(1)) {
            self.dictionaries.get_mut(usize::from(index))?.1 = self.replies;
        }
        (reader.remaining() == 0).then_some(())
    }

    /// Unpacks a value of the last accepted reply. Returns `None` if it is damaged.
    pub fn unpack(&self, packed: &Bytes) -> Option<Unpacked> {
        let mut reader = Reader::new(packed);
        let Some(index) = reader.u8()?.checked_sub(1) else {
            return Some(packed.slice(1..).into());
        };
        let dictionary = Arc::clone(&self.dictionaries.get(usize::from(index))?.0);
        let bytes = reader.u32()? as usize;
        let expected = reader.u64()?;
        let stored = packed.slice_ref(reader.bytes(reader.remaining())?);
        let (Encoding::ZstdWithDictionary, body) = Encoding::split(&stored)? else { return None };
        let value = Bytes::from(decompress(body, Some(&dictionary), bytes)?);
        let digest = digest(&value);
        let compressed = Some(Compressed { dictionary, stored, digest });
        (digest == expected || seeded_bug(Mutant::PackedValueUnchecked))
            .then_some(Unpacked { value, compressed })
    }
}

impl Unpacked {
    /// The uncompressed value.
    pub fn value(&self) -> &Bytes {
        &self.value
    }
}

impl From<Bytes> for Unpacked {
    fn from(value: Bytes) -> Self {
        Self { value, compressed: None }
    }
}
