//! Reads the uncached records that a stripe needs from disk, in one call on a blocking thread.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::record::Record;

use super::super::{ReadSource, ReplicaError, StoredKey};
use super::{BATCH_BYTES_MAX, Stripe};

/// Records read from disk. Valid until the next batch is written.
pub(super) type Fetched = BTreeMap<StoredKey, Result<Option<Record>, ReplicaError>>;

impl Stripe {
    /// Reads `keys` in order, up to the size limit of a batch. Their values are prefetched together.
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
                    break; // The next fetch reads the rest.
                }
            }
            fetched
        };
        self.fetched = self.inner.env.blocking(read).await;
    }

    /// The stored record of `key`.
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
