//! The size and free space of the file system that holds the data directory.

use std::path::Path;

use atoll_protocol::report::activity::DiskSpace;

/// Queries the file system that contains `folder`; `None` if that fails.
pub(crate) fn disk_space(folder: &Path) -> Option<DiskSpace> {
    let stats = rustix::fs::statvfs(folder).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
    Some(DiskSpace { size: bytes(stats.f_blocks), free: bytes(stats.f_bavail) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_has_a_size() {
        let space = disk_space(Path::new("/")).unwrap();
        assert!(space.size > 0 && space.free <= space.size, "{space:?}");
    }
}
