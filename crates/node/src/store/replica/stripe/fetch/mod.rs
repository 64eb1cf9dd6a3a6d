//! Reads the records that a stripe needs and that are not in memory: in one visit to the disk, on a thread that may block.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::record::Record;

use super::super::{ReadSource, ReplicaError, StoredKey};
use super::{BATCH_BYTES_MAX, Stripe};

/// Records that were read from the disk. They hold until the next batch is written.
pub(super) type Fetched = BTreeMap<StoredKey, Result<Option<Record>, ReplicaError>>;

impl Stripe {
    /// Reads the first of `keys`, up to the bytes of a batch. The device is asked for all their values at once.
    pub(super) async fn fetch(&mut self, keys: BTreeSet<StoredKey>) {
        let inner = self.inner.clone();
        let read = move || {
            if keys.len() > 1 {
                inner.engine.prefetch(keys.iter().map(StoredKey::as_bytes), BATCH_BYTES_MAX);
            }
            let (mut fetched, mut bytes) = (Fetched::new(), 0);
            for key in keys {
                let stored = inner.read(&key, ReadSource::Disk);
                bytes += stored.iter().flatten().map(Record::encoded_len).sum::<usize>();
                fetched.insert(key, stored);
                if bytes > BATCH_BYTES_MAX {
                    break; // The others are asked for again.
                }
            }
            fetched
        };
        self.fetched = self.inner.env.blocking(read).await;
    }

    /// What is stored of a key.
    ///
    /// # Errors
    /// [`ReplicaError::NotInMemory`] if it has to be [fetched](Self::fetch) first.
    pub(super) fn stored(&self, key: &StoredKey) -> Result<Option<Record>, ReplicaError> {
        match self.inner.read_before_write(key) {
            Err(ReplicaError::NotInMemory) => {
                self.fetched.get(key).cloned().unwrap_or(Err(ReplicaError::NotInMemory))
            }
            stored => stored,
        }
    }
}
