//! The expunge pass: afterwards no file holds a marked key or value, in its raw bytes or in decoded form.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use atoll_prng::Prng;
use atoll_storage::{
    Budget, Durability, Engine, Expunge, Field, Item, KeyTags, Options, Progress, Reclaim, Survey,
    dump_file, verify_store,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::harness::{
    Content, content, delete, ingest, open_with, prepare, put, settle, settle_unsorted, tiny,
};
use crate::mem_disk::{Call, Loss, MemDisk};
use crate::metered_disk::MeteredDisk;

/// Part of every key and value that must disappear.
const MARKER: &str = "SECRET";

/// Three levels for a few hundred keys, and dictionaries of 62 bytes.
fn options() -> Options {
    Options {
        memtable_bytes_max: 12_000,
        wal_segment_bytes_max: 24_000,
        block_bytes: 512,
        table_bytes: 4_000,
        level_bytes_base: 4_000,
        value_separation_bytes: 64,
        free_bytes_min: 1_000,
        durability: Durability::Periodic,
        ..tiny()
    }
}

/// A key. Consecutive numbers are spread over the key space.
fn key(number: usize) -> String {
    format!("{:03}", number * 377 % 1_000)
}

/// A compressible value: inline for every third number, otherwise separated.
fn value(word: &str, number: usize) -> String {
    format!("{number}:{}", format!("{word} and more, ").repeat([1, 8, 12][number % 3]))
}

/// An engine, its expected content, and the digests of the marked values.
struct Rig {
    disk: MeteredDisk,
    engine: Engine,
    live: Content,
    marked: BTreeSet<u64>,
}

impl Rig {
    fn new() -> Rig {
        let disk = MeteredDisk::new(MemDisk::default());
        let engine = open_with(&disk, options()).unwrap();
        Rig { disk, engine, live: Content::new(), marked: BTreeSet::new() }
    }

    /// Marked entries that were deleted, overwritten and dropped, between live ones. They are in all kinds of files.
    fn with_garbage(keys: usize) -> Rig {
        let mut rig = Rig::new();
        let name = |number: usize| match number % 4 {
            0 => format!("{}{MARKER}", key(number)),
            1 if number % 8 == 1 => format!("5~{MARKER}{number}"),
            _ => key(number),
        };
        for number in 0..keys {
            rig.put(&name(number), &value(if number % 4 < 3 { MARKER } else { "public" }, number));
            if number == keys * 3 / 4 {
                settle(&rig.engine);
            }
        }
        let ingested = format!("ingested{MARKER}");
        ingest(&rig.engine, [(&*ingested, &*value(MARKER, 2))]);
        rig.engine.drop_range(b"5~".as_slice()..b"6").unwrap();
        rig.live.retain(|key, _| !key.starts_with("5~"));
        rig.delete(&ingested);
        for number in 0..keys {
            match number % 4 {
                0 => rig.delete(&name(number)),
                1 | 2 if number % 8 != 1 => rig.put(&name(number), &value("public", number)),
                _ => {}
            }
        }
        rig
    }

    /// The store after a power loss.
    fn crashed(&self, capacity: u64) -> Rig {
        let disk =
            MeteredDisk { capacity, ..MeteredDisk::new(self.disk.inner.crash(Loss::Everything)) };
        let engine = open_with(&disk, options()).unwrap();
        Rig { disk, engine, live: self.live.clone(), marked: self.marked.clone() }
    }

    fn put(&mut self, key: &str, value: &str) {
        put(&self.engine, key, value).unwrap();
        self.live.insert(key.to_owned(), value.to_owned());
        self.marked.extend(value.contains(MARKER).then(|| xxh3_64(value.as_bytes())));
    }

    fn delete(&mut self, key: &str) {
        delete(&self.engine, key).unwrap();
        self.live.remove(key);
    }

    /// One unit of maintenance, and a poll.
    fn step(&self) -> Expunge {
        self.engine.maintain(Budget { bytes: 1 }).unwrap();
        self.engine.poll_expunge().unwrap().unwrap()
    }

    /// Completes the pass, calling `between` before each step. Returns the number of steps.
    fn finish_with(&mut self, mut between: impl FnMut(&mut Rig, usize)) -> usize {
        let last = (0..2_000).find(|step| {
            between(self, *step);
            self.step().is_done()
        });
        assert_eq!(self.engine.expunge_bytes_left(), 0);
        last.unwrap() + 1
    }

    fn finish(&mut self) -> usize {
        self.finish_with(|_, _| {})
    }

    fn assert_waits(&self) {
        settle(&self.engine);
        assert!(!self.step().is_done());
    }

    /// The kinds of structures that hold a marker, among the files that would survive a power loss or a kill.
    fn traces(&self) -> BTreeSet<String> {
        let disks = [Loss::Everything, Loss::Nothing].map(|loss| self.disk.inner.crash(loss));
        let files = disks.iter().flat_map(|disk| disk.names().into_iter().map(move |n| (disk, n)));
        files.flat_map(|(disk, name)| traces_in(disk, &name, &self.marked)).collect()
    }

    fn assert_clean(&self) {
        assert_eq!(self.traces(), BTreeSet::new());
        assert_eq!(content(&self.engine.snapshot(), 1_000), self.live);
    }
}

fn has_marker(bytes: &[u8]) -> bool {
    String::from_utf8_lossy(bytes).contains(MARKER)
}

fn number(item: &Item, name: &str) -> usize {
    match item.fields.iter().find(|(field, _)| *field == name) {
        Some((_, Field::Number(number))) => usize::try_from(*number).unwrap(),
        _ => 0,
    }
}

/// Searches the raw bytes of a file, its decoded keys and value digests, its dictionary and its decompressed values.
fn traces_in(disk: &MemDisk, name: &str, marked: &BTreeSet<u64>) -> Vec<String> {
    let bytes = disk.bytes(name);
    let extension = name.rsplit('.').next().unwrap();
    let mut found: Vec<&str> = has_marker(&bytes).then_some("bytes").into_iter().collect();
    let mut dictionary: &[u8] = &[];
    let mut sink = |item: Item| {
        let stored = |length| &bytes[number(&item, "value_at")..][..number(&item, length)];
        let is_marked = match item.part {
            "dictionary" => {
                dictionary = stored("bytes");
                has_marker(dictionary)
            }
            "value" => has_marker(&decompress(stored("stored_bytes"), dictionary)),
            _ => item.fields.iter().any(|(_, field)| match field {
                Field::Key(key) => has_marker(key),
                Field::Digest(digest) => marked.contains(digest),
                Field::Number(_) | Field::Text(_) => false,
            }),
        };
        found.extend(is_marked.then_some(item.part));
        ControlFlow::Continue(())
    };
    dump_file(disk, name, &mut sink).unwrap();
    found.iter().map(|part| format!("{extension} {part}")).collect()
}

/// Decodes a value of a sorted file: a tag, then the value or a Zstandard frame without its magic number.
fn decompress(stored: &[u8], dictionary: &[u8]) -> Vec<u8> {
    let dictionary = match stored[0] {
        0 => return stored[1..].to_vec(),
        1 => &[],
        _ => dictionary,
    };
    let frame = [&[0x28, 0xb5, 0x2f, 0xfd], &stored[1..]].concat();
    let mut zstd = zstd::bulk::Decompressor::with_dictionary(dictionary).unwrap();
    zstd.decompress(&frame, 1 << 12).unwrap()
}

#[test]
fn no_file_holds_deleted_data_after_the_pass() {
    let mut rig = Rig::with_garbage(400);
    let begun = rig.engine.begin_expunge().unwrap();
    let traces = rig.traces();
    for trace in
        ["wal bytes", "sst put", "sst delete", "vlog value", "vlog dictionary", "manifest bytes"]
    {
        assert!(traces.contains(trace), "{trace} is not in {traces:?}");
    }
    assert!(!begun.is_done() && rig.engine.expunge_bytes_left() > 0);
    rig.finish();
    rig.assert_clean();
    let image = rig.disk.inner.crash(Loss::Everything);
    assert!(verify_store(&image, &mut |_| {}).unwrap().damages.is_empty());
}

#[test]
fn one_deleted_value_leaves_its_file_and_the_dictionary() {
    let mut rig = Rig::new();
    // A dictionary is trained on the first values of a file. This one is too little garbage for any other reclamation.
    rig.put("!", &format!("{MARKER} {}", value("public", 1)));
    (0..900).for_each(|number| rig.put(&key(number), &value("public", number * 3 + 1)));
    // With the default budget, all values go to one file.
    rig.engine.begin_reclaim(Reclaim::Everything).unwrap();
    (0..100).for_each(|_| _ = rig.engine.maintain(Budget::default()).unwrap());
    rig.delete("!");
    rig.engine.begin_reclaim(Reclaim::Everything).unwrap();
    settle(&rig.engine);
    let statistics = rig.engine.statistics();
    assert!(statistics.value_live_bytes * 100 > statistics.value_file_bytes * 98);
    assert!(rig.traces().is_superset(&["vlog dictionary".into(), "vlog value".into()].into()));
    rig.engine.begin_expunge().unwrap();
    rig.finish();
    (900..1_000).for_each(|number| rig.put(&key(number), &value("public", number * 3 + 1)));
    settle(&rig.engine);
    rig.assert_clean();
}

#[test]
fn the_pass_finishes_under_steady_writes() {
    let mut rig = Rig::with_garbage(400);
    rig.engine.begin_expunge().unwrap();
    let flushes = rig.engine.statistics().flushes;
    rig.finish_with(|rig, step| {
        for number in step * 8..step * 8 + 8 {
            rig.put(&key(number % 500), &value("later", number));
        }
    });
    assert!(rig.engine.statistics().flushes > flushes + 3);
    rig.assert_clean();
}

#[test]
fn a_later_write_that_replaces_the_tombstone_does_not_protect_the_value() {
    let mut rig = Rig::new();
    (0..600).for_each(|number| rig.put(&key(number), &value("public", number * 3)));
    rig.put("500", MARKER);
    rig.engine.begin_expunge().unwrap();
    rig.finish();
    assert_eq!(rig.engine.statistics().levels[1].tables, 0, "the value is deeper");
    rig.delete("500");
    rig.engine.begin_expunge().unwrap();
    // Fill level 0, so that an ordinary compaction merges the tombstone with these writes.
    for _ in 0..options().tables_l0_trigger {
        rig.put("500", "later");
        rig.engine.drop_range(b"y".as_slice()..b"z").unwrap();
    }
    settle_unsorted(&rig.engine);
    rig.finish();
    rig.assert_clean();
}

#[test]
fn old_tombstones_are_not_copied_above_a_deeper_level() {
    let mut rig = Rig::new();
    (0..600).for_each(|number| rig.put(&key(number), &value("public", number * 3)));
    settle(&rig.engine);
    (0..40).for_each(|number| rig.delete(&format!("{}{MARKER}", key(number))));
    rig.engine.close().unwrap();
    rig = rig.crashed(u64::MAX);
    // These tombstones hide nothing, like those that merging leaves in the deepest level before a deeper one appears.
    let manifest = rig.disk.inner.named(".manifest").remove(0);
    let floor = manifest.trim_end_matches(".manifest").parse().unwrap();
    rig.engine.resume_expunge(Expunge::from_words([2, rig.engine.snapshot().sequence(), floor]));
    rig.finish();
    rig.assert_clean();
}

#[test]
fn a_store_without_live_data_keeps_no_table() {
    let mut rig = Rig::with_garbage(400);
    settle(&rig.engine);
    rig.live.clone().keys().for_each(|key| rig.delete(key));
    rig.engine.begin_expunge().unwrap();
    rig.finish();
    rig.assert_clean();
    assert_eq!(rig.engine.statistics().tables, 0);
}

#[test]
fn the_pass_resumes_after_a_power_loss_at_any_step() {
    let mut rig = Rig::with_garbage(120);
    let mut stored = vec![rig.engine.begin_expunge().unwrap()];
    let mut resumed_steps = Vec::new();
    while !stored.last().unwrap().is_done() {
        // Resume from the latest value, and from an outdated one.
        for pass in [stored[stored.len() - 1], stored[stored.len() / 3]] {
            let mut resumed = rig.crashed(u64::MAX);
            resumed.engine.resume_expunge(Expunge::from_words(pass.to_words()));
            resumed_steps.push(resumed.finish());
            resumed.assert_clean();
        }
        stored.push(rig.step());
    }
    assert!(resumed_steps[resumed_steps.len() - 2] <= 2, "{resumed_steps:?}");
    rig = rig.crashed(u64::MAX);
    rig.engine.resume_expunge(*stored.last().unwrap());
    assert_eq!(rig.engine.poll_expunge().unwrap(), None);
    rig.assert_clean();
}

#[test]
fn the_pass_finishes_although_the_store_restarts_every_few_steps() {
    let mut rig = Rig::with_garbage(1_000);
    // Sort the values, because each restart repeats the steps that prepare log segments for a relocation.
    settle(&rig.engine);
    rig.engine.begin_expunge().unwrap();
    let steps = rig.finish_with(|rig, step| {
        if step % 8 == 7 {
            let pass = rig.engine.poll_expunge().unwrap().unwrap();
            *rig = rig.crashed(u64::MAX);
            rig.engine.resume_expunge(pass);
        }
    });
    assert!(steps > 16, "{steps}");
    rig.assert_clean();
}

#[test]
fn an_empty_store_finishes_at_once() {
    let mut rig = Rig::new();
    assert_eq!((rig.engine.poll_expunge().unwrap(), rig.engine.expunge_bytes_left()), (None, 0));
    assert_eq!(rig.engine.begin_expunge().unwrap().to_words(), [1, 0, 0]);
    assert_eq!(rig.finish(), 1);
    assert_eq!(rig.step().to_words(), [3, 0, 3]);
}

#[test]
fn words_that_do_not_fit_the_store_start_the_pass_again() {
    let rig = Rig::with_garbage(60);
    rig.engine.sync().unwrap();
    for words in [[0; 3], [9, 1, 1], [1, 1, 99], [1, u64::MAX, 3], [2, 1, u64::MAX]] {
        let mut rig = rig.crashed(u64::MAX);
        rig.engine.resume_expunge(Expunge::from_words(words));
        rig.finish();
        rig.assert_clean();
    }
}

#[test]
fn the_pass_needs_much_less_free_space_than_the_store_takes() {
    let mut rig = Rig::new();
    // Incompressible values, and no garbage whose removal would make room.
    let noise = |seed: usize| format!("{:016x}", xxh3_64(&seed.to_le_bytes()));
    for number in 0..1_000 {
        let value: String = (0..16).map(|part| noise(number * 16 + part)).collect();
        rig.put(&key(number), &value);
    }
    settle(&rig.engine);
    rig.engine.sync().unwrap();
    let used = rig.crashed(u64::MAX).disk.used();
    rig = rig.crashed(used + used / 4);
    rig.engine.begin_expunge().unwrap();
    let mut peak = 0;
    rig.finish_with(|rig, _| peak = peak.max(rig.disk.used()));
    assert!(peak < used + used / 5, "{peak} of {used}");
    rig.assert_clean();
}

#[test]
fn the_pass_yields_to_requests() {
    let mut rig = Rig::with_garbage(60);
    rig.engine.begin_expunge().unwrap();
    rig.finish();
    settle(&rig.engine);
    rig.engine.begin_expunge().unwrap();
    assert_eq!(settle_unsorted(&rig.engine), 0);
    assert_ne!(rig.engine.maintain(Budget::default()).unwrap(), Progress::Idle);
}

#[test]
fn the_pass_waits_for_a_snapshot_and_an_ingestion() {
    let mut rig = Rig::with_garbage(60);
    let snapshot = rig.engine.snapshot();
    rig.engine.begin_expunge().unwrap();
    let prepared = prepare(&rig.engine, [("ingested", &*value("public", 1))]);
    rig.assert_waits();
    drop(snapshot);
    rig.assert_waits();
    assert!(rig.engine.commit_ingest(prepared).unwrap());
    rig.live.insert("ingested".into(), value("public", 1));
    rig.finish();
    rig.assert_clean();
}

#[test]
fn the_pass_waits_for_a_damaged_table_and_its_quarantine() {
    let mut rig = Rig::new();
    (0..40).for_each(|number| rig.put(&key(number), &value("public", number * 3)));
    rig.engine.begin_expunge().unwrap();
    rig.finish();
    let table = rig.disk.inner.named(".sst").remove(0);
    rig.disk.inner.flip(&table, 10);
    rig = rig.crashed(u64::MAX);
    rig.engine.begin_expunge().unwrap();
    assert!(rig.engine.maintain(Budget::default()).is_err());
    rig.assert_waits();
    let Survey::Lost(lost) = rig.engine.survey(&table, &mut |_| {}).unwrap() else { panic!() };
    rig.engine.quarantine(&table, &lost, KeyTags::new(0, [1])).unwrap();
    rig.assert_waits();
    rig.engine.salvage(&table, &lost).unwrap();
    rig.finish();
}

#[test]
fn a_failed_replacement_of_the_manifest_is_retried() {
    let mut rig = Rig::with_garbage(60);
    rig.engine.begin_expunge().unwrap();
    settle(&rig.engine);
    rig.disk.inner.fail(Call::Space, ".manifest", 0);
    assert!(rig.engine.poll_expunge().is_err());
    rig.disk.inner.heal();
    assert_eq!(rig.finish(), 1);
    rig.assert_clean();
}

/// Runs a pass among random writes, deletions, range drops, ordinary reclamation and power losses.
fn run_random_pass(seed: u64) {
    let mut prng = Prng::stream(seed, "expunge");
    let mut below = |end: usize| prng.index(end);
    let mut rig = Rig::with_garbage(40 + below(400));
    (0..below(60)).for_each(|_| _ = rig.engine.maintain(Budget { bytes: 1 }).unwrap());
    let mut stored = rig.engine.begin_expunge().unwrap();
    let (keys, writes) = (1 + below(500), below(6));
    rig.finish_with(|rig, step| {
        for _ in 0..writes {
            let number = below(keys);
            if below(4) == 0 {
                rig.delete(&key(number));
            } else {
                rig.put(&key(number), &value("later", step));
            }
        }
        match below(100) {
            0 => {
                rig.engine.sync().unwrap();
                *rig = rig.crashed(u64::MAX);
                rig.engine.resume_expunge(stored);
            }
            1 => {
                let range = key(below(1_000))..key(below(1_000));
                rig.engine.drop_range(range.start.as_bytes()..range.end.as_bytes()).unwrap();
                rig.live.retain(|key, _| !range.contains(key));
            }
            2 => rig.engine.begin_reclaim(Reclaim::Everything).unwrap(),
            3..50 => stored = rig.engine.poll_expunge().unwrap().unwrap(),
            _ => {}
        }
    });
    rig.assert_clean();
}

#[test]
#[ignore = "slow"]
fn the_pass_is_complete_under_random_operations() {
    (0..300).for_each(run_random_pass);
}
