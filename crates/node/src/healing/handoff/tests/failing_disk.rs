//! The hint store on a disk whose reads fail for a while.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use atoll_storage::{Disk, DiskFile, Lock, LockError, OpenHow, SyncError};

use super::*;

/// A disk whose tables cannot be read while `is_failing`.
#[derive(Clone)]
struct Failing<T> {
    inner: T,
    is_failing: Arc<AtomicBool>,
}

impl Disk for Failing<Arc<dyn Disk>> {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        let is_failing =
            if path.contains(".sst") { self.is_failing.clone() } else { Arc::default() };
        Ok(Box::new(Failing { inner: self.inner.open(path, how)?, is_failing }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.inner.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), SyncError> {
        self.inner.sync_dir(dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.inner.free_bytes()
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.inner.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.inner.lock_exclusive(path)
    }
}

impl DiskFile for Failing<Box<dyn DiskFile>> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_failing.load(Relaxed) {
            return Err(rustix::io::Errno::IO.into());
        }
        self.inner.read_at(offset, buffer)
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

/// A folder with three hints in a table, their disk, and the switch that makes it fail.
async fn hinted_disk() -> (TempDir, Arc<dyn Disk>, Arc<AtomicBool>) {
    let lab = Lab::new();
    (0..3).for_each(|number| lab.handoff.miss(TARGET, &key(number)));
    lab.written().await;
    let (folder, is_failing) = (lab.close().await, Arc::<AtomicBool>::default());
    let disk = Failing { inner: disk_of(&folder, "hints"), is_failing: is_failing.clone() };
    (folder, Arc::new(disk), is_failing)
}

#[tokio::test]
async fn an_unreadable_store_keeps_its_hints() {
    let (_folder, disk, is_failing) = hinted_disk().await;
    is_failing.store(true, Relaxed);
    assert!(HintStore::open(&disk, &Options::default()).is_err());
    is_failing.store(false, Relaxed);
    let store = HintStore::open(&disk, &Options::default()).unwrap();
    assert_eq!(store.found().waiting[&TARGET].hints, 3);
}

#[tokio::test]
async fn a_read_error_drops_no_hint() {
    let (_hints, disk, is_failing) = hinted_disk().await;
    let folder = TempDir::new().unwrap();
    let deps = deps::tests::first_of_three(&folder);
    let store = HintStore::open(&disk, &Options { cache_bytes: 0, ..Options::default() }).unwrap();
    let repair = Repair::new(&deps, RepairPacing { cycle: HOUR });
    let limits = HandoffLimits { bytes_max: 1 << 20, age_max: HOUR };
    let handoff = Handoff::start(&deps, repair, store, limits);
    is_failing.store(true, Relaxed);
    assert_eq!(handoff.hints_after(TARGET, None).await, None);
    is_failing.store(false, Relaxed);
    assert_eq!(handoff.hints_after(TARGET, None).await.unwrap().len(), 3);
}
