//! How much room there is where the data directory is.

use std::path::Path;

use atoll_protocol::wire::{Activity, CounterStatus, Unit};

/// What the two numbers are called among a node's counters.
const NAMES: (&str, &str) = ("disk_size_bytes", "disk_free_bytes");

/// A file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Its size, in bytes.
    pub size: u64,
    /// What is free for programs, in bytes.
    pub free: u64,
}

impl DiskSpace {
    /// That of the file system with `folder`; `None` if the system does not say.
    pub fn of(folder: &Path) -> Option<Self> {
        let told = rustix::fs::statvfs(folder).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(told.f_frsize);
        Some(Self { size: bytes(told.f_blocks), free: bytes(told.f_bavail) })
    }

    /// As a node tells of it.
    pub fn counters(self) -> [CounterStatus; 2] {
        let of =
            |name: &str, value| CounterStatus { name: name.to_owned(), unit: Unit::Bytes, value };
        [of(NAMES.0, self.size), of(NAMES.1, self.free)]
    }

    /// As a node told of it; `None` if it did not.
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
