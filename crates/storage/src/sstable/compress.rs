//! Compression of data blocks.
//!
//! Each frame records how its payload is compressed. The cache holds uncompressed payloads.
//!
//! 1. A compressed payload is the uncompressed length (4 bytes), followed by the LZ4 or Zstandard output.
//! 2. It is used only if it saves an eighth. A smaller gain is not worth decompressing on every read.
//! 3. After [`REFUSALS_MAX`] incompressible blocks in a row, only every [`RETRY_INTERVAL`]th is tried, so tables of hashed keys
//!    and pointers waste little CPU time.
//!
//! Invariants
//! - Decompression allocates at most [`RAW_BYTES_MAX`], and for LZ4 at most 255 times its input (LZ4's maximum ratio).
//! - A payload that does not decompress to exactly the stored length is malformed.

use crate::options::Compression;
use std::cell::RefCell;

use bytes::Bytes;

use crate::codec::{Reader, length_u32};

/// The maximum payload size for compression: four times a block with the largest default entry (a 2 KiB key and a 16 MiB value).
/// Larger payloads are stored uncompressed.
pub(super) const RAW_BYTES_MAX: usize = 64 * 1_024 * 1_024;

/// Size of the field that holds the uncompressed length, in bytes.
const LENGTH_BYTES: usize = 4;

/// Maximum expansion ratio of LZ4: one length byte adds at most 255 bytes of output.
const LZ4_RATIO_MAX: usize = 255;

/// Level of Zstandard: the fastest of the regular ones; 3 (the default) saves about 3 % more for twice the time.
const ZSTD_LEVEL: i32 = 1;

/// After this many incompressible blocks in a row (32 KiB), compression is tried only on occasional blocks.
const REFUSALS_MAX: u32 = 8;

/// While blocks are incompressible, compression is tried on only one in this many. That takes an eighth of the CPU time, and
/// still detects compressible data within 32 KiB.
const RETRY_INTERVAL: u32 = 8;

impl Compression {
    /// The tag that is stored in a frame.
    pub(super) fn tag(self) -> u8 {
        match self {
            Compression::None => 0,
            Compression::Lz4 => 1,
            Compression::Zstd => 2,
        }
    }

    /// Decodes a tag.
    pub(super) fn from_tag(tag: u8) -> Option<Compression> {
        match tag {
            0 => Some(Compression::None),
            1 => Some(Compression::Lz4),
            2 => Some(Compression::Zstd),
            _ => None,
        }
    }
}

/// Compresses the blocks of one table, one after the other.
pub(super) struct Compressor {
    compression: Compression,
    zstd: Option<zstd::bulk::Compressor<'static>>,
    out: Vec<u8>,
    /// Consecutive blocks for which compression was skipped or saved too little.
    refusals: u32,
}

impl Compressor {
    /// Creates a compressor for one table.
    pub(super) fn new(compression: Compression) -> Compressor {
        let zstd = (compression == Compression::Zstd).then(|| {
            zstd::bulk::Compressor::new(ZSTD_LEVEL).expect("a context is made of memory alone")
        });
        Compressor { compression, zstd, out: Vec::new(), refusals: 0 }
    }

    /// Returns the compression used and the bytes to store.
    pub(super) fn compress<'a>(&'a mut self, payload: &'a [u8]) -> (Compression, &'a [u8]) {
        let is_backing_off =
            self.refusals >= REFUSALS_MAX && !self.refusals.is_multiple_of(RETRY_INTERVAL);
        let worth = payload.len() - payload.len() / 8;
        let made =
            if is_backing_off || payload.len() > RAW_BYTES_MAX { None } else { self.run(payload) };
        match made.filter(|made| *made <= worth) {
            Some(made) => {
                self.refusals = 0;
                debug_assert!(made > LENGTH_BYTES && made <= self.out.len());
                (self.compression, self.out.get(..made).unwrap_or_default())
            }
            None => {
                self.refusals = self.refusals.wrapping_add(1);
                (Compression::None, payload)
            }
        }
    }

    /// Writes the length and the compressed data to `out`. Returns their total size.
    fn run(&mut self, payload: &[u8]) -> Option<usize> {
        let bound = match self.compression {
            Compression::None => return None,
            Compression::Lz4 => lz4_flex::block::get_maximum_output_size(payload.len()),
            Compression::Zstd => zstd::zstd_safe::compress_bound(payload.len()),
        };
        self.out.resize(LENGTH_BYTES + bound, 0);
        let (length, body) = self.out.split_at_mut_checked(LENGTH_BYTES)?;
        length.copy_from_slice(&length_u32(payload.len()).to_le_bytes());
        let made = match &mut self.zstd {
            Some(zstd) => zstd.compress_to_buffer(payload, body).ok()?,
            None => lz4_flex::block::compress_into(payload, body).ok()?,
        };
        Some(LENGTH_BYTES + made)
    }
}

/// Decompresses `stored`. Returns `None` if it is malformed.
pub(crate) fn decompress(compression: Compression, stored: Bytes) -> Option<Bytes> {
    if compression == Compression::None {
        return Some(stored);
    }
    let mut reader = Reader::new(&stored);
    let raw_bytes = usize::try_from(reader.u32()?).ok()?;
    let body = reader.bytes(reader.remaining())?;
    let bound = match compression {
        Compression::Lz4 => body.len().saturating_mul(LZ4_RATIO_MAX).min(RAW_BYTES_MAX),
        Compression::Zstd | Compression::None => RAW_BYTES_MAX,
    };
    if raw_bytes == 0 || raw_bytes > bound {
        return None;
    }
    let mut raw = vec![0; raw_bytes];
    let made = match compression {
        Compression::Lz4 => lz4_flex::block::decompress_into(body, &mut raw).ok()?,
        Compression::Zstd | Compression::None => zstd_decompress(body, &mut raw)?,
    };
    (made == raw_bytes).then(|| Bytes::from(raw))
}

fn zstd_decompress(body: &[u8], raw: &mut [u8]) -> Option<usize> {
    thread_local! {
        /// Each thread reuses one decompression context, because at about 100 KiB it is too large to allocate for every block.
        static CONTEXT: RefCell<Option<zstd::bulk::Decompressor<'static>>> = const { RefCell::new(None) };
    }
    CONTEXT.with_borrow_mut(|context| {
        if context.is_none() {
            *context = zstd::bulk::Decompressor::new().ok();
        }
        context.as_mut()?.decompress_to_buffer(body, raw).ok()
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::{Compression, Compressor, LENGTH_BYTES, decompress};

    /// Golden data: "atoll " forty times, compressed. Existing files must stay readable even if the libraries' output changes.
    const LZ4: &str = "f00000006f61746f6c6c200600d16061746f6c6c20";
    const ZSTD: &str = "f000000028b52ffd20f06d00003061746f6c6c200100e750a508";

    fn unhex(hex: &str) -> Vec<u8> {
        hex::decode(hex).unwrap()
    }

    #[test]
    fn golden_bytes_are_readable() {
        let text = Bytes::from("atoll ".repeat(40));
        for (compression, hex) in [(Compression::Lz4, LZ4), (Compression::Zstd, ZSTD)] {
            let mut compressor = Compressor::new(compression);
            let (_, stored) = compressor.compress(&text);
            let now = hex::encode(stored);
            let raw = decompress(compression, Bytes::from(unhex(hex)));
            assert_eq!(raw.as_ref(), Some(&text), "{compression:?}, today: {now}");
        }
    }

    #[test]
    fn what_does_not_shrink_is_soon_left_alone_and_tried_again() {
        let mut state = 1u64;
        let noise: Vec<u8> = std::iter::repeat_with(|| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            u8::try_from(state >> 56).unwrap()
        })
        .take(4_096)
        .collect();
        let text = vec![7; 4_096];
        for compression in [Compression::Lz4, Compression::Zstd] {
            let mut compressor = Compressor::new(compression);
            for _ in 0..20 {
                assert_eq!(compressor.compress(&noise), (Compression::None, noise.as_slice()));
            }
            let raw = (0..20).take_while(|_| compressor.compress(&text).0 == Compression::None);
            assert_eq!(raw.count(), 4, "the 25th is tried");
            assert_eq!(compressor.compress(&text).0, compression, "and then every one");
        }
    }

    #[test]
    fn promised_lengths_are_bounded_before_anything_is_allocated() {
        for compression in [Compression::Lz4, Compression::Zstd] {
            for length in [0, 1, 256, u32::MAX] {
                let mut stored = length.to_le_bytes().to_vec();
                stored.push(0);
                assert_eq!(decompress(compression, Bytes::from(stored)), None);
            }
            assert_eq!(decompress(compression, Bytes::from_static(&[1; LENGTH_BYTES - 1])), None);
        }
    }

    proptest! {
        #[test]
        fn payloads_round_trip(words in prop::collection::vec(0u8..4, 1..5_000)) {
            for compression in [Compression::None, Compression::Lz4, Compression::Zstd] {
                let mut compressor = Compressor::new(compression);
                let (how, stored) = compressor.compress(&words);
                prop_assert!(stored.len() <= words.len());
                let raw = decompress(how, Bytes::copy_from_slice(stored));
                prop_assert_eq!(raw.as_deref(), Some(words.as_slice()));
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), length in 0u32..2_000) {
            let mut stored = length.to_le_bytes().to_vec();
            stored.extend_from_slice(&bytes);
            for compression in [Compression::Lz4, Compression::Zstd] {
                let raw = decompress(compression, Bytes::from(stored.clone()));
                prop_assert!(raw.is_none_or(|raw| raw.len() == length as usize));
            }
        }
    }
}
