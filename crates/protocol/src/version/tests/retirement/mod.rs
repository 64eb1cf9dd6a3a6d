//! Why incarnations are never retired (decision 0081): a counterexample to each rule that would shorten records or contexts.
//!
//! To try another rule, add it to `model.rs` and pass it to [`search`].

mod model;

use std::collections::{BTreeSet, VecDeque};

use model::Step::{Deliver, Get, Move, OldDisk, Put, PutAndCrash, PutBackdated, Repair, Round};
use model::Violation::{Diverged, Lost, Resurrected, SessionStuck, Unavailable};
use model::{Model, Rule, Step, Violation};

/// The maximum number of writes in the histories that are searched. The longest counterexamples need three.
const SEARCH_WRITES: usize = 3;

fn run(rule: Rule, steps: &[Step]) -> Model {
    steps.iter().fold(Model::new(rule), |model, step| model.after(*step))
}

fn possible_steps(model: &Model) -> Vec<Step> {
    let mut steps: Vec<Step> = vec![Round];
    for at in 0..2 {
        steps.extend([Get(at), Repair(at), Move(at)]);
        if model.writes < SEARCH_WRITES {
            steps.extend([Put(at), PutAndCrash(at), PutBackdated(at)]);
        }
        for write in 0..model.writes {
            steps.extend([Deliver(at, write), OldDisk(at, write)]);
        }
    }
    steps
}

/// Explores every reachable state, and returns a shortest history with a violation.
fn search(rule: Rule) -> Option<Vec<Step>> {
    let mut visited: BTreeSet<Model> = BTreeSet::new();
    let mut queue: VecDeque<(Model, Vec<Step>)> = VecDeque::from([(Model::new(rule), vec![])]);
    while let Some((model, steps)) = queue.pop_front() {
        if !model.violations().is_empty() {
            return Some(steps);
        }
        for step in possible_steps(&model) {
            let next = model.after(step);
            if next != model && visited.insert(next) {
                queue.push_back((next, [&steps[..], &[step]].concat()));
            }
        }
    }
    None
}

#[track_caller]
fn assert_refutes(rule: Rule, steps: &[Step], expected: Violation) {
    let found = run(rule, steps).violations();
    assert!(found.contains(&expected), "{rule:?} has only {found:?}");
    assert!(run(Rule::Keep, steps).violations().is_empty(), "the history is safe without the rule");
}

#[test]
fn keeping_every_incarnation_is_safe() {
    assert_eq!(search(Rule::Keep), None);
}

#[test]
fn the_search_finds_a_shortest_counterexample() {
    assert_eq!(search(Rule::DropCovered).map(|steps| steps.len()), Some(4));
}

#[test]
fn a_frontier_does_not_prove_that_a_write_was_replaced_everywhere() {
    let steps = [Put(0), Round, Get(0), Put(0), Get(0), Put(1)];
    assert_refutes(Rule::DropCovered, &steps[..4], Resurrected);
    assert_refutes(Rule::DropCovered, &steps[..4], Diverged);
    assert_refutes(Rule::OmitCovered, &steps, Resurrected);
}

#[test]
fn nodes_without_a_frontier_need_stable_floors() {
    let then = |steps: &[Step]| [&[Put(0), Get(0), Put(0), Round], steps].concat();
    assert_refutes(Rule::DropStable, &then(&[]), SessionStuck);
    assert_refutes(Rule::DropStable, &then(&[Move(0), Deliver(0, 0)]), Resurrected);
    assert_refutes(Rule::DropStable, &then(&[OldDisk(0, 0)]), Resurrected);
    assert_refutes(Rule::OmitStable, &then(&[Get(0), OldDisk(0, 0), Put(0)]), Resurrected);
}

#[test]
fn a_cutoff_covers_unseen_writes() {
    let late = [PutAndCrash(0), Round, Move(1), Deliver(1, 0), Put(0)];
    assert_refutes(Rule::Cutoff, &late, Lost);
    let slow_clock = [Put(0), Round, Get(0), Put(0), OldDisk(1, 0), PutBackdated(1)];
    assert_refutes(Rule::Cutoff, &slow_clock, Lost);
}

#[test]
fn a_reused_incarnation_covers_unseen_writes() {
    assert_refutes(Rule::Reuse, &[PutAndCrash(0), Deliver(1, 0), Put(0), Get(0), Put(0)], Lost);
}

#[test]
fn a_context_without_floors_needs_a_current_replica() {
    assert_refutes(Rule::OmitAll, &[Put(0), Get(0)], Unavailable);
}

#[test]
fn shorter_contexts_do_not_shorten_records() {
    let steps = [Round, Put(0), Get(0)].repeat(8);
    assert_eq!(run(Rule::Keep, &steps).entries(), (8, 8));
    assert_eq!(run(Rule::OmitStable, &steps).entries(), (8, 2));
    assert_eq!(run(Rule::OmitAll, &steps).entries(), (8, 1));
    assert_eq!(run(Rule::DropStable, &steps).entries(), (2, 2));
    assert_eq!(run(Rule::Cutoff, &steps).entries(), (1, 1));
}
