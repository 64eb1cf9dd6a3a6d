//! An operator who finalizes an upgrade. The world checks that this succeeds only if every member is upgraded (I46).

use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::methods::{FinalizeUpgrade, UpgradeStatus};
use atoll_protocol::wire::{Call, Reply, Request, from_json};
use bytes::Bytes;

use super::admin::Admin;
use super::epochs::RETRY_DELAY;
use super::recovery::{Operator, wait_for};
use crate::plan::Plan;
use crate::record::Recorder;
use crate::world::World;

/// Whether the operator may finalize the upgrade while faults are active. That requires that no older release can come back,
/// either through a rollback or on a lost machine that returns.
pub(super) fn may_finalize_under_faults(plan: &Plan) -> bool {
    (plan.workload.lost_machines == 0 || plan.knobs.old_nodes.is_empty())
        && plan.knobs.old_nodes.iter().all(|old| old.rollback_ms.is_none())
}

/// Tries to finalize a healed cluster that started during an upgrade. That must succeed if all nodes support the latest cluster version.
pub(super) fn finish_upgrade(world: &mut World) {
    if !world.plan().knobs.is_upgrading() {
        return;
    }
    let is_upgraded = world.is_upgraded();
    let nodes = world.members().len().min(world.plan().shape.nodes().into());
    let doing =
        Operator::start(world, nodes, async move |Operator { mut admin, recorder, .. }| {
            if is_upgraded {
                finalize(&mut admin, nodes, &recorder).await;
                recorder.reach("upgrade finalized");
            } else if !try_to_finalize(&mut admin, nodes, &recorder).await {
                recorder.reach("finalization refused");
            }
        });
    *doing.lock() = Some("finalizing the upgrade".to_owned());
    wait_for(world, &doing);
    world.check_finalization();
}

/// Asks the first `nodes` nodes until the upgrade is finalized.
pub(super) async fn finalize(admin: &mut Admin, nodes: usize, recorder: &Recorder) {
    while !try_to_finalize(admin, nodes, recorder).await {
        admin.env.sleep(RETRY_DELAY).await;
    }
}

async fn try_to_finalize(admin: &mut Admin, nodes: usize, recorder: &Recorder) -> bool {
    recorder.state().reversible.clear();
    let node = admin.prng.index(nodes);
    let request = Request::Call(Call::new(&FinalizeUpgrade::default()));
    let Some((Reply::Call(reply), _)) = admin.ask(node, &request, Bytes::new()).await else {
        return false;
    };
    from_json::<UpgradeStatus>(&reply).is_ok_and(|status| status.version == ClusterVersion::LATEST)
}
