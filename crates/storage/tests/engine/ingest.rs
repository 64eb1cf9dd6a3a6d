//! Bulk ingestion. `model.rs` mixes it with other operations, and the simulator's enumerator checks its crash images.

use atoll_storage::{Engine, Error, Options, RealDisk};

use crate::harness::{get, ingest, merge, open, open_with, prepare, put, settle, tiny};
use crate::mem_disk::{Loss, MemDisk};

const LONG: &str = "a separated value";

fn roomy(disk: &MemDisk) -> Engine {
    open_with(disk, Options { cache_bytes: 1 << 20, ..tiny() }).unwrap()
}

#[test]
fn operands_are_ordered_by_their_commit_and_invalidate_rows() {
    let disk = MemDisk::default();
    let engine = roomy(&disk);
    put(&engine, "a", "1").unwrap();
    let prepared = prepare(&engine, [("a", "3"), ("b", LONG)]);
    assert_eq!((get(&engine, "a").unwrap(), get(&engine, "b")), ("1".to_owned(), None));
    merge(&engine, "a", "2").unwrap();
    assert_eq!(get(&engine, "a").unwrap(), "12");
    assert!(engine.commit_ingest(prepared).unwrap());
    assert_eq!(get(&engine, "a").unwrap(), "123");
    merge(&engine, "a", "4").unwrap();
    let engine = open(&disk.crash(Loss::Everything));
    assert_eq!(["a", "b"].map(|key| get(&engine, key).unwrap()), ["1234", LONG]);
}

#[test]
fn an_overtaken_or_abandoned_ingestion_leaves_no_file() {
    let disk = MemDisk::default();
    let engine = open(&disk);
    engine.ingest().add(b"a", &LONG.into()).unwrap();
    let overtaken = prepare(&engine, [("a", LONG)]);
    ingest(&engine, [("b", "short")]);
    assert!(!engine.commit_ingest(overtaken).unwrap());
    settle(&engine);
    assert_eq!(get(&engine, "a"), None);
    assert_eq!((disk.named("vlog").len(), disk.named("sst").len()), (0, 1));
}

#[test]
fn a_drop_takes_only_what_was_committed_before_it() {
    let engine = roomy(&MemDisk::default());
    put(&engine, "a", "cached").unwrap();
    ingest(&engine, [("a", "old"), ("b", "old")]);
    // The second read finds the blocks in memory, and caches the row.
    assert_eq!(get(&engine, "a"), get(&engine, "a"));
    let prepared = prepare(&engine, [("b", LONG)]);
    engine.drop_range(&b"a"[..]..b"z").unwrap();
    assert_eq!(get(&engine, "a"), None);
    assert!(engine.commit_ingest(prepared).unwrap());
    settle(&engine);
    assert_eq!(get(&engine, "b").unwrap(), LONG);
}

#[test]
fn level_0_and_free_space_stay_within_their_limits() {
    let engine = open(&MemDisk::default());
    for number in 0..30 {
        ingest(&engine, [(&*format!("k{number}"), LONG)]);
        assert!(engine.debt().tables_l0 < tiny().tables_l0_max as u64);
    }
    let folder = tempfile::TempDir::new().unwrap();
    let full =
        open_with(&RealDisk::new(folder.path()), Options { free_bytes_min: u64::MAX, ..tiny() })
            .unwrap();
    assert!(matches!(full.ingest().add(b"a", &LONG.into()), Err(Error::Overloaded { .. })));
}

#[test]
fn write_back_syncs_each_record_once_and_commits_nothing() {
    let disk = MemDisk::default();
    let engine = open(&disk);
    let mut ingest = engine.ingest();
    let mut value = vec![0; 1_024];
    atoll_prng::Prng::stream(1, "incompressible").fill(&mut value);
    ingest.write_back().unwrap();
    let before = disk.syncs();
    for number in 0..600 {
        ingest.add(format!("k{number:03}").as_bytes(), &value.clone().into()).unwrap();
        ingest.write_back().unwrap();
    }
    assert_eq!(disk.syncs() - before, 2, "600 KiB fill two records");
    let crashed = disk.crash(Loss::Nothing);
    assert_eq!(get(&open(&crashed), "k000"), None);
    assert!(crashed.named("vlog").is_empty());
    assert!(engine.commit_ingest(engine.prepare_ingest(ingest).unwrap()).unwrap());
    let engine = open(&disk.crash(Loss::Everything));
    assert_eq!(
        [b"k000", b"k599"].map(|key| engine.get(key).unwrap().unwrap()),
        [value.clone(), value]
    );
}
