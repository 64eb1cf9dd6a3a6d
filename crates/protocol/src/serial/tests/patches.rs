//! Patches of a serial key, in the rounds of its proposer.

use std::time::Duration;

use super::*;
use crate::ids::KeyspaceId;
use crate::keyspace::Keyspace;
use crate::patch::{Patch, Rejection};
use crate::record::{CellBody, ValueType};
use crate::redis::NoScripts;

const INCREMENT: &str = r#"[{"op":"increment","path":"/n","value":1,"max":15}]"#;

fn change_of(patch: &Patch) -> (Change, Bytes) {
    let keyspace = Keyspace {
        id: KeyspaceId(1),
        name: "shop".parse().unwrap(),
        created: 0,
        replication_factor: Default::default(),
        conflict: Conflict::Lww,
        ttl: Some(Duration::from_micros(400)),
        record_bytes_max: 1 << 20,
    };
    (Change::always(Action::from(patch).within(&keyspace, b"k")), patch.text().clone())
}

fn patch(text: &str) -> (Change, Bytes) {
    change_of(&Patch::json(text).unwrap())
}

fn put(value: &str) -> (Change, Bytes) {
    (Change::always(Action::Put(None)), value.to_owned().into())
}

impl Key {
    /// Decides `changes` in one proposal. Also returns the number of computations outside the stripe.
    fn decide(&mut self, changes: Vec<(Change, Bytes)>) -> (Vec<Decision>, usize) {
        let (mut proposal, mut computations) = (Proposal::new(changes), 0);
        for _ in 0..8 {
            if let Next::Decided(decisions) = self.offer(0, &mut proposal, ALL) {
                return (decisions, computations);
            }
            if let Some(computation) = proposal.take_computation() {
                proposal.on_computed(computation.run(&NoScripts));
                computations += 1;
            }
        }
        panic!("{proposal:?} does not end");
    }

    fn decide_one(&mut self, change: (Change, Bytes)) -> Decision {
        self.decide(vec![change]).0.remove(0)
    }
}

#[test]
fn the_increments_of_a_hot_key_share_a_round_and_fail_alone() {
    let mut key = Key::new();
    let before = key.decide_one(put("{}")).cell.timestamp.0;
    let (decisions, computations) = key.decide(vec![patch(INCREMENT); 16]);
    assert_eq!(computations, 0);
    for (sum, decision) in (1..=15).zip(&decisions) {
        assert_eq!(decision.outcome, Outcome::Applied(Version(before + sum)));
        assert_eq!(decision.cell.body, CellBody::Value(format!(r#"{{"n":{sum}}}"#).into()));
        assert_eq!(decision.round, decisions[0].round);
    }
    assert_eq!(decisions[15].outcome, Outcome::PatchFailed(Rejection::OutOfBounds(0)));
    assert_eq!(decisions[15].cell, decisions[14].cell);
}

#[test]
fn a_failed_condition_or_test_reports_the_version() {
    let mut key = Key::new();
    let stored = key.decide_one(put("{}")).cell;
    let (change, text) = patch(INCREMENT);
    let conditional = (Change { condition: Precondition::Version(Version(1)), ..change }, text);
    let tested =
        patch(r#"[{"op":"add","path":"/a","value":1},{"op":"test","path":"/a","value":2}]"#);
    for change in [conditional, tested] {
        let Decision { outcome, cell, .. } = key.decide_one(change);
        assert_eq!(outcome, Outcome::ConditionFailed(Some(Version(stored.timestamp.0))));
        assert_eq!(cell, stored);
    }
}

#[test]
fn a_patch_keeps_expiry_and_flags_and_creates_only_if_asked() {
    let (mut key, at) = (Key::new(), WallTime::from_micros);
    let flagged = Action::PutTyped(ValueType::String(7), Some(at(200)), None);
    key.decide_one((Change::always(flagged), r#"{"n":4}"#.into()));
    let creating = || change_of(&Patch::json(INCREMENT).unwrap().create());
    let cell = key.decide_one(creating()).cell;
    assert_eq!(cell.body, CellBody::of_type(ValueType::String(7), r#"{"n":5}"#.into()));
    assert_eq!(cell.expires_at, Some(at(200)));

    key.now = 300;
    assert_eq!(
        key.decide_one(patch(INCREMENT)).outcome,
        Outcome::PatchFailed(Rejection::KeyMissing)
    );
    let cell = key.decide_one(creating()).cell;
    assert_eq!((cell.body, cell.expires_at), (CellBody::Value(r#"{"n":1}"#.into()), Some(at(700))));
}

#[test]
fn patches_of_large_values_and_copies_leave_the_stripe() {
    let large = format!(r#"{{"text":"{}"}}"#, "x".repeat(20_000));
    let mut key = Key::new();
    assert_eq!(key.decide(vec![put(&large), patch("{}")]).1, 1);
    assert_eq!(key.decide(vec![patch(INCREMENT)]).1, 1);
    assert_eq!(key.decide(vec![put("{}")]).1, 0);
    assert_eq!(key.decide(vec![patch(r#"[{"op":"copy","from":"","path":"/a"}]"#)]).1, 1);
}
