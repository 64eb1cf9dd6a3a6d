//! Proposers and acceptors.

use std::time::Duration;

use super::*;
use crate::record::ROUNDS_MAX;

fn put_if(condition: Precondition) -> Change {
    Change { condition, action: Action::Put(None) }
}

#[test]
fn the_changes_of_one_round_see_each_other() {
    let bounded = Change::always(Action::Add(Addition { min: 0, ..Addition::of(-8) }));
    let steps = [
        (put_if(Precondition::Present), Outcome::ConditionFailed(None)),
        (put_if(Precondition::Absent), Outcome::Applied(Version(101))),
        (put_if(Precondition::Absent), Outcome::ConditionFailed(Some(Version(101)))),
        (bounded, Outcome::OutOfBounds(7)),
        (add(i64::MAX), Outcome::OutOfBounds(7)),
        (add(1), Outcome::Sum(Version(102), 8)),
        (put_if(Precondition::Version(Version(101))), Outcome::ConditionFailed(Some(Version(102)))),
        (bounded, Outcome::Sum(Version(103), 0)),
        (Change::always(Action::Delete), Outcome::Applied(Version(104))),
        (put_if(Precondition::Version(Version(104))), Outcome::ConditionFailed(None)),
    ];
    assert_eq!(
        Key::new().finish(0, proposal(&steps.map(|step| step.0)), ALL),
        steps.map(|step| step.1)
    );
}

#[test]
fn only_the_last_writer_skips_the_prepare_until_a_cut() {
    for (by, floor, is_warm) in [(0, 0, true), (1, 0, false), (3, 0, false), (0, 100, false)] {
        let mut key = Key::new();
        key.run(0, add(1));
        key.floor = Timestamp(floor);
        let next = key.offer(by, &mut proposal(&[add(1)]), ALL);
        assert_eq!(
            (matches!(next, Next::Decided(_)), next == Next::Offer),
            (is_warm, !is_warm),
            "{by} {floor}"
        );
    }
}

#[test]
fn a_proposer_that_has_lost_its_term_learns_the_value_before_a_condition_fails() {
    let mut key = Key::new();
    key.run(0, add(1));
    key.finish(1, proposal(&[Change::always(Action::Delete)]), &[2]);
    assert!(matches!(key.run(0, put_if(Precondition::Absent)), Outcome::Applied(_)));
}

#[test]
fn a_promise_that_was_overtaken_is_not_used() {
    let (mut key, mut first, mut second) = (Key::new(), proposal(&[add(1)]), proposal(&[add(2)]));
    assert_eq!(key.offer(0, &mut first, &[2]), Next::Offer);
    assert_eq!(key.offer(1, &mut second, &[0]), Next::Offer);
    assert_eq!(key.offer(0, &mut first, ALL), Next::Yield);
    assert!(!first.abandon(), "it has offered no cell");
}

#[test]
fn an_outvoted_round_of_many_changes_takes_effect_once() {
    for (rival_asks, first_sum) in [(0, 1), (2, 2_001)] {
        let mut key = Key::new();
        let stranded = key.stranded(&[add(1); 20]);
        for _ in 0..20 {
            key.finish(1, proposal(&[add(100)]), &[rival_asks]);
        }
        assert!(
            matches!(key.finish(0, stranded, ALL)[0], Outcome::Sum(_, sum) if sum == first_sum)
        );
        assert!(matches!(key.run(2, add(0)), Outcome::Sum(_, 2_020)));
    }
}

#[test]
fn a_round_that_is_offered_again_needs_a_majority() {
    let mut key = Key::new();
    let mut stranded = key.stranded(&[add(1)]);
    assert_eq!(key.offer(0, &mut stranded, &[]), Next::Retry);
    assert!(stranded.abandon());
    assert_eq!(key.offer(0, &mut stranded, ALL), Next::GiveUp);
}

#[test]
fn a_round_that_may_have_been_forgotten_is_not_repeated() {
    let mut key = Key::new();
    let stranded = key.stranded(&[add(1)]);
    (1..=ROUNDS_MAX).for_each(|by| _ = key.run(by, add(10)));
    assert_eq!(key.finish(0, stranded, ALL), []);

    let stranded = Key::new().stranded(&[add(1)]);
    let mut purged = Key { floor: Timestamp(200), purged: Timestamp(200), ..Key::new() };
    assert_eq!(purged.finish(0, stranded, ALL), []);
}

#[test]
fn an_expiry_is_decided_once_for_all_clocks() {
    let mut key = Key::new();
    key.run(0, Change::always(Action::Put(Some(Duration::from_micros(50)))));
    assert_eq!(
        [149, 150].map(|now| is_settled(&key.stored[0], WallTime::from_micros(now))),
        [true, false]
    );
    key.now = 150;
    key.run(1, Change::always(Action::Read));
    key.now = 120;
    assert_eq!(key.run(2, put_if(Precondition::Present)), Outcome::ConditionFailed(None));
}

#[test]
fn a_cell_behind_a_promise_is_not_an_answer() {
    let mut key = Key::new();
    key.stranded(&[add(1)]);
    let (cell, mut rival) = (key.stored[0].clone(), proposal(&[add(2)]));
    while key.offer(1, &mut rival, &[2]) != Next::Offer {}
    assert!(matches!(
        [key.acceptor(2).vote(&cell), key.acceptor(2).confirm(&cell)],
        [Vote::Outvoted(_), Vote::Outvoted(_)]
    ));
    key.stored[2].join(&cell);
    assert!(!is_settled(&key.stored[2], WallTime::default()));
}

#[test]
fn a_replica_that_may_have_forgotten_does_not_vote() {
    let mut key = Key::new();
    key.stranded(&[add(1)]);
    let (cell, sound) = (&key.stored[0], key.acceptor(1));
    assert_eq!(sound.vote(cell), Vote::Granted);
    assert_eq!(Acceptor { stored: None, ..sound }.vote(cell), Vote::Abstained);
    assert_eq!(Acceptor { standing: ServingState::Filling, ..sound }.vote(cell), Vote::Abstained);
    assert_eq!(Acceptor { floor: Timestamp(100), ..sound }.vote(cell), Vote::Ended(Timestamp(100)));
}

#[test]
fn versions_exceed_the_floor_whatever_the_clock() {
    let mut key = Key::new();
    for (floor, expected) in [(5_000, 5_001), (5_000, 5_002), (9_000, 9_001)] {
        let put = proposal(&[put_if(Precondition::Always)]).above(Timestamp(floor));
        assert_eq!(key.finish(0, put, ALL), [Outcome::Applied(Version(expected))]);
    }
}

/// A key that replica 0 has written once, and a second addition that only that replica has stored.
fn abandoned_second_write() -> (Key, Proposal) {
    let (mut key, mut second) = (Key::new(), proposal(&[add(1)]));
    key.run(0, add(1));
    assert_eq!(key.offer(0, &mut second, &[]), Next::Retry);
    assert!(second.abandon());
    (key, second)
}

#[test]
fn a_former_replica_finds_its_round_in_a_decided_value() {
    let (mut key, mut moved) = abandoned_second_write();
    let mut rival = proposal(&[add(10)]);
    assert_eq!(key.offer(1, &mut rival, &[0]), Next::Offer);
    assert_eq!(moved.resolve(&key.stored[0]), Next::Retry, "the round is behind a promise");
    key.finish(1, rival, ALL);
    let Next::Decided(decisions) = moved.resolve(&key.stored[1]) else { panic!("it took effect") };
    assert!(matches!(decisions[0].outcome, Outcome::Sum(_, 2)));
}

#[test]
fn a_former_replica_rules_its_round_out_only_after_a_later_term() {
    let (mut key, mut moved) = abandoned_second_write();
    assert_eq!(moved.resolve(&key.stored[1]), Next::Retry, "the accept may still arrive");
    key.finish(1, proposal(&[add(10)]), &[2]);
    assert_eq!(moved.resolve(&key.stored[1]), Next::GiveUp);
    assert!(!moved.abandon(), "it had no effect");
    assert!(matches!(key.run(2, add(0)), Outcome::Sum(_, 11)));
}

#[test]
fn a_former_replica_cannot_rule_out_a_round_that_may_have_been_forgotten() {
    let (mut key, mut moved) = abandoned_second_write();
    (1..=ROUNDS_MAX).for_each(|by| _ = key.run(by, add(10)));
    assert_eq!((moved.resolve(&key.stored[1]), moved.abandon()), (Next::GiveUp, true));

    let (_, mut moved) = abandoned_second_write();
    let mut purged = Key { now: 300, ..Key::new() };
    purged.run(1, add(10));
    assert_eq!((moved.resolve(&purged.stored[1]), moved.abandon()), (Next::GiveUp, true));
}
