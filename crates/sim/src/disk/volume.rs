//! [`Volume`]: the contents of a disk, and its possible crash images.
//!
//! A disk in use owns one; the crash enumerator keeps one per call and builds thousands of images from it.
//!
//! 1. [`Volume::unsynced`] lists the items that a crash keeps or loses: sectors, lengths, changes of names.
//! 2. A [`Survival`] says which of them are kept, and may end a file at a length that it had in between.
//! 3. [`Volume::image`] builds what is left, with nothing unsynced in it.
//!
//! Invariants
//! - An image that keeps every item holds what the process last saw; one that keeps none holds what was synced.
//! - Cloning takes time proportional to the number of names; pages are shared.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use super::inode::{Inode, Length};
use super::names::{FileNumber, NameChange, NameMap, Names};
use super::survival::Survival;
use super::unsynced::{Item, Lengths, Unsynced};

/// The content of a disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Volume {
    pub(super) files: BTreeMap<FileNumber, Arc<Inode>>,
    pub(super) names: Names,
    pub(super) directories: BTreeSet<Arc<str>>,
    /// The files that `State::damage_table` has hit.
    pub(super) damaged_tables: BTreeSet<FileNumber>,
    /// The sectors that cannot be read, by file.
    pub(super) bad_sectors: BTreeSet<(FileNumber, u64)>,
    next_file: FileNumber,
}

impl Volume {
    /// A new file called `name`.
    pub(super) fn create(&mut self, name: Arc<str>) -> FileNumber {
        self.next_file += 1;
        self.files.insert(self.next_file, Arc::default());
        self.names.change(NameChange::Create(name, self.next_file));
        self.next_file
    }

    /// Mutable access to a file, which is copied first if an image shares it.
    pub(super) fn file_mut(&mut self, file: FileNumber) -> Option<&mut Inode> {
        self.files.get_mut(&file).map(Arc::make_mut)
    }

    /// Bytes of all files.
    pub(super) fn used_bytes(&self) -> u64 {
        self.files.values().map(|file| file.len()).sum()
    }

    /// Frees unlinked files that have no open handle.
    pub(super) fn collect(&mut self, is_open: impl Fn(FileNumber) -> bool) {
        let named: BTreeSet<FileNumber> = self.names.files().collect();
        self.files.retain(|file, _| named.contains(file) || is_open(*file));
    }

    /// Permanently removes the files selected by `is_lost`.
    pub(super) fn lose(&mut self, is_lost: impl Fn(&str) -> bool) {
        let mut names = self.names.cached().clone();
        names.retain(|name, _| !is_lost(name));
        self.names = Names::synced(names);
        self.collect(|_| false);
    }

    /// The volume after its process died: no file is open any more.
    pub(crate) fn without_orphans(&self) -> Self {
        let mut volume = self.clone();
        volume.collect(|_| false);
        volume
    }

    /// The changes that a crash could lose now.
    pub(crate) fn unsynced(&self) -> Unsynced {
        let mut unsynced = Unsynced::default();
        let named: BTreeSet<FileNumber> = self.names.files().collect();
        for file in named {
            let Some(inode) = self.files.get(&file) else {
                continue;
            };
            let name = self.names.name_of(file);
            for sector in inode.unsynced_sectors() {
                unsynced.items.push(Item::Sector(file, sector));
                unsynced.words.push(format!("sector {sector} of {name}"));
            }
            let spans = inode.unsynced_lengths().to_vec();
            if !spans.is_empty() {
                unsynced.items.push(Item::Length(file));
                unsynced.words.push(format!("length {} of {name}", inode.len()));
                unsynced.lengths.insert(file, Lengths { spans, name: name.to_owned() });
            }
        }
        let offset = unsynced.items.len();
        for (index, change) in self.names.pending().iter().enumerate() {
            unsynced.items.push(Item::Name(index));
            unsynced.words.push(change.to_string());
        }
        let dependencies = self.names.dependencies().into_iter();
        unsynced.dependencies.extend(dependencies.map(|(a, b)| (a + offset, b + offset)));
        unsynced
    }

    /// Builds the crash image that keeps the changes selected by `survival`.
    pub(crate) fn image(&self, unsynced: &Unsynced, survival: &Survival) -> Self {
        let first_name = unsynced.items.len() - self.names.pending().len();
        let names = self.names.with_pending(|index| survival.keeps(first_name + index));
        let files = self.surviving_files(&names, unsynced, survival);
        Self {
            files,
            names: Names::synced(names),
            directories: self.directories.clone(),
            damaged_tables: self.damaged_tables.clone(),
            bad_sectors: self.bad_sectors.clone(),
            next_file: self.next_file,
        }
    }

    /// A hash of all names and bytes that the next process can read.
    pub(crate) fn hash(&self) -> u128 {
        let mut hash = Xxh3::new();
        for (name, file) in self.names.cached() {
            hash.update(name.as_bytes());
            if let Some(inode) = self.files.get(file) {
                hash.update(&[0xff]);
                hash.update(&inode.len().to_le_bytes());
                inode.feed(|bytes| hash.update(bytes));
            }
        }
        hash.digest128()
    }

    fn surviving_files(
        &self,
        names: &NameMap,
        unsynced: &Unsynced,
        survival: &Survival,
    ) -> BTreeMap<FileNumber, Arc<Inode>> {
        let mut files = BTreeMap::new();
        for file in names.values() {
            let Some(inode) = self.files.get(file) else {
                continue;
            };
            if inode.is_durable() {
                files.insert(*file, Arc::clone(inode));
                continue;
            }
            let mut lost = Vec::new();
            let mut length = Length::New;
            for (index, item) in unsynced.of_file(*file) {
                match item {
                    Item::Sector(_, sector) if !survival.keeps(index) => lost.push(*sector),
                    Item::Length(_) if !survival.keeps(index) => length = Length::Reached,
                    Item::Sector(..) | Item::Length(_) | Item::Name(_) => {}
                }
            }
            if let Some(cut) = survival.cut_of(*file) {
                length = Length::At(cut);
            }
            files.insert(*file, Arc::new(inode.image(&lost, length)));
        }
        files
    }
}
