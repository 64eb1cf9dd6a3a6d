//! Single steps, and the bytes of their notes.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::ids::{Incarnation, NodeIndex};
use crate::purge::{PurgeFrontier, Trimmed};
use crate::record::{Checked, CheckedCell, PartState};
use crate::record::{Claim, Holder, Note, Record, RoundId, StoredResult, Term, Verdict};
use crate::serial::{
    Action, Change, Needs, Next, Precondition, Proposal, Proposer, Step, StepReply, Work,
    may_use_reserve,
};
use crate::time::WallTime;
use crate::version::Dot;

fn term(time: u64) -> Term {
    Term { time: Timestamp(time), incarnation: Incarnation(7) }
}

fn lock(id: u128, attempt: u64) -> Lock {
    Lock::new(RequestId(id), term(attempt))
}

fn record(cell: Cell, note: Option<Note>) -> Record {
    Record::proposing(RoundId { term: term(2), counter: 1 }, cell, []).with_note(note)
}

fn locked(cell: Cell) -> Record {
    record(cell, Some(Note::Lock(Arc::new(Holder::new(lock(5, 9), None)))))
}

fn decision(cells: Vec<(Bytes, Cell)>) -> Record {
    let verdict = Verdict {
        state: if cells.is_empty() { PartState::Done } else { PartState::Committed },
        keyspaces: Vec::new(),
        readers: Some(Vec::new()),
        attempt: term(2),
        is_v4: true,
        kept_until: WallTime::from_micros(8),
        results: vec![StoredResult { id: 0, digest: 6, encoded: "r".into() }],
        cells,
        checked: Vec::new(),
    };
    record(missing(), Some(Note::Verdict(Arc::new(verdict))))
}

/// The record after a single replica has decided `work` at the time 100, and the indices of what had to wait.
fn after(mut stored: Record, work: Vec<Work>) -> (Record, Vec<usize>) {
    let mut proposal = Proposal::of(work);
    for counter in 2.. {
        let (now, dot, never) = (
            WallTime::from_micros(100),
            Dot { incarnation: Incarnation(7), counter },
            Timestamp(0),
        );
        if let Some(offer) =
            proposal.offer(Proposer { stored: &stored, now, dot, floor: never, purged: never })
        {
            stored.join(&offer);
            proposal.on_majority();
        }
        if proposal.advance() != Next::Offer {
            break;
        }
    }
    (stored, proposal.take_ending().blocked)
}

fn step(step: Step) -> Work {
    Work::Step(Arc::new(step))
}

fn cell_of(record: &Record) -> Cell {
    record.cells().next().unwrap().1.clone()
}

#[test]
fn a_finish_removes_only_the_lock_of_its_attempt() {
    for (finishing, is_own) in [(lock(5, 9), true), (lock(4, 9), false), (lock(5, 8), false)] {
        let (left, _) = after(
            locked(value(3, "old")),
            vec![step(Step::Finish(finishing, Some(value(50, "new"))))],
        );
        let expected =
            if is_own { (None, value(50, "new")) } else { (Some(lock(5, 9)), value(3, "old")) };
        assert_eq!((left.lock(), cell_of(&left)), expected);
    }
}

#[test]
fn a_finish_raises_the_version_above_a_lifted_one() {
    let (left, _) = after(
        locked(value(70, "old")),
        vec![step(Step::Finish(lock(5, 9), Some(value(50, "new"))))],
    );
    assert_eq!(cell_of(&left), value(71, "new"));
}

#[test]
fn changes_run_behind_a_finish_and_wait_behind_a_lock() {
    let put = |text: &'static str| Work::Change(Change::always(Action::Put(None)), text.into());
    let next = step(Step::Lock(lock(6, 9), Precondition::Always, Needs::Version));
    let (left, blocked) = after(
        locked(value(3, "old")),
        vec![put("early"), step(Step::Finish(lock(5, 9), None)), put("new"), next, put("late")],
    );
    assert_eq!(
        (left.lock(), cell_of(&left), blocked),
        (Some(lock(6, 9)), value(100, "new"), vec![0, 4])
    );
}

#[test]
fn a_locked_value_does_not_expire() {
    let expired = Cell { expires_at: Some(WallTime::from_micros(10)), ..value(3, "old") };
    let (left, blocked) = after(
        locked(expired.clone()),
        vec![Work::Change(Change::always(Action::Read), Bytes::new())],
    );
    assert_eq!((left.lock(), cell_of(&left), blocked), (Some(lock(5, 9)), expired, vec![0]));
}

#[test]
fn a_resolver_with_a_slow_clock_overtakes_the_attempt() {
    let (left, _) = after(Record::empty(Conflict::Lww), vec![step(Step::Resolve(term(5_000)))]);
    assert!(left.accepted().unwrap().term > term(5_000));
}

#[test]
fn a_resolver_needs_a_majority_for_its_accept() {
    let (mut proposal, stored) =
        (Proposal::of(vec![step(Step::Resolve(term(1)))]), decision(Vec::new()));
    let (now, dot, never) =
        (WallTime::from_micros(100), Dot { incarnation: Incarnation(7), counter: 2 }, Timestamp(0));
    let offer = proposal.offer(Proposer { stored: &stored, now, dot, floor: never, purged: never });
    assert_eq!((offer.unwrap().verdict(), proposal.advance()), (stored.verdict(), Next::Retry));
}

#[test]
fn a_purge_keeps_what_a_transaction_needs() {
    let is_kept = |mut record: Record, frontier| {
        PurgeFrontier::at(WallTime::from_micros(frontier)).trim(&mut record, None)
            == Trimmed::Nothing
    };
    assert!(
        is_kept(locked(missing()), 1_000)
            && is_kept(decision(vec![("k".into(), value(4, "w"))]), 1_000)
    );
    assert!(is_kept(decision(Vec::new()), 7) && !is_kept(decision(Vec::new()), 8));
}

#[test]
fn only_locks_and_new_decisions_need_free_space() {
    let (plain, cells) = (record(value(3, "v"), None), vec![("k".into(), value(4, "w"))]);
    assert_eq!(may_use_reserve(&locked(value(3, "v")), &plain), None);
    assert_eq!(may_use_reserve(&plain, &locked(value(3, "v"))), Some(true));
    assert_eq!(may_use_reserve(&plain, &plain), Some(true), "a probe");
    assert_eq!(may_use_reserve(&record(value(4, "v"), None), &plain), None);
    assert_eq!(may_use_reserve(&decision(cells), &plain), Some(false));
    assert_eq!(may_use_reserve(&decision(Vec::new()), &plain), Some(true));
}

#[test]
fn two_reads_are_a_snapshot_only_if_no_cell_has_changed() {
    let deleted = |version| Some(Cell { timestamp: Timestamp(version), ..missing() });
    assert!(is_snapshot(&[Some(value(3, "v")), None], &[Some(value(3, "v")), None]));
    assert!(!is_snapshot(&[Some(value(3, "v"))], &[Some(value(5, "v"))]), "written again");
    assert!(!is_snapshot(&[Some(value(3, "v"))], &[deleted(3)]), "expired");
    assert!(!is_snapshot(&[None], &[deleted(5)]), "created and deleted");
}

#[test]
fn an_older_transaction_resolves_a_lock_sooner() {
    let wait = |waiting| patience(lock(5, 9), waiting, Duration::from_millis(90)).as_millis();
    assert_eq!([wait(Some(lock(4, 9))), wait(Some(lock(6, 1))), wait(None)], [400, 1_000, 1_000]);
}

// format: record v4
#[test]
fn stored_locks_and_decisions_still_decode() {
    let expected = [locked(value(3, "v")), decision(vec![("k".into(), value(4, "w"))])];
    check_fixtures(include_str!("notes.hex"), &expected);
}

// format: record v5
#[test]
fn stored_groups_still_decode() {
    let holder = Holder { lock: lock(5, 9), driver: Some(NodeIndex(3)), waits: true };
    let kept_until = WallTime::from_micros(8);
    let verdict = Verdict {
        state: PartState::Committed,
        keyspaces: Vec::new(),
        readers: Some(Vec::new()),
        attempt: term(2),
        is_v4: false,
        kept_until,
        results: vec![StoredResult { id: 4, digest: 6, encoded: "r".into() }],
        cells: vec![("k".into(), value(4, "w"))],
        checked: vec![Checked::new("c".into(), Timestamp(1), CheckedCell::Omitted)],
    };
    let expected = [
        record(value(3, "v"), Some(Note::Lock(holder.into()))),
        record(
            missing(),
            Some(Note::Claim(Claim { holder, kept_until, is_confirmed: false }.into())),
        ),
        record(missing(), Some(Note::Verdict(verdict.clone().into()))),
        record(missing(), Some(Note::Verdict(verdict.done().into()))),
    ];
    check_fixtures(include_str!("groups.hex"), &expected);
    let staged = [
        Note::Confirmed(holder.into()),
        Note::Claim(Claim { holder, kept_until, is_confirmed: true }.into()),
        Note::Verdict(Verdict { state: PartState::Staged, ..verdict }.into()),
    ];
    check_fixtures(include_str!("staged.hex"), &staged.map(|note| record(missing(), Some(note))));
}

// format: record v5
#[test]
fn stored_parts_still_decode() {
    let checked = |key: &'static str, cell| Checked::new(key.into(), Timestamp(1), cell);
    let prepared = Verdict {
        attempt: term(2),
        is_v4: false,
        kept_until: WallTime::from_micros(8),
        state: PartState::Prepared,
        keyspaces: vec![KeyspaceId(5), KeyspaceId(3)],
        readers: Some(vec![crate::ids::ReaderId(9)]),
        results: Vec::new(),
        cells: vec![("k".into(), value(4, "w"))],
        checked: vec![
            checked("c", CheckedCell::Included(value(1, "v"))),
            checked("d", CheckedCell::Earlier),
        ],
    };
    let ignored = Verdict { readers: None, ..prepared.done() };
    assert_eq!(Verdict::from_bytes(prepared.to_bytes()).as_deref(), Some(&prepared));
    let expected =
        [prepared, ignored].map(|part| record(missing(), Some(Note::Verdict(part.into()))));
    check_fixtures(include_str!("parts.hex"), &expected);
}

fn check_fixtures(text: &str, expected: &[Record]) {
    let fixtures: Vec<_> = text.split("\n\n").collect();
    assert_eq!(fixtures.len(), expected.len());
    for (hex, record) in fixtures.into_iter().zip(expected) {
        let hex: String = hex.split_whitespace().collect();
        let bytes = Bytes::from(hex::decode(&hex).unwrap());
        assert_eq!(format!("{:x}", record.encode()), hex);
        assert_eq!(Record::decode(bytes.clone()).as_ref(), Ok(record));
        assert!((0..bytes.len()).all(|at| Record::decode(bytes.slice(..at)).is_err()));
    }
}

#[test]
fn a_key_that_joins_a_resolver_is_not_unlocked_beside_its_write() {
    let finishes = |driver: &mut Driver| {
        let effects = std::iter::from_fn(|| driver.next_effect());
        let finish = |effect| {
            if let Effect::Send(ticket, key, Step::Finish(_, cell), _) = effect {
                Some((ticket, key.key, cell.is_some()))
            } else {
                None
            }
        };
        effects.filter_map(finish).collect::<Vec<_>>()
    };
    let mut driver = Driver::resolving(SHOP, lock(5, 2), None);
    driver.on_decided(crate::serial::Found::Verdict(
        decision(vec![("written".into(), missing())]).verdict().unwrap().clone(),
    ));
    let [(ticket, _, true)] = finishes(&mut driver)[..] else { panic!("one write") };
    ["written", "checked"].into_iter().for_each(|key| driver.also_unlock(key.into()));
    driver.on_reply(ticket, Ok(StepReply::Finished));
    let [(_, key, false)] = &finishes(&mut driver)[..] else { panic!("one unlock") };
    assert_eq!(key, "checked");
}
