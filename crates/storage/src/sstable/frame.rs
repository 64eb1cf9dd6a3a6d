//! Frames: the on-disk envelope of every block in a table.
//!
//! Written by the table writer, read by [`Table`](super::Table).
//!
//! 1. A frame is the stored payload, a kind byte, a compression byte, and a checksum of all three.
//! 2. The checksum also covers the file id, the offset and the block's ordinal in the file.
//!
//! Invariant: a payload is returned, decompressed, only if its checksum and kind are correct.

use bytes::Bytes;

use crate::checksum::ChecksumSeed;
use crate::codec::Reader;
use crate::error::Error;
use crate::files::{ReadSource, StoreFile};
use crate::mutants::{Mutant, seeded_bug};

use super::compress::decompress;
use crate::options::Compression;

/// Length of the trailer after each payload: kind, compression and CRC32C.
pub(super) const TRAILER_BYTES: usize = 6;

/// The type of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BlockKind {
    /// A data block, which holds the table's entries.
    Data,
    /// The filter over whole keys.
    Filter,
    /// A lower-level index block, which lists data blocks.
    Partition,
    /// The filter over the first bytes of keys.
    Prefixes,
    /// The references to value files.
    References,
    /// The top-level index block, which lists the lower-level ones.
    Top,
}

impl BlockKind {
    fn tag(self) -> u8 {
        match self {
            BlockKind::Data => 1,
            BlockKind::Filter => 2,
            BlockKind::Partition => 3,
            BlockKind::Prefixes => 4,
            BlockKind::References => 5,
            BlockKind::Top => 6,
        }
    }
}

/// The identity and location of a block in a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableBlock {
    /// The block's type.
    pub(crate) kind: BlockKind,
    /// The block's position in the file, counting blocks of all kinds from 0.
    pub(crate) ordinal: u64,
    /// The block's offset in the file.
    pub(crate) offset: u64,
    /// The block's stored size, including its trailer.
    pub(crate) bytes: u32,
}

/// Appends `payload` and its trailer (kind, compression tag and checksum) to `out`, and returns their total length. The payload
/// must already be compressed as `compression` says.
pub(super) fn seal(
    out: &mut Vec<u8>,
    payload: &[u8],
    compression: Compression,
    kind: BlockKind,
    seed: ChecksumSeed,
) -> usize {
    assert!(!payload.is_empty(), "a block has content");
    debug_assert!(compression == Compression::None || kind == BlockKind::Data);
    atoll_platform::yield_if_low_priority();
    let tags = [kind.tag(), compression.tag()];
    let crc = seed.checksum(&[payload, &tags]);
    out.extend_from_slice(payload);
    out.extend_from_slice(&tags);
    out.extend_from_slice(&crc.to_le_bytes());
    payload.len() + TRAILER_BYTES
}

/// Verifies a frame against `kind` and `seed`. Returns its decompressed payload, or the reason why it is invalid.
pub(crate) fn open(
    mut frame: Bytes,
    kind: BlockKind,
    seed: ChecksumSeed,
) -> Result<Bytes, &'static str> {
    atoll_platform::yield_if_low_priority();
    let payload_bytes = frame.len().checked_sub(TRAILER_BYTES).ok_or("block is too short")?;
    let trailer = frame.split_off(payload_bytes);
    let mut reader = Reader::new(&trailer);
    let (tags, crc) = reader.bytes(2).zip(reader.u32()).ok_or("block is too short")?;
    if crc != seed.checksum(&[&frame, tags]) && !seeded_bug(Mutant::BlockChecksumSkipped) {
        return Err("block does not check");
    }
    let compression = match tags {
        [tag, compression] if *tag == kind.tag() => Compression::from_tag(*compression),
        _ => return Err("block is of another kind"),
    };
    assert!(frame.len() == payload_bytes);
    compression
        .and_then(|compression| decompress(compression, frame))
        .filter(|payload| !payload.is_empty())
        .ok_or("block cannot be decompressed")
}

/// Reads `block` from `file`, whose id is `file_id`, verifies it, and returns its decompressed payload.
pub(super) fn read(file: &StoreFile, file_id: u64, block: TableBlock) -> Result<Bytes, Error> {
    read_from(ReadSource::Disk, file, file_id, block)
}

/// Like `read`, with an explicit read source.
pub(super) fn read_from(
    source: ReadSource,
    file: &StoreFile,
    file_id: u64,
    block: TableBlock,
) -> Result<Bytes, Error> {
    let corrupt = |what| file.corrupt(block.offset, what);
    let count = usize::try_from(block.bytes).map_err(|_| corrupt("block is too long"))?;
    let frame = file.read(block.offset, count, source)?;
    let seed = ChecksumSeed { file_id, offset: block.offset, sequence: block.ordinal };
    open(frame, block.kind, seed).map_err(corrupt)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::{BlockKind, TRAILER_BYTES, open, seal};
    use crate::checksum::ChecksumSeed;
    use crate::options::Compression;

    const SEED: ChecksumSeed = ChecksumSeed { file_id: 3, offset: 40, sequence: 2 };

    #[test]
    fn golden_bytes() {
        let mut out = Vec::new();
        let bytes = seal(&mut out, b"payload", Compression::None, BlockKind::Data, SEED);
        let hex = hex::encode(&out);
        assert_eq!((bytes, hex.as_str()), (7 + TRAILER_BYTES, "7061796c6f6164010076815995"));
        let opened = open(Bytes::from(out), BlockKind::Data, SEED);
        assert_eq!(opened, Ok(Bytes::from_static(b"payload")));
    }

    #[test]
    fn another_place_or_kind_is_refused() {
        let mut out = Vec::new();
        seal(&mut out, b"payload", Compression::None, BlockKind::Data, SEED);
        let frame = Bytes::from(out);
        assert!(open(frame.clone(), BlockKind::Data, ChecksumSeed { offset: 41, ..SEED }).is_err());
        assert!(open(frame.clone(), BlockKind::Top, SEED).is_err());
        assert!(open(frame.slice(1..), BlockKind::Data, SEED).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let _ = open(Bytes::from(bytes), BlockKind::Data, SEED);
        }
    }
}
