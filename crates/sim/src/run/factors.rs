//! An administrator who changes how many replicas keyspaces have, while clients write and nodes fail.
//!
//! 1. [`change_factors`] makes overlapping changes under faults.
//! 2. [`check_factors`] checks that the last change completes after healing.
//! 3. [`check_dropped`] checks that nodes have dropped the data that they no longer own.
//!
//! The read and write checkers detect data loss.
//!
//! Reports
//! - `I16 what others own is dropped`: Once data has moved, nodes store only what they own.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::topology::{Edit, Topology};

use super::admin::Admin;
use super::incidents::delay_of_changes;
use super::phases::LWW;
use super::visitor::PATIENCE;
use crate::clients::Control;
use crate::history::{Key, KeyId};
use crate::world::World;

/// The maximum delay before the next change.
const PAUSE_MS_MAX: u64 = 4_000;

/// The interval between checks of the stored data.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts an administrator that makes `count` changes.
pub(super) fn change_factors(world: &World, control: &Control, count: u32) {
    if count == 0 {
        return;
    }
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let (control, recorder) = (control.clone(), world.recorder.clone());
    let topology = world.topology.clone();
    let seats = world.members().len() as u64;
    let founding: Vec<(Name, u8)> =
        topology.dcs().iter().map(|dc| (dc.name.clone(), dc.replication_factor)).collect();
    let delay = delay_of_changes(world.plan());
    // If an incident delays the changes, shorten the pauses between them so that they overlap the incident's data move.
    let pause_ms_max = if delay.is_zero() { PAUSE_MS_MAX } else { PAUSE_MS_MAX / 3 };
    let work = async move {
        admin.env.sleep(delay).await;
        let mut changed = BTreeMap::<_, Vec<(Name, u8)>>::new();
        for _ in 0..count {
            let pause = admin.prng.below(pause_ms_max);
            admin.env.sleep(Duration::from_millis(pause)).await;
            if control.is_over() {
                return;
            }
            let seat = usize::try_from(admin.prng.below(seats)).unwrap_or(0);
            let Some(view) = admin.view(seat).await else { continue };
            let wanted = if admin.prng.per_mille(500) { DEFAULT_KEYSPACE_NAME } else { LWW };
            let keyspace = view.keyspaces.iter().find(|keyspace| keyspace.name.as_str() == wanted);
            let has_empty = |factors: &[(Name, u8)]| factors.iter().any(|(_, factor)| *factor == 0);
            let emptied = changed.iter().find(|(_, factors)| has_empty(factors)).map(|(id, _)| *id);
            let keyspace = emptied.or_else(|| keyspace.map(|keyspace| keyspace.id));
            let Some(keyspace) = keyspace else { continue };
            let mut factors = other_factors(&topology, &mut admin.prng);
            // During an incident, revert the previous change, which returns the keyspace to its original placement group.
            if !delay.is_zero() && changed.get(&keyspace).is_some_and(|last| *last != founding) {
                factors.clone_from(&founding);
            }
            let edit = Edit::Replicate { keyspace, factors: factors.clone() };
            if admin.change(seat, vec![edit], &recorder).await.is_ok() {
                recorder.reach("replication factors changed");
                let before = changed.insert(keyspace, factors.clone()).unwrap_or_default();
                let mut both = before.iter().zip(&factors);
                if both.any(|((_, before), (_, now))| *before == 0 && *now > 0) {
                    recorder.reach("first replicas in a datacenter");
                }
            }
        }
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
}

/// Draws replication factors that fit the initial nodes. They total at least two, because the recorder cannot see the purges of a
/// lone replica. One datacenter may get none, so that a later change adds its first replicas.
pub(super) fn other_factors(topology: &Topology, prng: &mut Prng) -> Vec<(Name, u8)> {
    let fewest = if topology.dcs().len() == 1 { 2 } else { 1 };
    let factor = |(dc, name): (_, Name)| {
        let nodes = topology.candidates(dc).len() as u64;
        (name, u8::try_from(prng.between(fewest, nodes)).unwrap_or(1))
    };
    let dcs = topology.dc_indices().zip(topology.dcs().iter().map(|dc| dc.name.clone()));
    let mut factors: Vec<(Name, u8)> = dcs.map(factor).collect();
    let empty = usize::try_from(prng.below(2 * factors.len() as u64)).unwrap_or(0);
    let sum: u8 = factors.iter().map(|(_, factor)| factor).sum();
    if let Some((_, factor)) = factors.get_mut(empty)
        && sum - *factor >= 2
    {
        *factor = 0;
    }
    factors
}

/// Checks that all replication factor changes complete.
pub(super) fn check_factors(world: &mut World) {
    let is_over = |world: &World| {
        let topologies = world.topologies();
        topologies.iter().all(|topology| topology.factor_changes().next().is_none())
    };
    let end = world.exec.now().after(PATIENCE);
    if !world.run_until(end, is_over) {
        let changes: Vec<_> = world
            .topologies()
            .iter()
            .map(|topology| format!("{:?}", topology.factor_changes().collect::<Vec<_>>()))
            .collect();
        world.recorder.find("I13 changes of the topology end", changes.join("; "));
    }
}

/// Checks that nodes have dropped the keys that they no longer own.
pub(super) fn check_dropped(world: &mut World, keys: &[KeyId]) {
    let stray = |world: &World| {
        let nodes = world.members().into_iter().map(|(node, _)| node);
        let mut all = nodes.flat_map(|node| keys.iter().map(move |key| (node, *key)));
        all.find(|&(node, key)| {
            let owns = |key: &Key| key.owners.iter().any(|(owner, _)| *owner == node);
            let is_owner = world.recorder.state().history.keys.get(key.0).is_none_or(owns);
            !is_owner && matches!(world.recorder.read(node, key), Some(Ok(Some(_))))
        })
    };
    let end = world.exec.now().after(PATIENCE);
    while let Some((node, key)) = stray(world) {
        let now = world.exec.now();
        if now >= end {
            let detail = format!("node {} still stores key {}, which others own", node.0, key.0);
            return world.recorder.find("I16 what others own is dropped", detail);
        }
        world.run_until(now.after(POLL_INTERVAL), |_| false);
    }
}
