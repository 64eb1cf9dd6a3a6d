//! A finalized cluster can be administered without one of three datacenters (I49), or after its voters changed beside a dead node.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::Edit;
use atoll_protocol::wire::Request;

use super::steps::{FOUNDER, accepts, command, grow, newest, require, switch_off};
use crate::exec::ProcessId;
use crate::history::LossKind;
use crate::record::REVERSIBLE;
use crate::run::finalization::finish_upgrade;
use crate::run::new_features::set_comment;
use crate::world::World;

/// A finalized cluster that grew to three datacenters accepts changes without the first one.
const SPREAD: &str = "I49 administration survives the loss of one of three datacenters";

pub(super) fn lose_first_datacenter(world: &mut World) -> Option<()> {
    grow(world, "second", "dc1")?;
    let before = newest(world);
    let third = grow(world, "third", "dc2")?;
    if before.cluster_id().is_none() {
        // Check the voters directly. All nodes run this code, so a departure from the rules of version 1 would not show up as
        // differing topology digests.
        require(
            world,
            REVERSIBLE,
            "a fourth node changes the voters, unlike in 40105c18",
            |world| newest(world).voters() == before.voters(),
        )?;
        finish_upgrade(world);
    }
    switch_off(world, FOUNDER);
    switch_off(world, ProcessId(1));
    let detail = format!("a change fails with the voters {:?}", newest(world).voters());
    require(world, SPREAD, &detail, |world| accepts(world, third, set_comment()))
}

pub(super) fn drain_beside_dead_node(world: &mut World) -> Option<()> {
    let (node, third) = (newest(world).node(NodeIndex(1))?.name.clone(), ProcessId(2));
    world.lose(FOUNDER.0, LossKind::Abandoned)();
    command(
        world,
        third,
        Request::EditTopologyWithScaling(vec![Edit::Weigh { node, capacity: 0 }]),
    )?;
    command(world, third, set_comment())
}
