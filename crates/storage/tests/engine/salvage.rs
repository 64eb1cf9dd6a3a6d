//! Salvage of damaged files: readable data is kept, and unreadable entries are discarded once the caller has repaired them.

use atoll_storage::{Engine, Error, KeyRange, Salvaged, ScrubPosition, Survey, verify_store};

use crate::harness::{CloneDisk, delete, get, merge, open, put, settle, tiny};
use crate::mem_disk::{Call, MemDisk};

const KEYS: usize = 150;

fn key(index: usize) -> String {
    format!("key{index:03}")
}

fn value(index: usize) -> String {
    // Every second value is long enough to be stored in a value file instead of in the table.
    if index.is_multiple_of(2) { format!("v{index}") } else { format!("a separated value {index}") }
}

/// A closed store with tables and value files.
fn stored() -> MemDisk {
    let disk = MemDisk::default();
    let engine = open(&disk);
    for index in 0..KEYS {
        put(&engine, &key(index), &value(index)).unwrap();
    }
    settle(&engine);
    engine.close().unwrap();
    disk
}

/// The damaged files, as the scrub finds them.
fn scrub(engine: &Engine) -> Vec<String> {
    let (mut files, mut next) = (Vec::new(), Some(ScrubPosition::default()));
    while let Some(position) = next {
        let step = engine.scrub(position, &mut |_| {}).unwrap();
        files.extend(step.damages.into_iter().map(|damage| damage.file));
        next = step.next;
    }
    files.dedup();
    files
}

fn lost(engine: &Engine, file: &str) -> Vec<KeyRange> {
    match engine.survey(file, &mut |_| {}).unwrap() {
        Survey::Lost(lost) => lost,
        Survey::Unused => panic!("{file} is in use"),
    }
}

fn is_lost(lost: &[KeyRange], key: &str) -> bool {
    lost.iter().any(|range| (&range.first[..]..=&range.last[..]).contains(&key.as_bytes()))
}

/// Salvages `file` completely. Returns the number of tables rewritten.
fn salvage(engine: &Engine, file: &str, repaired: &[KeyRange]) -> usize {
    let mut tables = 1;
    loop {
        match engine.salvage(file, repaired).unwrap() {
            Salvaged::Done => return tables,
            Salvaged::More => tables += 1,
            Salvaged::Again => panic!("something was lost that is not in {repaired:?}"),
        }
    }
}

/// Whether the damaged file is still in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Damaged,
    Salvaged,
}

/// Checks that undamaged keys are intact. Lost keys may fail before the salvage, and be absent after it.
fn check(engine: &Engine, lost: &[KeyRange], state: State) -> usize {
    let mut corrupt = 0;
    for index in 0..KEYS {
        match engine.get(key(index).as_bytes()) {
            Ok(Some(found)) => assert_eq!(found, value(index).as_bytes()),
            Ok(None) => {
                assert!(state == State::Salvaged && is_lost(lost, &key(index)), "{}", key(index))
            }
            Err(Error::Corrupt { .. }) => {
                assert!(state == State::Damaged && is_lost(lost, &key(index)), "{}", key(index));
                corrupt += 1;
            }
            Err(other) => panic!("{other}"),
        }
    }
    corrupt
}

/// After any bit flip in a table or value file, keys that the survey does not report stay readable. After the salvage, the store
/// is undamaged and lacks only reported keys.
#[test]
#[ignore = "slow"]
fn a_flip_anywhere_costs_what_it_hit_and_no_more() {
    let stored = stored();
    let (mut hits, mut losses) = (0, 0);
    let names = [stored.named(".sst"), stored.named(".wal"), stored.named(".vlog")].concat();
    for name in names {
        for position in (0..stored.bytes(&name).len()).step_by(41) {
            let disk = stored.crash(crate::mem_disk::Loss::Nothing);
            disk.flip(&name, position);
            let Ok(engine) = Engine::open(
                disk.shared(),
                atoll_storage::Options { cache_bytes: 0, ..tiny() },
                std::sync::Arc::new(crate::harness::Concat),
            ) else {
                // The flip hit table metadata or the live log, so the store cannot be opened.
                continue;
            };
            if scrub(&engine).is_empty() {
                continue;
            }
            assert_eq!(scrub(&engine), std::slice::from_ref(&name));
            let lost = lost(&engine, &name);
            losses += check(&engine, &lost, State::Damaged);
            assert!(lost.len() <= 1 || !name.ends_with(".sst"), "one flip, one range: {lost:?}");
            if !lost.is_empty() {
                // Salvage discards only the listed ranges, so with an empty list the damage remains.
                let refused = engine.salvage(&name, &[]);
                match refused {
                    Err(Error::Corrupt { file, .. }) => assert_eq!(file, name),
                    Ok(Salvaged::More | Salvaged::Again) => assert!(!name.ends_with(".sst")),
                    other => panic!("{other:?}"),
                }
                check(&engine, &lost, State::Damaged);
            }
            salvage(&engine, &name, &lost);
            check(&engine, &lost, State::Salvaged);
            assert_eq!(engine.survey(&name, &mut |_| {}).unwrap(), Survey::Unused);
            assert_eq!(scrub(&engine), Vec::<String>::new());
            settle(&engine);
            engine.close().unwrap();
            drop(engine);
            let mut found = Vec::new();
            verify_store(&disk, &mut |damage| found.push(damage.clone())).unwrap();
            assert_eq!(found, []);
            let engine = open(&disk);
            check(&engine, &lost, State::Salvaged);
            hits += 1;
        }
    }
    assert!(hits > 100 && losses > 100, "{hits} damaged stores, {losses} lost keys");
}

/// A lost key is first restored, as if from other replicas. It becomes readable after the salvage.
#[test]
fn what_was_written_again_reads_after_the_salvage() {
    let disk = stored();
    let name = disk.named(".sst").remove(0);
    disk.flip(&name, 40);
    let engine = open(&disk);
    let lost = lost(&engine, &name);
    let keys: Vec<usize> = (0..KEYS).filter(|index| is_lost(&lost, &key(*index))).collect();
    assert!(!keys.is_empty());
    for index in &keys {
        merge(&engine, &key(*index), &value(*index)).unwrap();
        let read = engine.get(key(*index).as_bytes());
        assert!(matches!(read, Err(Error::Corrupt { .. })), "not before: {read:?}");
    }
    salvage(&engine, &name, &lost);
    for index in 0..KEYS {
        assert_eq!(get(&engine, &key(index)), Some(value(index)));
    }
    delete(&engine, &key(keys[0])).unwrap();
    settle(&engine);
    assert_eq!(get(&engine, &key(keys[0])), None);
}

/// A damaged table blocks compaction, but writes must continue because the repair needs them.
#[test]
#[ignore = "slow"]
fn a_damaged_table_keeps_no_write_out() {
    let disk = stored();
    let names = disk.named(".sst");
    names.iter().for_each(|name| disk.flip(name, 40));
    let engine = open(&disk);
    for round in 0..20 {
        for index in 0..KEYS {
            put(&engine, &format!("new{index:03}"), &value(index + round)).unwrap();
        }
    }
    let level_0 = engine.statistics().tables_l0;
    assert!(level_0 > tiny().tables_l0_max as u64, "the damage was not in the way: {level_0}");
    for name in names {
        if let Survey::Lost(lost) = engine.survey(&name, &mut |_| {}).unwrap() {
            salvage(&engine, &name, &lost);
        }
    }
    settle(&engine);
    let level_0 = engine.statistics().tables_l0;
    assert!(level_0 < tiny().tables_l0_max as u64, "it stays in the way: {level_0}");
    for index in 0..KEYS {
        assert_eq!(get(&engine, &format!("new{index:03}")), Some(value(index + 19)));
    }
}

/// A crash at any sync leaves either the damaged or the salvaged table, and loses no undamaged key.
#[test]
fn a_crash_leaves_the_table_damaged_or_salvaged() {
    let stored = stored();
    let name = stored.named(".sst").remove(0);
    stored.flip(&name, 40);
    let mut outcomes = [0, 0];
    for call in [Call::Sync, Call::SyncDir] {
        for after in 0..6 {
            let disk = stored.crash(crate::mem_disk::Loss::Nothing);
            let engine = open(&disk);
            let lost = lost(&engine, &name);
            disk.fail(call, "", after);
            let result = engine.salvage(&name, &lost);
            drop(engine);
            for loss in [crate::mem_disk::Loss::Nothing, crate::mem_disk::Loss::Everything] {
                let image = disk.crash(loss);
                image.heal();
                let engine = open(&image);
                let is_salvaged = engine.survey(&name, &mut |_| {}).unwrap() == Survey::Unused;
                let state = if is_salvaged { State::Salvaged } else { State::Damaged };
                check(&engine, &lost, state);
                assert!(is_salvaged || result.is_err(), "a salvage that was done stays done");
                outcomes[usize::from(is_salvaged)] += 1;
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}

/// Two values are damaged, but only one is reported as repaired. The salvage discards that one, and reads of the other still
/// fail.
#[test]
fn a_partial_salvage_discards_only_repaired_values() {
    for (kept, repaired) in [(1, 3), (3, 1)] {
        let disk = MemDisk::default();
        let engine = open(&disk);
        for index in [1, 3] {
            put(&engine, &key(index), &value(index)).unwrap();
        }
        engine.close().unwrap();
        drop(engine);
        let [file, other] = [1, 3].map(|index| damage_value(&disk, index));
        assert_eq!(file, other);
        let engine = open(&disk);
        let mut ranges: Vec<KeyRange> = lost(&engine, &file);
        ranges.retain(|range| range.first == key(repaired).as_bytes());
        for _ in 0..engine.count_referrers(&file) {
            assert_ne!(engine.salvage(&file, &ranges).unwrap(), Salvaged::Done);
        }
        assert_eq!(get(&engine, &key(repaired)), None);
        assert!(matches!(engine.get(key(kept).as_bytes()), Err(Error::Corrupt { .. })));
    }
}

/// Flips a bit in a separated value, and returns its file.
fn damage_value(disk: &MemDisk, index: usize) -> String {
    let value = value(index);
    let place = |file: &String| {
        disk.bytes(file).windows(value.len()).position(|bytes| bytes == value.as_bytes())
    };
    let file = disk.names().into_iter().find(|file| place(file).is_some()).unwrap();
    disk.flip(&file, place(&file).unwrap());
    file
}

/// The remains of a key are the value that it has after the salvage, and only keys that cannot be read count as damaged.
#[test]
fn remains_show_what_a_salvage_uncovers() {
    let disk = stored();
    let engine = open(&disk);
    delete(&engine, &key(7)).unwrap();
    delete(&engine, &key(9)).unwrap();
    engine.close().unwrap();
    drop(engine);
    let table = disk.named(".sst").into_iter().max().unwrap();
    disk.flip(&table, 10);
    let engine = open(&disk);
    let lost = lost(&engine, &table);
    assert_eq!(engine.remaining_keys(&lost[0], 9).unwrap(), [7, 8, 9].map(key));
    assert_eq!(engine.remaining_keys(&lost[0], 2).unwrap(), [7, 8].map(key));
    merge(&engine, &key(9), "+").unwrap();
    let remains = |index| engine.remains(key(index).as_bytes()).unwrap();
    let before = [7, 9, 20].map(remains);
    assert_eq!(before.each_ref().map(|read| read.is_damaged), [true, true, false]);
    assert!(matches!(engine.get(key(9).as_bytes()), Err(Error::Corrupt { .. })));
    salvage(&engine, &table, &lost);
    let after = [7, 9, 20].map(|index| engine.get(key(index).as_bytes()).unwrap());
    assert!(after.iter().all(Option::is_some));
    assert_eq!(before.map(|read| read.value), after);
}

#[test]
fn a_scrub_position_follows_the_bytes_read_and_wraps_around() {
    let engine = open(&stored());
    let (first, cycle_bytes) = engine.scrub_position_after(0);
    let after = |bytes: u64| engine.scrub_position_after(bytes.into()).0;
    let step = |position| engine.scrub(position, &mut |_| {}).unwrap();
    assert_eq!(step(first), step(ScrubPosition::default()));
    assert!(first < after(cycle_bytes - 1));
    assert_eq!(step(after(cycle_bytes - 1)).next, None);
    assert_eq!(after(cycle_bytes), first);
}
