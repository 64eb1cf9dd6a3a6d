//! The rewrite of values into sorted, compressed files.

use std::ops::{ControlFlow, Range};
use std::sync::atomic::Ordering;

use atoll_prng::{JsonProfiles, Prng, mix};
use atoll_storage::{
    Batch, Budget, Durability, Engine, Error, Options, Packer, Progress, Salvaged, ScanLimit,
    Survey, Unpacker, dump_file, verify_store,
};
use bytes::Bytes;

use crate::harness::{open_with, settle};
use crate::mem_disk::{Loss, MemDisk};
use crate::metered_disk::MeteredDisk;

const UNIT: Budget = Budget { bytes: 1 };
const ALL: ScanLimit = ScanLimit { entries_max: 1 << 20, bytes_max: 1 << 30 };

type Rows = Vec<(Bytes, Bytes)>;

/// Options with files large enough that compression dictionaries are trained for them.
fn options() -> Options {
    Options {
        memtable_bytes_max: 100_000,
        wal_segment_bytes_max: 200_000,
        table_bytes: 256 << 10,
        cache_bytes: 0,
        free_bytes_min: 10_000,
        reserve_bytes: 0,
        durability: Durability::Periodic,
        ..Options::default()
    }
}

/// JSON documents of 1,000 bytes, in random key order.
fn json(numbers: Range<u64>) -> Rows {
    let profiles = JsonProfiles::default();
    let row = |number| {
        let mut value = Vec::new();
        profiles.write(&mut value, 1_000, &mut Prng::stream(number, "value"));
        (format!("{:016x}", mix(number)).into(), value.into())
    };
    numbers.map(row).collect()
}

fn noise(numbers: Range<u64>) -> Rows {
    let mut prng = Prng::stream(1, "noise");
    let row = |(key, _)| {
        let mut value = vec![0; 1_000];
        prng.fill(&mut value);
        (key, value.into())
    };
    json(numbers).into_iter().map(row).collect()
}

fn write(engine: &Engine, rows: &[(Bytes, Bytes)]) {
    for rows in rows.chunks(20) {
        let mut batch = Batch::new();
        rows.iter().for_each(|(key, value)| batch.put(key, value));
        engine.write(batch).unwrap();
    }
}

/// A closed store whose values are all in log segments, as older releases leave it.
fn unsorted(rows: &Rows) -> MeteredDisk {
    let disk = MeteredDisk::new(MemDisk::default());
    let engine = open_with(&disk, options()).unwrap();
    write(&engine, rows);
    engine.close().unwrap();
    assert_eq!(engine.value_sizes().sorted_bytes, 0);
    disk
}

fn sorted(rows: &Rows) -> MeteredDisk {
    let disk = unsorted(rows);
    settle(&open_with(&disk, options()).unwrap());
    disk
}

fn scan(engine: &Engine) -> Rows {
    engine.scan(b""..b"~", ALL).unwrap().entries
}

fn assert_holds(engine: &Engine, rows: &[(Bytes, Bytes)]) {
    let mut rows = rows.to_vec();
    rows.sort();
    assert!(scan(engine) == rows);
}

/// The offsets of the structures called `part`.
fn offsets(disk: &MemDisk, name: &str, part: &str) -> Vec<usize> {
    let mut offsets = Vec::new();
    let mut sink = |item: atoll_storage::Item| {
        offsets.extend((item.part == part).then(|| usize::try_from(item.offset).unwrap()));
        ControlFlow::Continue(())
    };
    dump_file(disk, name, &mut sink).unwrap();
    offsets
}

#[test]
fn an_idle_store_compresses_everything_with_few_reads_and_equal_digests() {
    let rows = json(0..2_000);
    let disk = unsorted(&rows);
    let engine = open_with(&disk, options()).unwrap();
    let digests = engine.scan_digests(b""..b"~", ALL).unwrap();
    (0..50).for_each(|_| _ = engine.maintain_without_rewrite(UNIT).unwrap());
    assert_eq!(engine.value_sizes().sorted_bytes, 0);

    disk.take_reads();
    settle(&engine);
    assert!(
        disk.take_reads() < 300,
        "two reads for each of 100 log records, and the staged blocks"
    );
    let sizes = engine.value_sizes();
    assert_eq!((sizes.unsorted_bytes, sizes.sorted_raw_bytes), (0, 2_000_000));
    assert!(sizes.compression_ratio() < 0.35 && disk.used() < 800_000, "{sizes:?}");
    assert_eq!(engine.scan_digests(b""..b"~", ALL).unwrap(), digests);

    drop(engine);
    assert_eq!(verify_store(&disk, &mut |_| {}).unwrap().damages, []);
    let engine = open_with(&disk, options()).unwrap();
    disk.take_reads();
    rows.iter().for_each(|(key, value)| assert_eq!(engine.get(key).unwrap().unwrap(), value));
    assert_eq!(disk.take_reads(), 2_000, "one read per cold get");
    assert_holds(&engine, &rows);
    assert!(disk.take_reads() <= 2 * engine.statistics().value_files);
}

#[test]
fn an_idle_store_flushes_and_compresses_its_memtable() {
    let engine = open_with(&MemDisk::default(), options()).unwrap();
    write(&engine, &json(0..20));
    (0..250).for_each(|_| _ = engine.maintain(UNIT).unwrap());
    assert_eq!(engine.value_sizes().sorted_raw_bytes, 20_000);
    assert_eq!(engine.statistics().relocations, 0, "the flush has sorted them");

    engine.set_expires_soon(|_| true);
    write(&engine, &json(20..40));
    (0..250).for_each(|_| _ = engine.maintain(UNIT).unwrap());
    assert!(engine.value_sizes().unsorted_bytes > 20_000);
    assert_holds(&engine, &json(0..40));
}

#[test]
fn a_full_disk_is_compressed_and_accepts_writes_again() {
    let rows = json(0..600);
    let mut disk = unsorted(&rows);
    disk.capacity = disk.used() + 240_000;
    let engine = open_with(&disk, Options { free_bytes_min: 280_000, ..options() }).unwrap();
    assert!(!engine.has_space_for(atoll_storage::Purpose::Store));
    settle(&engine);
    assert_eq!(engine.value_sizes().unsorted_bytes, 0);
    assert_holds(&engine, &rows);
    write(&engine, &json(600..601));
}

#[test]
fn a_file_that_is_mostly_dictionary_is_not_garbage() {
    let disk =
        unsorted(&json(0..1).into_iter().map(|(key, _)| (key, vec![7; 900].into())).collect());
    let engine = open_with(&disk, Options { table_bytes: 1_000, ..options() }).unwrap();
    assert!(settle(&engine) < 10);
    assert_eq!(offsets(&disk.inner, &disk.inner.named(".vlog")[0], "dictionary").len(), 1);
}

#[test]
#[ignore = "slow"]
fn incompressible_values_convert_raw_within_the_free_space() {
    let rows = noise(0..2_000);
    let mut disk = unsorted(&rows);
    disk.capacity = disk.used() + 600_000;
    let engine = open_with(&disk, options()).unwrap();
    for _ in 0..500 {
        engine.maintain(UNIT).unwrap();
        assert!(disk.used() + 300_000 < disk.capacity);
    }
    let sizes = engine.value_sizes();
    assert!(sizes.unsorted_bytes == 0 && (1.0..1.01).contains(&sizes.compression_ratio()));
    assert_holds(&engine, &rows);
}

#[test]
#[ignore = "slow"]
fn a_conversion_resumes_after_a_crash_at_any_unit() {
    let rows = json(0..700);
    let disk = unsorted(&rows);
    let engine = open_with(&disk, options()).unwrap();
    while engine.value_sizes().unsorted_bytes > 0 {
        if engine.maintain(UNIT).unwrap() != Progress::Idle {
            let recovered = open_with(&disk.inner.crash(Loss::Everything), options()).unwrap();
            settle(&recovered);
            assert_eq!(recovered.value_sizes().unsorted_bytes, 0);
            assert_holds(&recovered, &rows);
        }
    }
}

#[test]
fn a_damaged_table_suspends_the_rewrite_until_it_is_salvaged() {
    let disk = unsorted(&json(0..300)).inner;
    let engine = open_with(&disk, options()).unwrap();
    crate::harness::settle_unsorted(&engine);
    let table = &disk.named(".sst")[0];
    disk.flip(table, 50);
    assert_eq!((0..100).filter(|_| engine.maintain(UNIT).is_err()).count(), 1);
    let Survey::Lost(lost) = engine.survey(table, &mut |_| {}).unwrap() else { panic!() };
    assert_eq!(engine.salvage(table, &lost).unwrap(), Salvaged::Done);
    settle(&engine);
    assert_eq!(engine.value_sizes().unsorted_bytes, 0);
}

#[test]
fn damage_to_the_staging_file_is_harmless() {
    let rows = json(0..300);
    let disk = unsorted(&rows);
    disk.damages_staging.store(true, Ordering::Relaxed);
    let engine = open_with(&disk, options()).unwrap();
    settle(&engine);
    assert_eq!(engine.value_sizes().unsorted_bytes, 0);
    assert_holds(&engine, &rows);
}

#[test]
fn expiring_values_are_left_alone_until_they_are_deleted() {
    let lasting = json(0..300);
    let expiring = noise(300..600);
    let mixed = lasting.iter().zip(&expiring).flat_map(|(left, right)| [left, right]);
    let engine = open_with(&unsorted(&mixed.cloned().collect()), options()).unwrap();
    engine.set_expires_soon(|value| !value.starts_with(br#"{"id""#));
    settle(&engine);
    assert_eq!(engine.statistics().relocated_bytes, 0);

    let mut batch = Batch::new();
    expiring.iter().for_each(|(key, _)| batch.delete(key));
    engine.write(batch).unwrap();
    engine.begin_reclaim(atoll_storage::Reclaim::Everything).unwrap();
    settle(&engine);
    assert_eq!(engine.value_sizes().unsorted_bytes, 0);
    assert_holds(&engine, &lasting);
}

#[test]
#[ignore = "slow"]
fn the_unsorted_bytes_stay_bounded_under_steady_writes() {
    let options = Options { memtable_bytes_max: 10_000, ..options() };
    let engine = open_with(&MemDisk::default(), options).unwrap();
    for rows in json(0..2_000).chunks(1) {
        write(&engine, rows);
        engine.maintain(UNIT).unwrap();
        assert!(engine.value_sizes().unsorted_bytes < 40 * 10_000 && !engine.is_rewrite_overdue());
    }
    // If maintenance never sorts values, the unsorted backlog grows until writers are throttled.
    for rows in json(2_000..3_500).chunks(1) {
        write(&engine, rows);
        engine.maintain_without_rewrite(UNIT).unwrap();
    }
    assert!(engine.is_rewrite_overdue() && !engine.write_pause(1_000).is_zero());
    settle(&engine);
    assert!(engine.write_pause(1_000).is_zero());
}

#[test]
#[ignore = "slow"]
fn short_runs_are_merged() {
    let options = Options { memtable_bytes_max: 1, ..options() };
    let engine = open_with(&MemDisk::default(), options).unwrap();
    let rows = json(0..300);
    for rows in rows.chunks(3) {
        write(&engine, rows);
        settle(&engine);
        assert!(engine.statistics().value_files <= 36);
    }
    assert_holds(&engine, &rows);
}

#[test]
fn ingestion_writes_the_sorted_form() {
    let engine = open_with(&MemDisk::default(), options()).unwrap();
    let mut rows = json(0..500);
    rows.sort();
    let mut ingest = engine.ingest();
    rows.iter().for_each(|(key, value)| ingest.add(key, value).unwrap());
    assert!(engine.commit_ingest(engine.prepare_ingest(ingest).unwrap()).unwrap());
    settle(&engine);
    assert!(engine.value_sizes().compression_ratio() < 0.4);
    assert_eq!(engine.statistics().relocated_bytes, 0);
    assert_holds(&engine, &rows);
}

#[test]
fn one_intact_copy_of_a_shared_dictionary_is_enough() {
    let rows = json(0..700);
    let disk = sorted(&rows).inner;
    let first = &disk.named(".vlog")[0];
    disk.flip(first, offsets(&disk, first, "dictionary")[0] + 100);
    assert_eq!(verify_store(&disk, &mut |_| {}).unwrap().damages.len(), 1);
    assert_holds(&open_with(&disk, options()).unwrap(), &rows);
}

#[test]
fn a_damaged_value_dictionary_or_footer_is_found_and_salvaged() {
    let rows = json(0..200);
    let intact = sorted(&rows).inner;
    let name = &intact.named(".vlog")[0];
    for (part, expected) in [("value", 1..2), ("dictionary", 100..200), ("footer", 100..200)] {
        let disk = intact.crash(Loss::Nothing);
        disk.flip(name, offsets(&disk, name, part)[0] + 25);
        assert_eq!(verify_store(&disk, &mut |_| {}).unwrap().damages[0].file, *name);
        let engine = open_with(&disk, options()).unwrap();
        settle(&engine);
        let is_lost =
            |(key, _): &&(Bytes, Bytes)| matches!(engine.get(key), Err(Error::Corrupt { .. }));
        let failing: Rows = rows.iter().filter(is_lost).cloned().collect();
        let Survey::Lost(lost) = engine.survey(name, &mut |_| {}).unwrap() else { panic!() };
        assert!(lost.len() == failing.len() && expected.contains(&lost.len()), "{part}");
        write(&engine, &failing);
        assert_eq!(engine.salvage(name, &lost).unwrap(), Salvaged::Done);
        assert!(!disk.names().contains(name));
        assert_holds(&engine, &rows);
    }
}

#[test]
fn packed_values_reach_another_store_with_any_number_of_dictionaries() {
    // The store is reopened for each chunk of rows, and trains a new compression dictionary each time.
    let small = Options { table_bytes: 8_000, ..options() };
    let rows = json(0..400);
    let disk = MemDisk::default();
    for rows in rows.chunks(10) {
        let engine = open_with(&disk, small.clone()).unwrap();
        settle(&engine);
        write(&engine, rows);
        engine.close().unwrap();
    }
    let sender = open_with(&disk, small).unwrap();
    let copy = MemDisk::default();
    let receiver = open_with(&copy, options()).unwrap();
    let mut ingest = receiver.ingest();
    let mut unpacker = Unpacker::default();
    let mut next = Some(Vec::new());
    let mut sent = 0;
    while let Some(start) = next {
        let mut packer = Packer::new(&unpacker.request()).unwrap();
        let limit = ScanLimit { entries_max: 50, ..ALL };
        let page = sender.scan_packed(&start..b"~", limit, &|_| true, &mut packer).unwrap();
        unpacker
            .accept(&packer.into_header(), page.entries.iter().map(|(_, value)| value))
            .unwrap();
        for (key, packed) in &page.entries {
            assert_eq!(Packer::unpacked_len(packed), 1_000);
            sent += packed.len();
            ingest.add_unpacked(key, &unpacker.unpack(packed).unwrap()).unwrap();
        }
        next = page.next;
    }
    assert!(sent < 350_000, "{sent}");
    assert!(receiver.commit_ingest(receiver.prepare_ingest(ingest).unwrap()).unwrap());
    assert_eq!(receiver.statistics().value_files, 8);
    assert_holds(&open_with(&copy.crash(Loss::Everything), options()).unwrap(), &rows);
}

/// Ingests 40 values from each of `senders` stores, in 40 ingestions. Each sender has its own dictionary, and only values that
/// use it are taken. Returns the rows.
fn ingest_short_runs(receiver: &Engine, senders: u64) -> Rows {
    let mut values = Vec::new();
    for sender in 0..senders {
        let small = Options { table_bytes: 8_000, ..options() };
        // Use `MeteredDisk`, which reads in full. `MemDisk` makes short reads, after which values would be sent uncompressed.
        let engine = open_with(&MeteredDisk::new(MemDisk::default()), small).unwrap();
        let mut rows = json(sender * 50..sender * 50 + 50);
        rows.sort();
        let text = |bytes| str::from_utf8(bytes).unwrap();
        crate::harness::ingest(&engine, rows.iter().map(|(key, value)| (text(key), text(value))));
        let mut unpacker = Unpacker::default();
        let mut packer = Packer::new(&unpacker.request()).unwrap();
        let page = engine.scan_packed(&rows[10].0..b"~", ALL, &|_| true, &mut packer).unwrap();
        unpacker.accept(&packer.into_header(), [].iter()).unwrap();
        values.extend(
            page.entries.into_iter().map(|(key, packed)| (key, unpacker.unpack(&packed).unwrap())),
        );
    }
    // Write keys below and above all others, so that compaction merges all ingested keys into one table.
    let bounds: Rows = vec![("0".into(), "first".into()), ("g".into(), "last".into())];
    write(receiver, &bounds);
    for run in values.chunks(values.len() / 40) {
        let mut ingest = receiver.ingest();
        run.iter().for_each(|(key, value)| ingest.add_unpacked(key, value).unwrap());
        assert!(receiver.commit_ingest(receiver.prepare_ingest(ingest).unwrap()).unwrap());
    }
    assert_eq!(receiver.statistics().value_files, 40);
    values.into_iter().map(|(key, value)| (key, value.value().clone())).chain(bounds).collect()
}

#[test]
fn transferred_values_are_not_compressed_again_within_four_dictionaries() {
    for (senders, files, encoded) in [(2, 2, 0), (4, 4, 0), (5, 4, 40)] {
        let disk = MemDisk::default();
        let engine = open_with(&disk, Options { tables_l0_trigger: 1, ..options() }).unwrap();
        let rows = ingest_short_runs(&engine, senders);
        settle(&engine);
        let statistics = engine.statistics();
        assert_eq!((statistics.value_files, statistics.encoded_values), (files, encoded));
        let disk = disk.crash(Loss::Everything);
        assert_eq!(verify_store(&disk, &mut |_| {}).unwrap().damages, []);
        assert_holds(&open_with(&disk, options()).unwrap(), &rows);
    }
}

#[test]
fn a_damaged_frame_is_not_copied() {
    let disk = MemDisk::default();
    let engine = open_with(&disk, Options { tables_l0_trigger: 1, ..options() }).unwrap();
    ingest_short_runs(&engine, 1);
    let name = &disk.named(".vlog")[0];
    disk.flip(name, offsets(&disk, name, "value")[0] + 100);
    settle(&engine);
    assert_eq!((engine.statistics().damaged_values, engine.statistics().value_files), (1, 2));
    assert!(disk.names().contains(name));
}

#[test]
fn garbage_collection_does_not_keep_the_dictionary_of_dropped_values() {
    let disk = MemDisk::default();
    let engine = open_with(&disk, Options { tables_l0_trigger: 1, ..options() }).unwrap();
    ingest_short_runs(&engine, 1);
    settle(&engine);
    engine.drop_range(&b""[..]..b"c").unwrap();
    settle(&engine);
    assert_eq!(engine.statistics().encoded_values, scan(&engine).len() as u64 - 1, "one is inline");
    assert!(offsets(&disk, &disk.named(".vlog")[0], "dictionary").is_empty());
}

#[test]
fn a_burst_after_idleness_is_compressed_once_it_is_over_and_only_once() {
    let large = Options {
        memtable_bytes_max: 4 << 20,
        compression_bottom: atoll_storage::Compression::None,
        reserve_bytes: 0,
        durability: Durability::Periodic,
        ..Options::default()
    };
    let engine = open_with(&MemDisk::default(), large).unwrap();
    let maintain = |calls: u32| (0..calls).for_each(|_| _ = engine.maintain(UNIT).unwrap());
    maintain(250);
    let row = |number: u32| (number.to_string().into(), vec![7; 50_000].into());
    write(&engine, &Rows::from_iter((0..120).map(row)));
    maintain(20);
    assert_eq!((engine.statistics().flushes, engine.statistics().encoded_values), (1, 0));
    maintain(250);
    assert_eq!((engine.value_sizes().unsorted_bytes, engine.statistics().encoded_values), (0, 120));
}

#[test]
fn values_with_little_in_common_get_a_small_dictionary() {
    let engine = open_with(
        &MeteredDisk::new(MemDisk::default()),
        Options { table_bytes: 16 << 20, ..options() },
    )
    .unwrap();
    let mut prng = Prng::stream(1, "text");
    let mut ingest = engine.ingest();
    for number in 0..1_100_u32 {
        let mut value = vec![0; 1_000];
        prng.fill(&mut value);
        value.iter_mut().for_each(|byte| *byte = b'0' + *byte % 64);
        ingest.add(&number.to_be_bytes(), &value.into()).unwrap();
    }
    assert!(engine.commit_ingest(engine.prepare_ingest(ingest).unwrap()).unwrap());
    let mut packer = Packer::new(&Unpacker::default().request()).unwrap();
    engine.scan_packed(b""..b"~", ALL, &|_| true, &mut packer).unwrap();
    assert!((1..5_000).contains(&packer.into_header().len()));
    assert!(engine.value_sizes().compression_ratio() < 0.82);
}

/// format: bulk piece 2
#[test]
fn a_packed_value_is_right_or_rejected() {
    let digest = |bytes| xxhash_rust::xxh3::xxh3_64(bytes).to_le_bytes();
    // Build a packed value: dictionary number 1, the length 5, the digest, and a Zstandard frame with one uncompressed block.
    let packed = [&[1, 5, 0, 0, 0][..], &digest(b"atoll"), b"\x02\0\0\x29\0\0atoll"].concat();
    let mut unpacker = Unpacker::default();
    assert_eq!(unpacker.request(), &[1][..]);
    unpacker.accept(b"\x0adictionary", [].iter()).unwrap();
    assert_eq!(unpacker.request(), [&[1][..], &digest(b"dictionary")].concat());
    assert_eq!(unpacker.unpack(&"\0plain".into()).unwrap().value(), "plain");
    assert_eq!(unpacker.unpack(&packed.clone().into()).unwrap().value(), "atoll");
    for at in 0..packed.len() {
        let mut damaged = packed.clone();
        damaged[at] ^= 2;
        assert!(
            unpacker.unpack(&damaged.into()).is_none_or(|unpacked| unpacked.value() == "atoll")
        );
    }
}

/// format: sorted values 1
#[test]
fn the_fixture_with_all_three_encodings_opens() {
    let disk = MemDisk::default();
    disk.put("000005.wal", include_bytes!("../fixtures/sorted-values-1/000005.wal").to_vec());
    disk.put(
        "000006.manifest",
        include_bytes!("../fixtures/sorted-values-1/000006.manifest").to_vec(),
    );
    disk.put("000009.vlog", include_bytes!("../fixtures/sorted-values-1/000009.vlog").to_vec());
    disk.put("000010.sst", include_bytes!("../fixtures/sorted-values-1/000010.sst").to_vec());
    disk.put("CURRENT", include_bytes!("../fixtures/sorted-values-1/CURRENT").to_vec());
    assert_eq!(verify_store(&disk, &mut |_| {}).unwrap().damages, []);
    assert_eq!(offsets(&disk, &disk.named(".vlog")[0], "dictionary").len(), 1);
    let rows = scan(&open_with(&disk, options()).unwrap());
    assert_eq!(rows.len(), 82);
    let all: Vec<u8> = rows.into_iter().flat_map(|(key, value)| [key, value].concat()).collect();
    assert_eq!(xxhash_rust::xxh3::xxh3_64(&all), 0x69bc_3fec_23c1_1e50);
}
