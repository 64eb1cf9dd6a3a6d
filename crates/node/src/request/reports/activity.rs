//! Reports the background workers and counters of each node.

use atoll_protocol::report::activity::{
    DiskSpace, HAS_REQUESTS, REQUESTS_LOAD, TIMED_REQUESTS, VALUE_SIZES,
};
use atoll_protocol::wire::{Activity, CounterStatus, Unit};

use super::Reports;
use crate::control::overload::HAS_DISK_QUEUE;
use crate::runtime::disk::disk_space;

impl Reports {
    /// The workers and counters of this node.
    pub(crate) fn own_activity(&self) -> Activity {
        let room = self.parts.facts.data_dir.as_deref().and_then(disk_space);
        let mut counters = self.parts.deps.counters.list();
        counters.extend(room.into_iter().flat_map(DiskSpace::counters));
        let replica = &self.replica;
        let sizes = replica.value_sizes();
        let sizes = [sizes.sorted_bytes, sizes.sorted_raw_bytes, sizes.unsorted_bytes];
        counters.extend(VALUE_SIZES.into_iter().zip(sizes).map(|(name, value)| CounterStatus {
            name: name.to_owned(),
            unit: Unit::Bytes,
            value,
        }));
        let now = self.env.mono();
        for (name, value) in [
            (HAS_REQUESTS, replica.pacer().is_busy(now).into()),
            (TIMED_REQUESTS, replica.pacer().timed_requests(now).into()),
            (HAS_DISK_QUEUE, replica.pacer().has_disk_queue(now).into()),
            (REQUESTS_LOAD, self.parts.scaling.load_lately()),
        ] {
            counters.push(CounterStatus { name: name.to_owned(), unit: Unit::Count, value });
        }
        Activity { workers: self.parts.deps.workers.list(), counters }
    }
}
