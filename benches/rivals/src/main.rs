//! Runs the workloads of `benches/performance/measure engine` on one storage engine, and prints a
//! name and a figure on each line.
//!
//! Invariant: every value that is read is checked, and every record that was written must be found.

mod atoll;
#[cfg(feature = "rocksdb")]
mod rocks;
mod workloads;

use std::path::Path;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "usage: engines atoll|ROCKSDB_OPTIONS NEW_FOLDER RECORDS SECONDS";

/// The cache of both engines: a fifth of the default number of records.
const CACHE_BYTES: usize = 64 << 20;

/// The background threads of both engines.
const BACKGROUND_THREADS: u8 = 2;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Checks a key and its value.
type Check = fn(&[u8], &[u8]) -> Outcome;

/// When a put returns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Durability {
    /// After the append to the log.
    Logged,
    /// After a sync of the log.
    Synced,
}

trait Engine: Sync {
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome;

    /// Fails if the key has no value.
    fn get(&self, key: &[u8], check: Check) -> Outcome;

    /// Reads all records in key order, and returns their number.
    fn scan(&self, check: Check) -> Outcome<usize>;

    /// Flushes the memtable, and waits until no background work is left.
    fn settle(&self) -> Outcome;
}

fn main() -> Outcome {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match &arguments[..] {
        #[cfg(feature = "rocksdb")]
        [flag] if flag == "--version" => rocks::print_version(),
        [engine, folder, records, seconds] => workloads::run(
            |folder, durability| open(engine, folder, durability),
            Path::new(folder),
            records.parse()?,
            Duration::try_from_secs_f64(seconds.parse()?)?,
        ),
        _ => Err(USAGE.into()),
    }
}

fn open(engine: &str, folder: &Path, durability: Durability) -> Outcome<Box<dyn Engine>> {
    std::fs::create_dir(folder)?;
    match engine {
        "atoll" => Ok(Box::new(atoll::Atoll::open(folder, durability)?)),
        #[cfg(feature = "rocksdb")]
        options => Ok(Box::new(rocks::Rocks::open(folder, durability, options)?)),
        #[cfg(not(feature = "rocksdb"))]
        _ => Err("this build has no RocksDB: run benches/rivals/install".into()),
    }
}
