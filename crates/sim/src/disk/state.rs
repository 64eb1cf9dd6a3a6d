//! [`State`]: the shared state of a simulated disk, and the common entry point of all calls.
//!
//! Locked by `calls.rs` for the time of one call.
//!
//! 1. [`State::answer`] refuses if the process is dead, runs the call, counts it and adds it to the trace hash.
//! 2. The operations (`read`, `write`, `sync`, …) check for an injected fault first.
//!
//! Invariants
//! - A refused call changes nothing and is not counted.
//! - The order of draws depends on the calls alone.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use atoll_prng::Prng;
use rustix::io::Errno;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::inode::SECTOR_BYTES;
use super::names::FileNumber;
use super::volume::Volume;

/// Short reads and writes per 1 000: enough to exercise every retry loop, at negligible cost.
const SHORT_PER_MILLE: u32 = 16;

/// The probability of a partial write under `Space::FullBySurprise`.
const PART_PER_MILLE: u32 = 400;

/// The number of recent write positions kept as targets for misdirected writes.
const PLACES_MAX: usize = 64;

/// Randomly injected I/O faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// The share of reads that fail, per 1 000.
    pub read_per_mille: u32,
    /// The share of writes, resizes and name changes that fail, per 1 000. A failed write may have been partly applied.
    pub write_per_mille: u32,
    /// The share of file syncs that fail, per 1 000. Pages are then marked clean, but may not be durable. Half of the failures
    /// report a full disk, as can happen with delayed allocation.
    pub sync_per_mille: u32,
    /// The share of directory syncs that fail, per 1 000.
    pub sync_dir_per_mille: u32,
    /// Whether there is room for writes, extensions and new files.
    pub space: Space,
}

/// Whether a disk has room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Space {
    /// Space is limited only by the disk's capacity.
    #[default]
    Available,
    /// Full, and reports no free bytes.
    Full,
    /// Full, but still reports free bytes, as if another process were filling it. A write may partly succeed.
    FullBySurprise,
}

/// Whether the process that uses the disk is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Life {
    Running,
    /// The process is dead, but its crash image is not yet built.
    Halted,
    /// The process is dead, and its successor uses the crash image.
    Crashed,
}

/// Whether the current disk calls come from the simulated process, or from the simulator inspecting the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Watch {
    /// The process that uses the disk.
    Process,
    /// A passive reader, whose calls are not counted, traced or refused.
    Observer,
}

/// Counters and the trace hash, which persist across crashes.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    pub(super) injected: BTreeMap<&'static str, u64>,
    pub(super) calls: u64,
    pub(super) trace: u64,
}

impl Ledger {
    pub(super) fn count(&mut self, fault: &'static str) {
        *self.injected.entry(fault).or_default() += 1;
    }
}

/// The description of a disk call for the trace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call<'a> {
    pub(super) kind: &'static str,
    pub(super) path: &'a str,
    pub(super) offset: u64,
    pub(super) length: u64,
}

impl<'a> Call<'a> {
    pub(super) fn of(kind: &'static str, path: &'a str) -> Self {
        Self { kind, path, offset: 0, length: 0 }
    }

    pub(super) fn at(self, offset: u64, length: usize) -> Self {
        Self { offset, length: length as u64, ..self }
    }
}

pub(super) struct State {
    pub(super) volume: Volume,
    /// The number of open handles of each file.
    pub(super) open: BTreeMap<FileNumber, u32>,
    pub(super) locks: BTreeSet<String>,
    pub(super) capacity_bytes: u64,
    pub(super) faults: DiskFaults,
    pub(super) misdirect_armed: bool,
    /// The start positions of recent writes.
    pub(super) places: VecDeque<(FileNumber, u64)>,
    pub(super) short_per_mille: u32,
    pub(super) life: Life,
    pub(super) watch: Watch,
    pub(super) calls_left: Option<u64>,
    pub(super) prng: Prng,
    pub(super) ledger: Ledger,
}

impl State {
    pub(super) fn new(volume: Volume, prng: Prng, capacity_bytes: u64) -> Self {
        Self {
            volume,
            open: BTreeMap::new(),
            locks: BTreeSet::new(),
            capacity_bytes,
            faults: DiskFaults::default(),
            misdirect_armed: false,
            places: VecDeque::new(),
            short_per_mille: SHORT_PER_MILLE,
            life: Life::Running,
            watch: Watch::Process,
            calls_left: None,
            prng,
            ledger: Ledger::default(),
        }
    }

    /// Runs, counts and traces one disk call. Fails if the process is dead.
    pub(super) fn answer(
        &mut self,
        call: Call<'_>,
        act: impl FnOnce(&mut Self) -> io::Result<u64>,
    ) -> io::Result<u64> {
        if self.watch == Watch::Observer {
            let faults = std::mem::take(&mut self.faults);
            let short_per_mille = std::mem::take(&mut self.short_per_mille);
            let outcome = act(self);
            (self.faults, self.short_per_mille) = (faults, short_per_mille);
            return outcome;
        }
        match &mut self.calls_left {
            Some(0) => self.life = self.life.max_dead(),
            Some(left) => *left -= 1,
            None => {}
        }
        if self.life != Life::Running {
            let text = format!("crashed: cannot {} {}", call.kind, call.path);
            return Err(io::Error::other(text));
        }
        let outcome = act(self);
        self.trace(call, &outcome);
        outcome
    }

    /// Free bytes as an unprivileged process sees them.
    pub(super) fn free_bytes(&self) -> u64 {
        if self.faults.space == Space::Full {
            return 0;
        }
        self.capacity_bytes.saturating_sub(self.volume.used_bytes())
    }

    pub(super) fn read(
        &mut self,
        file: FileNumber,
        offset: u64,
        out: &mut [u8],
    ) -> io::Result<u64> {
        self.may_fail(self.faults.read_per_mille, "disk read error").map_err(|_| Errno::IO)?;
        let end = (offset + out.len() as u64).div_ceil(SECTOR_BYTES);
        let mut bad = self.volume.bad_sectors.range((file, offset / SECTOR_BYTES)..(file, end));
        if bad.next().is_some() && self.watch != Watch::Observer {
            return Err(Errno::IO.into());
        }
        let count = self.transfer(out.len(), "short read");
        let inode = self.volume.files.get(&file).ok_or(io::ErrorKind::NotFound)?;
        let wanted = out.get_mut(..count).unwrap_or_default();
        Ok(inode.read(offset, wanted) as u64)
    }

    pub(super) fn write(&mut self, file: FileNumber, offset: u64, bytes: &[u8]) -> io::Result<u64> {
        if let Err(error) = self.may_fail(self.faults.write_per_mille, "disk write error") {
            let part = bytes.get(..self.prng.index(bytes.len() + 1)).unwrap_or_default();
            let fits = part.len() as u64 <= self.free_bytes();
            if fits && !part.is_empty() && self.prng.per_mille(500) {
                self.store(file, offset, part);
            }
            return Err(error);
        }
        let room = self.room(file, offset, bytes.len())?;
        let count = self.transfer(room, "short write");
        let piece = bytes.get(..count).unwrap_or_default();
        if !(self.misdirect_armed && self.misdirect(file, offset, piece)) {
            self.store(file, offset, piece);
        }
        Ok(count as u64)
    }

    pub(super) fn set_len(&mut self, file: FileNumber, len: u64) -> io::Result<u64> {
        self.may_fail(self.faults.write_per_mille, "disk write error")?;
        let now = self.length(file);
        if len > now && (self.faults.space != Space::Available || len - now > self.free_bytes()) {
            return Err(self.full());
        }
        if let Some(inode) = self.volume.file_mut(file) {
            inode.set_len(len);
        }
        Ok(len)
    }

    pub(super) fn sync(&mut self, file: FileNumber) -> io::Result<u64> {
        let failed = self.may_fail(self.faults.sync_per_mille, "disk sync error");
        if let (Err(_), Some(inode)) = (&failed, self.volume.file_mut(file)) {
            // All, none or part of the data may have become durable before the error.
            let per_mille = [0, 1_000, 500].get(self.prng.index(3)).copied().unwrap_or(0);
            let prng = &mut self.prng;
            inode.fail_sync(|| prng.per_mille(per_mille));
        }
        if failed.is_err() && self.ledger.calls.is_multiple_of(2) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        failed?;
        if self.volume.files.get(&file).is_some_and(|inode| !inode.is_durable())
            && let Some(inode) = self.volume.file_mut(file)
        {
            inode.sync();
        }
        Ok(0)
    }

    pub(super) fn sync_dir(&mut self, dir: &str) -> io::Result<u64> {
        let failed = self.may_fail(self.faults.sync_dir_per_mille, "disk directory sync error");
        if failed.is_ok() || self.prng.per_mille(500) {
            self.volume.names.sync_dir(dir);
        }
        failed?;
        let open = &self.open;
        self.volume.collect(|file| open.contains_key(&file));
        Ok(0)
    }

    pub(super) fn length(&self, file: FileNumber) -> u64 {
        self.volume.files.get(&file).map_or(0, |inode| inode.len())
    }

    /// Returns an injected I/O error with a probability of `per_mille` in 1 000, and counts it under the name `fault`.
    pub(super) fn may_fail(&mut self, per_mille: u32, fault: &'static str) -> io::Result<()> {
        if per_mille > 0 && self.prng.per_mille(per_mille) {
            self.ledger.count(fault);
            return Err(io::Error::other(format!("injected: {fault}")));
        }
        Ok(())
    }

    /// Counts and returns a disk-full error. Every second error reports an exceeded quota, which callers must handle identically.
    pub(super) fn full(&mut self) -> io::Error {
        self.ledger.count("disk full");
        if self.ledger.calls.is_multiple_of(2) {
            io::ErrorKind::StorageFull.into()
        } else {
            io::ErrorKind::QuotaExceeded.into()
        }
    }

    /// Returns how many of the `length` bytes of a write fit on the disk, or a disk-full error if none do.
    fn room(&mut self, file: FileNumber, offset: u64, length: usize) -> io::Result<usize> {
        if self.faults.space == Space::FullBySurprise
            && length > 1
            && self.prng.per_mille(PART_PER_MILLE)
        {
            return Ok(1 + self.prng.index(length - 1));
        }
        if self.faults.space != Space::Available {
            return Err(self.full());
        }
        let limit = self.length(file).saturating_add(self.free_bytes());
        let room = usize::try_from(limit.saturating_sub(offset)).unwrap_or(usize::MAX);
        if length > 0 && room == 0 {
            return Err(self.full());
        }
        Ok(length.min(room))
    }

    /// How many of `length` bytes to transfer: occasionally fewer, but never zero.
    fn transfer(&mut self, length: usize, fault: &'static str) -> usize {
        if length < 2 || self.short_per_mille == 0 || !self.prng.per_mille(self.short_per_mille) {
            return length;
        }
        self.ledger.count(fault);
        1 + self.prng.index(length - 1)
    }

    fn store(&mut self, file: FileNumber, offset: u64, bytes: &[u8]) {
        self.places.push_back((file, offset));
        if self.places.len() > PLACES_MAX {
            self.places.pop_front();
        }
        if let Some(inode) = self.volume.file_mut(file) {
            inode.write(offset, bytes);
        }
    }

    fn trace(&mut self, call: Call<'_>, outcome: &io::Result<u64>) {
        self.ledger.calls += 1;
        let mut seen = Vec::with_capacity(64);
        seen.extend_from_slice(call.kind.as_bytes());
        seen.push(0);
        seen.extend_from_slice(call.path.as_bytes());
        seen.push(0);
        seen.extend_from_slice(&call.offset.to_le_bytes());
        seen.extend_from_slice(&call.length.to_le_bytes());
        match outcome {
            Ok(number) => seen.extend_from_slice(&number.to_le_bytes()),
            Err(error) => seen.extend_from_slice(error.to_string().as_bytes()),
        }
        self.ledger.trace = xxh3_64_with_seed(&seen, self.ledger.trace);
    }
}

impl Life {
    /// The state after the process has died: `Halted`, unless the disk has already crashed.
    fn max_dead(self) -> Self {
        if self == Self::Crashed { Self::Crashed } else { Self::Halted }
    }
}
