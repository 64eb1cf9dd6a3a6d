//! Table-driven tests of the detectors for failing nodes, isolation and stalled disks.

use std::time::Duration;

use super::Contact::{Direct, Indirect, None as Silent};
use super::DiskState::{Healthy, Hung, Stalled};
use super::*;
use crate::ids::DcIndex;
use crate::time::MonoTime;

fn at(millis: u64) -> MonoTime {
    MonoTime::ZERO.after(Duration::from_millis(millis))
}

#[test]
fn consecutive_failures_start_a_backoff_and_a_success_ends_it() {
    let mut node = Avoidance::default();
    for _ in 0..5 {
        node.on_failure(at(0));
        node.on_failure(at(0));
        assert!(!node.is_active(at(0)));
        node.on_success();
    }
    let mut now = 0;
    for period in [1_000, 2_000, 4_000, 8_000, 8_000] {
        (0..50).for_each(|_| node.on_failure(at(now)));
        now += period;
        assert!(node.is_active(at(now - 1)) && !node.is_active(at(now)));
    }
    node.on_failure(at(now));
    assert!(node.is_active(at(now)), "one failure is enough until a request succeeds");
    node.on_success();
    assert!(!node.is_active(at(now)));
}

#[test]
fn a_survivor_is_not_isolated() {
    let check = |peers: &[(u8, Contact)]| {
        is_isolated(
            DcIndex(0),
            &peers.iter().map(|(dc, contact)| (DcIndex(*dc), *contact)).collect::<Vec<_>>(),
        )
    };
    assert!(check(&[(0, Silent), (0, Silent)]));
    assert!(check(&[(1, Silent), (2, Silent)]));
    assert!(check(&[(0, Silent), (1, Silent)]));
    assert!(check(&[(0, Indirect), (0, Indirect), (1, Direct)]));
    assert!(!check(&[]));
    assert!(!check(&[(0, Silent)]));
    assert!(!check(&[(1, Silent), (1, Silent), (1, Silent)]));
    assert!(!check(&[(0, Direct), (0, Silent), (1, Silent), (2, Silent)]));
    assert!(!check(&[(0, Silent), (0, Silent), (1, Direct)]));
}

#[test]
fn one_link_or_one_rack_of_a_large_datacenter_is_no_partial_isolation() {
    for (lost, neighbours, expected) in [
        ("b", 2, false),
        ("bb", 6, true),
        ("bbb", 8, false),
        ("bbbb", 8, true),
        ("bc", 14, true),
        ("aa", 14, true),
        ("bc", 15, false),
    ] {
        assert_eq!(
            is_partly_isolated(&b'a', lost.as_bytes(), neighbours),
            expected,
            "{lost} of {neighbours}"
        );
    }
}

/// Runs disk operations that each last the given number of samples, followed by idle time. Returns the states that the detector
/// passes through.
fn states(operations: &[u32]) -> Vec<DiskState> {
    let mut detector = StallDetector::default();
    let mut count = IoCount::default();
    let mut states = Vec::new();
    for samples in operations {
        count.started += 1;
        states.extend((0..*samples).map(|_| detector.sample(count)));
        count.completed += 1;
    }
    states.extend((0..100).map(|_| detector.sample(count)));
    states.dedup();
    states
}

#[test]
fn only_a_disk_without_progress_is_stalled() {
    assert_eq!(states(&[]), [Healthy]);
    assert_eq!(states(&[8; 50]), [Healthy]);
    assert_eq!(states(&[15, 1, 1]), [Healthy, Stalled, Healthy]);
    assert_eq!(states(&[600]), [Healthy, Stalled, Hung, Healthy]);
    assert_eq!(states(&[12, 6, 6, 6, 6, 12, 6, 12]), [Healthy, Stalled, Hung, Healthy]);
}
