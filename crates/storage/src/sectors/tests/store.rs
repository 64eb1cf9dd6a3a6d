//! What a store loses to one bad sector.

use super::*;
use crate::merge::Unused;
use crate::{Batch, Budget, Compression, Engine, Options, Progress, Salvaged, Survey};

const KEYS: usize = 1_000;
const VALUE_BYTES: usize = 256;

/// The keys of the two blocks that a page can overlap. A block ends with the key that fills it.
const LOST_MAX: usize = 2 * (4_096 / VALUE_BYTES + 1);

fn key(index: usize) -> String {
    format!("key{index:04}")
}

/// A value that cannot be compressed.
fn value(index: usize) -> Vec<u8> {
    let mut random = atoll_prng::Prng::stream(index as u64, "value");
    (0..VALUE_BYTES / 8).flat_map(|_| random.bits().to_le_bytes()).collect()
}

fn open(disk: &Failing, value_separation_bytes: u64) -> Engine {
    let options = Options {
        value_separation_bytes,
        block_bytes: 4_096,
        cache_bytes: 0,
        compression: Compression::None,
        reserve_bytes: 0,
        ..Options::default()
    };
    Engine::open(Arc::new(disk.clone()), options, Arc::new(Unused)).unwrap()
}

#[test]
fn a_salvage_keeps_what_the_device_can_read() {
    for (separation, is_table) in [(1_024, true), (64, false)] {
        let disk = Failing::default();
        let engine = open(&disk, separation);
        let mut batch = Batch::new();
        (0..KEYS).for_each(|index| batch.put(key(index).as_bytes(), &value(index)));
        engine.write(batch).unwrap();
        engine.close().unwrap();
        drop(engine);

        let engine = open(&disk, separation);
        while engine.maintain(Budget { bytes: u64::MAX }).unwrap() != Progress::Idle {}
        let file = disk.list("").unwrap().into_iter().max_by_key(|name| disk.files.len(name));
        let file = file.unwrap();
        assert_eq!(file.contains(".sst"), is_table, "{file}");
        *disk.bad.lock() = (file.clone(), 24 * PAGE_BYTES..25 * PAGE_BYTES);
        disk.drop_cache();
        let get = |index: usize| engine.get(key(index).as_bytes());
        let failed: Vec<usize> = (0..KEYS).filter(|index| get(*index).is_err()).collect();
        assert!((1..=LOST_MAX).contains(&failed.len()), "{file}: {failed:?}");

        assert!((0..=FAILED_RECHECKS).any(|_| engine.recheck_reads() == [file.as_str()]));
        let Survey::Lost(lost) = engine.survey(&file, &mut |_| {}).unwrap() else {
            panic!("{file} is in use")
        };
        assert_eq!(engine.salvage(&file, &lost).unwrap(), Salvaged::Done);
        // A table's lost range begins with the last key of the previous block, which a node rewrites before the salvage.
        let rewritten = failed[0] - usize::from(is_table)..failed[0];
        for index in (0..KEYS).filter(|index| !rewritten.contains(index)) {
            let expected = (!failed.contains(&index)).then(|| value(index).into());
            assert_eq!(get(index).unwrap(), expected, "{file}: {index}");
        }
    }
}
