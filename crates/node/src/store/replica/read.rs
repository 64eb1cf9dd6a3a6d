//! Reads records: inline from memory, or from disk on a blocking thread, so that requests, gossip and failure detection are not
//! stalled (decision 0019).

use std::time::Duration;

use atoll_protocol::limits::Limit;
use atoll_protocol::record::{Operand, Record};
use atoll_protocol::time::MonoTime;
use bytes::Bytes;

use super::{Inner, Replica, ReplicaError, StoredKey};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::IoKind;
use crate::telemetry::counters::Counter;

/// How long a read without a deadline waits for its turn at the disk: the default timeout.
const WAIT_DEFAULT: Duration = Duration::from_secs(1);

/// Where a read may look for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadSource {
    /// Memtables and cache only. Never waits, not even for the serving state to be decided at startup.
    Memory,
    /// Also the disk, on the caller's thread: one block read per candidate table.
    Disk,
}

impl Replica {
    /// Reads the record of a key for a request; `None` if there is none.
    ///
    /// # Errors
    /// [`ReplicaError::Filling`] while this replica may be missing data.
    /// [`ReplicaError::Damaged`] or [`ReplicaError::Storage`] when it cannot be read: damage is never "absent".
    /// [`ReplicaError::NotInMemory`] when `reach` is memory and the record is on the disk, or the node has not yet
    /// [decided](Replica::decided) whether it answers reads.
    pub fn read(&self, key: &StoredKey, reach: ReadSource) -> Result<Option<Record>, ReplicaError> {
        self.check_standing(reach)?;
        self.inner.read(key, reach)
    }

    /// Reads a record from memory, or else from disk on a blocking thread. At startup it waits until the node has
    /// [decided](Replica::decided) whether it serves reads.
    ///
    /// # Errors
    /// As [`read`](Replica::read), and [`ReplicaError::Overloaded`] if the disk cannot serve it before `deadline`.
    pub async fn read_anywhere(
        &self,
        key: &StoredKey,
        deadline: MonoTime,
    ) -> Result<Option<Record>, ReplicaError> {
        self.decided(deadline).await;
        self.check_standing(ReadSource::Disk)?;
        self.memory_first(key.clone(), deadline, Inner::read).await
    }

    /// Like [`read_anywhere`](Replica::read_anywhere), but ignores the serving state. For this node's own puts.
    ///
    /// # Errors
    /// [`ReplicaError::Damaged`], [`ReplicaError::Storage`], [`ReplicaError::Overloaded`].
    pub async fn read_own(&self, key: &StoredKey) -> Result<Option<Record>, ReplicaError> {
        self.memory_first(key.clone(), self.inner.env.mono().after(WAIT_DEFAULT), Inner::read).await
    }

    /// [`read_anywhere`](Replica::read_anywhere) for a peer: the encoded record.
    ///
    /// # Errors
    /// As [`read_anywhere`](Replica::read_anywhere).
    pub async fn read_encoded_anywhere(
        &self,
        key: &StoredKey,
        deadline: MonoTime,
    ) -> Result<Option<Bytes>, ReplicaError> {
        self.decided(deadline).await;
        self.check_standing(ReadSource::Disk)?;
        self.memory_first(key.clone(), deadline, Inner::read_encoded).await
    }

    /// The stored digest of a key's record, if memory has it. Errors are those of [`read`](Replica::read).
    pub(crate) fn digest_in_memory(&self, key: &StoredKey) -> Result<Option<u64>, ReplicaError> {
        self.check_standing(ReadSource::Memory)?;
        self.inner.digest(key, ReadSource::Memory)
    }

    /// A key's encoded record if memory has it, with its digest if that is cached. Errors are those of [`read`](Replica::read).
    pub(crate) fn row_in_memory(
        &self,
        key: &StoredKey,
    ) -> Result<Option<(Bytes, Option<u64>)>, ReplicaError> {
        self.check_standing(ReadSource::Memory)?;
        let row = self.inner.check_read(self.inner.engine.row_in_memory(key.as_bytes()))?;
        row.map(|(record, digest)| Ok((whole(record)?, digest))).transpose()
    }

    /// The digest of a key's record, from memory or disk. Errors are those of [`read_anywhere`](Replica::read_anywhere).
    pub(crate) async fn digest_anywhere(
        &self,
        key: &StoredKey,
        deadline: MonoTime,
    ) -> Result<Option<u64>, ReplicaError> {
        self.decided(deadline).await;
        self.check_standing(ReadSource::Disk)?;
        self.memory_first(key.clone(), deadline, Inner::digest).await
    }

    /// Decodes a stored record, and reports duplicate dots.
    pub(crate) fn decode(&self, record: Bytes) -> Option<Record> {
        self.inner.decode(Some(record)).ok()?
    }

    async fn memory_first<T: Send + 'static>(
        &self,
        key: StoredKey,
        deadline: MonoTime,
        read: fn(&Inner, &StoredKey, ReadSource) -> Result<T, ReplicaError>,
    ) -> Result<T, ReplicaError> {
        match read(&self.inner, &key, ReadSource::Memory) {
            Err(ReplicaError::NotInMemory) => {}
            stored => return stored,
        }
        let Some(permit) = self.inner.disk_reads.enter(&self.inner.env, deadline).await else {
            self.inner.counters.increment(Counter::DiskRequestsShed);
            return Err(ReplicaError::Overloaded(Limit::OperationsInflight));
        };
        let (inner, began) = (self.inner.clone(), self.inner.env.mono());
        let from_disk = move || {
            let stored = read(&inner, &key, ReadSource::Disk);
            drop(permit);
            stored
        };
        let stored = self.inner.env.disk_io(IoKind::Read, from_disk).await;
        // Background reads compete for the disk, so report the latency to the pacer.
        let now = self.inner.env.mono();
        self.inner.pacer.note_latency(now, now.since(began));
        self.inner.disk_reads.round.record(now.since(began));
        stored
    }

    /// Starts readahead for the records of `keys`, in order, up to about `bytes_max`. Blocks on disk to look up the keys.
    pub fn prefetch(&self, keys: &[StoredKey], bytes_max: usize) {
        self.inner.engine.prefetch(keys.iter().map(StoredKey::as_bytes), bytes_max);
    }

    /// The encoded record of a key, for background work that compares or moves records; `None` if there is none.
    ///
    /// # Errors
    /// As [`read`](Replica::read).
    ///
    /// Cost: as [`read`](Replica::read); the record is not decoded.
    pub fn read_encoded(
        &self,
        key: &StoredKey,
        reach: ReadSource,
    ) -> Result<Option<Bytes>, ReplicaError> {
        self.inner.read_encoded(key, reach)
    }
}

/// Checks that the engine has returned a whole record. An operand that has found no base is damage.
pub(super) fn whole(stored: Bytes) -> Result<Bytes, ReplicaError> {
    if Operand::is_encoded(&stored) {
        return Err(ReplicaError::Damaged("the value of a serial record is lost".to_owned()));
    }
    Ok(stored)
}

impl Inner {
    /// Converts a storage read error, and reports a damaged file to the scrub.
    pub(super) fn read_error(&self, error: &atoll_storage::Error) -> ReplicaError {
        match error {
            atoll_storage::Error::Corrupt { file, .. } => {
                self.suspects.note(file);
                ReplicaError::Damaged(error.to_string())
            }
            atoll_storage::Error::NotInMemory => ReplicaError::NotInMemory,
            error => ReplicaError::Storage(error.to_string()),
        }
    }

    pub(super) fn read(
        &self,
        key: &StoredKey,
        reach: ReadSource,
    ) -> Result<Option<Record>, ReplicaError> {
        self.decode(self.read_encoded(key, reach)?)
    }

    /// Reads a record from memory without caching it, because it is about to be overwritten.
    pub(super) fn read_before_write(
        &self,
        key: &StoredKey,
    ) -> Result<Option<Record>, ReplicaError> {
        self.decode(self.check_read(self.engine.peek_in_memory(key.as_bytes()))?)
    }

    pub(super) fn decode(&self, bytes: Option<Bytes>) -> Result<Option<Record>, ReplicaError> {
        let Some(bytes) = bytes else { return Ok(None) };
        let record = Record::decode(whole(bytes)?)
            .map_err(|error| ReplicaError::Storage(error.to_string()))?;
        if !record.duplicate_dots().is_empty() {
            self.counters.increment(Counter::VersionAlarms);
            let dots: Vec<String> =
                record.duplicate_dots().iter().map(ToString::to_string).collect();
            tracing::error!(
                dots = dots.join(", "),
                "ALARM: a dot was minted twice; both cells are kept"
            );
        }
        Ok(Some(record))
    }

    fn read_encoded(
        &self,
        key: &StoredKey,
        reach: ReadSource,
    ) -> Result<Option<Bytes>, ReplicaError> {
        let stored = match reach {
            ReadSource::Memory => self.engine.get_in_memory(key.as_bytes()),
            ReadSource::Disk => self.engine.get(key.as_bytes()),
        };
        self.check_read(stored)?.map(whole).transpose()
    }

    fn digest(&self, key: &StoredKey, reach: ReadSource) -> Result<Option<u64>, ReplicaError> {
        self.check_read(match reach {
            ReadSource::Memory => self.engine.digest_in_memory(key.as_bytes()),
            ReadSource::Disk => self.engine.digest(key.as_bytes()),
        })
    }

    fn check_read<T>(
        &self,
        stored: Result<Option<T>, atoll_storage::Error>,
    ) -> Result<Option<T>, ReplicaError> {
        let stored = stored.or_else(|error| match error {
            atoll_storage::Error::Corrupt { .. } if seeded_bug(Mutant::CorruptReadsAsAbsent) => {
                Ok(None)
            }
            error => Err(error),
        });
        stored.map_err(|error| self.read_error(&error))
    }
}
