//! Reverse scans return what forward scans do, for a similar amount of work.

use std::ops::Range;

use atoll_storage::{Batch, Budget, Engine, Options, ScanLimit, ScanPage};
use bytes::Bytes;

use crate::harness::{delete, merge, open, open_with, put, settle};
use crate::mem_disk::MemDisk;

const TEN: ScanLimit = ScanLimit { entries_max: 10, bytes_max: 1 << 20 };
const GROUP: Range<&[u8]> = "g/".as_bytes().."g0".as_bytes();

fn last(engine: &Engine, range: Range<&[u8]>, limit: ScanLimit) -> ScanPage {
    engine.for_tags(&|_| true).reversed().scan(range, limit, &|_| true, None).unwrap()
}

fn check_against_forward(engine: &Engine, start: &[u8], end: &[u8]) {
    let mut expected = engine.scan(start..end, ScanLimit { entries_max: 1_000, ..TEN }).unwrap();
    expected.entries.reverse();
    for limit in [TEN, ScanLimit { entries_max: 1, ..TEN }, ScanLimit { bytes_max: 50, ..TEN }] {
        let mut found: Vec<(Bytes, Bytes)> = Vec::new();
        let mut next: Option<Vec<u8>> = Some(end.to_vec());
        while let Some(end) = next {
            let page: ScanPage = last(engine, start..end.as_slice(), limit);
            assert!(page.next.as_ref().is_none_or(|next| *next < end), "pages make progress");
            found.extend(page.entries);
            next = page.next;
        }
        assert_eq!(found, expected.entries, "{limit:?}");
    }
}

#[test]
fn reverse_pages_mirror_a_forward_scan_of_memtables_and_tables() {
    let engine: Engine = open(&MemDisk::default());
    for step in 0..600_usize {
        // The keys are in several memtable shards, and some are each other's immediate successors.
        let key = format!("{}{:02}{}", ["A", "g", "z"][step % 3], step % 23, "\0".repeat(step % 2));
        match step % 5 {
            0 => delete(&engine, &key).unwrap(),
            1 | 2 => merge(&engine, &key, "+").unwrap(),
            _ => put(&engine, &key, &"v".repeat(step % 29)).unwrap(),
        }
        engine.maintain(Budget { bytes: 1 }).unwrap();
        if step == 450 {
            engine.drop_range("z05".as_bytes().."~".as_bytes()).unwrap();
        }
        if step % 75 == 4 {
            check_against_forward(&engine, b"", b"~");
            check_against_forward(&engine, b"g03", b"g17\0");
        }
    }
    settle(&engine);
    check_against_forward(&engine, b"", b"~");
    check_against_forward(&engine, b"h", b"i");
}

/// An engine whose memtable has `count` keys in [`GROUP`].
fn group_of(disk: &MemDisk, count: usize) -> Engine {
    let options = Options { reserve_bytes: 0, memtable_bytes_max: 64 << 20, ..Options::default() };
    let engine: Engine = open_with(disk, options).unwrap();
    for first in (0..count).step_by(1_000) {
        let mut batch = Batch::new();
        for number in first..first + 1_000 {
            batch.put(format!("g/{number:06}").as_bytes(), "a short value".as_bytes());
        }
        engine.write(batch).unwrap();
    }
    engine
}

#[test]
fn a_reverse_page_over_deleted_keys_is_bounded() {
    let engine: Engine = group_of(&MemDisk::default(), 1_000);
    for number in 5..1_000 {
        delete(&engine, &format!("g/{number:06}")).unwrap();
    }
    let page: ScanPage = last(&engine, GROUP, TEN);
    assert!(page.entries.is_empty() && page.next.is_some() && page.examined < 200, "{page:?}");
    check_against_forward(&engine, GROUP.start, GROUP.end);
}

/// The unit of work is a key in a memtable, and a block in a table.
#[test]
#[ignore = "slow"]
fn the_last_ten_of_100_000_keys_cost_at_most_three_times_the_first_ten() {
    let disk = MemDisk::default();
    let engine: Engine = group_of(&disk, 100_000);
    let (forward, reverse) = (engine.scan(GROUP, TEN).unwrap(), last(&engine, GROUP, TEN));
    assert_eq!(reverse.entries[9].0, "g/099990");
    assert!(reverse.examined <= 3 * forward.examined, "{} keys", reverse.examined);
    engine.close().unwrap();
    drop(engine);

    let engine: Engine = group_of(&disk, 0);
    let blocks = || -> u64 {
        let usage = engine.statistics().cache.blocks;
        usage.hits + usage.misses
    };
    let before = blocks();
    assert_eq!(engine.scan(GROUP, TEN).unwrap().entries, forward.entries);
    let for_first = blocks() - before;
    assert_eq!(last(&engine, GROUP, TEN).entries, reverse.entries);
    let for_last = blocks() - before - for_first;
    assert!((1..=3 * for_first).contains(&for_last), "{for_last} and {for_first} blocks");
}
