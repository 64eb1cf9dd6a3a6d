//! Which removed files are truncated, and when.

use super::*;
use crate::runtime::env::RealEnv;

const LENGTH: u64 = 3 * FREE_BYTES;

fn busy_disk(root: &Path) -> (SmoothDisk, Receiver<File>) {
    let (disk, removed) = SmoothDisk::new(RealEnv::create(), root);
    disk.log.until.store(u64::MAX, Relaxed);
    (disk, removed)
}

#[tokio::test]
async fn a_removed_file_is_freed_after_its_last_handle() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, mut removed) = busy_disk(folder.path());
    let writer = disk.open("1.wal.tmp", OpenHow::Create).unwrap();
    writer.set_len(LENGTH).unwrap();
    disk.rename("1.wal.tmp", "1.wal").unwrap();
    let reader = disk.open("1.wal", OpenHow::Read).unwrap();
    disk.remove_gradually("1.wal").unwrap();
    assert!(disk.list("").unwrap().is_empty());
    for handle in [reader, writer] {
        assert!(removed.try_recv().is_err());
        drop(handle);
    }
    let file = removed.try_recv().unwrap();
    free(file.try_clone().unwrap(), folder.path().into(), &disk.log).await;
    assert_eq!(file.metadata().unwrap().len(), 0);
}

#[tokio::test]
async fn a_hard_link_keeps_its_content() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, mut removed) = busy_disk(folder.path());
    disk.open("1.sst", OpenHow::Create).unwrap().set_len(LENGTH).unwrap();
    let link = folder.path().join("snapshot");
    std::fs::hard_link(folder.path().join("1.sst"), &link).unwrap();
    disk.remove_gradually("1.sst").unwrap();
    free(removed.try_recv().unwrap(), folder.path().into(), &disk.log).await;
    assert_eq!(link.metadata().unwrap().len(), LENGTH);
}
