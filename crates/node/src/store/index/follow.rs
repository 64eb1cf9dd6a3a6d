//! Following: a pass notes the main store's sequence number, reindexes the keys written since the position, and then moves the
//! position to that number.
//!
//! Invariants
//! - A pass skips a key only if its partition is unbuilt, and its build has not begun.
//! - A partition in which a changed key cannot be read is marked for a build.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{Partition, Token};
use atoll_storage::{Error, Purpose, ScanLimit};

use super::store::LocalIndex;
use super::writer::{Changes, Writer, covering};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{Replica, StoredKey};

/// The keys of one page of a pass. They take a few milliseconds.
const PAGE: ScanLimit = ScanLimit { entries_max: 1_024, bytes_max: 256 << 10 };

/// A page also ends after records of this size, so that large values delay neither queries nor backpressure.
const PAGE_RECORD_BYTES: usize = 2 << 20;

/// A pass in progress.
pub(super) struct Pass {
    /// The position after the pass.
    pub(super) target: u64,
    /// The stored key at which it continues.
    next: Vec<u8>,
    /// Set after a read has failed. One damaged table fails a whole range, so each page then covers one partition.
    is_by_partition: bool,
    pub(super) began: MonoTime,
}

impl Writer {
    /// Does the next page of a pass, unless the position has reached `sequence`. Returns whether it has.
    pub(super) fn follow(&mut self, sequence: u64, now: MonoTime) -> Result<bool, Error> {
        let position = self.store.position.load(Ordering::Acquire);
        if position >= sequence {
            return Ok(true);
        }
        let everything = StoredKey::range((Token(0), Token(u64::MAX)));
        let target = self.replica.sequence();
        // After reading the target, so that a large ingestion is skipped instead of followed.
        self.mark_ingested();
        let pass = self.pass.get_or_insert(Pass {
            target,
            next: everything.start,
            is_by_partition: false,
            began: now,
        });
        let (start, is_by_partition) = (pass.next.clone(), pass.is_by_partition);
        let partition = self.partition_of(&start);
        let own = self.replica.stored_range(partition, partition).filter(|_| is_by_partition);
        let end = own.map_or(everything.end.clone(), |own| own.end);

        let indexes = self.store.indexes();
        let wants =
            |keyspace: KeyspaceId| indexes.iter().any(|local| local.index.keyspace == keyspace);
        let takes = |key: &[u8]| {
            covering(&indexes, key).any(|local| self.is_followed(local, self.partition_of(key)))
        };
        let page = if indexes.iter().any(|local| self.follows_any(local)) {
            self.replica.written_since(&start..&end, position, PAGE, &wants, &takes)
        } else {
            Ok((Vec::new(), None))
        };
        let next = match page {
            Ok((keys, next)) => {
                let mut keys = keys.into_iter().filter_map(StoredKey::parse);
                self.reindex_some(&mut keys, PAGE_RECORD_BYTES)?;
                keys.next().map(|key| key.as_bytes().to_vec()).or(next)
            }
            Err(_) if is_by_partition => {
                self.note_unreadable(partition, &|_| true);
                None
            }
            Err(_) => {
                self.pass.iter_mut().for_each(|pass| pass.is_by_partition = true);
                Some(start)
            }
        };
        match (next.or((end != everything.end).then_some(end)), &mut self.pass) {
            (Some(next), Some(pass)) => pass.next = next,
            _ => self.end_pass(),
        }
        Ok(self.store.position.load(Ordering::Acquire) >= sequence)
    }

    /// Reads `keys` again, and reindexes them where they are followed. It takes no further key after records of `bytes_left`.
    pub(super) fn reindex_some(
        &mut self,
        keys: &mut dyn Iterator<Item = StoredKey>,
        mut bytes_left: usize,
    ) -> Result<(), Error> {
        // A full disk still accepts deletes, and queries must continue to follow them.
        let (indexes, mut changes) = (self.store.indexes(), Changes::new(Purpose::Delete));
        while bytes_left > 0
            && let Some(key) = keys.next()
        {
            let partition = key.partition(self.replica.partitions());
            let followed = covering(&indexes, key.as_bytes())
                .filter(|local| self.is_followed(local, partition));
            let followed: Vec<_> = followed.collect();
            match self
                .replica
                .peek(&key)
                .and_then(|stored| stored.map(Replica::decode_whole).transpose())
            {
                _ if followed.is_empty() => {}
                Ok(record) => {
                    let bytes = record.as_ref().map_or(0, Record::encoded_len);
                    bytes_left = bytes_left.saturating_sub(bytes);
                    self.reindex(&mut changes, &key, record.as_ref(), &mut followed.into_iter())?
                }
                Err(_) => self.note_unreadable(partition, &|id| {
                    Some(id) == StoredKey::keyspace_in(key.as_bytes())
                }),
            }
        }
        self.write(&mut changes)
    }

    /// Marks the partitions that have received an ingestion for a build.
    pub(super) fn mark_ingested(&mut self) {
        let replica = self.replica.clone();
        // Under the lock, so that a move never finds such a partition in neither place.
        let mut unlisted = replica.index_signals().unlisted.lock();
        for (keyspace, partition) in std::mem::take(&mut unlisted.ingested) {
            self.mark_unbuilt(partition, &|id| id == keyspace);
        }
    }

    pub(super) fn partition_of(&self, position: &[u8]) -> Partition {
        self.replica.partitions().partition_of(StoredKey::head(position).unwrap_or(Token(0)))
    }

    fn end_pass(&mut self) {
        let Some(Pass { mut target, .. }) = self.pass.take() else { return };
        if seeded_bug(Mutant::PositionAtPassEnd) {
            target = self.replica.sequence();
        }
        self.store.position.store(target, Ordering::Release);
    }

    fn note_unreadable(&mut self, partition: Partition, is_meant: &dyn Fn(KeyspaceId) -> bool) {
        if !seeded_bug(Mutant::UnreadableKeySkipped) {
            self.mark_unbuilt(partition, is_meant);
        }
    }

    fn is_followed(&self, local: &Arc<LocalIndex>, partition: Partition) -> bool {
        local.is_built(partition) || self.is_being_built(local) == Some(partition)
    }

    fn follows_any(&self, local: &Arc<LocalIndex>) -> bool {
        local.unbuilt.lock().count() < self.replica.partitions().count()
            || self.is_being_built(local).is_some()
    }

    fn is_being_built(&self, local: &Arc<LocalIndex>) -> Option<Partition> {
        let build = self.build.as_ref().filter(|_| !seeded_bug(Mutant::FollowerSkipsBuilding))?;
        build.indexes.iter().any(|own| Arc::ptr_eq(own, local)).then_some(build.partition)
    }
}
