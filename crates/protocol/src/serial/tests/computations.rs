//! Scripts and large values, which the driver computes between two Paxos requests.

use super::*;
use crate::codec;
use crate::redis::{Operation, Script, ScriptEngine, Step};
use crate::topology::{IfAbsent, Right};
use crate::types::{Kind, Reply, Rules};

/// A mock script engine that runs `INCR` for every script.
struct Increments;

impl ScriptEngine for Increments {
    fn run(&self, _: &Script, call: &mut dyn FnMut(&[Bytes]) -> Reply) -> Result<Reply, Reply> {
        Ok(call(&["incr".into(), "k".into()]))
    }

    fn compile(&self, _: &[u8]) -> Result<(), Reply> {
        Ok(())
    }
}

fn redis(step: Step) -> Proposal {
    let rules = Rules {
        kind: Kind::Serial,
        if_absent: IfAbsent::Refuse,
        bytes_max: 1 << 20,
        default_ttl: None,
    };
    let operations = codec::encode_payload(&vec![Operation::Single(step)]).unwrap();
    Proposal::new(vec![(Change::always(Action::Redis(rules)), operations)])
}

fn script() -> Proposal {
    redis(Step::Script(Box::new(Script {
        source: Bytes::new(),
        key: Some("k".into()),
        args: Vec::new(),
        right: Right::Write,
    })))
}

impl Key {
    /// Stores the value 7 with an expiry at 200 µs. Returns a proposal of replica 0 whose script has run on that value, but whose
    /// result has not been sent to the replicas yet.
    fn computed(&mut self) -> Proposal {
        self.run(0, Change::always(Action::PutUntil(WallTime::from_micros(200))));
        let mut proposal = script();
        self.offer(0, &mut proposal, ALL);
        let computation = proposal.take_computation().unwrap();
        assert!(computation.has_script());
        proposal.on_computed(computation.run(&Increments));
        proposal
    }

    /// Finishes `proposal` at replica 0. Returns its reply and the number of computations.
    fn drive(&mut self, mut proposal: Proposal) -> (Reply, usize) {
        let mut computations = 0;
        for _ in 0..8 {
            if let Next::Decided(decisions) = self.offer(0, &mut proposal, ALL) {
                return (decisions[0].replies[0].clone(), computations);
            }
            if let Some(computation) = proposal.take_computation() {
                proposal.on_computed(computation.run(&Increments));
                computations += 1;
            }
        }
        panic!("{proposal:?} does not end");
    }
}

#[test]
fn only_scripts_and_large_values_leave_the_stripe() {
    let append =
        |length| redis(Step::Command(vec!["append".into(), "k".into(), vec![0; length].into()]));
    let mut key = Key::new();
    assert_eq!(key.drive(script()), (Reply::Integer(1), 1));
    assert_eq!(key.drive(append(1)), (Reply::Integer(2), 0));
    assert_eq!(key.drive(append(100_000)), (Reply::Integer(100_002), 1));
}

#[test]
fn a_script_runs_again_if_the_key_has_changed() {
    let mut key = Key::new();
    let proposal = key.computed();
    key.run(1, add(10));
    assert_eq!(key.drive(proposal), (Reply::Integer(18), 1));
}

#[test]
fn a_script_runs_again_if_others_may_have_purged_its_value() {
    let mut key = Key::new();
    let proposal = key.computed();
    (key.floor, key.purged) = (Timestamp(300), Timestamp(300));
    assert_eq!(key.drive(proposal), (Reply::Integer(1), 1));
}

#[test]
fn a_script_whose_round_took_effect_keeps_its_reply() {
    let mut key = Key::new();
    let mut proposal = key.computed();
    assert_eq!(key.offer(0, &mut proposal, &[]), Next::Retry);
    assert!(matches!(key.run(1, add(10)), Outcome::Sum(_, 18)));
    assert_eq!(key.drive(proposal), (Reply::Integer(8), 0));
}
