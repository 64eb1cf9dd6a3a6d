//! Groups with several keyspaces, and what decisions keep for backups.

use std::sync::Arc;

use super::store::*;
use super::*;
use crate::codec::decode_payload;
use crate::ids::ReaderId;
use crate::record::{CheckedCell, Holder, PartState, Record, Verdict};
use crate::redis::NoScripts;
use crate::serial::{Outcome, Precondition, Step};
use crate::time::WallTime;
use crate::wire::Failure;

const EU: KeyspaceId = KeyspaceId(2);
const US: KeyspaceId = KeyspaceId(3);
const ALL: [KeyspaceId; 3] = [SHOP, EU, US];

type Stop = fn(&Effect) -> bool;

/// A transaction with one operation in each of the first keyspaces.
fn across(number: u128, writes: Vec<KeyWrite>) -> Arc<Placed> {
    let (keyspaces, places) =
        (&ALL[..writes.len()], (0..).zip(&writes).map(|(place, _)| place).collect());
    let transaction =
        Transaction::across(RequestId::from_parts(START, number), Program::Writes(writes), places);
    Arc::new(Placed::new(transaction.unwrap().into(), keyspaces, keyspaces))
}

/// Adds to the key `k` of `count` keyspaces.
fn order(number: u128, count: usize) -> Arc<Placed> {
    across(number, vec![add("k"); count])
}

fn is_commit(effect: &Effect) -> bool {
    matches!(effect, Effect::Send(_, _, Step::Commit(_), _))
}

impl Store {
    /// The values of `k`; `None` where it is locked.
    fn values<const N: usize>(&self, keyspaces: [KeyspaceId; N]) -> [Option<i64>; N] {
        keyspaces.map(|keyspace| {
            let record = &self.records[&Address::new(keyspace, "k".into())];
            let value = record.cells().next().unwrap().1.body.value();
            record
                .lock()
                .is_none()
                .then(|| value.map_or(0, |text| str::from_utf8(text).unwrap().parse().unwrap()))
        })
    }

    fn part(&self, keyspace: KeyspaceId, holder: Holder) -> Option<Arc<Verdict>> {
        self.records.get(&Address::hidden(keyspace, holder.lock.id()))?.verdict().cloned()
    }

    /// Begins a group, whose driver dies before the first effect for which `stops` holds.
    fn die(&mut self, member: &Arc<Placed>, stops: Stop) -> Holder {
        let mut run = self.begin(Form::Group, &[member]);
        self.run_until(&mut run, stops).unwrap();
        assert!(run.answers.is_empty(), "an answer before all parts have committed");
        run.holder
    }

    /// Resolves the lock on `k` of `keyspace`, as far as the keyspaces answer.
    fn unlock(&mut self, keyspace: KeyspaceId, holder: Holder) -> Driver {
        let mut run = Run::of(Driver::resolving(keyspace, holder.lock, ["k".into()]), holder);
        self.run_until(&mut run, |_| false);
        run.driver
    }

    /// The decision of a group of `members`.
    fn decision(&mut self, members: &[&Arc<Placed>]) -> Arc<Verdict> {
        let run = self.begin(Form::Group, members);
        let holder = run.holder;
        self.end(run);
        self.part(SHOP, holder).unwrap()
    }
}

#[test]
fn a_retry_collects_its_results_from_all_parts() {
    let mut store = Store::default();
    store.put("k", "10".into());
    let (committed, failed) =
        (order(1, 3), across(2, vec![add("k"), check("k", Precondition::Absent)]));
    for member in [&committed, &failed] {
        let [Answer::Decided(first)] = &store.run(Form::Group, &[member])[..] else {
            panic!("no result")
        };
        assert!(
            matches!(store.retry(Form::Group, member), Answer::Decided(again) if again == *first)
        );
    }
    assert_eq!(store.values(ALL), [11, 1, 1].map(Some));
    assert!(!store.records.values().any(Record::is_in_transaction));
    assert!(matches!(store.retry(Form::Group, &order(1, 2)), Answer::Refused(Failure::Invalid(_))));
}

#[test]
fn a_part_has_nothing_of_another_keyspace() {
    let mut store = Store::default();
    let stored = |store: &mut Store, member| {
        let result = store.decision(&[&member]).results[0].clone();
        (decode_payload::<Results>(&result.encoded).unwrap(), result.digest)
    };
    let (results, digest) = stored(&mut store, across(1, vec![add("k"), add("secret")]));
    assert!(matches!(results, Results::Committed(outcomes) if outcomes.len() == 1));
    let failing = across(2, vec![add("k"), check("secret", Precondition::Absent)]);
    let without_version = Results::Aborted(1, Cause::Outcome(Outcome::ConditionFailed(None)));
    assert_eq!(stored(&mut store, failing), (without_version, digest));
    let mut abroad = store.records.iter().filter(|(key, _)| key.keyspace == SHOP);
    assert!(abroad.all(|(_, record)| !record.encode().windows(6).any(|bytes| bytes == b"secret")));
}

#[test]
fn a_dead_driver_leaves_all_writes_or_none() {
    let stops: [(Stop, i64); 5] = [
        (|effect| matches!(effect, Effect::Store(..)), 0),
        (|effect| matches!(effect, Effect::Store(US, _)), 0),
        (is_decide, 0),
        (is_commit, 1),
        (
            |effect| matches!(effect, Effect::Send(_, key, Step::Commit(_), _) if key.keyspace == US),
            1,
        ),
    ];
    for (stop, expected) in stops {
        for keyspaces in [ALL, [US, EU, SHOP]] {
            let mut store = Store::default();
            let holder = store.die(&order(1, 3), stop);
            assert!(
                keyspaces.map(|keyspace| store.unlock(keyspace, holder).has_unlocked())
                    == [true; 3]
            );
            assert_eq!(store.values(ALL), [Some(expected); 3]);
        }
    }
}

#[test]
fn a_part_that_a_resolver_has_fenced_aborts_its_group() {
    let mut store = Store::default();
    let mut run = store.begin(Form::Group, &[&order(1, 2)]);
    let storing = store.run_until(&mut run, |effect| matches!(effect, Effect::Store(..))).unwrap();
    store.unlock(EU, run.holder);
    store.run_until(&mut run, |_| false);
    store.execute(&mut run, storing);
    assert!(matches!(store.end(run)[..], [Answer::Lost(_)]));
    assert_eq!(store.values([SHOP, EU]), [Some(0); 2]);
}

#[test]
fn the_first_keyspace_waits_for_no_other_and_keeps_the_outcome_for_them() {
    let mut store = Store::default();
    let holder = store.die(&order(1, 2), is_commit);
    store.down = vec![EU];
    assert!(store.unlock(SHOP, holder).has_unlocked());
    assert_eq!(store.values([SHOP, EU]), [Some(1), None]);
    store.down = vec![SHOP];
    assert_eq!(store.unlock(EU, holder).awaited_keyspace(), Some(SHOP));
    store.down.clear();
    store.purge_at(START.after(2 * RequestId::LIFETIME));
    store.unlock(EU, holder);
    assert_eq!(store.values([SHOP, EU]), [Some(1); 2]);
}

#[test]
fn a_silent_keyspace_frees_the_first_one_at_once() {
    let mut store = Store::default();
    let mut run = store.begin(Form::Group, &[&order(1, 2)]);
    store.run_until(&mut run, |effect| matches!(effect, Effect::Store(..))).unwrap();
    run.driver.on_silence(Failure::expired_transaction());
    store.run_until(
        &mut run,
        |effect| matches!(effect, Effect::Send(_, key, Step::Finish(..), _) if key.keyspace == EU),
    );
    assert!(matches!(run.answers[&0], Answer::Refused(_)));
    assert_eq!(store.values([SHOP, EU]), [Some(0), None]);
}

#[test]
fn the_survivors_of_an_erased_keyspace_agree() {
    let mut store = Store::default();
    let holder = store.die(&order(1, 3), is_commit);
    store.erased = vec![SHOP];
    [US, EU].into_iter().for_each(|keyspace| _ = store.unlock(keyspace, holder));
    assert_eq!(store.values([EU, US]), [Some(0); 2]);

    // One resolver has read the first part before the erasure, and the other has not.
    let mut store = Store::default();
    let holder = store.die(&order(1, 3), is_commit);
    let [mut early, mut late] =
        [EU, US].map(|keyspace| Run::of(Driver::resolving(keyspace, holder.lock, None), holder));
    let commit = store.run_until(&mut early, is_commit).unwrap();
    store.erased = vec![SHOP];
    let discard = store
        .run_until(&mut late, |effect| matches!(effect, Effect::Send(_, _, Step::Discard(_), _)));
    store.execute(&mut early, commit);
    store.execute(&mut late, discard.unwrap());
    [late, early].into_iter().for_each(|run| _ = store.end(run));
    assert_eq!(store.values([EU, US]), [Some(1); 2]);
}

#[test]
fn a_get_sees_a_write_only_after_its_own_part_has_committed() {
    let mut store = Store::default();
    let mut run = store.begin(Form::Group, &[&order(1, 2)]);
    let status = |run: &Run, keyspace| {
        run.driver.status_of(&Address::new(keyspace, "k".into()), ReadAt::Once)
    };
    let commit = store.run_until(&mut run, is_commit).unwrap();
    assert!(matches!(
        (status(&run, SHOP), status(&run, EU)),
        (KeyStatus::Written(_), KeyStatus::Working)
    ));
    store.execute(&mut run, commit);
    assert!(matches!(status(&run, EU), KeyStatus::Written(_)));
    store.run_until(&mut run, |_| false);
    run.driver.shrink(&|keyspace| keyspace != EU, &mut Copies::default());
    assert_eq!(status(&run, EU), KeyStatus::Unknown, "a driver abroad keeps no cell");
}

#[test]
fn each_operation_has_the_limits_of_its_keyspace() {
    let (full, placed) = (Failure::expired_transaction(), order(1, 2));
    let keyspaces = [None, Some(full.clone())].map(|quota| (Arc::new(keyspace()), quota));
    let limits = Limits::across(keyspaces.into(), placed.places.clone());
    let computed =
        placed.program.compute(vec![missing(); 2], WallTime::default(), &limits, &NoScripts);
    assert_eq!(computed.results, Results::Aborted(1, Cause::Refused(full)));
}

#[test]
fn a_group_passes_over_transactions_with_other_keyspaces() {
    let mut schedule = Schedule::default();
    (0..6).for_each(|number| {
        schedule.push(order(number, 1 + usize::from(number % 2 == 1)), Manner::Quick, number)
    });
    for expected in [[0, 2, 4], [1, 3, 5]] {
        let (members, reserved) = schedule.next_group(SHOP).unwrap();
        assert_eq!((members, schedule.ready_keyspaces().next()), (expected.into(), None));
        schedule.release(reserved);
    }
    assert!(schedule.is_idle());
}

#[test]
fn a_decision_keeps_what_it_has_read_for_its_readers() {
    let mut store = Store::default();
    store.readers.insert(SHOP, vec![ReaderId(9)]);
    store.put("small", "1".into());
    store.put("large", vec![b'x'; 10_000].into());
    store.put("huge", vec![b'x'; BYTES_MAX].into());
    let checks = ["huge", "large", "small"].map(|key| check(key, Precondition::Present));
    let member = |number| transaction(number, Program::Writes([&checks[..], &[add("k")]].concat()));
    let cells = |decision: &Verdict| {
        decision.checked.iter().map(|read| read.cell.clone()).collect::<Vec<_>>()
    };
    let [large, small] = ["large", "small"].map(|key| CheckedCell::Included(store.cell(key)));
    let first = store.decision(&[&member(1)]);
    assert_eq!((first.state, &first.readers), (PartState::Committed, &Some(vec![ReaderId(9)])));
    assert_eq!(cells(&first), [CheckedCell::Omitted, large, small.clone()]);
    assert_eq!(cells(&store.decision(&[&member(2)]))[1..], [CheckedCell::Earlier, small]);
    assert_eq!(store.fetched, 10_000, "a large value is fetched once");
    assert_eq!(store.decision(&[&adding(3, &["k"])]).readers, None, "one key is a plain write");
}

#[test]
fn a_key_that_joins_a_resolver_waits_for_no_later_keyspace() {
    let mut store = Store::default();
    let holder = store.die(&order(1, 2), is_commit);
    let mut run = Run::of(Driver::resolving(SHOP, holder.lock, None), holder);
    store.run_until(&mut run, is_commit).unwrap();
    run.driver.also_unlock("joined".into());
    run.driver.on_slow_locks();
    assert!(
        matches!(run.driver.next_effect(), Some(Effect::Send(_, key, Step::Finish(..), _)) if key == at("joined"))
    );
}

#[test]
fn places_must_use_each_keyspace() {
    let payload = across(1, vec![add("a"), add("b")]).payload.clone();
    let is_valid = |keyspaces: &[KeyspaceId], places: &[u8]| {
        Transaction::decode_placed(RequestId(1), keyspaces, places.into(), payload.clone()).is_ok()
    };
    assert!(is_valid(&[SHOP, EU], &[1, 0]) && is_valid(&[SHOP], &[]));
    assert!(
        !is_valid(&[SHOP, EU], &[0, 3])
            && !is_valid(&[SHOP, EU], &[0, 0])
            && !is_valid(&[SHOP, EU], &[0])
    );
    assert!(!is_valid(&[SHOP, SHOP], &[0, 1]) && !is_valid(&[], &[]));
}
