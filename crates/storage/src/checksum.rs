//! [`ChecksumSeed`]: a CRC32C that also covers the location of the data.
//!
//! Used by every format of the engine (log, SSTable, manifest, `CURRENT`).
//!
//! 1. The checksum starts with the file id, the offset in the file and a sequence (24 bytes, little endian).
//! 2. The covered parts follow, in order.
//!
//! Invariant: a well-formed structure that was written to, or read from, another place fails its check; file ids are
//! never reused within a store.
//!
//! Source: misdirected writes in Bairavasundaram et al., "An Analysis of Data Corruption in the Storage Stack", FAST 2008.

use crate::mutants::{Mutant, seeded_bug};

/// The location of a checksummed structure, which is hashed before its content.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChecksumSeed {
    /// The file's id.
    pub(crate) file_id: u64,
    /// Offset of the structure's first byte.
    pub(crate) offset: u64,
    /// Distinguishes structures at the same offset: the first sequence number, or the ordinal of a record or block.
    pub(crate) sequence: u64,
}

impl ChecksumSeed {
    /// The CRC32C of the seed followed by `parts`.
    pub(crate) fn checksum(&self, parts: &[&[u8]]) -> u32 {
        if seeded_bug(Mutant::ChecksumWithoutPlace) {
            return parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
        }
        let place = [self.file_id, self.offset, self.sequence].map(u64::to_le_bytes);
        let mut crc = crc32c::crc32c(place.as_flattened());
        for part in parts {
            crc = crc32c::crc32c_append(crc, part);
        }
        crc
    }
}

#[cfg(test)]
mod tests {
    use super::ChecksumSeed;

    #[test]
    fn every_part_of_the_place_matters() {
        let seed = ChecksumSeed { file_id: 1, offset: 2, sequence: 3 };
        let sum = seed.checksum(&[b"payload"]);
        assert_eq!(sum, seed.checksum(&[b"pay", b"load"]));
        assert_ne!(sum, ChecksumSeed { file_id: 2, ..seed }.checksum(&[b"payload"]));
        assert_ne!(sum, ChecksumSeed { offset: 3, ..seed }.checksum(&[b"payload"]));
        assert_ne!(sum, ChecksumSeed { sequence: 4, ..seed }.checksum(&[b"payload"]));
        assert_ne!(sum, seed.checksum(&[b"payloaD"]));
    }
}
