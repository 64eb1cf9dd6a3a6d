//! RocksDB, with the settings that all its configurations share.

use std::fs;
use std::path::Path;

use rocksdb::{
    BlockBasedOptions, Cache, DB, DataBlockIndexType, Options, ReadOptions, WaitForCompactOptions,
    WriteOptions,
};

use crate::{BACKGROUND_THREADS, CACHE_BYTES, Check, Durability, Engine, Outcome};

pub(crate) struct Rocks {
    db: DB,
    read: ReadOptions,
    write: WriteOptions,
    /// Options that were parsed from a string do not keep their cache's handle.
    _cache: Cache,
}

impl Rocks {
    /// `more` has further options, such as `compression=kZSTD;enable_blob_files=true`.
    pub(crate) fn open(folder: &Path, durability: Durability, more: &str) -> Outcome<Self> {
        let cache = Cache::new_hyper_clock_cache(CACHE_BYTES, 0);
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(&cache);
        blocks.set_bloom_filter(10.0, false);
        blocks.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);

        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_block_based_table_factory(&blocks);
        options.set_blob_cache(&cache);
        options.set_max_write_buffer_number(4);
        options.set_memtable_whole_key_filtering(true);
        options.set_memtable_prefix_bloom_ratio(0.02);
        options.set_max_background_jobs(BACKGROUND_THREADS.into());
        let db = DB::open(&options.get_options_from_string(more)?, folder)?;

        let mut write = WriteOptions::default();
        write.set_sync(durability == Durability::Synced);
        Ok(Self { db, read: ReadOptions::default(), write, _cache: cache })
    }
}

impl Engine for Rocks {
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome {
        Ok(self.db.put_opt(key, value, &self.write)?)
    }

    fn get(&self, key: &[u8], check: Check) -> Outcome {
        check(key, &self.db.get_pinned_opt(key, &self.read)?.ok_or("a key is missing")?)
    }

    fn scan(&self, check: Check) -> Outcome<usize> {
        let mut read = ReadOptions::default();
        read.fill_cache(false);
        let mut cursor = self.db.raw_iterator_opt(read);
        let mut count = 0;
        cursor.seek_to_first();
        while let Some((key, value)) = cursor.item() {
            check(key, value)?;
            count += 1;
            cursor.next();
        }
        cursor.status()?;
        Ok(count)
    }

    fn settle(&self) -> Outcome {
        self.db.flush()?;
        Ok(self.db.wait_for_compact(&WaitForCompactOptions::default())?)
    }
}

/// Prints the version of the linked library, which only the log of a database shows.
pub(crate) fn print_version() -> Outcome {
    let folder = tempfile::tempdir()?;
    drop(DB::open_default(&folder)?);
    let log = fs::read_to_string(folder.path().join("LOG"))?;
    let start = log.find("RocksDB version").ok_or("RocksDB's log has no version")?;
    println!("{}", log[start..].lines().next().unwrap_or_default());
    Ok(())
}
