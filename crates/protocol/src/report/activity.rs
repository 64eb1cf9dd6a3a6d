//! The entries of a node's activity report that other programs interpret.

use crate::wire::{Activity, CounterStatus, Unit};

/// A gauge reported with the counters: 1 while background work yields to requests, otherwise 0.
pub const HAS_REQUESTS: &str = "has_requests";

/// A gauge reported with the counters: the pacer's number of latency samples in the last second.
pub const TIMED_REQUESTS: &str = "timed_requests";

/// A gauge reported with the counters: the recent CPU utilization of requests, in thousandths.
pub const REQUESTS_LOAD: &str = "requests_load";

/// The latency samples that the pacer needs for a p99. With this many in a second, the node counts as busy.
pub const SAMPLES_MIN: u32 = 50;

/// The counter of bytes moved to a node while its request load was low.
pub const MOVE_BYTES: &str = "move_bytes";
/// The time that [`MOVE_BYTES`] took.
pub const MOVE_TIME: &str = "move_milliseconds";
/// The counter of bytes moved to a node while it was busy with requests.
pub const MOVE_BYTES_BUSY: &str = "move_bytes_beside_requests";
/// The time that [`MOVE_BYTES_BUSY`] took.
pub const MOVE_TIME_BUSY: &str = "move_milliseconds_beside_requests";

/// The gauges of a node's value files, in bytes: sorted values as stored, the same uncompressed, and unsorted values.
pub const VALUE_SIZES: [&str; 3] = ["sorted_bytes", "sorted_uncompressed_bytes", "unsorted_bytes"];

/// The name of the worker that copies new replicas of keyspaces. Its pending count is in partitions.
pub const REPLICAS_COPY: &str = "replicas-copy";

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
    fn disk_space_travels_among_the_counters() {
        let space = DiskSpace { size: 9, free: 4 };
        let activity = Activity { counters: space.counters().into(), ..Activity::default() };
        assert_eq!(DiskSpace::from_activity(&activity), Some(space));
        assert_eq!(DiskSpace::from_activity(&Activity::default()), None);
    }
}
