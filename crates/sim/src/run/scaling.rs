//! Autoscaling while clients write, nodes fail and the cloud provider is unreliable.
//!
//! 1. [`begin_scaling`] requests more servers in each rack of the last datacenter, and then fewer.
//! 2. [`check_scaling`] checks that all added servers leave after healing.
//!
//! `world/machines.rs` checks that no machine is terminated while the cluster needs it.
//!
//! Reports
//! - `I13 servers that came leave again`: Once everything has healed, every autoscaled server hands
//!   its data over and is terminated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::scale::{Rules, ScaleEdit};
use atoll_protocol::topology::{Edit, Topology};
use parking_lot::Mutex;

use super::admin::Admin;
use super::epochs::{Changes, FINISHING, drain_unstarted};
use super::visitor::time_for_moves;
use crate::clients::Control;
use crate::world::World;

/// The speed-up of the autoscaler's timers, so that the two quiet hours before a scale-in take seconds.
const HASTE: u32 = 1_000;

/// The maximum delay before the scale-out, and the range of the delay before the scale-in.
const COME_MS_MAX: u64 = 2_000;
const LEAVE_MS: (u64, u64) = (1_000, 8_000);

/// Starts an administrator that requests more servers, and later the minimum.
pub(super) fn begin_scaling(world: &World, control: &Control) {
    let elastic = u16::try_from(world.plan().workload.elastic).unwrap_or(1);
    if elastic == 0 {
        return;
    }
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let (control, recorder) = (control.clone(), world.recorder.clone());
    let (dc, largest) = last_dc(&world.topology);
    let more = largest + elastic;
    let work = async move {
        let pauses = [admin.prng.below(COME_MS_MAX), admin.prng.between(LEAVE_MS.0, LEAVE_MS.1)];
        for (pause, per_rack_min) in pauses.into_iter().zip([more, 1]) {
            admin.env.sleep(Duration::from_millis(pause)).await;
            while !control.is_over() {
                if admin.change(0, vec![rules(&dc, per_rack_min)], &recorder).await.is_ok() {
                    break;
                }
            }
        }
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
}

/// Checks that the autoscaler removes every server that it added.
pub(super) fn check_scaling(world: &mut World, changes: &Changes) {
    let agreed = |world: &World| {
        let topologies = world.topologies();
        topologies.iter().any(|topology| topology.scaling().dcs().next().is_some())
    };
    if world.plan().workload.elastic == 0 {
        return;
    }
    // Wait first, because a request from an administrator that was cut off may still arrive.
    let finished = world.exec.now().after(FINISHING);
    world.run_until(finished, |_| false);
    if !agreed(world) {
        return;
    }
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let ((dc, _), recorder) = (last_dc(&world.topology), world.recorder.clone());
    let done = Arc::new(Mutex::new(false));
    let told = done.clone();
    let resume = Edit::Scale { dc: dc.clone(), edit: ScaleEdit::Resume };
    // Cap each rack at one server. The accelerated autoscaler's day takes 86 s, so without a cap it would scale out again for the
    // previous day's load.
    let fewest = Rules { per_rack_min: 1, per_rack_max: 1, haste: HASTE, ..Rules::default() };
    let fewest = Edit::Scale { dc, edit: ScaleEdit::Rules(fewest) };
    let drains = drain_unstarted(world, changes);
    let work = async move {
        if !drains.is_empty() {
            admin.insist(drains, &recorder).await;
        }
        admin.insist(vec![fewest, resume], &recorder).await;
        *told.lock() = true;
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
    let end = world.exec.now().after(time_for_moves(world));
    let have_left = |world: &World| {
        let topologies = world.topologies();
        let mut all = topologies.iter().flat_map(|topology| topology.scaling().dcs());
        *done.lock() && all.all(|(_, dc)| dc.servers.is_empty()) && world.has_one_topology()
    };
    if !world.run_until(end, have_left) {
        let newest = world.newest_topology();
        let decided = world.scaling_decisions();
        let detail =
            format!("{decided:?}, {:?}", newest.as_deref().map(|topology| topology.scaling()));
        world.recorder.find("I13 servers that came leave again", detail);
    }
    world.forget_ended();
}

pub(super) fn rules(dc: &Name, per_rack_min: u16) -> Edit {
    let rules = Rules { per_rack_min, haste: HASTE, ..Rules::default() };
    Edit::Scale { dc: dc.clone(), edit: ScaleEdit::Rules(rules) }
}

/// The last datacenter, and how many nodes its largest rack has.
fn last_dc(topology: &Topology) -> (Name, u16) {
    let dc = topology.dc_indices().last().expect("a cluster has a datacenter");
    let mut racks: BTreeMap<&Name, u16> = BTreeMap::new();
    for node in topology.nodes_in(dc).filter_map(|node| topology.node(node)) {
        *racks.entry(&node.rack).or_default() += 1;
    }
    let name = topology.dc(dc).expect("it has this datacenter").name.clone();
    (name, racks.into_values().max().unwrap_or(1))
}
