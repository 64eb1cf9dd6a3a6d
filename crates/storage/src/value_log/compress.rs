//! The encoding of one value in a sorted value file: a tag, then the value or a Zstandard frame without its magic number.

use std::cell::RefCell;

use zstd::bulk::Compressor;
use zstd::zstd_safe::{DCtx, compress_bound};

use super::dictionary::Dictionary;

/// The first bytes of every Zstandard frame.
const FRAME_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The largest value that is compressed. The limit bounds how much memory a malformed pointer can make a read allocate.
pub(super) const COMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The largest frame buffer that a thread keeps between reads.
const FRAME_BUFFER_BYTES_MAX: usize = 64 << 10;

/// After this many incompressible values in a row, only every [`RETRY_INTERVAL`]th is tried.
const FAILURES_MAX: u64 = 64;

/// While values are incompressible, only one in this many is tried. With 1 KiB values, compression can resume within 32 KiB.
const RETRY_INTERVAL: u64 = 32;

/// How a value is stored. The discriminant is its tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Raw = 0,
    Zstd = 1,
    ZstdWithDictionary = 2,
}

impl Encoding {
    /// Splits a stored value into its encoding and its body.
    pub(super) fn split(stored: &[u8]) -> Option<(Self, &[u8])> {
        let (tag, body) = stored.split_first()?;
        let all = [Self::Raw, Self::Zstd, Self::ZstdWithDictionary];
        Some((*all.get(usize::from(*tag))?, body))
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Zstd => "zstd",
            Self::ZstdWithDictionary => "zstd-dictionary",
        }
    }
}

/// The trade between CPU time and space. The discriminant is the Zstandard level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effort {
    /// No compression.
    Off = 0,
    /// The faster level, used for bulk ingestion and for values that gain nothing from `Normal`.
    Fast = 1,
    /// The level for background rewrites. On JSON, its output is 5% smaller than with `Fast`, and it takes a third more time.
    Normal = 3,
}

/// Encodes values with one dictionary, or with none.
pub(super) struct Encoder {
    /// `None` if compression is off, or Zstandard rejected the dictionary. Values are then stored raw.
    compressor: Option<Compressor<'static>>,
    encoding: Encoding,
    frame: Vec<u8>,
    stored: Vec<u8>,
    /// Values in a row that were stored raw.
    failures: u64,
}

impl Encoder {
    /// Creates an encoder. If `dictionary` is empty, values are compressed without one.
    pub(super) fn new(effort: Effort, dictionary: &[u8]) -> Self {
        let compressor =
            Compressor::with_dictionary(effort as i32, dictionary).and_then(|mut zstd| {
                // Omit the length and dictionary id from each frame: the pointer stores the length, and a file has one
                // dictionary.
                zstd.include_contentsize(false)?;
                zstd.include_dictid(false)?;
                Ok(zstd)
            });
        let encoding =
            if dictionary.is_empty() { Encoding::Zstd } else { Encoding::ZstdWithDictionary };
        Self {
            compressor: compressor.ok().filter(|_| effort != Effort::Off),
            encoding,
            frame: Vec::new(),
            stored: Vec::new(),
            failures: 0,
        }
    }

    /// The stored form of `value`. It is raw unless compression saves an eighth.
    pub(super) fn encode(&mut self, value: &[u8]) -> &[u8] {
        let is_tried = self.failures < FAILURES_MAX || self.failures.is_multiple_of(RETRY_INTERVAL);
        let is_compressed = is_tried && value.len() <= COMPRESSED_BYTES_MAX && self.compress(value);
        let body = self
            .frame
            .strip_prefix(&FRAME_MAGIC)
            .filter(|body| is_compressed && body.len() < value.len() - value.len() / 8);
        self.failures = if body.is_some() { 0 } else { self.failures + 1 };
        self.stored.clear();
        self.stored.push(body.map_or(Encoding::Raw, |_| self.encoding) as u8);
        self.stored.extend_from_slice(body.unwrap_or(value));
        &self.stored
    }

    fn compress(&mut self, value: &[u8]) -> bool {
        self.frame.clear();
        self.frame.reserve(compress_bound(value.len()));
        self.compressor
            .as_mut()
            .is_some_and(|zstd| zstd.compress_to_buffer(value, &mut self.frame).is_ok())
    }
}

/// Decompresses `body` to exactly `bytes`. Returns `None` if it is malformed.
pub(super) fn decompress(
    body: &[u8],
    dictionary: Option<&Dictionary>,
    bytes: usize,
) -> Option<Vec<u8>> {
    thread_local! {
        /// Each thread reuses one decompression context, because at about 100 KiB it is too large to allocate for each value.
        static CONTEXT: RefCell<(DCtx<'static>, Vec<u8>)> = RefCell::new((DCtx::create(), Vec::new()));
    }
    if bytes > COMPRESSED_BYTES_MAX {
        return None;
    }
    let mut value = Vec::with_capacity(bytes);
    let written = CONTEXT.with_borrow_mut(|(context, frame)| {
        frame.extend_from_slice(&FRAME_MAGIC);
        frame.extend_from_slice(body);
        let written = match dictionary {
            Some(dictionary) => {
                context.decompress_using_ddict(&mut value, frame, &dictionary.prepared)
            }
            None => context.decompress(&mut value, frame),
        };
        frame.clear();
        frame.shrink_to(FRAME_BUFFER_BYTES_MAX);
        written
    });
    (written == Ok(bytes)).then_some(value)
}
