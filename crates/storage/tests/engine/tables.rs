//! The number and size of tables stay bounded, and tombstones are dropped at the bottom level.

use atoll_storage::{Batch, Budget, Options, Pending, Progress, Work};

use crate::harness::{content, delete, open, open_with, put, settle, tiny};
use crate::mem_disk::MemDisk;

/// Maps `index` to one of 2 003 keys. Consecutive indexes visit every key once, in scattered order.
fn scattered(index: usize) -> String {
    format!("key{:05}", index * 7_919 % 2_003)
}

#[test]
#[ignore = "slow"]
fn maintenance_bounds_the_number_of_tables() {
    let disk = MemDisk::default();
    let engine = open(&disk);
    for index in 0..12_000 {
        put(&engine, &scattered(index), &format!("value{index:06}")).unwrap();
        if index % 16 == 0 {
            engine.maintain(Budget { bytes: 4_000 }).unwrap();
        }
    }
    settle(&engine);
    let statistics = engine.statistics();
    assert_eq!(content(&engine.snapshot(), 500).len(), 2_003);
    assert!(statistics.tables_l0 < 3, "level 0 is below its trigger");
    // The bound allows for 2 003 live entries of about 20 bytes in tables of 2 000 bytes, plus obsolete entries.
    assert!(statistics.tables < 120, "{statistics:?}");
    assert!(statistics.flushes > 100 && statistics.compactions > 100);
    assert_eq!(disk.named(".sst").len() as u64, statistics.tables);
    // Only the active log segment remains, and perhaps a spare one that was created in advance.
    assert!(disk.named(".wal").len() <= 2);
}

#[test]
fn writers_bound_the_tables_without_a_maintainer() {
    let disk = MemDisk::default();
    let engine = open(&disk);
    for index in 0..3_000 {
        put(&engine, &scattered(index), &format!("value{index:06}")).unwrap();
        let statistics = engine.statistics();
        assert!(statistics.tables_l0 <= 6, "{statistics:?}");
        assert!(statistics.memtables_sealed <= 3, "{statistics:?}");
    }
    assert!(engine.statistics().compactions > 0);
    assert_eq!(content(&engine.snapshot(), 500).len(), 2_003);
}

#[test]
fn a_unit_is_bounded_by_its_budget() {
    let options = Options { tables_l0_max: 100, ..tiny() };
    let engine = open_with(&MemDisk::default(), options).unwrap();
    for index in 0..2_000 {
        put(&engine, &scattered(index), &format!("value{index:06}")).unwrap();
    }
    loop {
        let before = engine.statistics();
        let progress = engine.maintain(Budget { bytes: 3_000 }).unwrap();
        let taken = engine.statistics().compaction_bytes - before.compaction_bytes;
        // A unit may exceed its budget by one key, which has an entry of about 20 bytes in each overlapping table.
        assert!(taken <= 3_000 + 100 * 20, "{taken}");
        match progress {
            Progress::Worked { did: Work::Compaction, pending: Pending::Nothing } => break,
            Progress::Worked { .. } => {}
            Progress::Idle => panic!("the unit before said that more is pending"),
        }
    }
    assert_eq!(engine.maintain(Budget { bytes: 3_000 }).unwrap(), Progress::Idle);
    assert_eq!(content(&engine.snapshot(), 500).len(), 2_000);
}

#[test]
fn deleted_keys_disappear_at_the_bottom() {
    let options = Options { tables_l0_trigger: 1, ..tiny() };
    let disk = MemDisk::default();
    let engine = open_with(&disk, options.clone()).unwrap();
    for index in 0..500 {
        put(&engine, &scattered(index), "some value").unwrap();
    }
    for index in 0..500 {
        delete(&engine, &scattered(index)).unwrap();
    }
    engine.close().unwrap();
    drop(engine);
    let engine = open_with(&disk, options).unwrap();
    settle(&engine);
    assert!(content(&engine.snapshot(), 100).is_empty());
    // The tombstones have reached the bottom level, so no tables remain.
    assert_eq!(engine.statistics().tables_l0, 0);
    assert_eq!(engine.statistics().tables, 0);
}

#[test]
fn a_batch_larger_than_a_memtable_is_one_group() {
    let engine = open(&MemDisk::default());
    let mut batch = Batch::new();
    for index in 0..1_000 {
        batch.put(scattered(index).as_bytes(), b"0123456789");
    }
    engine.write(batch).unwrap();
    put(&engine, "after", "1").unwrap();
    assert_eq!(engine.statistics().memtables_sealed, 1);
    settle(&engine);
    assert_eq!(content(&engine.snapshot(), 100).len(), 1_001);
}
