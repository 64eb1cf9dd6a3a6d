//! Sorts changes by key, so that they can be merged with a backup. The last state of each key wins.
//!
//! This is an external merge sort. Its runs have the format and the encryption of a backup, and go to a scratch store, because the
//! repository may be read-only. The result does not depend on the size of the buffer.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::Token;
use bytes::Bytes;

use crate::error::Error;
use crate::format::{Entry, Part, Run};
use crate::repository::Repository;
use crate::runs::{Merged, RunWriter};
use crate::store::{MemoryStore, Store, TemporaryStore};

/// The default size of the sort buffer.
const BUFFER_BYTES: usize = 64 << 20;

/// The most runs in one merge. With the default buffer, up to 4 GiB are written only once.
const RUNS_MAX: usize = 64;

/// What a buffered entry takes beside its key and values.
const ENTRY_BYTES: u64 = 384;

/// Where changes are sorted.
#[derive(Clone)]
pub struct Scratch {
    store: Arc<dyn Store>,
    buffer_bytes: usize,
}

/// The changes of several keyspaces.
pub(crate) struct Sorter {
    scratch: Repository,
    buffer_bytes: usize,
    buffered_bytes: u64,
    keyspaces: BTreeMap<KeyspaceId, Sorted>,
}

#[derive(Default)]
struct Sorted {
    buffer: BTreeMap<(Token, Bytes), Entry>,
    /// Oldest first.
    runs: Vec<Run>,
}

impl Scratch {
    /// Sorts `buffer_bytes` at a time in memory, and keeps the results in `store`.
    pub fn new(store: Arc<dyn Store>, buffer_bytes: usize) -> Self {
        Self { store, buffer_bytes }
    }

    /// Uses a file in `$TMPDIR` that disappears with the process.
    pub fn temporary() -> Self {
        Self::new(Arc::new(TemporaryStore::default()), BUFFER_BYTES)
    }
}

impl Sorter {
    pub(crate) fn new(repository: &Repository, scratch: Scratch) -> Self {
        Self {
            scratch: repository.with_store(scratch.store),
            buffer_bytes: scratch.buffer_bytes,
            buffered_bytes: 0,
            keyspaces: BTreeMap::new(),
        }
    }

    /// Buffers `entry`. The caller [spills](Self::spill_if_full) after each batch.
    pub(crate) fn add(&mut self, keyspace: KeyspaceId, mut entry: Entry) {
        // Copies, so that an entry does not keep its whole object in memory.
        entry.key = Bytes::copy_from_slice(&entry.key);
        for value in &mut entry.values {
            value.bytes = Bytes::copy_from_slice(&value.bytes);
        }
        self.buffered_bytes += ENTRY_BYTES + entry.size;
        let place = (Token::of(keyspace, &entry.key), entry.key.clone());
        if let Some(older) = self.keyspaces.entry(keyspace).or_default().buffer.insert(place, entry)
        {
            self.buffered_bytes -= ENTRY_BYTES + older.size;
        }
    }

    pub(crate) async fn spill_if_full(&mut self) -> Result<(), Error> {
        if self.buffered_bytes < self.buffer_bytes as u64 {
            return Ok(());
        }
        self.spill().await.map_err(scratch_failed)
    }

    /// Leaves the scratch store unused if all changes have fitted into the buffer. Only [`finish`](Self::finish) may follow.
    pub(crate) fn stay_in_memory(&mut self) {
        if self.keyspaces.values().all(|sorted| sorted.runs.is_empty()) {
            let store = MemoryStore::new(self.scratch.host.clone());
            self.scratch = self.scratch.with_store(Arc::new(store));
        }
    }

    /// Makes the changes [readable](Self::changes).
    pub(crate) async fn finish(&mut self) -> Result<(), Error> {
        self.spill().await.map_err(scratch_failed)?;
        self.merge().await.map_err(scratch_failed)
    }

    /// `None` if `keyspace` has none.
    pub(crate) fn changes(&self, keyspace: KeyspaceId, part: Part) -> Option<Merged<'_>> {
        Some(Merged::new(&self.scratch, keyspace, &self.keyspaces.get(&keyspace)?.runs, part))
    }

    /// An upper bound for the size of the changes of `keyspace`.
    pub(crate) fn bytes(&self, keyspace: KeyspaceId) -> u64 {
        self.keyspaces
            .get(&keyspace)
            .map_or(0, |sorted| sorted.runs.iter().map(|run| run.bytes).sum())
    }

    async fn spill(&mut self) -> Result<(), Error> {
        let object_bytes = self.buffer_bytes.div_ceil(RUNS_MAX);
        for (keyspace, sorted) in &mut self.keyspaces {
            let mut writer = RunWriter::new(&self.scratch, *keyspace, object_bytes);
            for entry in std::mem::take(&mut sorted.buffer).into_values() {
                writer.add(entry).await?;
            }
            sorted.runs.extend(writer.finish().await?.0);
        }
        self.buffered_bytes = 0;
        Ok(())
    }

    /// Merges runs until those of each keyspace can be read together. Merged entries have the digest 0.
    async fn merge(&mut self) -> Result<(), Error> {
        let object_bytes = self.buffer_bytes.div_ceil(RUNS_MAX);
        for (keyspace, sorted) in &mut self.keyspaces {
            while sorted.runs.len() > RUNS_MAX {
                for runs in std::mem::take(&mut sorted.runs).chunks(RUNS_MAX) {
                    let mut merged = Merged::new(&self.scratch, *keyspace, runs, Part::Values);
                    let mut writer = RunWriter::new(&self.scratch, *keyspace, object_bytes);
                    while let Some((_, entry)) = merged.next().await? {
                        writer.add(entry).await?;
                    }
                    sorted.runs.extend(writer.finish().await?.0);
                }
            }
        }
        Ok(())
    }
}

fn scratch_failed(error: Error) -> Error {
    let reason = error.cause.split_once(": ").map_or(error.cause.as_str(), |(_, reason)| reason);
    Error::new(
        error.kind,
        format!("cannot sort the changes in a temporary file: {reason}"),
        "set TMPDIR to a writable folder with enough free space",
    )
}
