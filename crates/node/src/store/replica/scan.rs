//! Paged scans of a replica's data, in token order.

use std::ops::Range;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::merkle::Holding;
use atoll_protocol::token::{Partition, Token};
use atoll_storage::{Batch, Packer, Purpose, ScanLimit, ScanPage};

use super::sizes::Stored;
use super::{Replica, ReplicaError, StoredKey};

impl Replica {
    /// Whether `partition` has any stored records. Blocks on disk.
    ///
    /// # Errors
    /// As [`holdings`](Replica::holdings).
    pub fn has_any(&self, partition: Partition) -> Result<bool, ReplicaError> {
        let Some(tokens) = self.inner.partitions.token_range(partition) else { return Ok(false) };
        Ok(!self.holdings(&|_| false, tokens, None, 1)?.0.is_empty())
    }

    /// The stored keys of the partitions from `first` to `last`; `None` if there are no such partitions.
    pub fn stored_range(&self, first: Partition, last: Partition) -> Option<Range<Vec<u8>>> {
        let (start, _) = self.inner.partitions.token_range(first)?;
        let (_, end) = self.inner.partitions.token_range(last)?;
        Some(StoredKey::range((start, end)))
    }

    /// Drops all data in `ranges`, which other nodes now own. Durable on return. Blocks on disk.
    ///
    /// # Errors
    /// [`ReplicaError::Storage`]; the drop is atomic.
    pub fn drop_ranges(&self, ranges: &[Range<Vec<u8>>]) -> Result<(), ReplicaError> {
        let ranges: Vec<_> =
            ranges.iter().map(|range| range.start.as_slice()..range.end.as_slice()).collect();
        let dropped = self.inner.engine.drop_ranges(&ranges);
        if dropped.is_ok() {
            self.inner.sizes.note_dropped(&ranges);
            self.inner.index_signals.note_dropped();
        }
        dropped.map_err(|error| ReplicaError::Storage(error.to_string()))
    }

    /// Whether `key` has a record, or cannot be read. Blocks on disk.
    pub(crate) fn may_store(&self, key: &StoredKey) -> bool {
        !matches!(self.inner.engine.length(key.as_bytes()), Ok(None))
    }

    /// Drops the records of `keys`, which other nodes now own. Blocks on disk.
    ///
    /// # Errors
    /// [`ReplicaError::Storage`].
    pub fn drop_keys(&self, keys: &[StoredKey]) -> Result<(), ReplicaError> {
        let mut batch = Batch::new();
        batch.set_purpose(Purpose::Delete);
        for key in keys {
            batch.delete(key.as_bytes());
            batch.note_deleted(key.bytes().clone());
        }
        let written = self.inner.engine.write(batch);
        written.map_err(|error| ReplicaError::Storage(error.to_string()))?;
        self.inner.sizes.note(keys.iter().map(|key| (key.as_bytes(), Stored::Nothing)));
        for key in keys {
            self.marks().mark(key.token());
            self.inner.index_signals.note_removed(key);
        }
        Ok(())
    }

    /// Fails if a part of `partition` is quarantined for a keyspace that `wants` accepts.
    pub(crate) fn check_quarantine(
        &self,
        wants: &dyn Fn(KeyspaceId) -> bool,
        partition: Partition,
    ) -> Result<(), ReplicaError> {
        let Some(range) = self.stored_range(partition, partition) else { return Ok(()) };
        let checked = self
            .inner
            .engine
            .for_tags(&|tag| wants(KeyspaceId(tag)))
            .check(&range.start..&range.end);
        checked.map_err(|error| self.inner.read_error(&error))
    }

    /// Lists the keys and record digests in the inclusive token `range`, starting after the key `after`. Returns a page with
    /// about `bytes_max` bytes of keys, and whether more follow. It ignores the quarantine of keyspaces that `wants` rejects, so their
    /// keys may be missing or outdated.
    ///
    /// # Errors
    /// [`ReplicaError::Damaged`] and [`ReplicaError::Storage`]; damage is never "absent".
    ///
    /// Cost: reads no value. Blocks on disk.
    pub(crate) fn holdings(
        &self,
        wants: &dyn Fn(KeyspaceId) -> bool,
        range: (Token, Token),
        after: Option<&[u8]>,
        bytes_max: usize,
    ) -> Result<(Vec<Holding>, bool), ReplicaError> {
        let wants = |tag| wants(KeyspaceId(tag));
        let mut range = above(range, after);
        let limit = ScanLimit { entries_max: bytes_max, bytes_max };
        let mut holdings = Vec::new();
        loop {
            let page = self.inner.engine.for_tags(&wants).scan_digests(
                &range.start..&range.end,
                limit,
                &|_| true,
            );
            let page = page.map_err(|error| self.inner.read_error(&error))?;
            let found = page.entries.into_iter();
            holdings.extend(found.map(|(key, digest)| Holding { key, digest }));
            match page.next {
                None => return Ok((holdings, false)),
                Some(_) if !holdings.is_empty() => return Ok((holdings, true)),
                Some(next) => range.start = next,
            }
        }
    }

    /// A page of the records in `range` whose keyspace `wants` accepts. Blocks on disk.
    pub(crate) fn encoded_records(
        &self,
        range: Range<&[u8]>,
        limit: ScanLimit,
        wants: &dyn Fn(KeyspaceId) -> bool,
        packer: Option<&mut Packer>,
    ) -> Result<ScanPage, ReplicaError> {
        let takes = |key: &[u8]| StoredKey::keyspace_in(key).is_some_and(wants);
        let page = self
            .inner
            .engine
            .for_tags(&|tag| wants(KeyspaceId(tag)))
            .scan(range, limit, &takes, packer);
        page.map_err(|error| self.inner.read_error(&error))
    }
}

/// The stored keys in the token `range` that sort after `after`.
fn above(range: (Token, Token), after: Option<&[u8]>) -> Range<Vec<u8>> {
    let mut range = StoredKey::range(range);
    if let Some(after) = after.filter(|after| *after >= range.start.as_slice()) {
        // Appending a zero byte gives the smallest key that sorts after `after`.
        range.start = [after, &[0]].concat();
    }
    range
}
