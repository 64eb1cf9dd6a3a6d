//! Metrics of secondary indexes and their queries.

use std::sync::atomic::{AtomicU64, Ordering};

use super::catalogue::{
    INDEX_BYTES, INDEX_EXAMINED, INDEX_LAG, INDEX_UNBUILT, QUERY_NODES, QUERY_PAGES, QUERY_READS,
};
use crate::store::index::Indexes;
use crate::telemetry::Family;

/// Blocks.
pub(super) fn of_indexes(indexes: &Indexes) -> [Family; 7] {
    let (counts, total) =
        (indexes.counts(), |count: &AtomicU64| count.load(Ordering::Relaxed) as f64);
    [
        INDEX_BYTES.is(indexes.bytes() as f64),
        INDEX_LAG.is(indexes.lag().as_secs_f64()),
        INDEX_UNBUILT.is(indexes.unbuilt_count() as f64),
        INDEX_EXAMINED.is(total(&counts.entries_examined)),
        QUERY_PAGES.is(total(&counts.pages)),
        QUERY_NODES.is(total(&counts.nodes_asked)),
        QUERY_READS.is(total(&counts.second_reads)),
    ]
}
