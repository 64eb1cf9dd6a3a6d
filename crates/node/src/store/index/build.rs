//! Builds and sweeps one partition of a keyspace, a page at a time.
//!
//! 1. Reindex the keys that have a lock or entries, but no record. A sweep does only this.
//! 2. Reindex all records, for all indexes that lack the partition.
//!
//! Invariant: passes follow the partition from the first page on, so it is complete when the last page is written.

use std::ops::Range;
use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::Partition;
use atoll_storage::{Purpose, ScanLimit};

use super::layout::{self, HEAD_BYTES, Section};
use super::store::{IndexError, LocalIndex};
use super::writer::{Changes, Writer, covering};
use crate::store::replica::{Replica, StoredKey};

/// The records of one page for one index. Queries wait for a page, which takes a few milliseconds.
const PAGE: ScanLimit = ScanLimit { entries_max: 512, bytes_max: 1 << 20 };

/// A build or a sweep in progress.
pub(super) struct Build {
    pub(super) keyspace: KeyspaceId,
    pub(super) partition: Partition,
    pub(super) indexes: Vec<Arc<LocalIndex>>,
    pub(super) goal: Goal,
    /// The index whose keys are being checked, by its place in `indexes`; their number once records are read.
    stage: usize,
    /// The stored key at which the stage continues; `None` at its beginning.
    next: Option<Vec<u8>>,
}

/// What is done to a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Build,
    Sweep,
}

impl Build {
    /// The work for `partition` in those indexes of `keyspace` that need it.
    pub(super) fn new(
        goal: Goal,
        keyspace: KeyspaceId,
        partition: Partition,
        all: &[Arc<LocalIndex>],
    ) -> Self {
        let own = all.iter().filter(|local| local.index.keyspace == keyspace);
        let indexes = own
            .filter(|local| local.is_built(partition) == (goal == Goal::Sweep))
            .cloned()
            .collect();
        Self { keyspace, partition, indexes, goal, stage: 0, next: None }
    }
}

impl Writer {
    /// Does the next page of the build, and returns the number of keys that it has examined. A failure ends the build.
    pub(super) fn build_page(&mut self) -> Result<usize, IndexError> {
        let Some(mut build) = self.build.take() else { return Ok(0) };
        let whole = self.replica.stored_range(build.partition, build.partition).unwrap_or_default();
        if build.stage == 0 && build.next.is_none() {
            self.release_orphaned_locks(&build)?;
        }
        let range = build.next.as_deref().unwrap_or(&whole.start)..&whole.end[..];
        let (examined, next) = match build.indexes.get(build.stage) {
            Some(local) => self.remove_orphans(local, range)?,
            None => self.index_records(&build, range)?,
        };
        build.stage += usize::from(next.is_none());
        build.next = next;
        if build.stage < build.indexes.len() + usize::from(build.goal == Goal::Build) {
            self.build = Some(build);
        } else if build.goal == Goal::Build {
            build.indexes.iter().for_each(|local| self.mark_built(local, build.partition));
        }
        Ok(examined)
    }

    fn release_orphaned_locks(&mut self, build: &Build) -> Result<(), IndexError> {
        let tokens = self.replica.partitions().token_range(build.partition);
        let Some((first, last)) = tokens.filter(|_| build.keyspace.is_serial()) else {
            return Ok(());
        };
        let locks = self.store.locks.lock();
        let own = locks.range(StoredKey::before(first, KeyspaceId(0))..).map(|(key, _)| key);
        let own: Vec<StoredKey> = own.take_while(|key| key.token() <= last).cloned().collect();
        drop(locks);
        self.forget_absent(own, None)
    }

    fn remove_orphans(
        &mut self,
        local: &Arc<LocalIndex>,
        range: Range<&[u8]>,
    ) -> Result<(usize, Option<Vec<u8>>), IndexError> {
        let range = layout::range(local.slot, Section::Keys, range);
        let page = self.store.engine.scan(&range.start..&range.end, PAGE)?;
        let keys = page
            .entries
            .into_iter()
            .filter_map(|(key, _)| StoredKey::parse(key.slice(HEAD_BYTES..)));
        self.forget_absent(keys.collect(), Some(local))?;
        Ok((page.examined, page.next.map(|mut next| next.split_off(HEAD_BYTES))))
    }

    /// Removes the locks of those `keys` that have no record, and their entries in `local`.
    fn forget_absent(
        &mut self,
        mut keys: Vec<StoredKey>,
        local: Option<&Arc<LocalIndex>>,
    ) -> Result<(), IndexError> {
        keys.retain(|key| !self.replica.may_store(key));
        let mut changes = Changes::new(Purpose::Delete);
        keys.iter()
            .try_for_each(|key| self.reindex(&mut changes, key, None, &mut local.into_iter()))?;
        Ok(self.write(&mut changes)?)
    }

    fn index_records(
        &mut self,
        build: &Build,
        range: Range<&[u8]>,
    ) -> Result<(usize, Option<Vec<u8>>), IndexError> {
        let count = build.indexes.len().max(1);
        let limit = ScanLimit { entries_max: PAGE.entries_max.div_ceil(count), ..PAGE };
        let takes = |key: &[u8]| covering(&build.indexes, key).next().is_some();
        let page = self.replica.records_to_index(build.keyspace, range, limit, &takes)?;
        let mut changes = Changes::new(Purpose::Store);
        for (key, stored) in page.entries {
            let Some(key) = StoredKey::parse(key) else { continue };
            let record = Replica::decode_whole(stored)?;
            self.reindex(
                &mut changes,
                &key,
                Some(&record),
                &mut covering(&build.indexes, key.as_bytes()),
            )?;
        }
        self.write(&mut changes)?;
        Ok((page.examined * count, page.next))
    }
}
