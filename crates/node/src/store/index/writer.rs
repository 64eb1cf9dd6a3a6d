//! Makes all changes to the index store, with one operation: [`Writer::reindex`] replaces the entries of a key by those of its record.
//!
//! Invariants
//! - The entries of a key in an index change in one batch, together with the list of them.
//! - A batch that stores a position also stores every partition that was marked as unbuilt before.
//! - A key is reindexed at most once in a batch, because its old entries are read from the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use atoll_protocol::codec::encode_payload;
use atoll_protocol::directory::Progress;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::index::{Documents, Index, IndexId};
use atoll_protocol::record::{Lock, Record};
use atoll_protocol::token::Partition;
use atoll_protocol::transaction::transaction_of;
use atoll_storage::{Batch, Error, Purpose};
use parking_lot::Mutex;

use super::build::Build;
use super::follow::Pass;
use super::layout::{self, FORMAT, PartitionSet, STATE, Section, Slot, State};
use super::store::{LocalIndex, Store};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{Replica, StoredKey};

/// The size at which a batch is written, although its page has more keys.
const BATCH_BYTES: usize = 1 << 20;

/// The state of the one task or query that changes the store at a time.
pub(super) struct Writer {
    pub(super) store: Arc<Store>,
    pub(super) replica: Replica,
    /// This process, and the sequence number at its start.
    start: Progress,
    /// The definitions that the store's list of indexes was last made from.
    definitions: Option<Arc<[Arc<Index>]>>,
    /// The indexes whose set of unbuilt partitions differs from the stored one.
    unsaved: BTreeSet<IndexId>,
    /// The indexes whose entries must be dropped, even if they are defined again.
    dropping: BTreeSet<Slot>,
    saved_position: u64,
    pub(super) pass: Option<Pass>,
    pub(super) build: Option<Build>,
}

/// Changes that are not written yet. Dropping them loses no entry, as long as their pass or build does not advance.
pub(super) struct Changes {
    batch: Batch,
    locks: BTreeMap<StoredKey, Option<Lock>>,
    purpose: Purpose,
}

impl Changes {
    /// `purpose` decides how full the disk may be.
    pub(super) fn new(purpose: Purpose) -> Self {
        Self { batch: Batch::new(), locks: BTreeMap::new(), purpose }
    }

    fn set_lock(&mut self, key: &StoredKey, lock: Option<Lock>) {
        let place = layout::lock_key(key.as_bytes());
        match &lock {
            Some(lock) => self.batch.put(&place, &encode_payload(lock).expect("a lock is short")),
            None => self.batch.delete(&place),
        }
        self.locks.insert(key.clone(), lock);
    }

    fn delete(&mut self, key: Vec<u8>) {
        self.batch.delete(&key);
        self.batch.note_deleted(key.into());
    }
}

impl Writer {
    pub(super) fn new(store: Arc<Store>, replica: Replica, start: Progress) -> Self {
        let saved_position = store.position.load(Ordering::Acquire);
        let (unsaved, dropping) = Default::default();
        Self {
            store,
            replica,
            start,
            definitions: None,
            unsaved,
            dropping,
            saved_position,
            pass: None,
            build: None,
        }
    }

    /// Drops the indexes that are not in `definitions`, and adds those that are new. Nothing may be followed until this succeeds,
    /// because an index that missed writes would count as built if it were defined again.
    pub(super) fn define(&mut self, definitions: &Arc<[Arc<Index>]>) -> Result<(), Error> {
        if self.definitions.as_ref().is_some_and(|known| Arc::ptr_eq(known, definitions)) {
            return Ok(());
        }
        let (store, partitions) = (self.store.clone(), self.replica.partitions());
        let ids: BTreeSet<IndexId> = definitions.iter().map(|index| index.id).collect();
        let (kept, dropped): (Vec<_>, Vec<_>) =
            store.indexes().iter().cloned().partition(|it| ids.contains(&it.index.id));
        (*store.indexes.lock(), self.definitions) = (kept.as_slice().into(), None);
        self.dropping.extend(dropped.iter().map(|local| local.slot));
        self.build
            .take_if(|build| build.indexes.iter().any(|local| !ids.contains(&local.index.id)));
        let mut stored = BTreeMap::new();
        for (slot, index) in store.stored_indexes()? {
            match index.filter(|(id, _)| ids.contains(id) && !self.dropping.contains(&slot)) {
                Some((id, unbuilt)) => _ = stored.insert(id, (slot, unbuilt)),
                None => _ = self.dropping.insert(slot),
            }
        }
        while let Some(range) = self.dropping.first().copied().map(layout::whole) {
            store.engine.drop_range(&range.start..&range.end)?;
            self.dropping.pop_first();
        }

        let slots = kept.iter().map(|local| local.slot).chain(stored.values().map(|it| it.0));
        let used: BTreeSet<Slot> = slots.collect();
        let mut free = (0..=u16::MAX).map(Slot).filter(|slot| !used.contains(slot));
        let mut kept: BTreeMap<_, _> =
            kept.into_iter().map(|local| (local.index.id, local)).collect();
        let local = |index: &Arc<Index>| {
            kept.remove(&index.id).unwrap_or_else(|| {
                let (slot, unbuilt) = stored.remove(&index.id).unwrap_or_else(|| {
                    self.unsaved.insert(index.id);
                    let slot = free.next().expect("the size of the definitions is limited");
                    (slot, PartitionSet::all(partitions))
                });
                let (index, unbuilt) = (index.clone(), unbuilt.into());
                Arc::new(LocalIndex { index, slot, unbuilt, gaps: Mutex::default() })
            })
        };
        let indexes: Arc<[_]> = definitions.iter().map(local).collect();
        *store.indexes.lock() = indexes.clone();
        let mut changes = Changes::new(Purpose::Delete);
        let locked: Vec<StoredKey> = store.locks.lock().keys().cloned().collect();
        let uncovered =
            locked.iter().filter(|key| covering(&indexes, key.as_bytes()).next().is_none());
        uncovered.for_each(|key| changes.set_lock(key, None));
        self.write(&mut changes)?;
        self.definitions = Some(definitions.clone());
        Ok(())
    }

    /// Replaces the entries of `key` in `indexes` by those of `record`, and notes its lock.
    pub(super) fn reindex(
        &mut self,
        changes: &mut Changes,
        key: &StoredKey,
        record: Option<&Record>,
        indexes: &mut dyn Iterator<Item = &Arc<LocalIndex>>,
    ) -> Result<(), Error> {
        let lock = record.and_then(Record::lock);
        if self.store.locks.lock().get(key) != lock.as_ref() {
            changes.set_lock(key, lock);
        }
        let (user_key, documents) = (key.user_key(), record.map(Documents::of));
        for local in indexes {
            let index = &local.index;
            let entries =
                documents.as_ref().map(|all| index.entries(&user_key, all)).unwrap_or_default();
            let (list_key, list) = (
                layout::key(local.slot, Section::Keys, key.as_bytes()),
                layout::encode_entries(&entries, &user_key),
            );
            let old_list = self
                .store
                .engine
                .peek_in_memory(&list_key)
                .or_else(|_| self.store.engine.get(&list_key))?;
            let old_list = old_list.unwrap_or_default();
            if old_list == list {
                continue;
            }
            let old = layout::decode_entries(&old_list, &user_key);
            for entry in old.iter().filter(|entry| !entries.contains(entry)) {
                changes.delete(layout::key(local.slot, Section::Entries, entry));
            }
            for entry in entries.iter().filter(|entry| !old.contains(entry)) {
                let key = layout::key(local.slot, Section::Entries, entry);
                if !seeded_bug(Mutant::GapHidesEntry) {
                    local.gaps.lock().split_at(&key);
                }
                changes.batch.put(&key, &[]);
            }
            if list.is_empty() {
                changes.delete(list_key);
            } else {
                changes.batch.put(&list_key, &list);
            }
            if changes.batch.encoded_len() >= BATCH_BYTES {
                self.write(changes)?;
            }
        }
        Ok(())
    }

    /// Writes `changes`, if there are any, and leaves them empty.
    pub(super) fn write(&mut self, changes: &mut Changes) -> Result<(), Error> {
        let Changes { batch, locks, purpose } =
            std::mem::replace(changes, Changes::new(changes.purpose));
        if batch.is_empty() {
            return Ok(());
        }
        self.write_with_state(batch, purpose)?;
        let mut known = self.store.locks.lock();
        for (key, lock) in locks {
            match lock {
                Some(lock) => known.insert(key, lock),
                None => known.remove(&key),
            };
        }
        Ok(())
    }

    /// Stores the position and the unbuilt partitions, if they have changed.
    pub(super) fn save(&mut self) -> Result<(), Error> {
        if self.unsaved.is_empty()
            && self.saved_position == self.store.position.load(Ordering::Acquire)
        {
            return Ok(());
        }
        self.write_with_state(Batch::new(), Purpose::Delete)
    }

    /// Marks `partition` for a build, in the indexes of the keyspaces that `is_meant` accepts.
    pub(super) fn mark_unbuilt(
        &mut self,
        partition: Partition,
        is_meant: &dyn Fn(KeyspaceId) -> bool,
    ) {
        for local in self.store.indexes().iter().filter(|local| is_meant(local.index.keyspace)) {
            local.unbuilt.lock().insert(partition);
            self.unsaved.insert(local.index.id);
        }
        self.build.take_if(|build| build.partition == partition && is_meant(build.keyspace));
    }

    pub(super) fn mark_built(&mut self, local: &LocalIndex, partition: Partition) {
        if !local.is_built(partition) {
            local.unbuilt.lock().remove(partition);
            self.unsaved.insert(local.index.id);
        }
    }

    fn write_with_state(&mut self, mut batch: Batch, purpose: Purpose) -> Result<(), Error> {
        for local in self.unsaved.iter().filter_map(|id| self.store.find(*id)) {
            batch.put(
                &layout::key(local.slot, Section::Unbuilt, &[]),
                &[&local.index.id.0, local.unbuilt.lock().as_bytes()].concat(),
            );
        }
        let position = self.store.position.load(Ordering::Acquire);
        let read = Progress { sequence: self.replica.sequence(), ..self.start };
        let state = encode_payload(&State { format: FORMAT, position, read });
        batch.put(STATE, &state.expect("the state is short"));
        batch.set_purpose(purpose);
        self.store.engine.write(batch)?;
        self.unsaved.clear();
        self.saved_position = position;
        Ok(())
    }
}

/// Those of `indexes`, which are in the order of their keyspaces, that cover the stored key.
pub(super) fn covering<'a>(
    indexes: &'a [Arc<LocalIndex>],
    stored: &'a [u8],
) -> impl Iterator<Item = &'a Arc<LocalIndex>> {
    let (keyspace, key) =
        (StoredKey::keyspace_in(stored), StoredKey::key_in(stored).unwrap_or_default());
    let is_hidden = keyspace.is_some_and(KeyspaceId::is_serial) && transaction_of(key).is_some();
    let first = indexes.partition_point(|local| Some(local.index.keyspace) < keyspace);
    let own =
        indexes.iter().skip(first).take_while(move |local| Some(local.index.keyspace) == keyspace);
    own.filter(move |local| !is_hidden && local.index.covers(key))
}
