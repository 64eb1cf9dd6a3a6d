use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::ids::{Epoch, NodeIndex};
use crate::time::MonoTime;

const A: NodeIndex = NodeIndex(1);
const B: NodeIndex = NodeIndex(2);
const EPOCH: Epoch = Epoch(5);
const LEASE: Duration = Duration::from_millis(500);
const KEY: Bytes = Bytes::from_static(b"key");

/// A time at which a grantor that started at zero knows all its leases.
const START: u64 = 2_000;

fn at(millis: u64) -> MonoTime {
    MonoTime::ZERO.after(Duration::from_millis(millis))
}

fn mark(began: u64, witnesses: &[NodeIndex]) -> Mark {
    Mark { digest: 7, epoch: EPOCH, began: at(began), witnesses: witnesses.into() }
}

/// Renews the lease from `grantor` with a round trip of 100 ms.
fn renew(held: &mut Held, grantor: NodeIndex, sent: u64) {
    held.on_granted(grantor, EPOCH, at(sent)..at(sent).after(LEASE), at(sent + 100));
}

#[test]
fn a_lease_ends_first_at_a_slow_holder() {
    let (mut grants, mut held) = (Grants::new(at(0)), Held::default());
    assert!(grants.grant(A, EPOCH, LEASE, at(START)));
    renew(&mut held, B, 0);
    for true_ms in 100..700 {
        let is_held = held.backs(&mark(100, &[B]), EPOCH, 3, at(true_ms * 98 / 100));
        assert_eq!(is_held, true_ms <= 510, "{true_ms}");
        assert!(!is_held || grants.has(A, EPOCH, at(START + true_ms * 102 / 100)), "{true_ms}");
    }
}

#[test]
fn a_mark_needs_unbroken_leases_that_precede_its_get() {
    let mut held = Held::default();
    renew(&mut held, A, 0);
    renew(&mut held, A, 300);
    assert!(held.backs(&mark(100, &[A]), EPOCH, 3, at(700)));
    assert!(!held.backs(&mark(99, &[A]), EPOCH, 3, at(700)));
    // The request was sent in time, but may have arrived after the end.
    renew(&mut held, A, 750);
    assert!(!held.backs(&mark(100, &[A]), EPOCH, 3, at(900)));
    assert!(held.backs(&mark(850, &[A]), EPOCH, 3, at(900)));
}

#[test]
fn only_witnesses_count_for_the_majority() {
    let mut held = Held::default();
    renew(&mut held, A, 0);
    renew(&mut held, B, 0);
    renew(&mut held, B, 300);
    assert!(held.backs(&mark(100, &[A, B]), EPOCH, 5, at(400)));
    assert!(!held.backs(&mark(100, &[A, B]), EPOCH, 6, at(400)));
    assert!(held.backs(&mark(100, &[A, B]), EPOCH, 3, at(600)));
    assert!(!held.backs(&mark(100, &[A]), EPOCH, 3, at(600)));
    assert_eq!(held.grantors(at(600)).collect::<Vec<_>>(), [B]);
}

#[test]
fn a_new_epoch_ends_marks_and_leases() {
    let (mut held, next) = (Held::default(), Epoch(6));
    renew(&mut held, A, 0);
    assert!(!held.backs(&mark(100, &[A]), next, 3, at(200)));
    held.on_granted(B, next, at(0)..at(500), at(100));
    renew(&mut held, A, 50);
    assert!(!held.backs(&mark(200, &[A, B]), EPOCH, 3, at(200)));
    assert!(!held.backs(&Mark { epoch: next, ..mark(200, &[A]) }, next, 3, at(200)));
    assert!(held.backs(&Mark { epoch: next, ..mark(200, &[B]) }, next, 3, at(200)));
}

#[test]
fn forgetting_cancels_gets_in_flight_and_spares_the_revealed_record() {
    let mut marks = Marks::default();
    let early = marks.begin(&KEY, usize::MAX);
    marks.forget(KeyState::new(&KEY, Some(7)));
    let late = marks.begin(&KEY, usize::MAX);
    marks.complete(&KEY, early, mark(0, &[A]));
    assert_eq!(marks.get(&KEY), None);
    for (digest, stays) in [(Some(7), true), (Some(8), false)] {
        marks.complete(&KEY, late, mark(0, &[A]));
        marks.forget(KeyState::new(&KEY, digest));
        assert_eq!(marks.get(&KEY).is_some(), stays);
    }
}

#[test]
fn keys_to_forget_keep_their_bytes() {
    let keys = vec![KeyState { hash: 1, digest: Some(2) }, KeyState::new(b"", None)];
    let numbers = [2, 1, 2, 0x2d06_8005_38d3_94c2].map(u64::to_le_bytes);
    let expected = [&numbers[0][..], &numbers[1], &[1], &numbers[2], &numbers[3], &[0]].concat();
    assert_eq!(crate::codec::encode_payload(&keys).unwrap(), expected);
}

#[test]
fn marks_are_bounded() {
    let mut marks = Marks::default();
    let keys: Vec<_> = (0..1_000_u64).map(|n| Bytes::copy_from_slice(&n.to_le_bytes())).collect();
    for key in &keys {
        let ticket = marks.begin(key, 100 * 200);
        marks.complete(key, ticket, mark(0, &[A]));
        assert!(marks.get(key).is_some());
    }
    assert_eq!(keys.iter().filter(|key| marks.get(key).is_some()).count(), 100);
}

#[test]
fn a_restarted_grantor_waits_for_the_longest_lease() {
    let mut grants = Grants::new(at(0));
    assert!(grants.may_have_forgotten(at(1_059)) && !grants.grant(A, EPOCH, LEASE, at(1_059)));
    assert_eq!(grants.stop(A, LEASE, at(60)), Duration::from_secs(1));
    assert_eq!(grants.close_before(EPOCH), at(1_060));
    // It has stopped no known lease, so the holder is not to blame for the wait.
    grants.exclude(A, at(1_060));
    assert!(!grants.may_have_forgotten(at(1_060)) && grants.grant(A, EPOCH, LEASE, at(1_060)));
    assert!(!grants.grant(B, EPOCH, Duration::from_millis(1_001), at(1_060)));
}

#[test]
fn a_slow_holder_only_loses_its_lease() {
    let (mut grants, grace) = (Grants::new(at(0)), Duration::from_millis(100));
    assert!(grants.grant(A, EPOCH, LEASE, at(START)));
    assert_eq!(grants.stop(A, grace, at(START + 30)), LEASE);
    assert_eq!(grants.stop(B, grace, at(START + 30)), Duration::ZERO);
    assert!(!grants.grant(A, EPOCH, LEASE, at(START + 629)));
    assert!(!grants.has(A, EPOCH, at(START + 629)));
    assert!(grants.grant(A, EPOCH, LEASE, at(START + 630)));
    assert!(grants.grant(B, EPOCH, LEASE, at(START + 630)));
}

#[test]
fn repeated_exclusions_double_up_to_a_limit() {
    let (mut grants, mut now) = (Grants::new(at(0)), START);
    let steps = [10, 20, 40, 80, 160, 320, 320].map(|seconds| (0, seconds));
    for (healthy_ms, seconds) in steps.into_iter().chain([(60_000, 10)]) {
        now += healthy_ms;
        assert!(grants.grant(A, EPOCH, LEASE, at(now)));
        grants.stop(A, Duration::ZERO, at(now));
        // Each request that has waited reports it.
        grants.exclude(A, at(now + 600));
        grants.exclude(A, at(now + 700));
        now += 600 + seconds * 1_000;
        assert!(!grants.grant(A, EPOCH, LEASE, at(now - 1)));
        assert_eq!(grants.excluded(at(now - 1)).collect::<Vec<_>>(), [A]);
    }
}

#[test]
fn closed_epochs_are_not_renewed() {
    let (mut grants, next) = (Grants::new(at(0)), Epoch(6));
    assert!(grants.grant(A, EPOCH, LEASE, at(START)));
    assert!(grants.grant(B, next, LEASE, at(START + 100)));
    assert_eq!(grants.close_before(next), at(START + 530));
    assert!(!grants.grant(A, EPOCH, LEASE, at(START + 200)));
    assert!(!grants.has_any(EPOCH, at(START + 530)) && grants.has_any(next, at(START + 530)));
}

#[test]
fn only_a_wrong_rate_raises_an_alarm() {
    // Returns the first second with an alarm. Replies take 83 ms, and the grantor reads its clock at either end of that.
    let run = |rate: &mut ClockRate, boot, per_mille: u64| {
        (0..1_000).find_map(|step| {
            let sent = step * 100;
            let theirs = at((sent + step % 2 * 83) * per_mille / 1_000);
            rate.note(Reading {
                boot: Some(boot),
                theirs,
                sent: at(sent),
                received: at(sent + 83),
            });
            rate.differs().then_some(step / 10)
        })
    };
    for (per_mille, alarm) in [(991, None), (1_009, None), (970, Some(10)), (1_030, Some(10))] {
        assert_eq!(run(&mut ClockRate::default(), 1, per_mille), alarm, "{per_mille}");
    }
    let mut rate = ClockRate::default();
    assert!(run(&mut rate, 1, 1_016).is_some());
    for second in [100, 110] {
        assert!(rate.differs());
        let (now, theirs) = (at(second * 1_000), at((second - 100) * 1_000));
        rate.note(Reading { boot: Some(2), theirs, sent: now, received: now });
    }
    assert!(!rate.differs(), "a window with equal rates ends the alarm");
}
