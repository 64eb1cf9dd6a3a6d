//! Small clusters for tests that break an invariant on purpose, to show that its checker reports it.

mod checks;

use std::time::Duration;

use atoll_protocol::quorum::Level;

use super::{Trace, phases, visitor};
use crate::clients::{self, Client, Control, Draw};
use crate::exec::ProcessId;
use crate::history::KeyId;
use crate::plan::{DataFeatures, DcShape, Knobs, Mix, Plan, Shape, Tier, Workload};
use crate::world::World;

/// The only key of the workload.
pub(crate) const KEY: KeyId = KeyId(0);

pub(crate) const PUT: Mix = Mix { get: 0, modify: 0, follow: 0, blind: 1, delete: 0 };
pub(crate) const DELETE: Mix = Mix { blind: 0, delete: 1, ..PUT };

/// One datacenter, without faults or administrators.
pub(crate) fn plan(nodes: u16, replication_factor: u8) -> Plan {
    let dcs = vec![DcShape { nodes, racks: 1, replication_factor }];
    let workload = Workload {
        clients: 1,
        sessions: 0,
        operations: 1,
        think_ms: 10,
        deadline_ms: 1_000,
        sloppy_per_mille: 0,
        keys: 1,
        lww_keys: 0,
        hot_per_mille: 0,
        mix: PUT,
        levels: vec!["ONE".to_owned()],
        value_bytes: 20,
        oversize_per_mille: 0,
        ttl_per_mille: 0,
        keyspaces: 0,
        topology_changes: 0,
        newcomers: 1,
        factor_changes: 0,
        elastic: 0,
        lost_machines: 0,
        incident: None,
        data: DataFeatures::default(),
    };
    Plan {
        seed: 1,
        tier: Tier::Messages,
        shape: Shape { dcs, rtt_ms: 40, partitions: 4 },
        knobs: Knobs::plain(nodes),
        workload,
        faults: Vec::new(),
        safety_ms: 2_000,
    }
}

/// A cluster after its warm-up, without findings.
pub(crate) fn started(plan: &Plan) -> World {
    let mut world = World::new(plan, Trace::Hash).unwrap();
    world.boot_all();
    assert_eq!(phases::warm_up(&mut world), Some(vec![KEY]));
    assert_clean(&world);
    world
}

pub(crate) fn client(world: &World) -> Client {
    visitor::new_client(world, Duration::from_secs(1)).unwrap().0
}

/// Runs a few operations on [`KEY`] at `ONE`.
pub(crate) fn write(world: &mut World, mix: Mix) {
    let workload = Workload { mix, ..world.plan().workload.clone() };
    let draw = Draw { workload, levels: vec![Level::One], keys: vec![KEY] };
    clients::start(client(world), Control::new(2), draw);
    run_for(world, 1);
}

pub(crate) fn run_for(world: &mut World, seconds: u64) {
    world.run_until(world.exec.now().after(Duration::from_secs(seconds)), |_| false);
}

/// Pauses every process permanently, so that nothing heals.
pub(crate) fn freeze(world: &World) {
    (0..world.exec.processes()).for_each(|process| world.exec.pause(ProcessId(process)));
}

/// Makes the recorder believe that every node owns [`KEY`].
pub(crate) fn claim_all_as_owners(world: &World) {
    world.recorder.state().history.keys[KEY.0].owners = world.members();
}

#[track_caller]
pub(crate) fn assert_clean(world: &World) {
    assert_eq!(world.recorder.state().history.findings, []);
}

#[track_caller]
pub(crate) fn assert_reported(invariant: &str, world: &World) {
    let findings = &world.recorder.state().history.findings;
    assert!(
        findings.iter().any(|found| found.invariant == invariant),
        "{invariant}: {findings:#?}"
    );
}
