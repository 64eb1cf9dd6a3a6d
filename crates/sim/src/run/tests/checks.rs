//! The checks of a run's phases, each on a cluster that violates it.

use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, Keyspace};
use atoll_protocol::topology::KeyspaceEdit;
use atoll_protocol::wire::Request;
use bytes::Bytes;

use super::{
    KEY, PUT, assert_clean, assert_reported, claim_all_as_owners, freeze, plan, run_for, started,
    write,
};
use crate::check::keyspaces::{Created, Creation, Deposit};
use crate::clients::Control;
use crate::exec::ProcessId;
use crate::net::{Effect, FaultId, Impairment};
use crate::run::admin::Admin;
use crate::run::epochs::{Changes, Fate, change_topology, check_topology};
use crate::run::keyspaces::{SharedLedger, check_keyspaces, wanted};
use crate::run::{Trace, alterations, incidents, phases, rest, scaling, serial, wan};
use crate::world::World;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

#[test]
fn a_cluster_that_does_not_start_is_reported() {
    let mut world = World::new(&plan(2, 2), Trace::Hash).unwrap();
    let (from, to) = ([ProcessId(0)].into(), [ProcessId(1)].into());
    world.net.set(FaultId(0), Impairment { from, to, effect: Effect::Cut });
    phases::execute(&mut world);
    assert_reported("liveness", &world);
}

#[test]
fn owners_that_stay_different_are_reported() {
    let mut world = started(&plan(2, 1));
    write(&mut world, PUT);
    rest::heal_without_reads(&mut world, &[KEY]);
    assert_clean(&world);
    claim_all_as_owners(&world);
    freeze(&world);
    rest::heal_without_reads(&mut world, &[KEY]);
    assert_reported("I3/P7 replicas heal without reads", &world);
}

#[test]
fn repair_that_still_moves_records_is_reported() {
    let mut world = started(&plan(2, 2));
    write(&mut world, PUT);
    rest::check_repair(&mut world);
    assert_clean(&world);
    world.empty_disk(1);
    rest::check_repair(&mut world);
    assert_reported("I3 repair comes to rest", &world);
}

#[test]
fn a_lasting_suspicion_is_reported() {
    let mut world = started(&plan(2, 2));
    world.exec.pause(ProcessId(1));
    run_for(&mut world, 6);
    rest::check_belief(&mut world);
    assert_reported("I9 who is alive is believed to be", &world);
}

#[test]
fn an_additional_task_is_reported() {
    let mut world = started(&plan(1, 1));
    let mut resting = world.tasks();
    rest::check_rest(&mut world, &resting);
    assert_clean(&world);
    *resting[0].get_mut("operation-timers").unwrap() -= 1;
    rest::check_rest(&mut world, &resting);
    assert_reported("I13/P9 boundedness", &world);
}

#[test]
fn a_refill_without_a_planned_fault_is_reported() {
    let mut world = started(&plan(2, 2));
    write(&mut world, PUT);
    world.empty_disk(1);
    run_for(&mut world, 8);
    world.judge_refills();
    assert_reported("I9 a sound data directory is not filled again", &world);
}

#[test]
fn a_backlog_that_does_not_drain_is_reported() {
    let mut plan = plan(2, 1);
    plan.shape.dcs[0].nodes = 1;
    plan.shape.dcs.push(plan.shape.dcs[0].clone());
    let mut world = started(&plan);
    wan::check_drains(&mut world, &wan::Load::default());
    assert_clean(&world);
    // Limit the link to one byte per second, so that it stays connected but delivers almost nothing.
    world.net.share_wan(2);
    world.net.set_wan_rate(Some(1));
    write(&mut world, PUT);
    run_for(&mut world, 2);
    wan::check_drains(&mut world, &wan::Load::default());
    assert_reported("I37/P7 a load below the capacity drains", &world);
}

#[test]
fn a_lost_topology_change_is_reported() {
    let mut world = started(&plan(1, 1));
    let changes = Changes::default();
    changes.lock().insert(name("never-added"), Fate::There);
    check_topology(&mut world, &changes);
    assert_reported("I9 no lost change of the topology", &world);
}

#[test]
fn a_node_with_an_old_topology_is_reported() {
    let mut world = started(&plan(3, 3));
    let changes = change_topology(&world, &Control::new(1), 1);
    let end = world.exec.now().after(Duration::from_secs(10));
    assert!(
        world.run_until(end, |world| { !world.has_one_topology() && !changes.lock().is_empty() })
    );
    freeze(&world);
    check_topology(&mut world, &changes);
    assert_reported("I9 one topology", &world);
}

#[test]
fn a_node_that_cannot_be_removed_is_reported() {
    let mut world = started(&plan(1, 1));
    let changes = Changes::default();
    changes.lock().insert(world.topology.nodes()[0].name.clone(), Fate::There);
    freeze(&world);
    check_topology(&mut world, &changes);
    assert_reported("I13 changes of the topology end", &world);
}

#[test]
fn scaling_down_that_does_not_finish_is_reported() {
    let mut plan = plan(1, 1);
    plan.workload.elastic = 1;
    let mut world = started(&plan);
    let (mut admin, owner) = Admin::new(&world).unwrap();
    let (edit, recorder) =
        (scaling::rules(&world.topology.dcs()[0].name, 2), world.recorder.clone());
    let grow = async move {
        admin.insist(vec![edit], &recorder).await;
    };
    world.exec.spawn(owner, "admin", Box::pin(grow));
    let end = world.exec.now().after(Duration::from_secs(20));
    assert!(world.run_until(end, |world| world.topologies()[0].scaling().dcs().next().is_some()));
    freeze(&world);
    scaling::check_scaling(&mut world, &Changes::default());
    assert_reported("I13 servers that came leave again", &world);
}

#[test]
fn an_emptied_founder_that_answers_alone_is_reported() {
    let mut world = started(&plan(1, 1));
    incidents::empty_founder(&mut world);
    assert_reported("I9 an emptied founder rejoins its cluster", &world);
}

#[test]
fn keyspaces_that_contradict_the_replies_are_reported() {
    let mut world = started(&plan(1, 1));
    let ledger = SharedLedger::default();
    check_keyspaces(&mut world, &ledger);
    assert_clean(&world);
    let Keyspace { id, name: keyspace, .. } = Keyspace::default_for(&world.topology);
    ledger.lock().creations.push(Creation { id, outcome: Created::Refused });
    ledger.lock().deposits.push(Deposit { keyspace, key: "k".into(), value: "v".into() });
    let missing = wanted(&world.topology, name("missing"), (Conflict::Lww, 1_000));
    world.recorder.state().keyspaces_acked.push(missing.into());
    check_keyspaces(&mut world, &ledger);
    assert_reported("P11 a refused keyspace is not created", &world);
    assert_reported("I9/P1 what a keyspace held is reachable", &world);
    assert_reported("I9/P1 keyspaces", &world);
    freeze(&world);
    check_keyspaces(&mut world, &ledger);
    assert_reported("I9 membership", &world);
}

#[test]
fn an_unrecorded_change_of_a_keyspace_is_reported() {
    let mut plan = plan(1, 1);
    plan.workload.data.keyspace_changes = 1;
    let mut world = started(&plan);
    let altered = alterations::alter_keyspaces(&world, Duration::from_secs(1));
    run_for(&mut world, 2);
    let (mut admin, owner) = Admin::new(&world).unwrap();
    let change = async move {
        // The first edit restores the keyspace if it was dropped.
        for edit in [KeyspaceEdit::Name(name("altered")), KeyspaceEdit::RecordBytesMax(3_000)] {
            let request = Request::ChangeKeyspace { keyspace: name("altered"), edit };
            admin.ask(0, &request, Bytes::new()).await;
        }
    };
    world.exec.spawn(owner, "admin", Box::pin(change));
    alterations::check_altered(&mut world, &altered);
    assert_reported("I31 a changed keyspace stays so", &world);
}

/// Two sets of applications increment the same counters, and each knows only its own increments.
#[test]
fn a_counter_above_its_increments_is_reported() {
    let mut plan = plan(1, 1);
    plan.knobs.applications = true;
    (plan.workload.data.serial_clients, plan.workload.data.redis_clients) = (1, 1);
    let mut world = started(&plan);
    serial::start_serial(&mut world, serial::Linked::default());
    serial::start_serial(&mut world, serial::Linked::default());
    run_for(&mut world, 2);
    assert_reported("I25 a change takes effect at most once", &world);
}
