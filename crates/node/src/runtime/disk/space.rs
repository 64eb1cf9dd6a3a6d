//! The size and free space of the file system that holds the data directory.

use std::path::Path;

use atoll_protocol::wire::{Activity, CounterStatus, Unit};

/// The counter names under which a node reports size and free space.
const NAMES: (&str, &str) = ("disk_size_bytes", "disk_free_bytes");

/// The size and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Its size, in bytes.
    pub size: u64,
    /// The bytes available to unprivileged processes.
    pub free: u64,
}

impl DiskSpace {
    /// Queries the file system that contains `folder`; `None` if that fails.
    pub fn of(folder: &Path) -> Option<Self> {
        let stats = rustix::fs::statvfs(folder).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
        Some(Self { size: bytes(stats.f_blocks), free: bytes(stats.f_bavail) })
    }

    /// Converts both values to counters for an activity report.
    pub fn counters(self) -> [CounterStatus; 2] {
        let of =
            |name: &str, value| CounterStatus { name: name.to_owned(), unit: Unit::Bytes, value };
        [of(NAMES.0, self.size), of(NAMES.1, self.free)]
    }

    /// Reads both values from an activity report; `None` if they are absent.
    pub fn from_activity(activity: &Activity) -> Option<Self> {
        Some(Self { size: activity.counter(NAMES.0)?, free: activity.counter(NAMES.1)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_tells_how_much_room_it_has() {
        let room = DiskSpace::of(Path::new("/")).unwrap();
        assert!(room.size > 0 && room.free <= room.size, "{room:?}");
        let activity = Activity { counters: room.counters().into(), ..Activity::default() };
        assert_eq!(DiskSpace::from_activity(&activity), Some(room));
        assert_eq!(
            DiskSpace::from_activity(&Activity::default()),
            None,
            "an earlier release does not tell"
        );
    }
}
