//! Groups, claims and the answers for gets, on one replica and without faults.

use super::store::*;
use super::*;
use crate::ids::NodeIndex;
use crate::quorum::Level;
use crate::record::{Holder, Record, Term};
use crate::serial::{Precondition, Proposal, Proposer, Vote, Work};
use crate::version::Dot;
use crate::wire::Failure;

#[test]
fn members_run_in_order_and_fail_alone() {
    let mut store = Store::default();
    let failing = transaction(2, Program::Writes(vec![add("b"), check("a", Precondition::Absent)]));
    let read = transaction(4, Program::Reads(vec!["a".into()]));
    let answers =
        store.run(Form::Group, &[&adding(1, &["a"]), &failing, &adding(3, &["a"]), &read]);
    assert_eq!(answers.iter().map(sum).collect::<Vec<_>>(), [Some(1), None, Some(2), None]);
    assert!(matches!(answers[1], Answer::Decided(Results::Aborted(1, _))));
    assert!(
        matches!(&answers[3], Answer::Decided(Results::Read(cells)) if cells[0] == store.cell("a"))
    );
    assert_eq!((store.text("a"), store.text("b")), ("2".into(), "".into()));
    assert!(!store.records.values().any(Record::is_in_transaction));
}

#[test]
fn a_retry_gets_its_own_result_in_either_form_until_its_deadline() {
    let (mut store, members) = (Store::default(), [1, 2].map(|number| adding(number, &["a"])));
    store.run(Form::Group, &[&members[0], &members[1]]);
    store.purge_at(START.after(RequestId::LIFETIME / 2));
    for form in [Form::Lone, Form::Group] {
        assert_eq!(
            members.each_ref().map(|member| sum(&store.retry(form, member))),
            [Some(1), Some(2)]
        );
    }
    assert_eq!(store.text("a"), "2");
}

#[test]
fn a_lone_decision_does_not_replace_a_claim() {
    let (mut store, member) = (Store::default(), adding(1, &["a"]));
    store.run(Form::Group, &[&member]);
    let claim = store.claim_of(&member);
    let mut other = store.begin(Form::Group, &[&adding(2, &["b"])]);
    let Some(Effect::Decide(Some(verdict))) = store.run_until(&mut other, is_decide) else {
        panic!("no decision")
    };
    let decide = Work::Step(crate::serial::Step::Decide(verdict).into());
    store.propose(&Address::hidden(SHOP, member.id), &mut Proposal::of(vec![decide])).unwrap();
    assert_eq!(store.claim_of(&member), claim);
}

#[test]
fn a_lone_attempt_keeps_a_decision_that_only_a_vote_has_shown() {
    let (mut store, member) = (Store::default(), adding(1, &["a"]));
    store.run(Form::Lone, &[&member]);
    let voted = store.records[&Address::hidden(SHOP, member.id)].clone();
    let (mut proposal, mut stored) =
        (store.begin(Form::Lone, &[&member]).proposal, Record::empty(Conflict::Lww));
    let mut offer = |proposal: &mut Proposal| {
        let (dot, floor) = (Dot { incarnation: OWN, counter: 1 }, Timestamp(0));
        let own = Proposer { stored: &stored, now: START, dot, floor, purged: floor };
        let offered = proposal.offer(own).unwrap();
        stored.join(&offered);
        offered
    };
    offer(&mut proposal);
    proposal.on_vote(Vote::Granted, Some(&voted));
    proposal.on_majority();
    proposal.decide(None);
    assert_eq!(offer(&mut proposal).verdict(), Some(voted.verdict().unwrap()));
}

#[test]
fn a_claim_that_meets_a_lone_decision_returns_its_result() {
    let (mut store, member) = (Store::default(), adding(1, &["a"]));
    store.run(Form::Lone, &[&member]);
    let answers = store.run(Form::Group, &[&member, &adding(2, &["a"])]);
    assert_eq!(
        (sum(&answers[0]), sum(&answers[1]), store.text("a")),
        (Some(1), Some(2), "2".into())
    );
}

#[test]
fn a_retry_fences_the_group_that_has_its_claim() {
    let (mut store, member) = (Store::default(), adding(1, &["a"]));
    let mut first = store.begin(Form::Group, &[&member]);
    let decide = store.run_until(&mut first, is_decide).unwrap();
    let claim = store.claim_of(&member);
    assert!(matches!(
        store.resolve(Driver::following(SHOP, claim, member.clone()), claim.holder)[..],
        [Answer::Lost(None)]
    ));
    store.execute(&mut first, decide);
    assert!(matches!(store.end(first)[..], [Answer::Lost(None)]));
    assert_eq!(sum(&store.run(Form::Group, &[&member])[0]), Some(1));
}

#[test]
fn a_blocked_member_leaves_and_releases_its_claim() {
    let (mut store, blocked) = (Store::default(), adding(2, &["a", "b"]));
    let mut holding = store.begin(Form::Group, &[&adding(1, &["a"])]);
    store.run_until(&mut holding, is_decide);
    let answers = store.run(Form::Group, &[&blocked, &adding(3, &["b"])]);
    assert!(matches!(&answers[0], Answer::Blocked(key) if key.key == "a"));
    assert_eq!(
        (sum(&answers[1]), store.records[&Address::hidden(SHOP, blocked.id)].claim()),
        (Some(1), None)
    );
}

#[test]
fn members_with_their_locks_go_on_without_a_straggler() {
    let mut store = Store::default();
    let mut run = store.begin(Form::Group, &[&adding(1, &["slow"]), &adding(2, &["b"])]);
    let late = store.run_until(
        &mut run,
        |effect| matches!(effect, Effect::Send(_, key, ..) if key.key == "slow"),
    );
    store.run_until(&mut run, |_| false);
    run.driver.on_slow_locks();
    store.run_until(&mut run, |_| false);
    assert_eq!(store.text("b"), "1");
    store.execute(&mut run, late.unwrap());
    assert!(matches!(store.end(run)[0], Answer::Lost(None)));
    assert_eq!((store.records[&at("slow")].lock(), store.text("slow")), (None, "".into()));
}

#[test]
fn a_driver_that_pauses_until_its_decision_is_purged_does_not_run_again() {
    let mut store = Store::default();
    let mut paused = store.begin(Form::Group, &[&adding(1, &["a"])]);
    let Some(Effect::Decide(verdict)) = store.run_until(&mut paused, is_decide) else {
        panic!("no decision")
    };
    paused.proposal.decide(verdict);
    store.propose(&Address::hidden(SHOP, paused.holder.lock.id()), &mut paused.proposal).unwrap();
    store.resolve(Driver::resolving(SHOP, paused.holder.lock, None), paused.holder);
    store.purge_at(START.after(2 * RequestId::LIFETIME));
    paused.driver.on_overtaken(Failure::nothing_acked(Level::Quorum));
    assert!(
        matches!(&store.end(paused)[..], [Answer::Refused(failure)] if failure.may_have_applied())
    );
    assert_eq!(store.text("a"), "1");
}

#[test]
fn an_expired_request_id_is_not_claimed() {
    let (mut store, member) = (Store::default(), adding(1, &["a"]));
    store.run(Form::Group, &[&member]);
    store.purge_at(START.after(2 * RequestId::LIFETIME));
    let answers = store.run(Form::Group, &[&member]);
    assert!(
        matches!(&answers[..], [Answer::Refused(failure)] if *failure == Failure::expired_transaction())
    );
    assert_eq!(store.text("a"), "1");
}

#[test]
fn a_checked_key_stays_locked_until_the_commit() {
    let mut store = Store::default();
    let member =
        transaction(1, Program::Writes(vec![check("checked", Precondition::Absent), add("a")]));
    let mut run = store.begin(Form::Lone, &[&member]);
    store.run_until(&mut run, is_decide).unwrap();
    assert!(run.driver.next_effect().is_none() && store.records[&at("checked")].lock().is_some());
}

#[test]
fn a_get_waits_only_for_a_decision_that_may_write_its_key() {
    let mut store = Store::default();
    let member =
        transaction(1, Program::Writes(vec![check("checked", Precondition::Absent), add("a")]));
    let mut run = store.begin(Form::Group, &[&member]);
    let statuses = |run: &Run| {
        [("a", ReadAt::Once), ("a", ReadAt::Outcome), ("checked", ReadAt::Outcome)].map(
            |(key, read_at)| {
                Some(run.driver.status_of(&at(key), read_at))
                    .filter(|status| !matches!(status, KeyStatus::Kept(_)))
            },
        )
    };
    let (working, kept) = (|| Some(KeyStatus::Working), || None);
    assert_eq!(statuses(&run), [working(), working(), working()]);
    let compute = store.run_until(&mut run, |effect| matches!(effect, Effect::Compute(_))).unwrap();
    assert_eq!(statuses(&run), [kept(), working(), working()]);
    store.execute(&mut run, compute);
    assert_eq!(statuses(&run), [working(), working(), kept()]);
    store.run_until(&mut run, |_| false);
    run.driver.shrink(&|_| true, &mut Copies::default());
    let written = || Some(KeyStatus::Written(store.cell("a")));
    assert_eq!(statuses(&run), [written(), written(), kept()]);
}

#[test]
fn only_the_round_that_took_a_lock_has_its_cell() {
    let [mut store, mut minority] = [(); 2].map(|()| Store::default());
    let member = adding(1, &["a"]);
    let [mut run, mut unchosen] =
        [&mut store, &mut minority].map(|store| store.begin(Form::Group, &[&member]));
    store.put("a", "5".into());
    store.run_until(&mut run, |effect| matches!(effect, Effect::Compute(_)));
    minority.run_until(&mut unchosen, |effect| matches!(effect, Effect::Compute(_)));
    let KeyStatus::Kept(round) = run.driver.status_of(&at("a"), ReadAt::Once) else {
        panic!("not locked")
    };
    let [chosen, other] = [&store, &minority].map(|store| &store.records[&at("a")]);
    assert_eq!(chosen.lock(), other.lock());
    assert_eq!((chosen.locked_by(round), other.locked_by(round)), (Some(&store.cell("a")), None));
}

#[test]
fn the_limit_on_reads_applies_before_values_are_fetched() {
    let mut store = Store::default();
    ["a", "b", "c"].into_iter().for_each(|key| store.put(key, vec![b'x'; BYTES_MAX / 2].into()));
    let read = |number, keys: &[&'static str]| {
        transaction(number, Program::Reads(keys.iter().map(|key| (*key).into()).collect()))
    };
    let checks = transaction(
        4,
        Program::Writes(["a", "b", "c"].map(|key| check(key, Precondition::Present)).into()),
    );
    let answers = store.run(
        Form::Group,
        &[&read(1, &["a", "b", "c"]), &read(2, &["a", "b"]), &read(3, &["c"]), &checks],
    );
    assert!(
        matches!(answers[0], Answer::Decided(Results::Aborted(2, Cause::Refused(_)))),
        "too large alone"
    );
    assert!(
        matches!(&answers[1], Answer::Decided(Results::Read(cells)) if cells[1] == store.cell("b"))
    );
    assert!(matches!(answers[2], Answer::Lost(None)), "it waits for the next group");
    assert!(matches!(answers[3], Answer::Decided(Results::Committed(_))), "checks need no values");
}

#[test]
fn of_two_waiting_groups_only_the_older_one_waits() {
    let term = Term { time: Timestamp(1), incarnation: OWN };
    let holder = |id, driver, waits| Holder {
        lock: Lock::new(RequestId(id), term),
        driver: Some(NodeIndex(driver)),
        waits,
    };
    let (older, younger) = (holder(1, 0, true), holder(2, 1, true));
    assert!(older.waits_for(younger) && !younger.waits_for(older));
    assert!(younger.waits_for(holder(1, 0, false)) && !holder(1, 0, false).waits_for(younger));
    assert!(holder(2, 0, false).waits_for(older), "an earlier group of its own driver");
}

#[test]
fn groups_keep_the_order_of_each_key() {
    let mut schedule = Schedule::default();
    schedule.push(adding(1, &["a"]), Manner::Quick, 1);
    let (first, reserved) = schedule.next_group(SHOP).unwrap();
    for (number, keys) in [(2, &["a", "b"][..]), (3, &["b"]), (4, &["c"]), (2, &["a", "b"])] {
        schedule.push(adding(number, keys), Manner::Quick, number);
    }
    let (unrelated, other) = schedule.next_group(SHOP).unwrap();
    assert_eq!(
        (first, unrelated, schedule.ready_keyspaces().next().is_some()),
        (vec![1], vec![4], false)
    );
    [reserved, other].into_iter().for_each(|keys| schedule.release(keys));
    for expected in [&[2, 3][..], &[2]] {
        let (members, reserved) = schedule.next_group(SHOP).unwrap();
        assert_eq!((&members[..], schedule.ready_keyspaces().next().is_some()), (expected, false));
        schedule.release(reserved);
    }
    assert!(schedule.is_idle());
}

#[test]
fn a_group_has_at_most_1024_keys() {
    let mut schedule = Schedule::default();
    (0..2_000).for_each(|number| schedule.push(adding(number, &["hot"]), Manner::Quick, number));
    let (members, _) = schedule.next_group(SHOP).unwrap();
    assert!((1_000..1_024).contains(&members.len()) && members.is_sorted());
}
