//! Sorts the changes of a restore to a time, so that they can be merged with the backup.
//!
//! This is an external merge sort. Its runs have the format and the encryption of a backup, and go to a scratch store, because the
//! repository may be read-only. The result does not depend on the size of the buffer.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Token;
use bytes::Bytes;
use futures_util::future::try_join_all;

use crate::chain::READS_IN_FLIGHT;
use crate::error::Error;
use crate::format::changes::Changes;
use crate::format::{Entry, Part, Run, State};
use crate::host::Event;
use crate::repository::Repository;
use crate::runs::{Merged, RunWriter};
use crate::store::{Store, TemporaryStore};
use crate::timeline::RestorePoint;

/// The default size of the sort buffer.
const BUFFER_BYTES: usize = 64 << 20;

/// The most runs in one merge. With the default buffer, up to 4 GiB are written only once.
const RUNS_MAX: usize = 64;

/// What a buffered entry takes beside its key and values.
const ENTRY_BYTES: u64 = 384;

/// Where a restore sorts changes.
#[derive(Clone)]
pub struct Scratch {
    store: Arc<dyn Store>,
    buffer_bytes: usize,
}

/// The last state of each changed key.
pub(super) struct Replay<'a> {
    pub(super) point: &'a RestorePoint,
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
    has_values: bool,
    /// The time of the last page with a selected entry.
    last_change: WallTime,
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

impl<'a> Replay<'a> {
    /// Reads and sorts the changes of the keys with `prefix`.
    pub(super) async fn sort(
        repository: &Repository,
        point: &'a RestorePoint,
        prefix: &[u8],
        scratch: Scratch,
    ) -> Result<Self, Error> {
        let mut replay = Self {
            point,
            scratch: repository.with_store(scratch.store),
            buffer_bytes: scratch.buffer_bytes,
            buffered_bytes: 0,
            keyspaces: BTreeMap::new(),
        };
        let mut all = Vec::new();
        for (branch, links) in &point.links {
            all.extend(links.iter().map(|link| (branch, link)));
        }
        repository.host.report(Event::Begin(all.len() as u64));
        for links in all.chunks(READS_IN_FLIGHT) {
            let objects =
                try_join_all(links.iter().map(|(_, link)| repository.read_changes(link))).await?;
            for ((branch, link), changes) in links.iter().zip(objects) {
                let bytes = replay.add(branch, &changes, prefix).ok_or_else(|| link.malformed())?;
                repository.host.report(Event::Advance { units: 1, bytes });
                if replay.buffered_bytes >= replay.buffer_bytes as u64 {
                    replay.spill().await.map_err(scratch_failed)?;
                }
            }
        }
        replay.spill().await.map_err(scratch_failed)?;
        replay.merge().await.map_err(scratch_failed)?;
        Ok(replay)
    }

    pub(super) fn changes(&self, keyspace: KeyspaceId) -> Option<Merged<'_>> {
        Some(Merged::new(
            &self.scratch,
            keyspace,
            &self.keyspaces.get(&keyspace)?.runs,
            Part::Values,
        ))
    }

    /// Whether the changes may add a key to `keyspace`.
    pub(super) fn has_values(&self, keyspace: KeyspaceId) -> bool {
        self.keyspaces.get(&keyspace).is_some_and(|sorted| sorted.has_values)
    }

    /// When the last change of `keyspace` was recorded, or zero. Unlike the end of its pages, it stays while nothing is written.
    pub(super) fn last_change(&self, keyspace: KeyspaceId) -> WallTime {
        self.keyspaces.get(&keyspace).map(|sorted| sorted.last_change).unwrap_or_default()
    }

    /// An upper bound for the size of the changes of `keyspace`.
    pub(super) fn bytes(&self, keyspace: KeyspaceId) -> u64 {
        self.keyspaces
            .get(&keyspace)
            .map_or(0, |sorted| sorted.runs.iter().map(|run| run.bytes).sum())
    }

    /// Buffers the selected entries of one object, and returns their size. `None` if it is malformed.
    fn add(&mut self, branch: &str, changes: &Changes, prefix: &[u8]) -> Option<u64> {
        let mut bytes = 0;
        for page in changes.pages() {
            let (page, entries) = page?;
            let keyspace = self
                .point
                .keyspaces
                .iter()
                .find(|keyspace| keyspace.feed == page.feed && keyspace.branch == branch);
            let Some(keyspace) = keyspace.filter(|keyspace| keyspace.pages.contains(&page.time))
            else {
                continue;
            };
            let sorted = self.keyspaces.entry(keyspace.id).or_default();
            for mut entry in entries.into_iter().filter(|entry| entry.key.starts_with(prefix)) {
                // Copies, so that an entry does not keep its whole object in memory.
                entry.key = Bytes::copy_from_slice(&entry.key);
                for value in &mut entry.values {
                    value.bytes = Bytes::copy_from_slice(&value.bytes);
                }
                bytes += entry.size;
                sorted.last_change = sorted.last_change.max(page.time);
                sorted.has_values |= entry.state == State::Live;
                self.buffered_bytes += ENTRY_BYTES + entry.size;
                let place = (Token::of(keyspace.id, &entry.key), entry.key.clone());
                if let Some(older) = sorted.buffer.insert(place, entry) {
                    self.buffered_bytes -= ENTRY_BYTES + older.size;
                }
            }
        }
        Some(bytes)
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

    /// Merges runs until those of each keyspace can be read together.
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
        format!("cannot sort the changes in a temporary file: {reason}; nothing was restored"),
        "set TMPDIR to a writable folder with enough free space",
    )
}
