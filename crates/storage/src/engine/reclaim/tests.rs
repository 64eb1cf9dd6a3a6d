//! Reclamation on a disk of limited capacity. One call of [`Rig::interval`] stands for the caller's timer.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::batch::{Batch, Purpose};
use crate::disk::Disk;
use crate::engine::{Budget, Engine, Progress};
use crate::error::{Error, Limit};
use crate::harness::FlatDisk;
use crate::merge::Concat;
use crate::options::{Compression, Options};

const KIB: u64 = 1_024;

/// One value size that is stored inline in tables, and one that goes to value files.
const VALUE_SIZES: [usize; 2] = [300, 1_000];

struct Rig {
    disk: FlatDisk,
    engine: Engine,
    value: Vec<u8>,
    /// The number of keys written so far. They are numbered from 0.
    written: u64,
    passes: u64,
}

/// The default options, scaled down 512 times.
fn options() -> Options {
    Options {
        memtable_bytes_max: 64 * KIB,
        wal_segment_bytes_max: 128 * KIB,
        table_bytes: 32 * KIB,
        level_bytes_base: 256 * KIB,
        free_bytes_min: 128 * KIB,
        reserve_bytes: 128 * KIB,
        block_bytes: 1_024,
        compression: Compression::None,
        compression_bottom: Compression::None,
        durability: crate::Durability::Periodic,
        ..Options::default()
    }
}

fn open(disk: &FlatDisk) -> Engine {
    Engine::open(Arc::new(disk.clone()), options(), Arc::new(Concat)).unwrap()
}

fn key(number: u64) -> [u8; 8] {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes()
}

impl Rig {
    fn new(capacity: u64, value_bytes: usize) -> Rig {
        let disk = FlatDisk::with_capacity(capacity);
        Rig { engine: open(&disk), disk, value: vec![7; value_bytes], written: 0, passes: 0 }
    }

    /// About 2 MiB of data on a disk with plenty of room.
    fn loaded(value_bytes: usize) -> Rig {
        let mut rig = Rig::new(u64::MAX, value_bytes);
        (0..2_048 * 1_024 / value_bytes).for_each(|_| rig.store().unwrap());
        rig.interval();
        rig
    }

    /// Creates a store on a 2 MiB disk, and fills it until ordinary writes are refused.
    fn full(value_bytes: usize) -> Rig {
        let mut rig = Rig::new(2_048 * KIB, value_bytes);
        loop {
            while rig.store().is_ok() {}
            rig.interval();
            if let Err(error) = rig.store() {
                assert!(matches!(error, Error::Overloaded { what: Limit::DiskFreeBytes, .. }));
                return rig;
            }
        }
    }

    fn store(&mut self) -> Result<(), Error> {
        let mut batch = Batch::new();
        batch.put(&key(self.written), &self.value);
        self.engine.write(batch)?;
        self.written += 1;
        self.engine.maintain(Budget { bytes: 64 * KIB }).map(drop)
    }

    /// Deletes every `step`-th key of `numbers`. With `Purpose::Tombstone`, overwrites it with a short value instead. If a write
    /// is refused, runs reclamation and retries it once.
    fn delete(&mut self, numbers: Range<u64>, step: usize, purpose: Purpose) {
        for key in numbers.step_by(step).map(key) {
            let mut batch = Batch::new();
            match purpose {
                Purpose::Tombstone => batch.put(&key, b"deleted"),
                _ => batch.delete(&key),
            }
            batch.set_purpose(purpose);
            batch.note_deleted(Bytes::copy_from_slice(&key));
            if self.engine.write(batch.clone()).is_err() {
                self.interval();
                self.engine.write(batch).unwrap();
            }
        }
    }

    fn interval(&mut self) {
        if let Some(what) = self.engine.plan_reclaim() {
            self.engine.begin_reclaim(what).unwrap();
            self.passes += 1;
        }
        let is_idle =
            |_: &u32| self.engine.maintain(Budget { bytes: 64 * KIB }).unwrap() == Progress::Idle;
        assert!((0..10_000).any(|unit| is_idle(&unit)), "maintenance ends");
    }

    /// Simulates a light load: four ticks of the reclamation timer, with one write before each.
    fn trickle(&mut self) {
        for _ in 0..4 {
            self.store().unwrap();
            self.interval();
        }
    }

    fn used(&self) -> u64 {
        self.disk.used() - self.disk.len("RESERVE")
    }

    /// Checks that every `step`-th key below `end` is deleted, and that all others are intact.
    fn check(&self, end: u64, step: u64) {
        for number in 0..self.written {
            let found = self.engine.get(&key(number)).unwrap();
            let is_live = found.is_some_and(|found| found == self.value);
            assert_eq!(is_live, number >= end || number % step != 0, "key {number}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn deletions_free_space_under_light_writes() {
    for (bytes, purpose) in VALUE_SIZES.into_iter().flat_map(with_each_purpose) {
        let mut rig = Rig::loaded(bytes);
        let (before, end) = (rig.used(), rig.written);
        rig.delete(0..end, 5, purpose);
        rig.trickle();
        assert!(rig.used() < before * 87 / 100, "{bytes} {purpose:?}: {} of {before}", rig.used());
        assert_eq!(rig.passes, 1);
        rig.check(end, 5);
    }
}

#[test]
#[ignore = "slow"]
fn deletions_lead_out_of_a_full_disk() {
    for (bytes, purpose) in VALUE_SIZES.into_iter().flat_map(with_each_purpose) {
        let mut rig = Rig::full(bytes);
        let end = rig.written;
        rig.delete(0..end, 5, purpose);
        rig.interval();
        assert!(rig.engine.has_space_for(Purpose::Store), "{bytes} {purpose:?}");
        rig.store().unwrap();
        rig.check(end, 5);
    }
}

#[test]
#[ignore = "slow"]
fn deletions_lead_out_of_a_disk_that_is_full_of_compressed_values() {
    let disk = FlatDisk::with_capacity(1_024 * KIB);
    let options = Options { compression_bottom: Compression::Zstd, ..options() };
    let engine = Engine::open(Arc::new(disk.clone()), options, Arc::new(Concat)).unwrap();
    let mut rig = Rig { disk, engine, value: vec![7; 1_000], written: 0, passes: 0 };
    let mut prng = atoll_prng::Prng::stream(1, "values");
    let mut refusals = 0;
    while refusals < 10 {
        prng.fill(&mut rig.value[..250]);
        refusals = if rig.store().is_ok() { 0 } else { refusals + 1 };
        rig.interval();
    }
    assert!(rig.written > 1_500, "only {} values fit", rig.written);
    rig.delete(0..rig.written, 3, Purpose::Delete);
    rig.interval();
    rig.store().unwrap();
}

#[test]
#[ignore = "slow"]
fn deletions_use_the_reserve_if_other_files_have_filled_the_disk() {
    for bytes in VALUE_SIZES {
        let mut rig = Rig::new(2_048 * KIB, bytes);
        (0..1_024 * 1_024 / bytes).for_each(|_| rig.store().unwrap());
        rig.interval();
        assert!(rig.engine.store.reserve.is_held());
        rig.disk.allocate("other", rig.disk.free_bytes().unwrap()).unwrap();
        let end = rig.written;
        rig.delete(0..1, 2, Purpose::Delete);
        assert!(!rig.engine.has_space_for(Purpose::Store), "the reserve is not for new data");
        rig.delete(2..end, 2, Purpose::Delete);
        rig.interval();
        assert!(rig.engine.store.reserve.is_held(), "the reserve is created again");
        rig.store().unwrap();
        rig.check(end, 2);
    }
}

#[test]
#[ignore = "slow"]
fn deletions_from_before_a_restart_are_reclaimed() {
    for (bytes, purpose) in VALUE_SIZES.into_iter().flat_map(with_each_purpose) {
        let mut rig = Rig::loaded(bytes);
        let (before, end) = (rig.used(), rig.written);
        rig.delete(0..end, 5, purpose);
        if purpose == Purpose::Tombstone {
            rig.engine.close().unwrap();
        }
        rig.engine = open(&rig.disk);
        rig.trickle();
        assert!(rig.used() < before * 87 / 100, "{bytes} {purpose:?}: {} of {before}", rig.used());
        rig.check(end, 5);
    }
}

#[test]
#[ignore = "slow"]
fn a_dropped_range_is_reclaimed_under_light_writes() {
    for bytes in VALUE_SIZES {
        let mut rig = Rig::loaded(bytes);
        let before = rig.used();
        rig.engine.drop_range(&[0][..]..&[0x34][..]).unwrap();
        rig.trickle();
        assert!(rig.used() < before * 87 / 100, "{bytes}: {} of {before}", rig.used());
    }
}

#[test]
#[ignore = "slow"]
fn a_steady_load_with_deletions_starts_no_pass() {
    for bytes in VALUE_SIZES {
        let mut rig = Rig::loaded(bytes);
        for round in 0..200 {
            (0..20).for_each(|_| rig.store().unwrap());
            rig.delete(round * 20..(round + 1) * 20, 1, Purpose::Delete);
            rig.interval();
        }
        assert_eq!(rig.passes, 0, "{bytes}");
    }
}

#[test]
fn shrunk_values_free_their_space_also_after_a_restart() {
    for restarts in [false, true] {
        let mut rig = Rig::new(u64::MAX, 30_000);
        (0..20).for_each(|_| rig.store().unwrap());
        (0..10).for_each(|_| rig.interval());
        let before = rig.used();
        (rig.written, rig.value) = (0, vec![8; 300]);
        (0..20).for_each(|_| rig.store().unwrap());
        if restarts {
            rig.engine.close().unwrap();
            rig.engine = open(&rig.disk);
        }
        rig.interval();
        assert!(rig.used() < before / 4, "{} of {before}", rig.used());
        assert_eq!(rig.passes, 1);
        rig.check(0, 1);
    }
}

#[test]
fn a_small_operand_does_not_make_its_large_value_garbage() {
    let mut rig = Rig::new(u64::MAX, 30_000);
    (0..20).for_each(|_| rig.store().unwrap());
    (0..10).for_each(|_| rig.interval());
    for number in 0..20 {
        let mut batch = Batch::new();
        batch.merge(&key(number), b"lock");
        // The release of a lock has the priority of a deletion.
        batch.note_deleted(Bytes::copy_from_slice(&key(number)));
        rig.engine.write(batch).unwrap();
    }
    (0..10).for_each(|_| rig.interval());
    assert_eq!(rig.passes, 0);
}

#[test]
fn space_amplification_counts_hidden_values_until_they_are_freed() {
    let mut rig = Rig::new(u64::MAX, 30_000);
    (0..40).for_each(|_| rig.store().unwrap());
    (0..10).for_each(|_| rig.interval());
    (rig.written, rig.value) = (0, vec![8; 4]);
    (0..20).for_each(|_| rig.store().unwrap());
    assert!(rig.engine.plan_reclaim().is_some());
    let before = rig.engine.statistics().space_amplification();
    rig.interval();
    let after = rig.engine.statistics().space_amplification();
    assert!((1.8..2.2).contains(&before) && after < 1.1, "{before}, then {after}");
}

fn with_each_purpose(bytes: usize) -> [(usize, Purpose); 2] {
    [(bytes, Purpose::Tombstone), (bytes, Purpose::Delete)]
}
