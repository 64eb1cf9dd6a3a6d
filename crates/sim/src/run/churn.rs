//! An administrator who ages the cluster: it adds and removes hundreds of nodes, so that later nodes get high indices and earlier
//! retired ones become placeholders.

use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::topology::Edit;

use super::admin::Admin;
use crate::plan::FaultKind;
use crate::world::World;

/// The nodes that one epoch adds and removes.
const BATCH: usize = 300;

/// Carries out each [`FaultKind::Churn`] of the plan. A batch that fails is not repeated.
pub(super) fn retire_nodes(world: &World) {
    let end = Duration::from_millis(world.plan().safety_ms);
    for (number, fault) in world.plan().faults.iter().enumerate() {
        let FaultKind::Churn { node, count } = fault.kind else { continue };
        let Some(dc) = world.topology.dcs().first().map(|dc| dc.name.clone()) else { return };
        let Some((mut admin, owner)) = Admin::new(world) else { return };
        let names: Vec<Name> =
            (0..count).flat_map(|at| Name::new(&format!("retired-{number}-{at}"))).collect();
        let (delay, recorder) = (Duration::from_millis(fault.at_ms), world.recorder.clone());
        let work = async move {
            let end = admin.env.mono().after(end);
            admin.env.sleep(delay).await;
            for batch in names.chunks(BATCH) {
                let edits = batch.iter().flat_map(|name| add_and_remove(name, &dc)).collect();
                if admin.env.mono() < end
                    && admin.change(node.into(), edits, &recorder).await.is_ok()
                {
                    recorder.reach("many nodes retired");
                }
            }
        };
        world.exec.spawn(owner, "admin", Box::pin(work));
    }
}

fn add_and_remove(node: &Name, dc: &Name) -> [Edit; 2] {
    let address = format!("{node}.invalid:7400");
    [
        Edit::Add { node: node.clone(), dc: dc.clone(), rack: dc.clone(), address, capacity: 0 },
        Edit::Remove { node: node.clone() },
    ]
}
