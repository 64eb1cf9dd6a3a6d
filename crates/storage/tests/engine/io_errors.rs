//! An I/O error at the worst moment loses nothing that was acknowledged.

use atoll_storage::{Budget, Options};

use crate::harness::{get, open_with, put, settle, tiny};
use crate::mem_disk::{Call, Loss, MemDisk};

#[test]
fn a_failed_sync_of_the_log_is_not_retried() {
    let disk = MemDisk::default();
    let engine = open_with(&disk, tiny()).unwrap();
    put(&engine, "a", "synced").unwrap();
    disk.fail(Call::SyncOnce, ".wal", 0);
    assert!(put(&engine, "b", "not synced").is_err());
    assert!(put(&engine, "c", "after the failure").is_err());
}

#[test]
fn a_relocation_keeps_the_old_file_until_the_manifest_is_written() {
    let open =
        |disk: &MemDisk| open_with(disk, Options { tables_l0_trigger: 1, ..tiny() }).unwrap();
    let before = MemDisk::default();
    let engine = open(&before);
    put(&engine, "kept", "a value that is separated").unwrap();
    put(&engine, "replaced", &"garbage ".repeat(100)).unwrap();
    engine.close().unwrap();
    drop(engine);
    let engine = open(&before);
    settle(&engine);
    put(&engine, "replaced", &"fresh ".repeat(20)).unwrap();
    engine.close().unwrap();

    let mut failed_relocations = 0;
    for successful_writes in 0..8 {
        let disk = before.crash(Loss::Nothing);
        let engine = open(&disk);
        disk.fail(Call::Write, ".manifest", successful_writes);
        if (0..50).any(|_| engine.maintain(Budget { bytes: 1 << 20 }).is_err()) {
            failed_relocations += engine.statistics().relocations;
        }
        let restarted = open(&disk.crash(Loss::Nothing));
        assert_eq!(get(&restarted, "kept").as_deref(), Some("a value that is separated"));
    }
    assert!(failed_relocations > 0);
}
