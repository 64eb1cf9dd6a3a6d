//! Lists, reads and awaits changed keys for change feeds.
//!
//! The engine lists recent writes cheaply, but stops after passing over many keys of other keyspaces. The list of a small keyspace
//! then continues through the key index.

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::time::Duration;

use atoll_protocol::feed::peer::{KEYS_MAX, Revision, Selection};
use atoll_protocol::limits::Limit;
use atoll_protocol::record::{Operand, PIECE_BYTES_MIN};
use atoll_protocol::time::MonoTime;
use atoll_storage::{Engine, Error, ScanLimit};
use bytes::Bytes;

use super::{Replica, ReplicaError, StoredKey};

/// The size limit of one batch of keys or records. The last entry may exceed it.
const BYTES_MAX: usize = 768 * 1_024;

/// Up to this many records are read without a thread switch if they are in memory.
const INLINE_KEYS_MAX: usize = 64;

/// How many keys of the key index a listing may look up for each key that was requested. The engine limits its pages likewise.
const LOOKUPS_PER_KEY: usize = 16;

/// Changed keys, in order.
#[derive(Debug, Default)]
pub(crate) struct ChangedKeys {
    pub(crate) entries: Vec<(Bytes, Revision)>,
    pub(crate) next: Option<Bytes>,
    /// The number of keys examined. Keys of other keyspaces are not counted, because the client may have no right to know of
    /// them.
    pub(crate) examined: u64,
}

impl ChangedKeys {
    /// Appends those of `keys` that were written after `since`, until the list is full.
    fn look_up(
        &mut self,
        engine: &Engine,
        keys: Vec<Bytes>,
        since: u64,
        limit: ScanLimit,
    ) -> Result<(), Error> {
        let size = |key: &Bytes| key.len() + size_of::<Revision>();
        let mut bytes: usize = self.entries.iter().map(|(key, _)| size(key)).sum();
        for key in keys {
            if self.entries.len() >= limit.entries_max || bytes >= limit.bytes_max {
                self.next = Some(key);
                break;
            }
            self.examined += 1;
            if let Some(found) = engine.revision(&key)?.filter(|found| found.sequence > since) {
                bytes += size(&key);
                self.entries.push((key, revision(found)));
            }
        }
        Ok(())
    }
}

impl Replica {
    /// The first `keys_max` keys of `selection` that were written after the sequence number `since`.
    pub(crate) async fn changed_keys(
        &self,
        selection: Selection,
        since: u64,
        keys_max: usize,
        deadline: MonoTime,
    ) -> Result<ChangedKeys, ReplicaError> {
        if keys_max == 0 || since >= self.sequence() {
            return Ok(ChangedKeys::default());
        }
        let Selection { keyspace, range, keys } = selection;
        let limit = ScanLimit { entries_max: keys_max.min(KEYS_MAX), bytes_max: BYTES_MAX };
        let inner = self.inner.clone();
        let list = move |engine: &Engine| {
            let examined = Cell::new(0);
            let matches =
                |stored: &[u8]| StoredKey::key_in(stored).is_some_and(|key| keys.takes(key));
            let takes = |stored: &[u8]| {
                let is_own = StoredKey::keyspace_in(stored) == Some(keyspace);
                examined.set(examined.get() + u64::from(is_own));
                is_own && matches(stored)
            };
            let page = engine.for_tags(&|tag| tag == keyspace.0).changed_since(
                &range.start[..]..&range.end[..],
                since,
                limit,
                &takes,
            )?;
            let mut changed = ChangedKeys {
                entries: page
                    .entries
                    .into_iter()
                    .map(|(key, found)| (key, revision(found)))
                    .collect(),
                next: page.next.map(Bytes::from),
                examined: examined.get(),
            };
            if changed.entries.len() < limit.entries_max
                && let Some(start) = changed.next.take()
            {
                let lookups = KEYS_MAX.min(limit.entries_max * LOOKUPS_PER_KEY);
                let (indexed, next) =
                    inner.key_index.select(keyspace, start..range.end, lookups, &matches);
                changed.next = next;
                changed.look_up(engine, indexed, since, limit)?;
            }
            Ok(changed)
        };
        self.on_list_thread(deadline, list).await
    }

    /// The revision of each stored key.
    pub(crate) async fn revisions(
        &self,
        keys: Vec<Bytes>,
        deadline: MonoTime,
    ) -> Result<Vec<Option<Revision>>, ReplicaError> {
        let look_up = move |engine: &Engine| {
            keys.iter().take(KEYS_MAX).map(|key| Ok(engine.revision(key)?.map(revision))).collect()
        };
        self.on_list_thread(deadline, look_up).await
    }

    /// Reads the records of `keys` in order until a size limit is reached, so the result may be shorter than `keys`. An entry is
    /// `None` if the record is absent, has lost its value, or may not fit in a frame.
    pub(crate) async fn first_records(
        &self,
        keys: Vec<Bytes>,
        deadline: MonoTime,
    ) -> Result<Vec<Option<Bytes>>, ReplicaError> {
        if keys.len() <= INLINE_KEYS_MAX
            && let Ok(records) = read_some(&keys, |key| self.inner.engine.peek_in_memory(key))
        {
            return Ok(records);
        }
        let read = move |engine: &Engine| {
            read_some(&keys, |key| engine.peek_in_memory(key)).or_else(|_| {
                engine.prefetch(keys.iter().map(|key| &key[..]), BYTES_MAX);
                read_some(&keys, |key| engine.get(key))
            })
        };
        self.on_list_thread(deadline, read).await
    }

    /// Returns the timeout of a long poll that starts at `now` and may last for `wait`. It is up to a second early, so that
    /// several polls end together.
    pub(crate) fn poll_timeout(&self, now: MonoTime, wait: Duration) -> MonoTime {
        self.inner.watchers.timeout(now, wait)
    }

    /// Waits until a key of `selection` may have been written after `since`, until another wait replaces `id`, or until `deadline`.
    pub(crate) async fn wait_for_change(
        &self,
        selection: Selection,
        since: u64,
        id: u64,
        replaces: u64,
        deadline: MonoTime,
    ) -> Result<(), ReplicaError> {
        let watcher = self.inner.watchers.register(id, replaces, selection.clone());
        let mut watcher = watcher.ok_or(ReplicaError::Overloaded(Limit::OperationsInflight))?;
        let changed = self.changed_keys(selection, since, 1, deadline).await?;
        if changed.entries.is_empty() && changed.next.is_none() {
            self.inner.env.until(deadline, &mut watcher.woken).await;
        }
        Ok(())
    }

    /// Ends the wait `id`, if it exists.
    pub(crate) fn end_wait(&self, id: u64) {
        self.inner.watchers.end(id);
    }

    async fn on_list_thread<T: Send + 'static>(
        &self,
        deadline: MonoTime,
        job: impl FnOnce(&Engine) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, ReplicaError> {
        let env = &self.inner.env;
        let Some(Ok(permit)) = env.until(deadline, self.inner.lists.clone().acquire_owned()).await
        else {
            return Err(ReplicaError::Overloaded(Limit::OperationsInflight));
        };
        let inner = self.inner.clone();
        env.blocking(move || {
            let _permit = permit;
            job(&inner.engine).map_err(|error| inner.read_error(&error))
        })
        .await
    }
}

fn revision(found: atoll_storage::Revision) -> Revision {
    Revision { sequence: found.sequence, digest: found.digest }
}

fn read_some(
    keys: &[Bytes],
    get: impl Fn(&[u8]) -> Result<Option<Bytes>, Error>,
) -> Result<Vec<Option<Bytes>>, Error> {
    let mut records = Vec::new();
    let mut bytes = 0;
    for key in keys.iter().take(KEYS_MAX) {
        let record = get(key)?;
        bytes += record.as_ref().map_or(0, Bytes::len);
        records.push(
            record.filter(|record| record.len() <= PIECE_BYTES_MIN && !Operand::is_encoded(record)),
        );
        if bytes >= BYTES_MAX {
            break;
        }
    }
    Ok(records)
}
