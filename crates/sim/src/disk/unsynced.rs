//! [`Unsynced`]: the sectors, file lengths and name changes that a crash may lose.
//!
//! Invariant: the items of a file are adjacent, with sectors before the length. Name changes come last.

use std::collections::BTreeMap;

use super::inode::Span;
use super::names::FileNumber;

/// An unsynced change that a crash keeps or loses atomically.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    /// A sector of a file.
    Sector(FileNumber, u64),
    /// The length of a file.
    Length(FileNumber),
    /// The pending change of names with this index.
    Name(usize),
}

/// The unsynced items of a volume at a point in time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unsynced {
    /// The items, grouped by file, with its sectors in order and then its length. Name changes follow, oldest first.
    pub(super) items: Vec<Item>,
    /// A description of each item.
    pub(super) words: Vec<String>,
    /// Pairs of items of which the second survives only with the first.
    pub(super) dependencies: Vec<(usize, usize)>,
    /// The lengths that each file may have after a crash.
    pub(super) lengths: BTreeMap<FileNumber, Lengths>,
}

/// A file's possible lengths after a crash, and its name for reports.
#[derive(Clone, Debug)]
pub(super) struct Lengths {
    pub(super) spans: Vec<Span>,
    pub(super) name: String,
}

impl Unsynced {
    /// Number of items.
    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether the dependencies of every surviving name change also survive.
    pub(crate) fn is_legal(&self, keeps: impl Fn(usize) -> bool) -> bool {
        self.dependencies.iter().all(|(first, second)| keeps(*first) || !keeps(*second))
    }

    /// Whether a crash may leave some file at an intermediate length.
    pub(crate) fn has_lengths(&self) -> bool {
        !self.lengths.is_empty()
    }

    /// Pairs of items in which the second survives only if the first does. Sorted by the second.
    pub(super) fn dependencies(&self) -> &[(usize, usize)] {
        &self.dependencies
    }

    /// The items of one file, with their indices.
    pub(super) fn of_file(&self, file: FileNumber) -> impl Iterator<Item = (usize, &Item)> {
        let start = self.items.partition_point(|item| item.file() < Some(file) && !item.is_name());
        let rest = self.items.iter().enumerate().skip(start);
        rest.take_while(move |(_, item)| item.file() == Some(file))
    }
}

impl Item {
    fn file(&self) -> Option<FileNumber> {
        match self {
            Self::Sector(file, _) | Self::Length(file) => Some(*file),
            Self::Name(_) => None,
        }
    }

    fn is_name(&self) -> bool {
        self.file().is_none()
    }
}
