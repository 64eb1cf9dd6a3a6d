//! When a lease is held, and when it may be taken.

use std::time::Duration;

use super::super::lease::{LeaseMachine, LeaseRequest, Occupant};
use super::*;
use crate::time::MonoTime;

fn at(seconds: u64) -> MonoTime {
    MonoTime::ZERO.after(Duration::from_secs(seconds))
}

fn machine(id: u64) -> LeaseMachine {
    LeaseMachine::new(Duration::from_secs(100 * id), id, "web 1")
}

fn next_write(machine: &LeaseMachine) -> Option<Change> {
    if let (_, LeaseRequest::Write(change)) = machine.request() { Some(change) } else { None }
}

#[test]
fn a_holder_counts_from_its_request_and_keeps_its_fence() {
    let mut holder = machine(1);
    let mut written = |sent, now, version| {
        holder.on_written(at(sent), at(now), Version(version));
        holder.tenure().map(|tenure| (tenure.fence.0, tenure.until))
    };
    assert_eq!(written(0, 100, 1), None, "the reply came too late");
    assert_eq!(written(100, 130, 2), Some((2, at(199))));
    assert_eq!(written(150, 160, 3), Some((2, at(249))));
    assert_eq!(written(240, 249, 4), Some((2, at(249))), "an ended tenure stays ended");
}

#[test]
fn a_contender_waits_for_the_ttl_of_the_holder_after_each_renewal() {
    let (holder, mut contender) = (machine(2), machine(1));
    for (now, version) in [(0, 1), (150, 2), (349, 2)] {
        let occupant = contender.on_read(at(now), Some((Version(version), holder.value())));
        assert_eq!(
            (occupant, next_write(&contender)),
            (Occupant::Holder("web 1".to_owned()), None)
        );
    }
    contender.on_read(at(350), Some((Version(2), holder.value())));
    assert_eq!(next_write(&contender).unwrap().condition, Precondition::Version(Version(2)));
    assert_eq!(
        contender.on_read(at(999), Some((Version(2), b"a user's data"))),
        Occupant::OtherValue
    );
    assert_eq!(next_write(&contender), None);
}

#[test]
fn a_node_whose_clock_is_ahead_does_not_free_a_lease() {
    let (mut key, take) = (Key::new(), next_write(&machine(1)).unwrap());
    key.run(0, take);
    key.now += (100 + 59) * 1_000_000;
    assert!(matches!(key.run(1, take), Outcome::ConditionFailed(_)));
    key.now += 1_000_000;
    assert!(matches!(key.run(1, take), Outcome::Applied(_)));
}

#[test]
fn a_holder_reads_after_an_unknown_renewal() {
    let (mut holder, own) = (machine(1), machine(1).value().clone());
    holder.on_written(at(0), at(1), Version(1));
    holder.on_failed(at(40));
    assert_eq!(holder.release(), None);
    holder.on_read(at(41), Some((Version(2), &own)));
    assert_eq!(holder.release().unwrap().condition, Precondition::Version(Version(2)));
    holder.on_read(at(42), None);
    assert_eq!((holder.tenure().unwrap().until, next_write(&holder)), (at(42), None));
}

#[test]
fn an_acquisition_with_an_unknown_outcome_releases_only_its_own_value() {
    for writer in [1, 2] {
        let mut contender = machine(1);
        assert!(!contender.needs_release());
        contender.on_failed(at(1));
        assert!(contender.needs_release() && contender.release().is_none());
        for now in [2, 999] {
            contender.on_read(at(now), Some((Version(7), machine(writer).value())));
            assert_eq!(contender.release().is_some(), writer == 1);
            assert_eq!(contender.needs_release(), writer == 1);
        }
    }
}

#[test]
fn a_short_lease_has_time_to_renew_after_two_timeouts() {
    let mut holder = LeaseMachine::new(Duration::from_secs(10), 1, "");
    holder.on_written(at(0), at(0), Version(1));
    let end_of_attempt = |holder: &LeaseMachine| holder.request().0.after(holder.timeout());
    for _ in 0..2 {
        holder.on_failed(end_of_attempt(&holder));
    }
    assert!(end_of_attempt(&holder) < at(8), "`lease run` stops its command then");
    holder.on_written(at(6), at(7), Version(2));
    assert_eq!(holder.timeout(), Duration::from_secs(2), "a slow cluster gets more time");
}
