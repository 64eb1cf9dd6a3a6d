//! Quarantines: compaction continues, and reads of the lost ranges fail until their tag is repaired.

use atoll_storage::{
    Budget, Engine, Error, KeyRange, KeyTags, Options, ScanLimit, Survey, verify_store,
};

use crate::harness::{get, merge, open_with, put, settle, tiny};
use crate::mem_disk::MemDisk;

const TAGS: [&str; 2] = ["shared..", "single.."];

const ALL: ScanLimit = ScanLimit { entries_max: 1_000, bytes_max: 1 << 20 };

fn key(index: usize) -> String {
    format!("{index:03}{}", TAGS[index % 2])
}

fn tag(index: usize) -> u64 {
    u64::from_be_bytes(TAGS[index].as_bytes().try_into().unwrap())
}

fn open(disk: &MemDisk) -> Engine {
    let options = Options {
        memtable_bytes_max: 1 << 20,
        wal_segment_bytes_max: 2 << 20,
        tables_l0_trigger: 1,
        ..tiny()
    };
    open_with(disk, options).unwrap()
}

/// A store whose only table had a damaged block in the middle, and is in quarantine for both tags.
fn quarantined() -> (MemDisk, String, Vec<KeyRange>) {
    let disk = MemDisk::default();
    let engine = open(&disk);
    (0..100).for_each(|index| put(&engine, &key(index), "old").unwrap());
    engine.close().unwrap();
    drop(engine);
    let table = disk.named(".sst").remove(0);
    disk.flip(&table, disk.bytes(&table).len() / 4);
    let engine = open(&disk);
    assert!(engine.maintain(Budget::default()).is_err());
    assert_eq!(engine.take_blocking_file().as_ref(), Some(&table));
    let Survey::Lost(lost) = engine.survey(&table, &mut |_| {}).unwrap() else { panic!("unused") };
    let tags = KeyTags::new(3, [0, 1].map(tag));
    assert!(engine.quarantine(&table, &[], tags.clone()).is_err(), "more is lost");
    engine.quarantine(&table, &lost, tags).unwrap();
    (0..100).for_each(|index| merge(&engine, &key(index), "+").unwrap());
    engine.close().unwrap();
    (disk, table, lost)
}

#[test]
fn compaction_continues_and_reads_fail_until_their_tag_is_repaired() {
    let (disk, table, lost) = quarantined();
    assert_eq!(verify_store(&disk, &mut |_| {}).unwrap().damages[0].file, table);
    let engine = open(&disk);
    settle(&engine);
    assert_eq!(engine.statistics().tables_l0, 0);
    for waiting in [&[0, 1][..], &[1], &[]] {
        engine
            .quarantine(&table, &lost, KeyTags::new(3, waiting.iter().copied().map(tag)))
            .unwrap();
        for index in 0..100 {
            let key = key(index);
            let is_lost = lost[0].first <= key && lost[0].last >= key;
            if is_lost && waiting.contains(&(index % 2)) {
                assert!(matches!(engine.get(key.as_bytes()), Err(Error::Corrupt { .. })));
                assert!(engine.revision(key.as_bytes()).is_err());
            } else {
                let value = if is_lost && lost[0].first != key { "+" } else { "old+" };
                assert_eq!(get(&engine, &key).unwrap(), value, "{key}");
            }
        }
    }
    assert!(engine.quarantines().is_empty());
}

#[test]
fn a_scan_fails_where_it_could_miss_a_wanted_key() {
    let (disk, table, lost) = quarantined();
    let engine = open(&disk);
    engine.quarantine(&table, &lost, KeyTags::new(3, [tag(1)])).unwrap();
    let range = || &b""[..]..&b"~"[..];
    assert!(engine.scan(range(), ALL).is_err() && engine.snapshot().scan(range(), ALL).is_err());
    assert!(engine.scan(range(), ScanLimit { entries_max: 1, ..ALL }).is_ok());
    for (index, is_ok) in [(0, true), (1, false)] {
        let wants = |candidate| candidate == tag(index);
        let scans = engine.for_tags(&wants);
        assert_eq!(scans.check(range()).is_ok(), is_ok);
        assert_eq!(scans.scan(range(), ALL, &|_| true, None).is_ok(), is_ok);
        assert_eq!(scans.changed_since(range(), 0, ALL, &|_| true).is_ok(), is_ok);
        assert_eq!(scans.reversed().scan(range(), ALL, &|_| true, None).is_ok(), is_ok);
    }
}
