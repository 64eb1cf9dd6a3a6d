//! Zstandard dictionaries of sorted value files.
//!
//! Each file stores its own copy, so it depends on no other file. Files with equal dictionaries share one in memory.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use zstd::zstd_safe::DDict;

use crate::entry::digest;

/// The minimum size of a trained dictionary. Smaller ones are just concatenated samples, because the entropy tables that training
/// adds would take much of their space.
pub(super) const TRAINED_BYTES_MIN: usize = 4 << 10;

/// The number of files (about 1 GiB of values) that may reuse a dictionary before a new one is trained, which takes 0.15 s.
const FILES_PER_DICTIONARY: u32 = 32;

/// A dictionary that is ready for decompression.
pub(super) struct Dictionary {
    pub(super) digest: u64,
    pub(super) bytes: Box<[u8]>,
    pub(super) prepared: DDict<'static>,
}

impl Dictionary {
    /// Returns `None` if `bytes` are malformed.
    pub(super) fn new(bytes: &[u8]) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            digest: digest(bytes),
            bytes: bytes.into(),
            prepared: DDict::try_create(bytes)?,
        }))
    }
}

/// The dictionaries of one store.
#[derive(Default)]
pub(crate) struct Dictionaries {
    /// The dictionaries in memory, keyed by their digest so that files can share them.
    loaded: Mutex<BTreeMap<u64, Weak<Dictionary>>>,
    /// The most recently trained dictionary, and the number of new files that it has been offered to for reuse.
    latest: Mutex<Option<(Trained, u32)>>,
    /// The lowest id of a file whose dictionary may be offered. Accessed under the lock of `latest`.
    file_id_min: AtomicU64,
}

/// A dictionary for compression.
#[derive(Clone)]
pub(super) struct Trained {
    pub(super) bytes: Bytes,
    /// The compressed size of its training samples, in thousandths of their size.
    pub(super) per_mille: usize,
}

impl Dictionaries {
    pub(super) fn find(&self, digest: u64) -> Option<Arc<Dictionary>> {
        self.loaded.lock().get(&digest)?.upgrade()
    }

    /// Prepares `bytes` for decompression. Returns `None` if they are malformed.
    pub(super) fn load(&self, bytes: &[u8]) -> Option<Arc<Dictionary>> {
        let dictionary = Dictionary::new(bytes)?;
        let mut loaded = self.loaded.lock();
        loaded.retain(|_, dictionary| dictionary.strong_count() > 0);
        loaded.insert(dictionary.digest, Arc::downgrade(&dictionary));
        Some(dictionary)
    }

    /// The dictionary that a new file should try before it trains one.
    pub(super) fn offer(&self) -> Option<Trained> {
        let mut latest = self.latest.lock();
        let (trained, files) =
            latest.as_mut().filter(|(_, files)| *files < FILES_PER_DICTIONARY)?;
        *files += 1;
        Some(trained.clone())
    }

    /// Offers the dictionary that was trained for file `file_id` to later files.
    pub(super) fn publish(&self, trained: Trained, file_id: u64) {
        let mut latest = self.latest.lock();
        if file_id >= self.file_id_min.load(Ordering::Relaxed) {
            *latest = Some((trained, 1));
        }
    }

    /// Stops offering the last dictionary, which may contain fragments of deleted values.
    pub(crate) fn retire(&self) {
        *self.latest.lock() = None;
    }

    /// Like `retire`, but also for the dictionaries that unfinished files are about to train. Returns the result of
    /// `next_file_id`: no file from that id on is offered the dictionary of an earlier one.
    pub(crate) fn retire_all(&self, next_file_id: impl FnOnce() -> u64) -> u64 {
        let mut latest = self.latest.lock();
        *latest = None;
        let floor = next_file_id();
        self.file_id_min.store(floor, Ordering::Relaxed);
        floor
    }
}

/// Builds a dictionary of at most `bytes_max` from `samples`.
pub(super) fn train(samples: &[Vec<u8>], bytes_max: usize) -> Bytes {
    if bytes_max >= TRAINED_BYTES_MIN
        && let Ok(trained) = zstd::dict::from_samples(samples, bytes_max)
    {
        return trained.into();
    }
    // Fall back to the concatenated samples. The leading zero keeps Zstandard from parsing them as a trained dictionary if the
    // first one starts with its magic number.
    std::iter::once(0).chain(samples.iter().flatten().copied()).take(bytes_max).collect()
}
