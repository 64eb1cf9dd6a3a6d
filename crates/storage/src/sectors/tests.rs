use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustix::io::Errno;

use super::*;
use crate::disk::{Lock, LockError, SyncError};
use crate::error::Error;
use crate::files::StoreFile;
use crate::harness::FlatDisk;

const TABLE: &str = "000007.sst";

/// A disk whose table cannot be read in `bad`. During an outage it reads only what is cached: the table's last page.
#[derive(Clone, Default)]
struct Failing {
    files: FlatDisk,
    bad: Arc<Mutex<Range<u64>>>,
    is_out: Arc<AtomicBool>,
    is_cached: Arc<AtomicBool>,
}

struct FailingFile {
    inner: Box<dyn DiskFile>,
    disk: Failing,
    is_table: bool,
}

impl Disk for Failing {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        let (inner, is_table) = (self.files.open(path, how)?, path == TABLE);
        Ok(Box::new(FailingFile { inner, disk: self.clone(), is_table }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.files.remove(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.files.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.files.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), SyncError> {
        self.files.sync_dir(dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.files.free_bytes()
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.files.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.files.lock_exclusive(path)
    }
}

impl DiskFile for FailingFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let (bad, end) = (self.disk.bad.lock().clone(), offset + buffer.len() as u64);
        let is_cached =
            self.disk.is_cached.load(Relaxed) && (!self.is_table || offset >= 3 * PAGE_BYTES);
        let is_bad = self.is_table && offset < bad.end && bad.start < end;
        if is_bad || self.disk.is_out.load(Relaxed) && !is_cached {
            return Err(Errno::IO.into());
        }
        self.inner.read_at(offset, buffer)
    }

    fn evict(&self, _offset: u64, _bytes: u64) {
        self.disk.is_cached.store(false, Relaxed);
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write_at(offset, bytes)
    }

    fn sync_data(&self) -> Result<(), SyncError> {
        self.inner.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}

/// A table of four pages.
struct Lab {
    disk: Failing,
    sectors: Arc<Sectors>,
    table: StoreFile,
}

impl Lab {
    fn new(bad: Range<u64>) -> Self {
        let disk = Failing::default();
        disk.files.put(TABLE, vec![1; 16_384]);
        disk.files.put(CURRENT, vec![1; 20]);
        *disk.bad.lock() = bad;
        let sectors = Arc::new(Sectors::new(Arc::new(disk.clone())));
        let table = StoreFile::open(&WatchedDisk(sectors.clone()), TABLE, OpenHow::Read).unwrap();
        Self { disk, sectors, table }
    }

    fn read(&self, page: u64) -> &'static str {
        match self.table.read_exact(page * PAGE_BYTES, 4_096) {
            Ok(_) => "read",
            Err(Error::Corrupt { .. }) => "damaged",
            Err(error) if error.is_failed_read() => "failed",
            Err(error) => panic!("{error}"),
        }
    }

    /// The number of rechecks until the table counts as damaged, if it does within a few minutes.
    fn rechecks_until_damaged(&self) -> Option<u32> {
        (1..100).find(|_| self.sectors.recheck() == [TABLE])
    }
}

#[test]
fn a_range_that_keeps_failing_is_damage_and_no_other() {
    let lab = Lab::new(5_000..5_001);
    assert_eq!([0, 1].map(|page| lab.read(page)), ["read", "failed"]);
    assert_eq!(lab.rechecks_until_damaged(), Some(1 + FAILED_RECHECKS));
    assert_eq!((lab.read(1), lab.sectors.suspects()), ("damaged", vec![]));

    lab.disk.is_out.store(true, Relaxed);
    assert_eq!([0, 1, 2].map(|page| lab.read(page)), ["failed", "damaged", "failed"]);
}

#[test]
fn an_outage_is_no_damage_whatever_is_cached() {
    for is_cached in [false, true] {
        let lab = Lab::new(0..0);
        lab.disk.is_out.store(true, Relaxed);
        lab.disk.is_cached.store(is_cached, Relaxed);
        assert_eq!(lab.read(1), "failed");
        assert_eq!(lab.rechecks_until_damaged(), None);
        assert_eq!((lab.read(1), lab.sectors.suspects()), ("failed", vec![TABLE.to_owned()]));

        lab.disk.is_out.store(false, Relaxed);
        assert_eq!((lab.sectors.recheck(), lab.sectors.suspects()), (vec![], vec![]));
    }
}

#[test]
fn a_file_without_a_readable_page_must_outlast_a_reset() {
    let lab = Lab::new(0..u64::MAX);
    assert_eq!(lab.read(0), "failed");
    let rechecks = lab.rechecks_until_damaged().unwrap();
    assert!(RECHECK_INTERVAL * (rechecks - 1) > Duration::from_secs(40), "{rechecks}");
    assert_eq!(lab.read(3), "damaged");
}

#[test]
fn a_range_that_recovers_starts_over() {
    let lab = Lab::new(0..1);
    for _ in 0..3 {
        *lab.disk.bad.lock() = 0..1;
        assert_eq!(lab.read(0), "failed");
        (0..FAILED_RECHECKS).for_each(|_| assert!(lab.sectors.recheck().is_empty()));
        *lab.disk.bad.lock() = 0..0;
        assert_eq!((lab.sectors.recheck(), lab.sectors.suspects()), (vec![], vec![]));
    }
}
