//! [`SimDisk`]: an in-memory disk that simulates lost and torn writes, corruption and I/O errors.
//!
//! A simulated node opens its storage engine and redb file on this disk. After a simulated crash, the next process starts on the
//! crash image.
//!
//! 1. A file is a list of sectors, plus the durable contents of those that are not synced (`inode.rs`).
//! 2. A directory is a map of names and a list of changes that are not synced (`names.rs`).
//! 3. [`SimDisk::crash`] draws which of the unsynced items survive and builds the image (`unsynced.rs`, `survival.rs`,
//!    `volume.rs`).
//! 4. Every call passes one gate, which counts it, hashes it into the trace and asks for faults (`state.rs`).
//!
//! Invariants
//! - What was synced without an error survives every crash, until [`SimDisk::rot`] or a misdirected write damages it.
//! - A file's sync makes its bytes and its length durable, never its name.
//! - A rename is atomic: after a crash its target is the old file or the new one.
//! - Equal seeds and equal calls give equal outcomes, images and trace hashes. No clock, thread or hash map is used.
//! - A handle of a crashed disk fails every call, whatever the image does.
//!
//! Cost: pages are shared between a disk and its images and copied on write; an image costs microseconds.
//!
//! Source: Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014, for what a crash may leave; Rebello et
//! al., ATC 2020, for failing syncs.

mod calls;

mod backend;

mod damage;

mod state;

mod volume;

mod survival;

mod unsynced;

mod names;

mod inode;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use atoll_prng::Prng;
use atoll_storage::Lock;
use parking_lot::Mutex;

pub use backend::DiskBackend;
pub(crate) use damage::Damage;
pub use state::{DiskFaults, Space};
pub(crate) use survival::Survival;
pub(crate) use unsynced::Unsynced;
pub(crate) use volume::Volume;

use state::{Life, State, Watch};

/// A simulated disk. Cheap to clone; clones are the same disk.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The process died. The page cache survives, and unsynced data stays unsynced.
    ProcessKilled,
    /// The machine lost power. A random valid subset of the unsynced changes survives.
    PowerLost,
}

impl SimDisk {
    /// An empty disk of `capacity_bytes`.
    pub fn new(prng: Prng, capacity_bytes: u64) -> Self {
        Self::of(State::new(Volume::default(), prng, capacity_bytes))
    }

    /// A disk that holds `volume`, without limits, faults and short transfers.
    pub(crate) fn holding(volume: Volume, prng: Prng) -> Self {
        let mut state = State::new(volume, prng, u64::MAX);
        state.short_per_mille = 0;
        Self::of(state)
    }

    /// Returns the disk's state after a crash. Invalidates all existing handles, locks and backends.
    ///
    /// Locks are free on the new disk and faults are cleared; capacity, counters and trace go on.
    pub fn crash(&self, loss: Loss) -> Self {
        let mut state = self.state.lock();
        state.life = Life::Crashed;
        let mut prng = state.prng.fork("next life");
        let volume = match loss {
            Loss::ProcessKilled => state.volume.without_orphans(),
            Loss::PowerLost => {
                let unsynced = state.volume.unsynced();
                let survival = Survival::draw(&unsynced, &mut prng);
                for fault in survival.lost(&unsynced) {
                    state.ledger.count(fault);
                }
                state.volume.image(&unsynced, &survival)
            }
        };
        let mut next = State::new(volume, prng, state.capacity_bytes);
        next.ledger = state.ledger.clone();
        next.short_per_mille = state.short_per_mille;
        Self::of(next)
    }

    /// Returns a snapshot of this disk as a new disk.
    pub fn copy(&self, prng: Prng) -> Self {
        let state = self.state.lock();
        Self::of(State::new(state.volume.without_orphans(), prng, state.capacity_bytes))
    }

    /// Permanently removes files. Use it only on the disk of a dead process.
    pub fn lose_files(&self, is_lost: impl Fn(&str) -> bool) {
        self.state.lock().volume.lose(is_lost);
    }

    /// Makes all later calls fail: the process is dead, but its crash image is not yet built.
    pub fn halt(&self) {
        let mut state = self.state.lock();
        if state.life == Life::Running {
            state.life = Life::Halted;
        }
    }

    /// Lets `calls` more calls through, and makes all later ones fail, as if the process had died.
    pub fn halt_after(&self, calls: u64) {
        self.state.lock().calls_left = Some(calls);
    }

    /// Whether calls fail because of [`halt`](Self::halt), [`halt_after`](Self::halt_after) or
    /// [`crash`](Self::crash).
    pub fn is_halted(&self) -> bool {
        let state = self.state.lock();
        state.life != Life::Running || state.calls_left == Some(0)
    }

    /// Makes calls fail at random from now on.
    pub fn set_faults(&self, faults: DiskFaults) {
        self.state.lock().faults = faults;
    }

    /// Runs `look` with fault injection, call counting and tracing disabled.
    pub fn observe<T>(&self, look: impl FnOnce() -> T) -> T {
        self.state.lock().watch = Watch::Observer;
        let seen = look();
        self.state.lock().watch = Watch::Process;
        seen
    }

    /// The bytes of the next write land elsewhere; the intended place keeps its old content.
    pub fn misdirect_next_write(&self) {
        self.state.lock().misdirect_armed = true;
    }

    /// Flips up to `bits` bits of synced data and describes their locations.
    pub fn rot(&self, bits: u32) -> Vec<String> {
        self.state.lock().rot(bits)
    }

    /// Damages a table or value file of the store, and describes its location; `None` if there is no such file.
    pub(crate) fn damage_table(&self, damage: Damage) -> Option<String> {
        self.state.lock().damage_table(damage)
    }

    /// Makes all bad sectors readable again, with their old contents.
    pub(crate) fn heal_sectors(&self) {
        let volume = &mut self.state.lock().volume;
        for (file, _) in std::mem::take(&mut volume.bad_sectors) {
            volume.damaged_tables.remove(&file);
        }
    }

    /// The names of the files that `damage_table` has hit, and that still exist.
    pub(crate) fn damaged_tables(&self) -> Vec<String> {
        self.state.lock().damaged_tables()
    }

    /// How often each fault took effect since the disk was created. A crash does not reset the counts.
    pub fn injected(&self) -> BTreeMap<&'static str, u64> {
        self.state.lock().ledger.injected.clone()
    }

    /// The number of calls since the disk was created. A crash does not reset it.
    pub fn calls(&self) -> u64 {
        self.state.lock().ledger.calls
    }

    /// Hash of every call so far and its outcome.
    pub fn trace_hash(&self) -> u64 {
        self.state.lock().ledger.trace
    }

    /// The sorted paths of all files. Not counted as a disk call, and also works after a crash.
    pub fn names(&self) -> Vec<String> {
        let state = self.state.lock();
        state.volume.names.cached().keys().map(|name| name.to_string()).collect()
    }

    /// A backend for redb on the file `path`, created if missing.
    ///
    /// As with a real file, a new name is not durable before its directory is synced.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn backend(&self, path: &str) -> io::Result<DiskBackend> {
        DiskBackend::open(self, path)
    }

    /// A snapshot of the content, including unsynced changes. Not counted as a call.
    pub(crate) fn volume(&self) -> Volume {
        self.state.lock().volume.clone()
    }

    /// Disables short reads and writes, for tests that count calls.
    #[cfg(test)]
    fn transfer_whole(&self) {
        self.state.lock().short_per_mille = 0;
    }

    fn of(state: State) -> Self {
        Self { state: Arc::new(Mutex::new(state)) }
    }
}

impl std::fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimDisk").field("names", &self.names()).finish_non_exhaustive()
    }
}

/// A file lock, which is held until it is dropped or the disk crashes.
struct SimLock {
    disk: SimDisk,
    path: String,
}

impl Lock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.disk.state.lock().locks.remove(&self.path);
    }
}
