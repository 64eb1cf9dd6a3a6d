//! Carries a node's [`ValueSizes`] among its named counters, which clients of every release can decode.

use atoll_protocol::wire::{Activity, CounterStatus, Unit};
pub use atoll_storage::ValueSizes;

const SORTED: &str = "sorted_bytes";
const SORTED_RAW: &str = "sorted_uncompressed_bytes";
const UNSORTED: &str = "unsorted_bytes";

pub(crate) fn counters(sizes: ValueSizes) -> [CounterStatus; 3] {
    [
        (SORTED, sizes.sorted_bytes),
        (SORTED_RAW, sizes.sorted_raw_bytes),
        (UNSORTED, sizes.unsorted_bytes),
    ]
    .map(|(name, value)| CounterStatus { name: name.to_owned(), unit: Unit::Bytes, value })
}

/// The sizes that a node has reported, or `None` if its release does not.
pub fn from_activity(activity: &Activity) -> Option<ValueSizes> {
    let mut sizes = ValueSizes::default();
    sizes.sorted_bytes = activity.counter(SORTED)?;
    sizes.sorted_raw_bytes = activity.counter(SORTED_RAW)?;
    sizes.unsorted_bytes = activity.counter(UNSORTED)?;
    Some(sizes)
}
