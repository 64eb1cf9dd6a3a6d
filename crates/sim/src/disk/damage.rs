//! Damage to synced data: bit flips, misdirected writes and bad sectors.
//!
//! All take effect immediately, even in open files. Only a checksum can detect the first two.
//!
//! Invariant: the process sees the expected file lengths. A misdirected append leaves zeroes at its intended position.

use super::inode::SECTOR_BYTES;
use super::names::FileNumber;
use super::state::State;

/// The number of random locations tried before giving up. Enough to find synced data if the disk has any.
const ATTEMPTS: usize = 32;

/// The share of misdirected writes that land at the start of another write, leaving a well-formed block in the wrong place.
const EARLIER_PLACE_PER_MILLE: u32 = 600;

/// The share of corruptions that choose a file uniformly instead of by size.
const ANY_FILE_PER_MILLE: u32 = 500;

/// The share of damaged store files that are tables rather than value files.
const TABLE_PER_MILLE: u32 = 800;

/// What happens to a table or value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    FlippedBit,
    /// Every read of one sector fails with `EIO`.
    BadSector,
}

impl State {
    /// Flips up to `bits` bits in synced sectors, and describes the location of each.
    pub(super) fn rot(&mut self, bits: u32) -> Vec<String> {
        (0..bits).filter_map(|_| self.flip_one()).collect()
    }

    pub(super) fn damage_table(&mut self, damage: Damage) -> Option<String> {
        (0..ATTEMPTS).find_map(|_| {
            let suffix = if self.prng.per_mille(TABLE_PER_MILLE) { ".sst" } else { ".vlog" };
            // The files of the hint store are in a folder.
            let named = self.volume.names.cached().iter();
            let named = named.filter(|(name, file)| {
                name.ends_with(suffix) && !name.contains('/') && self.length(**file) > 0
            });
            let files: Vec<_> = named.map(|(_, file)| *file).collect();
            // Prefer newer files, whose entries hide those of older ones.
            let file = *files.get(
                self.prng.index(files.len().max(1)).max(self.prng.index(files.len().max(1))),
            )?;
            let sector = self.prng.below(self.length(file)) / SECTOR_BYTES;
            let place = match damage {
                Damage::FlippedBit => self.flip_in(file, sector)?,
                Damage::BadSector => self.break_sector(file, sector)?,
            };
            self.volume.damaged_tables.insert(file);
            Some(place)
        })
    }

    pub(super) fn damaged_tables(&self) -> Vec<String> {
        let named = self.volume.names.cached();
        let name_of = |damaged| {
            named.iter().find(|(_, file)| *file == damaged).map(|(name, _)| name.to_string())
        };
        self.volume.damaged_tables.iter().filter_map(name_of).collect()
    }

    /// Writes `bytes` somewhere other than `offset` of `file`. Returns false if the disk has no other location.
    pub(super) fn misdirect(&mut self, file: FileNumber, offset: u64, bytes: &[u8]) -> bool {
        let Some((victim, place)) = self.wrong_place(file, offset) else {
            return false;
        };
        if let Some(inode) = self.volume.file_mut(file)
            && inode.len() < offset + bytes.len() as u64
        {
            inode.set_len(offset + bytes.len() as u64);
        }
        if let Some(inode) = self.volume.file_mut(victim) {
            inode.damage(place, bytes);
        }
        self.misdirect_armed = false;
        self.ledger.count("misdirected write");
        true
    }

    /// Picks the target of a misdirected write: the start of an earlier write or of any sector, but never the intended position.
    fn wrong_place(&mut self, file: FileNumber, offset: u64) -> Option<(FileNumber, u64)> {
        if self.prng.per_mille(EARLIER_PLACE_PER_MILLE) {
            let known = |(at, _): &&(FileNumber, u64)| self.volume.files.contains_key(at);
            let places: Vec<_> = self.places.iter().filter(known).copied().collect();
            let other = self.prng.pick(&places).copied();
            if let Some(place) = other.filter(|place| *place != (file, offset)) {
                return Some(place);
            }
        }
        let intended = (file, offset / SECTOR_BYTES);
        for _ in 0..ATTEMPTS {
            let (victim, sector) = self.any_sector()?;
            if (victim, sector) != intended {
                return Some((victim, sector * SECTOR_BYTES));
            }
        }
        None
    }

    fn flip_one(&mut self) -> Option<String> {
        for _ in 0..ATTEMPTS {
            let (file, sector) = self.any_sector()?;
            if let Some(place) = self.flip_in(file, sector) {
                return Some(place);
            }
        }
        None
    }

    /// Makes the sector unreadable, if it is synced.
    fn break_sector(&mut self, file: FileNumber, sector: u64) -> Option<String> {
        self.volume.files.get(&file).filter(|inode| inode.is_synced(sector))?;
        self.volume.bad_sectors.insert((file, sector));
        self.ledger.count("bad sector");
        Some(format!("sector {sector} of {}", self.volume.names.name_of(file)))
    }

    /// Flips a random bit of the sector, if that is synced.
    fn flip_in(&mut self, file: FileNumber, sector: u64) -> Option<String> {
        let inode = self.volume.files.get(&file).filter(|inode| inode.is_synced(sector))?;
        let room = SECTOR_BYTES.min(inode.len() - sector * SECTOR_BYTES);
        let (offset, bit) = (sector * SECTOR_BYTES + self.prng.below(room), self.prng.below(8));
        let mut byte = [0];
        let inode = self.volume.file_mut(file)?;
        inode.read(offset, &mut byte);
        inode.damage(offset, &byte.map(|byte| byte ^ (1 << bit)));
        self.ledger.count("bit flip");
        let name = self.volume.names.name_of(file);
        Some(format!("bit {bit} of byte {offset} of {name}"))
    }

    /// Picks a random sector of a linked file. Files are weighted by size only half of the time, because the metadata file would
    /// otherwise get nearly all of the damage.
    fn any_sector(&mut self) -> Option<(FileNumber, u64)> {
        let named = self.volume.names.cached().values();
        let sectors: Vec<(FileNumber, u64)> = named
            .map(|file| (*file, self.length(*file).div_ceil(SECTOR_BYTES)))
            .filter(|(_, sectors)| *sectors > 0)
            .collect();
        if self.prng.per_mille(ANY_FILE_PER_MILLE) {
            let (file, count) = self.prng.pick(&sectors).copied()?;
            return Some((file, self.prng.below(count)));
        }
        let total: u64 = sectors.iter().map(|(_, count)| count).sum();
        let mut drawn = self.prng.below(total);
        for (file, count) in sectors {
            if drawn < count {
                return Some((file, drawn));
            }
            drawn -= count;
        }
        None
    }
}
