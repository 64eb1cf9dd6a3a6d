//! Estimates, totals and the rules of a full keyspace.

use std::time::Duration;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::ids::{DcIndex, KeyspaceId, NodeIndex};
use crate::redis::{Operation, Step};
use crate::serial::Version;
use crate::time::WallTime;
use crate::token::{Partitions, Token};

const CAPACITY: usize = 4_096;

fn key(number: u64) -> SampleKey {
    (Token(number), xxh3_64(&number.to_le_bytes()))
}

#[test]
fn a_large_keyspace_is_estimated_and_is_exact_again_once_it_was_emptied() {
    let mut sample = Sample::default();
    // Every 1,000th record is large, and these records hold half of all bytes.
    let size = |number: u64| if number.is_multiple_of(1_000) { 100_100 } else { 100 };
    for number in (0..30_000).chain(0..10_000) {
        sample.set(key(number), size(number), None, CAPACITY);
    }
    let (bytes, keys) = sample.estimate(|_| true);
    assert!(bytes.abs_diff(6_000_000) < 300_000 && keys.abs_diff(30_000) < 3_000, "{bytes} {keys}");
    (0..30_000).for_each(|number| sample.remove(key(number)));
    (0..10).for_each(|number| sample.set(key(number), 7, None, CAPACITY));
    assert_eq!(sample.estimate(|_| true), (70, 10));
    sample.remove_tokens(|token| token.0 < 2);
    assert_eq!(sample.estimate(|token| token.0 < 5), (21, 3));
}

#[test]
fn a_lookup_corrects_a_presumed_size_but_not_a_later_write() {
    let mut sample = Sample::default();
    (0..3).for_each(|number| sample.set(key(number), 500, Some(b"k".as_slice()), CAPACITY));
    let pending = sample.unverified(3);
    sample.set(key(2), 1, None, CAPACITY);
    for ((revision, key, _), found) in pending.into_iter().zip([Some(20), None, Some(300)]) {
        sample.verify(key, revision, found);
    }
    assert_eq!(sample.estimate(|_| true), (21, 2));
    assert!(sample.unverified(3).is_empty());
}

fn measure(census: &mut Census, now: u64) -> Share {
    let (mut estimate, now) = (Estimate::default(), WallTime::from_micros(now));
    census.advance(now, CAPACITY);
    estimate.add(census, now, |_| true);
    estimate.to_share(1)
}

fn until(end: u64) -> Measurement {
    Measurement::new(100, Some(WallTime::from_micros(end)))
}

#[test]
fn live_data_stays_exact_beside_many_dead_records() {
    let mut census = Census::default();
    for now in 0..100 {
        (0..200)
            .for_each(|offset| census.set(key(now * 200 + offset), until(now + 1), None, CAPACITY));
        assert_eq!(measure(&mut census, now).bytes, 20_000);
    }
    let revision = census.revision();
    measure(&mut census, 99);
    assert_eq!(census.revision(), revision, "nothing has expired");
    let expired = measure(&mut census, 100);
    assert!(census.revision() > revision);
    assert!(expired.keys == 0 && expired.dead_keys.abs_diff(20_000) < 3_000, "{expired:?}");
    (0..20_000).for_each(|number| census.remove(key(number)));
    assert!(census.is_empty());
}

#[test]
fn records_count_again_after_a_rewrite_or_a_clock_correction() {
    let mut census = Census::default();
    census.set(key(1), until(0), None, CAPACITY);
    census.set(key(2), until(50), None, CAPACITY);
    assert_eq!([60, 40].map(|now| measure(&mut census, now).keys), [0, 1]);
    census.set(key(1), until(u64::MAX), None, CAPACITY);
    assert_eq!(measure(&mut census, 40), Share::new(200, 2, 1));
}

#[test]
fn after_a_start_records_count_as_live_until_they_are_looked_up() {
    let mut census = Census::default();
    // As in a queue, the first keys are deleted, and smaller.
    let record = |number| if number < 3_000 { (10, 0) } else { (2_000, 9) };
    for number in 0..4_000 {
        census.set(key(number), Measurement::new(record(number).0, None), Some(b"k"), CAPACITY);
    }
    assert_eq!(measure(&mut census, 5), Share::new(2_030_000, 4_000, 1));
    for (revision, key, _) in census.unverified(4_000) {
        let (bytes, end) = record(key.0.0);
        let found = Measurement::new(bytes, Some(WallTime::from_micros(end)));
        assert!(census.verify(key, revision, Some(found)));
    }
    let share = measure(&mut census, 5);
    assert_eq!((share.bytes, share.keys), (2_000_000, 1_000));
}

#[test]
fn only_changed_rows_are_sent() {
    let (mut table, share) = (SizeTable::new(1), Share::new(1, 1, 1));
    (0..1_000).for_each(|id| table.set(KeyspaceId(id), Share::default()));
    let known = table.since(SizeCursor::default()).cursor;
    table.set(KeyspaceId(1), Share::default());
    table.set(KeyspaceId(2), share);
    assert_eq!(table.since(known).rows, [(KeyspaceId(2), share)]);
    let mut restarted = SizeTable::new(2);
    restarted.set(KeyspaceId(2), share);
    assert_eq!(restarted.since(known).rows.len(), 1);
}

#[test]
fn the_total_is_one_copy_in_the_largest_datacenter() {
    let mut collector = Collector::new(1);
    let mut total = |nodes: &[(u8, u64, u64)]| {
        let answers = nodes.iter().zip(0..).map(|(&(dc, bytes, partitions), node)| {
            let rows = vec![(KeyspaceId(1), Share::new(bytes, 1, partitions))];
            (NodeIndex(node), DcIndex(dc), SizeUpdate { cursor: SizeCursor::default(), rows })
        });
        collector.apply(answers.collect(), Partitions::new(4).unwrap());
        collector.totals().since(SizeCursor::default()).rows[0].1.bytes
    };
    assert_eq!(total(&[(0, 300, 3), (0, 300, 3), (0, 200, 2), (1, 100, 4)]), 400);
    assert_eq!(total(&[(0, 30, 3), (0, 30, 3)]), 40, "deletions count while nodes are down");
    assert_eq!(total(&[]), 40);
    assert_eq!(total(&[(0, 30, 1)]), 30);
}

#[test]
fn a_full_keyspace_reopens_below_its_quota_or_with_a_higher_one() {
    assert!(!is_full(99, 100, None) && is_full(100, 100, None));
    assert!(is_full(95, 100, Some(100)) && !is_full(94, 100, Some(100)));
    assert!(!is_full(100, 101, Some(100)) && !is_full(1, u64::MAX, None));
}

#[test]
fn deletes_and_lease_renewals_pass() {
    let action = Action::Put(Some(Duration::from_secs(1)));
    let renewal = Change { condition: Precondition::Version(Version(1)), action };
    assert!(!refuses(&renewal, 40) && !refuses(&Change::always(Action::Delete), 0));
    assert!(refuses(&renewal, 2_000) && refuses(&Change::always(action), 40));
    let step = |name: &'static str| Step::Command(vec![Bytes::from(name)]);
    assert!(!Operation::Transaction(None, ["get", "hdel", "del"].map(step).into()).may_grow());
    assert!(Operation::Transaction(None, ["del", "set"].map(step).into()).may_grow());
}

#[test]
fn the_failure_has_its_code_and_starts_like_the_redis_error() {
    let failure = exceeded(&Name::new("carts").unwrap(), 2, 1);
    assert_eq!(failure.code(), Some(ErrorCode::QuotaExceeded));
    assert!(format!("OOM {failure}").starts_with(REDIS_ERROR));
}
