//! The scrub: finds damage in files before a read does.
//!
//! The caller runs it in repeated cycles on a dedicated thread, one file at a time, and decides how to handle damage
//! (`salvage.rs`).
//!
//! 1. Live files are visited in id order. Ids never change and are never reused, so a position stays valid across compactions.
//! 2. A table is checked by `Table::verify`: checksums, order, index, filters, counts, references, pointers.
//! 3. A value file is checked record by record: checksums, operations, and that the records cover the file without gaps.
//! 4. The file must still be in the directory. An unlinked file stays readable through its handle, but only until a restart.
//!
//! Invariants
//! - Nothing is written, cached or remembered, and nothing found here poisons the engine.
//! - A step pins the tree that it started with, so its file is not unlinked while it is read.
//!
//! Source: Bairavasundaram et al., "An Analysis of Latent Sector Errors in Disk Drives", SIGMETRICS 2007: most are found
//! by scrubbing.

use std::io::ErrorKind;
use std::sync::Arc;

use crate::disk::OpenHow;
use crate::error::Error;
use crate::files::FileKind;
use crate::finding::Damage;
use crate::sstable::Table;
use crate::value_log::ValueFile;

use super::store::Store;
use super::tree::Tree;

/// The progress of a scrub cycle: the lowest file id not checked yet. The default is the start of a cycle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScrubPosition(pub u64);

/// The result of one [`Engine::scrub`](super::Engine::scrub) call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubStep {
    /// The file that was checked; `None` if there was none left.
    pub file: Option<String>,
    /// Bytes of it that were checked.
    pub bytes: u64,
    /// The damage found in the file.
    pub damages: Vec<Damage>,
    /// The position for the next call; `None` at the end of the cycle.
    pub next: Option<ScrubPosition>,
}

/// A live file.
enum Live {
    Table(Arc<Table>),
    Values(Arc<ValueFile>),
}

/// Checks the live file with the lowest id from `from` on.
pub(super) fn scrub(
    store: &Store,
    from: ScrubPosition,
    on_read: &mut dyn FnMut(u64),
) -> Result<ScrubStep, Error> {
    store.health.check_readable()?;
    let tree = store.tree.load_full();
    let Some((file_id, live)) = first_live(&tree, from.0) else {
        return Ok(ScrubStep { file: None, bytes: 0, damages: Vec::new(), next: None });
    };
    assert!(file_id >= from.0, "a cycle goes on");
    let next = file_id.checked_add(1).map(ScrubPosition);
    let next = next.filter(|next| first_live(&tree, next.0).is_some());
    let name = live.name();
    let mut damages = Vec::new();
    let bytes = live.verify(on_read, &mut damages)?;
    let opened = store.disk.open(&name, OpenHow::Read);
    if opened.is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        damages.push(Damage::new(&name, 0, "the file is no longer in the directory"));
    }
    debug_assert!(damages.iter().all(|damage| damage.file == name));
    Ok(ScrubStep { file: Some(name), bytes, damages, next })
}

/// The position after the newest live file.
pub(super) fn end(store: &Store) -> ScrubPosition {
    let version = store.tree.version();
    let tables = version.tables().map(|(_, live)| live.file_id());
    let newest = tables.chain(version.values().keys().next_back().copied()).max();
    ScrubPosition(newest.map_or(0, |id| id.saturating_add(1)))
}

/// The file that contains offset `bytes` of the endlessly repeated live files, and their total size.
pub(super) fn position_after(store: &Store, bytes: u128) -> (ScrubPosition, u64) {
    let version = store.tree.version();
    let tables = version.tables().map(|(_, live)| (live.file_id(), live.table.meta().bytes));
    let values = version.values().iter().map(|(id, live)| (*id, live.live_bytes));
    let mut files: Vec<(u64, u64)> = tables.chain(values).collect();
    files.sort_unstable();
    let total: u64 = files.iter().map(|(_, size)| size).sum();
    let (offset, mut end) = (bytes % u128::from(total.max(1)), 0);
    let reached = files.into_iter().find(|(_, size)| {
        end += u128::from(*size);
        end > offset
    });
    (ScrubPosition(reached.map_or(0, |(id, _)| id)), total)
}

impl Live {
    fn name(&self) -> String {
        match self {
            Live::Table(table) => FileKind::Table.name(table.meta().file_id),
            Live::Values(file) => file.name(),
        }
    }

    /// Appends any damage to `damages`. Returns the number of bytes read.
    fn verify(
        &self,
        on_read: &mut dyn FnMut(u64),
        damages: &mut Vec<Damage>,
    ) -> Result<u64, Error> {
        let verified = match self {
            Live::Table(table) => table.verify(&mut |block| on_read(u64::from(block.bytes))),
            Live::Values(file) => file.verify(on_read, damages).map(|tally| tally.bytes),
        };
        verified.or_else(|error| {
            damages.push(Damage::of(error)?);
            Ok(0)
        })
    }
}

/// The live file with the lowest id from `file_id` on.
fn first_live(tree: &Tree, file_id: u64) -> Option<(u64, Live)> {
    let values = tree.version.values().range(file_id..).next();
    let values = values.map(|(id, live)| (*id, Live::Values(Arc::clone(&live.file))));
    let tables = tree.version.tables().map(|(_, live)| live);
    let table = tables.filter(|live| live.file_id() >= file_id).min_by_key(|live| live.file_id());
    let table = table.map(|live| (live.file_id(), Live::Table(Arc::clone(&live.table))));
    table.into_iter().chain(values).min_by_key(|(id, _)| *id)
}
