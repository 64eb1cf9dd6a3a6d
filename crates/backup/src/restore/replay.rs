//! Reads the changes of a restore to a time, and sorts them, so that they can be merged with the backup.

use std::collections::BTreeMap;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::WallTime;
use futures_util::future::try_join_all;

use crate::chain::READS_IN_FLIGHT;
use crate::error::Error;
use crate::format::changes::Changes;
use crate::format::{Part, State};
use crate::host::Event;
use crate::repository::Repository;
use crate::runs::Merged;
use crate::sorter::{Scratch, Sorter};
use crate::timeline::RestorePoint;

/// The last state of each changed key.
pub(crate) struct Replay<'a> {
    pub(super) point: &'a RestorePoint,
    sorter: Sorter,
    keyspaces: BTreeMap<KeyspaceId, Selected>,
}

#[derive(Default)]
struct Selected {
    has_values: bool,
    /// The time of the last page with a selected entry.
    last_change: WallTime,
}

impl<'a> Replay<'a> {
    /// Reads and sorts the changes of the keys with `prefix`.
    pub(crate) async fn sort(
        repository: &Repository,
        point: &'a RestorePoint,
        prefix: &[u8],
        scratch: Scratch,
    ) -> Result<Self, Error> {
        let sorter = Sorter::new(repository, scratch);
        let mut replay = Self { point, sorter, keyspaces: BTreeMap::new() };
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
                replay.sorter.spill_if_full().await.map_err(nothing_restored)?;
            }
        }
        replay.sorter.finish().await.map_err(nothing_restored)?;
        Ok(replay)
    }

    pub(crate) fn changes(&self, keyspace: KeyspaceId) -> Option<Merged<'_>> {
        self.sorter.changes(keyspace, Part::Values)
    }

    /// Whether the changes may add a key to `keyspace`.
    pub(super) fn has_values(&self, keyspace: KeyspaceId) -> bool {
        self.keyspaces.get(&keyspace).is_some_and(|selected| selected.has_values)
    }

    /// When the last change of `keyspace` was recorded, or zero. Unlike the end of its pages, it stays while nothing is written.
    pub(super) fn last_change(&self, keyspace: KeyspaceId) -> WallTime {
        self.keyspaces.get(&keyspace).map(|selected| selected.last_change).unwrap_or_default()
    }

    /// An upper bound for the size of the changes of `keyspace`.
    pub(super) fn bytes(&self, keyspace: KeyspaceId) -> u64 {
        self.sorter.bytes(keyspace)
    }

    /// Buffers the selected entries of one object, and returns their size. `None` if it is malformed.
    fn add(&mut self, branch: &str, changes: &Changes, prefix: &[u8]) -> Option<u64> {
        let mut bytes = 0;
        for page in changes.pages() {
            let (page, entries) = page?;
            let mut own = self.point.keyspaces.iter().filter(|keyspace| keyspace.branch == branch);
            let Some(keyspace) = own.find(|keyspace| keyspace.applies(page)) else { continue };
            let selected = self.keyspaces.entry(keyspace.id).or_default();
            for entry in entries.into_iter().filter(|entry| entry.key.starts_with(prefix)) {
                bytes += entry.size;
                selected.last_change = selected.last_change.max(page.time);
                selected.has_values |= entry.state == State::Live;
                self.sorter.add(keyspace.id, entry);
            }
        }
        Some(bytes)
    }
}

fn nothing_restored(error: Error) -> Error {
    Error { cause: format!("{error}; nothing was restored"), ..error }
}
