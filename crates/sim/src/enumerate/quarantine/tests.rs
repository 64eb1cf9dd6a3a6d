//! Enumerates the crashes while a damaged table is quarantined, compacted around, and repaired tag by tag.

use std::sync::Arc;

use atoll_prng::Prng;
use atoll_storage::{Batch, Budget, Disk, Engine, Error, KeyTags, OpenHow, Progress, Survey};

use crate::disk::{SimDisk, Survival, Volume};
use crate::enumerate::images::{SECOND, for_each_survival};
use crate::enumerate::record::record_job;
use crate::enumerate::workload::{Concat, Workload};

/// A fresh store with `fsync`, a roomy memtable, and short values in its tables.
fn workload() -> Workload {
    Workload::numbered(12).unwrap()
}

fn holding(volume: Volume) -> SimDisk {
    SimDisk::holding(volume, Prng::stream(0, "a disk without chance"))
}

fn open(disk: &SimDisk) -> Engine {
    Engine::open(Arc::new(disk.clone()), workload().options(), Arc::new(Concat)).unwrap()
}

/// Each key is its own tag.
fn write(engine: &Engine, keys: &[u64], value: Option<&[u8]>) {
    let mut batch = Batch::new();
    for key in keys.iter().map(|key| key.to_be_bytes()) {
        match value {
            Some(value) => batch.put(&key, value),
            None => batch.delete(&key),
        }
    }
    engine.write(batch).unwrap();
}

/// A store with the keys 1 to 3, and the damaged table that has the deletions of 1 and 2.
fn damaged() -> (Volume, String) {
    let disk = holding(Volume::default());
    for (keys, value) in [(&[1, 2, 3][..], Some(&b"old"[..])), (&[1, 2], None)] {
        let engine = open(&disk);
        write(&engine, keys, value);
        engine.close().unwrap();
    }
    let table = disk.names().into_iter().filter(|name| name.contains(".sst")).max().unwrap();
    let mut bytes = vec![0; 4_096];
    let length = disk.open(&table, OpenHow::Read).unwrap().read_at(0, &mut bytes).unwrap();
    bytes[10] ^= 1;
    disk.open(&table, OpenHow::Replace).unwrap().write_at(0, &bytes[..length]).unwrap();
    let volume = disk.volume();
    let unsynced = volume.unsynced();
    (volume.image(&unsynced, &Survival::everything(unsynced.len())), table)
}

/// The number of repaired keys in `image`. Fails if a deleted value is back, or the intact one is gone.
fn repaired_keys(image: Volume) -> usize {
    let engine = open(&holding(image));
    assert_eq!(engine.get(&3_u64.to_be_bytes()).unwrap().unwrap(), "old");
    let is_repaired = |key: &u64| match engine.get(&key.to_be_bytes()) {
        Ok(None) => true,
        Err(Error::Corrupt { .. }) => false,
        other => panic!("key {key}: {other:?}"),
    };
    (1..=2).filter(is_repaired).count()
}

#[test]
fn no_crash_uncovers_a_deleted_value() {
    let (mut volume, table) = damaged();
    let mut prng = Prng::stream(0, "enumerate");
    for repaired in 0..=2_usize {
        let job = |engine: &Engine| {
            let Survey::Lost(lost) = engine.survey(&table, &mut |_| {}).unwrap() else {
                panic!("the damage is forgotten")
            };
            write(engine, &[repaired as u64], None);
            engine.quarantine(&table, &lost, KeyTags::new(0, repaired as u64 + 1..=2)).unwrap();
            while engine.maintain(Budget { bytes: 1 }).unwrap() != Progress::Idle {}
        };
        let points = record_job(&workload(), volume.clone(), job).unwrap();
        for (number, point) in (1..).zip(&points) {
            let at_least = repaired.saturating_sub(usize::from(number < points.len()));
            let unsynced = point.volume.unsynced();
            for_each_survival(&unsynced, SECOND, &mut prng, |survival| {
                let found = repaired_keys(point.volume.image(&unsynced, survival));
                assert!((at_least..=repaired).contains(&found), "{}: {found}", point.words);
            });
            volume = point.volume.image(&unsynced, &Survival::everything(unsynced.len()));
        }
    }
}
