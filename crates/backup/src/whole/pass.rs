//! What one pass of a reader has delivered. It keeps less as it becomes pass p, and then pass p − 1.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::record::{Cell, Checked, CheckedCell, Lock};
use atoll_protocol::time::WallTime;
use atoll_protocol::version::Timestamp;
use bytes::Bytes;

use crate::format::Entry;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Record, Value};

/// What a version takes in memory beside its key.
const VERSION_BYTES: u64 = 96;

/// What a cell takes in memory beside its key and value.
const CELL_BYTES: u64 = 256;

/// A key at one of its versions.
pub(super) type Versioned = (Bytes, Timestamp);

#[derive(Default)]
pub(super) struct Pass {
    /// When it began; `None` until it has ended.
    pub(super) mark: Option<WallTime>,
    /// When its round ended.
    pub(super) round: WallTime,
    /// Whether it has a new part whose keys are not known.
    pub(super) has_unknown: bool,
    /// The highest version of each key. A purge can lower the version that a feed delivers.
    pub(super) versions: BTreeMap<Bytes, Timestamp>,
    /// The expiry of each key that had one when it was last delivered.
    pub(super) expiries: BTreeMap<Bytes, WallTime>,
    pub(super) states: Cells,
    /// The new parts.
    pub(super) groups: Groups,
    version_bytes: u64,
    fit: Fit,
}

#[derive(Default)]
pub(super) struct Groups {
    pub(super) parts: Vec<Part>,
    pub(super) cells: Cells,
    /// The checked versions whose cells are in an earlier group.
    pub(super) earlier: BTreeSet<Versioned>,
    bytes: u64,
}

/// The keys of a group in one keyspace.
pub(super) struct Part {
    pub(super) group: Lock,
    pub(super) written: Vec<Versioned>,
    pub(super) checked: Vec<Versioned>,
}

#[derive(Default)]
pub(super) struct Cells {
    pub(super) entries: BTreeMap<Versioned, Entry>,
    bytes: u64,
}

/// Whether the versions of a pass fit into memory.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Fit {
    #[default]
    Fits,
    Overflowed,
}

impl Pass {
    pub(super) fn add_state(&mut self, entry: &Entry, version: Timestamp) {
        if self.is_overflowed() {
            return;
        }
        self.version_bytes += VERSION_BYTES + entry.key.len() as u64;
        let highest = self.versions.entry(entry.key.clone()).or_insert(version);
        if version > *highest || seeded_bug(Mutant::PurgeLowersVersion) {
            *highest = version;
        }
        if let Some(at) = entry.values.first().and_then(|value| value.expires_at) {
            self.version_bytes += VERSION_BYTES;
            self.expiries.insert(entry.key.clone(), at);
        } else {
            self.expiries.remove(&entry.key);
        }
        self.states.add(entry.clone(), version);
    }

    pub(super) fn add_group(
        &mut self,
        group: Lock,
        written: Vec<(Bytes, Cell)>,
        checked: Vec<Checked>,
    ) {
        if self.is_overflowed() {
            self.has_unknown = true;
            return;
        }
        let groups = &mut self.groups;
        let mut part = Part { group, written: Vec::new(), checked: Vec::new() };
        for (key, cell) in written {
            groups.cells.add(entry(key.clone(), &cell), cell.timestamp);
            part.written.push((key, cell.timestamp));
        }
        for Checked { key, version, cell, .. } in checked {
            match cell {
                CheckedCell::Included(cell) => groups.cells.add(entry(key.clone(), &cell), version),
                CheckedCell::Earlier => _ = groups.earlier.insert((key.clone(), version)),
                _ => {}
            }
            part.checked.push((key, version));
        }
        let keys = part.written.iter().chain(&part.checked);
        groups.bytes += keys.map(|(key, _)| VERSION_BYTES + key.len() as u64).sum::<u64>();
        groups.parts.push(part);
    }

    /// Frees its memory. Its new parts are unknown from now on.
    pub(super) fn overflow(&mut self) {
        let has_unknown = self.has_unknown || !self.groups.parts.is_empty();
        *self = Self { has_unknown, fit: Fit::Overflowed, ..Self::default() };
    }

    pub(super) fn is_overflowed(&self) -> bool {
        self.fit == Fit::Overflowed
    }

    pub(super) fn bytes(&self) -> u64 {
        let cells = self.states.bytes + self.groups.cells.bytes;
        self.version_bytes + self.groups.bytes + cells
    }

    pub(super) fn into_this(self, round: WallTime) -> Self {
        Self { round, states: Cells::default(), ..self }
    }

    pub(super) fn into_before(self) -> Self {
        Self { groups: Groups::default(), ..self }
    }
}

impl Cells {
    fn add(&mut self, entry: Entry, version: Timestamp) {
        self.bytes += CELL_BYTES + entry.size;
        self.entries.insert((entry.key.clone(), version), entry);
    }
}

/// No record has the digest 0, so the next backup fetches this key again.
fn entry(key: Bytes, cell: &Cell) -> Entry {
    let value = cell.body.typed_value().map(|(value_type, bytes)| Value {
        bytes: bytes.clone(),
        value_type,
        expires_at: cell.expires_at,
    });
    Record { key, digest: 0, values: value.into_iter().collect(), is_truncated: false }.into()
}
