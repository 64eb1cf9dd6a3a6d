//! [`SortedWriter`]: writes a sorted value file, in which values are in key order and compressed one by one (decision 0053).
//!
//! 1. The first values are compressed without a dictionary, and sampled. Small files therefore store none.
//! 2. The store's latest dictionary is adopted if it suits the samples. Otherwise sampling continues, and a new one is trained.
//! 3. The faster Zstandard level is used if it compresses the samples about as well (decision 0088).
//!
//! Invariant: a pointer has the length and digest of the uncompressed value.

use std::sync::Arc;

use super::compress::{Effort, Encoder};
use super::dictionary::{Dictionaries, TRAINED_BYTES_MIN, Trained, train};
use super::footer::{DICTIONARY_KEY, FOOTER_KEY, Footer};
use super::packed::Unpacked;
use super::writer::ValueWriter;
use crate::batch::OperationKind;
use crate::codec::length_u32;
use crate::entry::{Pointer, digest};
use crate::error::Error;
use crate::mutants::{Mutant, seeded_bug};
use crate::options::{Compression, Options};

/// The maximum size of a compression dictionary, which is used with default options. Doubling it would save another 3% of space,
/// but make decompression a sixth slower.
const DICTIONARY_BYTES_MAX: u64 = 64 << 10;

/// The minimum size of a compression dictionary. The size scales with `table_bytes`, so this applies only to tiny tables.
const DICTIONARY_BYTES_MIN: u64 = 16;

/// A dictionary is trained once the samples reach this multiple of its size. Three times as many samples gain less than 1%.
const TRAINING_FACTOR: usize = 16;

/// Maximum bytes sampled from the start of a value. The rest of a long value compresses against its own earlier bytes.
const SAMPLE_BYTES_MAX: usize = 8 << 10;

/// An existing dictionary is reused if its compression ratio (output size per input byte) on the new samples is at most this
/// percentage of the ratio on its training samples.
const REUSE_PERCENT_MAX: usize = 130;

/// Sampled values count as unrelated if compressing them together gives at least this percentage of the size that compressing
/// them one by one gives. For random base64 text it is about 94%.
const UNRELATED_PERCENT_MIN: usize = 90;

/// Values that have little in common get a dictionary of 1/16 of the usual size. They benefit only from its entropy tables, and
/// the smaller dictionary is trained in an eighth of the time.
const UNRELATED_FRACTION: usize = 16;

/// The number of samples on which the two Zstandard levels are compared.
const LEVEL_SAMPLES: usize = 32;

/// The faster level is used if its output is at most this percentage of the slower level's.
const FAST_PERCENT_MAX: usize = 101;

/// Writes one sorted value file.
pub(crate) struct SortedWriter {
    file: ValueWriter,
    effort: Effort,
    encoder: Encoder,
    dictionaries: Arc<Dictionaries>,
    dictionary_bytes: usize,
    /// The values sampled for choosing or training a dictionary. `None` once the file has one.
    samples: Option<Vec<Vec<u8>>>,
    sampled_bytes: usize,
    /// The stored size of the samples, without a dictionary.
    sampled_stored_bytes: usize,
    encoded_values: u64,
    footer: Footer,
}

impl SortedWriter {
    /// Writes to the empty `file`.
    pub(crate) fn new(
        file: ValueWriter,
        dictionaries: &Arc<Dictionaries>,
        options: &Options,
        effort: Effort,
    ) -> Self {
        let effort =
            if options.compression_bottom == Compression::None { Effort::Off } else { effort };
        let dictionary_bytes =
            (options.table_bytes / 64).clamp(DICTIONARY_BYTES_MIN, DICTIONARY_BYTES_MAX);
        Self {
            file,
            effort,
            encoder: Encoder::new(effort, &[]),
            dictionaries: Arc::clone(dictionaries),
            dictionary_bytes: usize::try_from(dictionary_bytes).unwrap_or(0),
            samples: Some(Vec::new()),
            sampled_bytes: 0,
            sampled_stored_bytes: 0,
            encoded_values: 0,
            footer: Footer::default(),
        }
    }

    pub(crate) fn append(&mut self, value: &[u8]) -> Result<Pointer, Error> {
        atoll_platform::yield_if_low_priority();
        self.encoded_values += 1;
        let stored = self.encoder.encode(value);
        let pointer = Pointer {
            file_id: self.file.file_id(),
            offset: self.file.append_operation(OperationKind::Put, &[], stored)?,
            bytes: length_u32(value.len()),
            encoded_bytes: length_u32(stored.len()),
            digest: digest(if seeded_bug(Mutant::RewriteChangesDigest) { stored } else { value }),
        };
        if pointer.encoded_bytes <= pointer.bytes {
            self.sample(value, pointer.encoded_bytes as usize)?;
        }
        Ok(pointer)
    }

    /// Whether `value` can be appended without being compressed again.
    pub(crate) fn suits(&self, value: &Unpacked) -> bool {
        self.samples.is_some()
            || value
                .compressed
                .as_ref()
                .is_none_or(|compressed| compressed.dictionary.digest == self.footer.digest)
    }

    /// Appends a value from another store or file. It stays compressed as it is, unless the file has another dictionary.
    pub(crate) fn append_unpacked(
        &mut self,
        Unpacked { value, compressed }: &Unpacked,
    ) -> Result<Pointer, Error> {
        let Some(compressed) = compressed else { return self.append(value) };
        let dictionary = &compressed.dictionary;
        if self.samples.is_some() {
            self.adopt(Encoder::new(self.effort, &dictionary.bytes), &dictionary.bytes)?;
        }
        if self.footer.digest != dictionary.digest {
            return self.append(value);
        }
        Ok(Pointer {
            file_id: self.file.file_id(),
            offset: self.file.append_operation(OperationKind::Put, &[], &compressed.stored)?,
            bytes: length_u32(value.len()),
            encoded_bytes: length_u32(compressed.stored.len()),
            digest: compressed.digest,
        })
    }

    /// The number of values that were encoded, rather than copied in their compressed form.
    pub(super) fn encoded_values(&self) -> u64 {
        self.encoded_values
    }

    /// See [`ValueWriter::sync_records`].
    pub(crate) fn sync_records(&mut self) -> Result<(), Error> {
        self.file.sync_records()
    }

    /// Completes and syncs the file, and returns its length.
    pub(crate) fn finish(mut self) -> Result<u64, Error> {
        self.file.append_operation(OperationKind::Put, FOOTER_KEY, &self.footer.encode())?;
        self.file.finish()
    }

    fn sample(&mut self, value: &[u8], stored_bytes: usize) -> Result<(), Error> {
        let Some(samples) = &mut self.samples else { return Ok(()) };
        let sample = value.get(..SAMPLE_BYTES_MAX).unwrap_or(value);
        samples.push(sample.to_vec());
        let before = self.sampled_bytes;
        self.sampled_bytes += sample.len();
        self.sampled_stored_bytes += stored_bytes * sample.len() / value.len();
        if (before..self.sampled_bytes).contains(&self.dictionary_bytes)
            && let Some(offered) = self.dictionaries.offer()
        {
            let mut encoder = cheapest_encoder(self.effort, &offered.bytes, samples);
            if per_mille(&mut encoder, samples) * 100 <= offered.per_mille * REUSE_PERCENT_MAX {
                self.adopt(encoder, &offered.bytes)?;
                if seeded_bug(Mutant::SharedDictionaryNotStored) {
                    self.footer.offset = 0;
                }
                return Ok(());
            }
        }
        if self.sampled_bytes >= self.dictionary_bytes * TRAINING_FACTOR {
            let together = Encoder::new(Effort::Fast, &[]).encode(&samples.concat()).len();
            let is_unrelated = together * 100 >= self.sampled_stored_bytes * UNRELATED_PERCENT_MIN;
            let small_bytes = self.dictionary_bytes / UNRELATED_FRACTION;
            let bytes = if is_unrelated && small_bytes >= TRAINED_BYTES_MIN {
                let fewer = samples.iter().step_by(UNRELATED_FRACTION).cloned();
                train(&fewer.collect::<Vec<_>>(), small_bytes)
            } else {
                train(samples, self.dictionary_bytes)
            };
            let mut encoder = cheapest_encoder(self.effort, &bytes, samples);
            let per_mille = per_mille(&mut encoder, samples);
            self.adopt(encoder, &bytes)?;
            self.dictionaries.publish(Trained { bytes, per_mille }, self.file.file_id());
        }
        Ok(())
    }

    fn adopt(&mut self, encoder: Encoder, dictionary: &[u8]) -> Result<(), Error> {
        assert!(self.footer == Footer::default(), "a file has one dictionary");
        assert!(!dictionary.is_empty(), "a length of 0 in the footer means no dictionary");
        let offset = self.file.append_operation(OperationKind::Put, DICTIONARY_KEY, dictionary)?;
        self.footer =
            Footer { offset, bytes: length_u32(dictionary.len()), digest: digest(dictionary) };
        self.encoder = encoder;
        self.samples = None;
        Ok(())
    }
}

/// An encoder with `effort`, or a faster one if that compresses the last `samples` about as well.
fn cheapest_encoder(effort: Effort, dictionary: &[u8], samples: &[Vec<u8>]) -> Encoder {
    let mut encoder = Encoder::new(effort, dictionary);
    if effort != Effort::Normal {
        return encoder;
    }
    let last: &[Vec<u8>] = samples.rchunks(LEVEL_SAMPLES).next().unwrap_or_default();
    let mut fast = Encoder::new(Effort::Fast, dictionary);
    let is_enough =
        per_mille(&mut fast, last) * 100 <= per_mille(&mut encoder, last) * FAST_PERCENT_MAX;
    if is_enough { fast } else { encoder }
}

/// The stored size of `samples`, in thousandths of their size.
fn per_mille(encoder: &mut Encoder, samples: &[Vec<u8>]) -> usize {
    let stored: usize = samples.iter().map(|sample| encoder.encode(sample).len()).sum();
    stored * 1_000 / samples.iter().map(Vec::len).sum::<usize>().max(1)
}
