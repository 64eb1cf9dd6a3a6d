//! An administrator that pauses, resumes and reverts moves while others change the topology.
//!
//! [`steer_moves`] starts it under faults; [`resume_moves`] ends the last pause after healing. The read and write checkers detect
//! lost writes.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Epoch;
use atoll_protocol::topology::Edit;
use parking_lot::Mutex;

use super::admin::Admin;
use super::epochs::FINISHING;
use super::visitor::PATIENCE;
use crate::clients::Control;
use crate::world::World;

/// The maximum interval between changes.
const PAUSE_MS_MAX: u64 = 3_000;

/// Whether this run has such an administrator.
fn is_steered(world: &World) -> bool {
    let plan = world.plan();
    plan.workload.topology_changes > 0 && plan.seed.is_multiple_of(2)
}

/// Starts the administrator, which makes `topology_changes` changes.
pub(super) fn steer_moves(world: &World, control: &Control) {
    if !is_steered(world) {
        return;
    }
    let count = world.plan().workload.topology_changes;
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let (control, recorder) = (control.clone(), world.recorder.clone());
    let seats = world.members().len() as u64;
    let work = async move {
        let mut epoch = Epoch(1);
        for _ in 0..count {
            let pause = admin.prng.below(PAUSE_MS_MAX);
            admin.env.sleep(Duration::from_millis(pause)).await;
            if control.is_over() {
                return;
            }
            let (edit, situation) = match admin.prng.below(3) {
                0 => (Edit::Pause, "moves paused"),
                1 => (Edit::Resume, "moves resumed"),
                _ => {
                    let to = Epoch(admin.prng.between(1, epoch.0));
                    (Edit::Revert { to }, "earlier shares restored")
                }
            };
            let seat = usize::try_from(admin.prng.below(seats)).unwrap_or(0);
            if let Ok(topology) = admin.change(seat, vec![edit], &recorder).await {
                epoch = topology.epoch();
                recorder.reach(situation);
            }
        }
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
}

/// Resumes moves, after waiting until no pending pause request can still commit.
pub(super) fn resume_moves(world: &mut World) {
    if !is_steered(world) {
        return;
    }
    let finished = world.exec.now().after(FINISHING);
    world.run_until(finished, |_| false);
    if world.topologies().iter().all(|topology| !topology.is_paused()) {
        return;
    }
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let (done, recorder) = (Arc::new(Mutex::new(false)), world.recorder.clone());
    let done_flag = done.clone();
    let work = async move {
        admin.insist(vec![Edit::Resume], &recorder).await;
        *done_flag.lock() = true;
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
    let end = world.exec.now().after(PATIENCE);
    if !world.run_until(end, |_| *done.lock()) {
        world.recorder.find("I13 changes of the topology end", "moves stay paused".to_owned());
    }
}
