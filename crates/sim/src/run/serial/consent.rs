//! I85: no acknowledged write of a serial key vanishes without an operator's consent.
//!
//! The operator consents only if so many nodes have lost their data that the others may lack a write. In every other run, a doubt
//! leaves the keys unavailable, which violates I13.

use std::collections::BTreeSet;

use atoll_protocol::change::Change;
use atoll_protocol::directory::ServingState;

use crate::run::recovery::{RECOVERABLE, perform};
use crate::run::visitor::PATIENCE;
use crate::world::World;

/// After the loss of half of the replicas, every answer is linearizable until the operator
/// acknowledges the loss. After smaller losses, all keys must work without that.
pub(in crate::run) const CONSENT: &str = "I85/P1 a serial write is lost only with consent";

const CONSENTED: &str = "loss of serial writes acknowledged";

/// Whether serial keys are in doubt after the loss of half of their replicas or more. Waits for the refills.
pub(super) fn needs_consent(world: &mut World) -> bool {
    let replicas: u8 = world.plan().shape.replicas().into_iter().sum();
    let forgetful: BTreeSet<_> =
        world.recorder.state().history.forgettings.iter().map(|loss| loss.node).collect();
    2 * forgetful.len() >= usize::from(replicas)
        && world.plan().loses_data()
        && await_doubts(world)
        && has_doubts(world)
}

/// Waits until all refills have ended, and all nodes know their doubts. On a timeout, records a finding and returns false.
pub(in crate::run) fn await_doubts(world: &mut World) -> bool {
    let are_known = world.run_until(world.exec.now().after(PATIENCE), |world| {
        world.has_one_topology()
            && world.running_members().all(|node| {
                node.replica().standing() == ServingState::Serving && !node.has_unrecorded_doubts()
            })
    });
    if !are_known {
        world
            .recorder
            .find(RECOVERABLE, "a refill does not end, or its doubts are not recorded".to_owned());
    }
    are_known
}

/// Acknowledges justified doubts that are left, such as those about a serial keyspace without a workload.
pub(in crate::run) fn settle_other_doubts(world: &mut World) {
    if has_doubts(world) && needs_consent(world) {
        consent(world);
    }
}

fn has_doubts(world: &World) -> bool {
    world.topologies().iter().any(|topology| !topology.doubts().is_empty())
}

/// Acknowledges the loss.
pub(super) fn consent(world: &mut World) {
    world.recorder.reach(CONSENTED);
    perform(world, async |mut operator| operator.insist(&Change::AcknowledgeLoss).await);
}

pub(in crate::run) fn has_consented(world: &World) -> bool {
    world.recorder.state().situations.contains_key(CONSENTED)
}
