//! Tests that each node and process check reports a cluster that violates it.

use atoll_node::telemetry::counters::Counter;

use crate::exec::ProcessId;
use crate::run::rest::check_hints;
use crate::run::tests::{assert_clean, assert_reported, client, plan, run_for, started};

#[test]
fn ending_the_machine_of_a_member_is_reported() {
    let mut world = started(&plan(1, 1));
    world.on_retire(ProcessId(0));
    assert_reported("I30 a machine ends after its node has left", &world);
}

#[test]
fn a_hint_that_vanishes_is_reported() {
    let mut world = started(&plan(1, 1));
    check_hints(&mut world);
    assert_clean(&world);
    world.nodes[0].life.as_ref().unwrap().1.counters().increment(Counter::HintsWritten);
    check_hints(&mut world);
    assert_reported("I11 hints end once", &world);
}

#[test]
fn panics_of_clients_and_nodes_are_reported() {
    let mut world = started(&plan(1, 1));
    client(&world).env.spawn("test", Box::pin(async { panic!("in a client") }));
    let owner = world.nodes[0].life.as_ref().unwrap().0;
    world.exec.spawn(owner, "test", Box::pin(async { panic!("in a node") }));
    run_for(&mut world, 1);
    assert_reported("harness", &world);
    assert_reported("panic", &world);
}
