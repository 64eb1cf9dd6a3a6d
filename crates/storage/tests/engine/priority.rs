//! A thread of low priority yields between blocks, and not while it holds the log.

use atoll_platform::{USES_LINUX, has_yielded, lower_thread_priority};
use atoll_storage::Options;

use crate::harness::{open_with, put, settle, tiny};
use crate::mem_disk::MemDisk;

#[test]
fn a_flush_yields_and_a_log_write_does_not() {
    let disk = MemDisk::default();
    let engine = open_with(&disk, Options { memtables_sealed_max: 16, ..tiny() }).unwrap();
    let work = move || {
        lower_thread_priority(1);
        // Each of these fills a memtable, so the next one starts a log segment.
        for key in ["a", "b", "c"] {
            put(&engine, key, &"x".repeat(4_000)).unwrap();
        }
        assert!(!has_yielded());
        settle(&engine);
        assert_eq!(has_yielded(), USES_LINUX);
    };
    std::thread::spawn(work).join().unwrap();
}
