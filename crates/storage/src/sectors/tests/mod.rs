mod disk;
mod store;

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use self::disk::Failing;
use super::device::FOLIO_BYTES_MAX;
use super::*;
use crate::error::Error;
use crate::files::StoreFile;

const TABLE: &str = "000007.sst";

/// A store with one table.
struct Lab {
    disk: Failing,
    sectors: Arc<Sectors>,
    table: StoreFile,
}

impl Lab {
    /// The table has four pages.
    fn new(bad: Range<u64>) -> Self {
        Self::with_table(4 * PAGE_BYTES, bad)
    }

    fn with_table(bytes: u64, bad: Range<u64>) -> Self {
        let disk = Failing::default();
        disk.files.put(TABLE, vec![1; bytes.try_into().unwrap()]);
        disk.files.put(CURRENT, vec![1; 20]);
        *disk.bad.lock() = (TABLE.to_owned(), bad);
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

    lab.disk.drop_cache();
    lab.disk.is_out.store(true, Relaxed);
    assert_eq!([0, 1, 2].map(|page| lab.read(page)), ["failed", "damaged", "failed"]);
}

#[test]
fn the_other_pages_of_a_failed_folio_stay_readable() {
    let lab = Lab::with_table(40 * PAGE_BYTES, 20 * PAGE_BYTES..20 * PAGE_BYTES + 1);
    assert_eq!(lab.read(20), "failed");
    assert_eq!(lab.rechecks_until_damaged(), Some(1 + FAILED_RECHECKS));
    assert_eq!(lab.sectors.state.lock().confirmed[TABLE], [20].into());
    // Another process reads the file, and leaves the failed folio in the cache again.
    lab.disk.drop_cache();
    let other = lab.disk.open(TABLE, OpenHow::Read).unwrap();
    other.read_at(17 * PAGE_BYTES, &mut [0]).unwrap_err();
    assert_eq!([19, 20, 21].map(|page| lab.read(page)), ["read", "damaged", "read"]);
}

#[test]
fn an_outage_is_no_damage_whatever_is_cached() {
    // The cached page is beyond what the failed reads evict. `CURRENT` is inline, and so stays readable.
    for (bytes, cached) in
        [(4 * PAGE_BYTES, 0..0), (FOLIO_BYTES_MAX + 1, FOLIO_BYTES_MAX..FOLIO_BYTES_MAX + 1)]
    {
        let lab = Lab::with_table(bytes, 0..0);
        lab.disk.is_out.store(true, Relaxed);
        lab.disk.cache(TABLE, cached);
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
    assert_eq!(lab.disk.list("").unwrap(), [TABLE, CURRENT]);
}

#[test]
fn a_range_that_recovers_starts_over() {
    let lab = Lab::new(0..1);
    for _ in 0..3 {
        lab.disk.bad.lock().1 = 0..1;
        lab.disk.drop_cache();
        assert_eq!(lab.read(0), "failed");
        (0..FAILED_RECHECKS).for_each(|_| assert!(lab.sectors.recheck().is_empty()));
        lab.disk.bad.lock().1 = 0..0;
        assert_eq!((lab.sectors.recheck(), lab.sectors.suspects()), (vec![], vec![]));
    }
}
