//! The footer of a sorted value file, which locates its dictionary. It is the value of the file's last operation.

use crate::codec::Reader;
use crate::error::Error;
use crate::files::StoreFile;

/// The key of the operation that holds the dictionary. Values have an empty key.
pub(super) const DICTIONARY_KEY: &[u8] = b"dictionary";

/// The key of the operation that holds the footer.
pub(super) const FOOTER_KEY: &[u8] = b"footer";

/// The size of the footer: the dictionary's offset (8 bytes), length (4) and digest (8), and the magic (8).
const FOOTER_BYTES: usize = 28;

/// The last bytes of the file. The digit is the format version.
const MAGIC: &[u8; 8] = b"ATOLLSV1";

/// The place and digest of the dictionary. All zero if there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Footer {
    pub(super) offset: u64,
    pub(super) bytes: u32,
    pub(super) digest: u64,
}

impl Footer {
    pub(super) fn encode(self) -> Vec<u8> {
        [
            &self.offset.to_le_bytes()[..],
            &self.bytes.to_le_bytes(),
            &self.digest.to_le_bytes(),
            MAGIC,
        ]
        .concat()
    }

    /// Reads the footer of `file`, which is `end` bytes long. The caller checks the dictionary's digest.
    pub(super) fn read(file: &StoreFile, end: u64) -> Result<Self, Error> {
        let at = end.saturating_sub(FOOTER_BYTES as u64);
        Self::decode(&file.read_exact(at, FOOTER_BYTES)?)
            .filter(|footer| footer.offset.saturating_add(footer.bytes.into()) <= at)
            .ok_or_else(|| file.corrupt(at, "the footer of the value file is damaged"))
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let footer = Self { offset: reader.u64()?, bytes: reader.u32()?, digest: reader.u64()? };
        (reader.bytes(reader.remaining())? == MAGIC).then_some(footer)
    }
}
