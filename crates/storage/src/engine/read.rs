//! The read API of [`Engine`], implemented in `view.rs`.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::cache::CacheUse;
use crate::error::Error;
use crate::value_log::Packer;

use super::Engine;
use super::scan::{DigestPage, Direction, ScanLimit, ScanPage};
use super::snapshot::Snapshot;
use super::tags::TagScan;

impl Engine {
    /// The value of `key`, with all its merge operands joined.
    ///
    /// Cost: on cache misses, an index block and a data block from each table whose filter matches, until a put or delete is
    /// found, plus one exact read for a separated value. Runs concurrently with all other operations, and holds no lock during
    /// disk reads.
    ///
    /// # Errors
    /// [`Error::Corrupt`], [`Error::Disk`] and [`Error::Merge`] affect this key. [`Error::Poisoned`] affects all keys.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load();
        self.store.view(&tree).get(key, CacheUse::Fill)
    }

    /// Reads `key` without blocking on the disk. If the data is not in memory, the caller should retry with [`get`](Engine::get)
    /// on a thread that may block.
    ///
    /// Cost: memory accesses only.
    ///
    /// # Errors
    /// [`Error::NotInMemory`]; otherwise as [`get`](Engine::get).
    pub fn get_in_memory(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(self.row_in_memory(key)?.map(|(value, _)| value))
    }

    /// Like `get_in_memory`, and also returns the value's [`digest`](Engine::digest) if the row cache has it.
    ///
    /// # Errors
    /// As [`get_in_memory`](Engine::get_in_memory).
    pub fn row_in_memory(&self, key: &[u8]) -> Result<Option<(Bytes, Option<u64>)>, Error> {
        let stamp = self.store.cache.row_stamp(self.sequence());
        self.find_in_memory(key, CacheUse::MemoryOnly, |value| {
            self.store.cache.offer_row(stamp, key, value)
        })
    }

    /// Like `get_in_memory`, but caches neither the row nor a join. For a key that is about to be written.
    ///
    /// # Errors
    /// As [`get_in_memory`](Engine::get_in_memory).
    pub fn peek_in_memory(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(self.find_in_memory(key, CacheUse::BeforeWrite, |_| {})?.map(|(value, _)| value))
    }

    /// The XXH3-64 digest of the value of `key`.
    ///
    /// Cost: as [`get`](Engine::get), but a separated value is read only if operands have to be joined.
    ///
    /// # Errors
    /// As [`get`](Engine::get). Damage to a value that is not read is not detected.
    pub fn digest(&self, key: &[u8]) -> Result<Option<u64>, Error> {
        self.find_digest(key, CacheUse::Fill)
    }

    /// [`digest`](Engine::digest) without waiting for the disk.
    ///
    /// # Errors
    /// As [`get_in_memory`](Engine::get_in_memory).
    pub fn digest_in_memory(&self, key: &[u8]) -> Result<Option<u64>, Error> {
        self.find_digest(key, CacheUse::MemoryOnly)
    }

    fn find_digest(&self, key: &[u8], usage: CacheUse) -> Result<Option<u64>, Error> {
        self.store.health.check_readable()?;
        if let Some(digest) = self.store.cache.row_digest(key) {
            return Ok(Some(digest));
        }
        let stamp = self.store.cache.row_stamp(self.sequence());
        let tree = self.store.tree.load();
        let digest = self.store.view(&tree).find(key, usage)?.map(|payload| payload.digest());
        Ok(digest.inspect(|digest| self.store.cache.offer_digest(stamp, key, *digest)))
    }

    fn find_in_memory(
        &self,
        key: &[u8],
        usage: CacheUse,
        on_miss: impl FnOnce(&Bytes),
    ) -> Result<Option<(Bytes, Option<u64>)>, Error> {
        self.store.health.check_readable()?;
        if let Some((value, digest)) = self.store.cache.row(key) {
            return Ok(Some((value, Some(digest))));
        }
        let tree = self.store.tree.load();
        Ok(self.store.view(&tree).get(key, usage)?.inspect(on_miss).map(|value| (value, None)))
    }

    /// Starts reading the values of `keys`, up to about `bytes_max`, so that the disk reads for subsequent gets run in parallel.
    /// Errors are ignored here and reported by the get.
    ///
    /// Cost: as [`get`](Engine::get) for each key, without the wait for its value.
    pub fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>, bytes_max: usize) {
        let tree = self.store.tree.load_full();
        let view = self.store.view(&tree);
        let mut bytes = 0;
        for key in keys {
            match view.prefetch(key) {
                Ok(more) if bytes + more < bytes_max => bytes += more,
                _ => return,
            }
        }
    }

    /// Returns the entries of `start..end` in key order, up to `limit`, and the start of the next page.
    ///
    /// Each page reflects a different point in time. For consistency across pages, use a [`snapshot`](Engine::snapshot).
    ///
    /// # Errors
    /// As [`get`](Engine::get), for any key of the page.
    pub fn scan(&self, range: Range<&[u8]>, limit: ScanLimit) -> Result<ScanPage, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load_full();
        self.store.view(&tree).scan(range, limit, &|_| true)
    }

    /// Like [`scan`](Engine::scan), for the keys that `takes` accepts. Encodes the values for transfer to another store, keeping them
    /// compressed where possible. Each counts towards `limit` with approximately its [weight](Packer::weight).
    ///
    /// # Errors
    /// As [`scan`](Engine::scan), except that damage to a compressed value is found only when it is unpacked.
    pub fn scan_packed(
        &self,
        range: Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
        packer: &mut Packer,
    ) -> Result<ScanPage, Error> {
        self.for_tags(&|_| true).scan(range, limit, takes, Some(packer))
    }

    /// Returns the keys of `start..end` in order, with the digests of their values. Used to compare replicas.
    ///
    /// Cost: reads no separated value, unless operands of a key have to be joined.
    ///
    /// # Errors
    /// As [`scan`](Engine::scan); damage to a value that is not read is not found.
    pub fn scan_digests(&self, range: Range<&[u8]>, limit: ScanLimit) -> Result<DigestPage, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load_full();
        self.store.view(&tree).scan_digests(range, limit, &|_| true)
    }

    /// Scans for a caller that relies only on keys whose tag `wants` accepts. The [quarantine](Engine::quarantine) of other tags is
    /// ignored, so their keys may be missing or outdated in the results.
    pub fn for_tags<'a>(&'a self, wants: &'a dyn Fn(u64) -> bool) -> TagScan<'a> {
        TagScan { store: &self.store, wants, direction: Direction::Forward }
    }

    /// Sequence number of the last write that can be read; with `Durability::Fsync` everything up to it is durable.
    pub fn sequence(&self) -> u64 {
        self.store.tree.sequence_visible()
    }

    /// A consistent view of everything written so far. Costs a few reference counts.
    pub fn snapshot(&self) -> Snapshot {
        let tree = self.store.tree.load_full();
        let sequence = self.store.view(&tree).sequence;
        Snapshot {
            tree,
            sequence,
            cache: Arc::clone(&self.store.cache),
            merge: Arc::clone(&self.store.merge),
            health: Arc::clone(&self.store.health),
        }
    }
}
