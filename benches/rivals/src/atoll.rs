//! Atoll's storage engine with its default options, and the threads that do its background work.

use std::path::Path;
use std::sync::{Arc, RwLock};
use std::thread;
use std::time::Duration;

use atoll_storage::{
    self as storage, Batch, Budget, MergeError, MergeOperator, Options, Progress, RealDisk,
    ScanLimit,
};
use bytes::Bytes;

use crate::{BACKGROUND_THREADS, CACHE_BYTES, Check, Durability, Engine, Outcome};

/// Long enough that seeking does not matter, and short enough to stay in the CPU's cache.
const PAGE: ScanLimit = ScanLimit { entries_max: 4_096, bytes_max: 1 << 20 };

/// Above every key of 16 bytes.
const END: [u8; 17] = [0xff; 17];

/// How long a background thread pauses when it has found no work.
const PAUSE: Duration = Duration::from_millis(2);

/// The engine has no clock. It defers some work until 200 calls have seen no write.
const IDLE_CALLS: u32 = 256;

pub(crate) struct Atoll {
    engine: Arc<storage::Engine>,
    /// Background threads hold it for reading while they work.
    working: Arc<RwLock<()>>,
}

impl Atoll {
    /// The background threads end when the result is dropped.
    pub(crate) fn open(folder: &Path, durability: Durability) -> Outcome<Self> {
        let options = Options {
            cache_bytes: CACHE_BYTES as u64,
            reserve_bytes: 0,
            durability: match durability {
                Durability::Logged => storage::Durability::Periodic,
                Durability::Synced => storage::Durability::Fsync,
            },
            ..Options::default()
        };
        let disk = Arc::new(RealDisk::new(folder));
        let engine = Arc::new(storage::Engine::open(disk, options, Arc::new(NoMerges))?);
        let working = Arc::new(RwLock::new(()));
        for _ in 0..BACKGROUND_THREADS {
            let (engine, working) = (Arc::downgrade(&engine), Arc::clone(&working));
            thread::spawn(move || {
                while let Some(engine) = engine.upgrade() {
                    let guard = working.read();
                    let progress = engine.maintain(Budget::default());
                    drop(guard);
                    if matches!(progress.expect("maintenance succeeds"), Progress::Idle) {
                        thread::park_timeout(PAUSE);
                    }
                }
            });
        }
        Ok(Self { engine, working })
    }
}

impl Engine for Atoll {
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome {
        let mut batch = Batch::new();
        batch.put(key, value);
        Ok(self.engine.write(batch)?)
    }

    fn get(&self, key: &[u8], check: Check) -> Outcome {
        check(key, &self.engine.get(key)?.ok_or("a key is missing")?)
    }

    fn scan(&self, check: Check) -> Outcome<usize> {
        let snapshot = self.engine.snapshot();
        let (mut next, mut count) = (Some(Vec::new()), 0);
        while let Some(start) = next {
            let page = snapshot.scan(&start[..]..&END[..], PAGE)?;
            page.entries.iter().try_for_each(|(key, value)| check(key, value))?;
            count += page.entries.len();
            next = page.next;
        }
        Ok(count)
    }

    fn settle(&self) -> Outcome {
        let _alone = self.working.write();
        let mut idle_calls = 0;
        while idle_calls < IDLE_CALLS {
            idle_calls = match self.engine.maintain(Budget::default())? {
                Progress::Idle => idle_calls + 1,
                Progress::Worked { .. } => 0,
            };
        }
        // An idle engine leaves a memtable of 1 MiB alone.
        match self.engine.value_sizes().unsorted_bytes {
            bytes if bytes > 2 << 20 => Err(format!("{bytes} bytes stay unsorted").into()),
            _ => Ok(()),
        }
    }
}

struct NoMerges;

impl MergeOperator for NoMerges {
    fn merge(&self, _: &[u8], _: Option<&Bytes>, _: &[Bytes]) -> Result<Bytes, MergeError> {
        Err(MergeError::new("no workload merges"))
    }
}
