//! A value is stale only if its write was acknowledged before the missed write began.

use std::sync::atomic::AtomicU64;

use super::{FAILED_MAX, PendingWrite, WriteOrder};
use crate::workload::staleness::{Freshness, judge};
use crate::workload::value::{Origin, Writer};

#[test]
fn either_of_two_overlapping_writes_may_win() {
    let writer = Writer { run: 1, process: 0 };
    let read = |seen: PendingWrite, acknowledged: PendingWrite| {
        judge(&[Origin { writer, key: 5, sequence: seen.sequence }], writer, acknowledged.floor)
    };
    let (mut order, sequences) = (WriteOrder::default(), AtomicU64::new(1));
    for other_key in [4, 6] {
        order.begin(other_key, &sequences);
    }
    let (first, second) = (order.begin(5, &sequences), order.begin(5, &sequences));
    order.end(5, first, None);
    let third = order.begin(5, &sequences);
    assert_eq!(read(first, second), Freshness::Fresh);
    assert_eq!(read(second, first), Freshness::Fresh);
    assert_eq!(read(second, third), Freshness::Fresh);
    assert_eq!(read(first, third), Freshness::Stale);
}

#[test]
fn a_failed_write_never_counts_as_acknowledged() {
    let (mut order, sequences) = (WriteOrder::default(), AtomicU64::new(1));
    let failed = order.begin(5, &sequences);
    order.end(5, failed, Some(failed.sequence));
    let acknowledged = order.begin(5, &sequences);
    assert_eq!(acknowledged.floor, acknowledged.sequence, "the key is still checked");
    assert!(order.may_have_failed(failed.sequence));

    order.failed.append(&mut (10..).take(FAILED_MAX).collect());
    order.end(5, acknowledged, None);
    assert_eq!(order.failed.len(), FAILED_MAX);
    assert!(order.may_have_failed(failed.sequence), "also after it is forgotten");
    assert!(!order.may_have_failed(acknowledged.sequence));
}
