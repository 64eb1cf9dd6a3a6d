//! Staged decisions on one replica: the fast path, wrong guesses, and drivers that die at each step.

use std::sync::Arc;

use super::cluster::unknown;
use super::store::*;
use super::*;
use crate::record::{PartState, Record};
use crate::serial::{Precondition, Proposal, Step, StepReply, Work};

/// It adds to `a` and `b`, if `c` is absent.
fn order(number: u128) -> Arc<Placed> {
    transaction(number, Program::Writes(vec![add("a"), add("b"), check("c", Precondition::Absent)]))
}

fn is_commit(effect: &Effect) -> bool {
    matches!(effect, Effect::Send(_, _, Step::Commit(_), _))
}

fn locks_b(effect: &Effect) -> bool {
    matches!(effect, Effect::Send(_, key, Step::Guess(..), _) if *key == at("b"))
}

impl Store {
    /// Resolves the attempt of `run` as the census does, until no record is in a transaction.
    fn recover(&mut self, run: &Run) {
        let is_left = |(_, record): &(&Address, &Record)| record.is_in_transaction();
        for _ in 0..=self.records.len() {
            let Some((key, record)) = self.records.iter().find(is_left) else { return };
            let key = record.holder_or_claimer().map(|_| key.key.clone());
            self.resolve(Driver::resolving(SHOP, run.holder.lock, key), run.holder);
        }
        panic!("records stay in the transaction");
    }

    /// The values of the keys that an order writes.
    fn stock(&self) -> [Bytes; 2] {
        let value = |key| self.records.get(&at(key))?.cells().next()?.1.body.value().cloned();
        ["a", "b"].map(|key| value(key).unwrap_or_default())
    }

    /// Executes the staged offer and the locks of `run`, whose driver dies before it hears of them.
    fn send_and_die(&mut self, run: &mut Run) {
        let compute = run.driver.next_effect().unwrap();
        self.execute(run, compute);
        let sent: Vec<_> = std::iter::from_fn(|| run.driver.next_effect()).collect();
        sent.into_iter().for_each(|effect| self.execute(run, effect));
    }

    /// Runs all of `run` but its lock of `b`, and has a resolver abort it. Returns that lock.
    fn abort_before_lock(&mut self, run: &mut Run) -> Effect {
        let late = self.run_until(run, locks_b).unwrap();
        assert!(self.run_until(run, |_| false).is_none());
        self.recover(run);
        late
    }
}

#[test]
fn a_right_guess_is_answered_before_the_decision_is_final() {
    let mut store = Store::default();
    store.put("a", "5".into());
    let mut run = store.begin_staged(&[&order(1), &order(2)], store.guesses());
    let commit = store.run_until(&mut run, |effect| is_commit(effect) || is_decide(effect));
    assert!(commit.as_ref().is_some_and(is_commit));
    assert_eq!(run.answers.values().map(sum).collect::<Vec<_>>(), [Some(6), Some(7)]);
    assert!(matches!(run.driver.status_of(&at("a"), ReadAt::Once), KeyStatus::Written(_)));
    assert_eq!(run.driver.status_of(&at("a"), ReadAt::Outcome), KeyStatus::Working);
    store.execute(&mut run, commit.unwrap());
    let answers = store.end(run);
    assert_eq!(store.stock(), ["7", "2"]);
    assert!(!store.records.values().any(Record::is_in_transaction));
    let Answer::Decided(Results::Committed(outcomes)) = &answers[1] else { panic!("{answers:?}") };
    let version = crate::serial::Version(store.cell("b").timestamp.0);
    assert_eq!(outcomes[1], crate::serial::Outcome::Sum(version, 2));
    assert_eq!(sum(&store.retry(Form::Lone, &order(1))), Some(6));
}

#[test]
fn a_wrong_guess_is_computed_again() {
    let mut store = Store::default();
    store.put("a", "5".into());
    // Even the version is right.
    let mut stale = store.guesses();
    stale.get_mut(&at("a")).unwrap().body = CellBody::Value("1".into());
    let mut run = store.begin_staged(&[&order(1)], stale);
    let decide = store.run_until(&mut run, is_decide).unwrap();
    assert!(run.answers.is_empty());
    store.execute(&mut run, decide);
    assert_eq!(sum(&store.end(run)[0]), Some(6));
    assert_eq!(store.stock(), ["6", "1"]);
    assert!(!store.records.values().any(Record::is_in_transaction));
}

#[test]
fn a_get_waits_for_a_staged_decision() {
    let mut store = Store::default();
    let mut run = store.begin_staged(&[&order(1)], Guesses::new());
    store.run_until(&mut run, locks_b).unwrap();
    assert_eq!(run.driver.status_of(&at("a"), ReadAt::Once), KeyStatus::Working);
}

/// The effects of a driver take place in any prefix of their order, or with any one of them lost.
#[test]
fn a_driver_that_dies_at_any_step_leaves_all_or_nothing() {
    for (steps, lost) in (0..16).flat_map(|steps| (1..=16).map(move |lost| (steps, lost))) {
        let mut store = Store::default();
        let mut run = store.begin_staged(&[&order(1)], Guesses::new());
        for step in 0..steps {
            match run.driver.next_effect() {
                Some(effect) if step != lost => store.execute(&mut run, effect),
                _ => {}
            }
        }
        store.recover(&run);
        let stock = store.stock();
        assert!(
            stock == ["1", "1"] || stock == ["", ""] && run.answers.is_empty(),
            "{steps} {lost}"
        );
        let retry = store.begin_staged(&[&order(1)], store.guesses());
        let mut answer = store.end(retry).remove(0);
        if let Answer::Claimed(_, claim) = answer {
            answer =
                store.resolve(Driver::following(SHOP, claim, order(1)), claim.holder).remove(0);
        }
        if let Answer::Lost(_) = answer {
            answer = store.run(Form::Group, &[&order(1)]).remove(0);
        }
        assert_eq!((sum(&answer), store.stock()), (Some(1), ["1", "1"].map(Bytes::from)));
    }
}

#[test]
fn a_resolver_aborts_after_a_wrong_guess_of_any_key() {
    for key in ["b", "c"] {
        let mut store = Store::default();
        store.put(key, "".into());
        let mut run = store.begin_staged(&[&order(1)], Guesses::new());
        store.send_and_die(&mut run);
        store.recover(&run);
        assert_eq!(store.stock(), ["", ""]);
    }
}

#[test]
fn a_resolver_aborts_the_retry_of_a_committed_transaction() {
    let mut store = Store::default();
    store.run(Form::Lone, &[&order(1)]);
    let mut run = store.begin_staged(&[&order(1)], store.guesses());
    store.send_and_die(&mut run);
    store.recover(&run);
    assert_eq!(store.stock(), ["1", "1"]);
}

#[test]
fn a_staged_commit_survives_the_deadline_of_its_claim() {
    let mut store = Store::default();
    let mut run = store.begin_staged(&[&order(1)], Guesses::new());
    store.run_until(&mut run, is_commit).unwrap();
    let decision = store.records[&Address::hidden(SHOP, run.holder.lock.id())].verdict().unwrap();
    assert_eq!(decision.state, PartState::Staged);
    store.purge_at(START.after(RequestId::LIFETIME * 2));
    store.recover(&run);
    assert_eq!(store.stock(), ["1", "1"]);
    store.purge_at(START.after(RequestId::LIFETIME * 3));
    assert!(store.records.values().all(|record| record.needed_until().is_none()));
}

#[test]
fn a_lock_after_its_probe_is_not_confirmed() {
    let mut store = Store::default();
    store.put("b", "1".into());
    let mut run = store.begin_staged(&[&order(1)], store.guesses());
    let late = store.abort_before_lock(&mut run);
    store.execute(&mut run, late);
    assert!(matches!(store.end(run)[..], [Answer::Lost(_)]));
    assert_eq!(store.stock(), ["", "1"]);
}

#[test]
fn a_lock_after_the_purge_of_its_probe_is_not_confirmed() {
    let mut store = Store::default();
    let mut run = store.begin_staged(&[&order(1)], Guesses::new());
    let late = store.abort_before_lock(&mut run);
    store.purge_at(START.after(RequestId::LIFETIME / 2));
    assert!(!store.records[&at("b")].is_serial());
    store.execute(&mut run, late);
    assert!(matches!(store.end(run)[..], [Answer::Lost(_)]));
}

#[test]
fn a_lock_in_the_round_of_its_probe_is_not_confirmed() {
    let mut store = Store::default();
    store.put("b", "1".into());
    let mut run = store.begin_staged(&[&order(1)], store.guesses());
    let Some(Effect::Send(_, key, lock, _)) = store.run_until(&mut run, locks_b) else { panic!() };
    let steps = [Step::Probe(run.holder.lock), lock.clone()];
    let mut proposal = Proposal::of(steps.map(|step| Work::Step(step.into())).into());
    let decision = store.propose(&key, &mut proposal).unwrap().remove(1);
    let reply = lock.reply(decision.outcome, Some(&proposal.take_ending().record(decision)));
    assert!(matches!(reply, Some(StepReply::Locked(_))));
}

/// The lock of `b` is confirmed, but its reply is lost.
fn lose_reply(store: &mut Store) -> Run {
    let mut run = store.begin_staged(&[&adding(1, &["a"]), &adding(2, &["b"])], Guesses::new());
    let Some(Effect::Send(ticket, key, lock, _)) = store.run_until(&mut run, locks_b) else {
        panic!()
    };
    store.propose(&key, &mut Proposal::of(vec![Work::Step(lock.into())])).unwrap();
    while let Some(effect) = run.driver.next_effect() {
        store.execute(&mut run, effect);
    }
    run.driver.on_reply(ticket, Err(unknown()));
    run
}

#[test]
fn a_member_whose_lock_has_no_reply_fails_alone() {
    let mut store = Store::default();
    let run = lose_reply(&mut store);
    assert!(matches!(store.end(run)[..], [Answer::Decided(_), Answer::Lost(Some(_))]));
    assert_eq!(store.stock(), ["1", ""]);
    assert!(!store.records.values().any(Record::is_in_transaction));
}

#[test]
fn a_member_whose_lock_has_no_reply_learns_of_a_resolvers_commit() {
    let mut store = Store::default();
    let run = lose_reply(&mut store);
    store.recover(&run);
    assert_eq!(store.end(run).iter().map(sum).collect::<Vec<_>>(), [Some(1), Some(1)]);
    assert_eq!(store.stock(), ["1", "1"]);
}
