//! The survey: which keys cannot be read because a file is damaged.
//!
//! Called through `Engine::survey`, before the caller fetches these keys from elsewhere and `Engine::salvage` replaces the
//! file.
//!
//! 1. For a table, it reports the key ranges of the unreadable blocks, or of its quarantine.
//! 2. For a value file, it reports the keys that point to damaged values in it.
//!
//! Invariant: a survey is read-only and holds no lock.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::cache::CacheUse;
use crate::compaction::live_lost;
use crate::entry::{Fetch, Payload};
use crate::error::Error;
use crate::files::FileKind;
use crate::finding::KeyRange;
use crate::version::{LiveTable, Version};

use super::store::Store;
use super::view::ValueReader;

/// Maximum number of unreadable key ranges that one survey reports. With 64-byte keys, they take 2 MiB. Once they are salvaged,
/// the next survey reports the rest.
const LOST_RANGES_MAX: usize = 16 * 1_024;

/// The result of [`Engine::survey`](super::Engine::survey).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Survey {
    /// The file is not in use (any more).
    Unused,
    /// The file is in use, and these key ranges are unreadable (ascending, without overlap, possibly none). A very long list is
    /// truncated.
    Lost(Vec<KeyRange>),
}

/// Surveys `file`; calls `on_read` with the bytes of every table that it reads.
pub(super) fn survey(
    store: &Store,
    file: &str,
    on_read: &mut dyn FnMut(u64),
) -> Result<Survey, Error> {
    store.health.check_readable()?;
    let version = store.tree.version();
    if let Some(known) = version.quarantine_of(file) {
        return Ok(Survey::Lost(known.ranges.clone()));
    }
    let mut lost = match FileKind::parse(file) {
        Some((FileKind::Table, file_id)) => {
            let Some((_, live)) = version.find_table(|live| live.file_id() == file_id) else {
                return Ok(Survey::Unused);
            };
            on_read(live.table.meta().bytes);
            live_lost(live)?
        }
        Some((FileKind::Segment | FileKind::Values, file_id))
            if version.values().contains_key(&file_id) =>
        {
            lost_values(&store.reading(&version), &version, file_id, on_read)?
        }
        _ => return Ok(Survey::Unused),
    };
    lost.sort();
    lost.dedup();
    lost.truncate(LOST_RANGES_MAX);
    debug_assert!(lost.is_sorted_by(|left, right| left.last < right.first));
    Ok(Survey::Lost(lost))
}

/// The keys of all tables whose pointers into value file `file_id` lead to damaged values.
fn lost_values(
    reading: &ValueReader<'_>,
    version: &Version,
    file_id: u64,
    on_read: &mut dyn FnMut(u64),
) -> Result<Vec<KeyRange>, Error> {
    let mut lost = BTreeSet::new();
    for (_, live) in version.tables().filter(|(_, live)| live.points_into(|id| id == file_id)) {
        on_read(live.table.meta().bytes);
        add_lost_values(reading, live, file_id, &mut lost)?;
    }
    Ok(lost.into_iter().collect())
}

fn add_lost_values(
    reading: &ValueReader<'_>,
    live: &LiveTable,
    file_id: u64,
    lost: &mut BTreeSet<KeyRange>,
) -> Result<(), Error> {
    let mut cursor = live.part().table.cursor(live.key_first(), None, CacheUse::Bypass)?;
    while lost.len() < LOST_RANGES_MAX
        && let (Some(key), Some(entry)) = (cursor.key(), cursor.entry())
    {
        if let Some(Payload::Stored(pointer)) = entry.value.payload()
            && pointer.file_id == file_id
        {
            match reading.fetch(pointer) {
                Ok(_) => {}
                Err(Error::Corrupt { .. }) => {
                    let key = Bytes::copy_from_slice(key);
                    lost.insert(KeyRange { first: key.clone(), last: key });
                }
                Err(error) => return Err(error),
            }
        }
        cursor.advance()?;
    }
    Ok(())
}
