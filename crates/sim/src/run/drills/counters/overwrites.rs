//! A `SET` replaces every write that was acknowledged before it, although it may run without a get.

use atoll_protocol::quorum::Level;
use atoll_protocol::wire::{Reply, Request};

use super::blind_put;
use super::regions::{NODES, Regions};
use crate::check::sums::COUNTED;
use crate::exec::ProcessId;
use crate::net::{Effect, FaultId, Impairment};
use crate::run::drills::steps::require;
use crate::run::merged::{Query, stored};
use crate::world::World;

const KEY: &str = "overwritten";

/// Each node in turn misses a put, so once it is the node that runs the next `SET`.
pub(in crate::run::drills) fn set_after_missed_put(world: &mut World) -> Option<()> {
    let mut regions = Regions::new(world)?;
    for behind in NODES {
        let [writer, asked] = [1, 2].map(|offset| (behind + offset) % NODES.len());
        let (from, to) = (vec![ProcessId(writer)], vec![ProcessId(behind)]);
        regions.world.net.set(FaultId(0), Impairment { from, to, effect: Effect::Cut });
        let put = regions.ask(writer, Request::Put(blind_put(KEY.to_owned())), "1".into())?.0;
        let (set, payload) = Query::Commands("set 2".to_owned()).encode(KEY, Level::LocalQuorum);
        let set = regions.ask(asked, set, payload)?.0;
        let copies = regions.world.recorder.copies(&stored(regions.keyspace, KEY));
        let mut all = regions.newest_copy(KEY)?;
        copies.iter().for_each(|(_, copy)| all.join(copy));
        let detail = format!("node {behind} is behind: {put:?} and {set:?} leave {all:?}");
        require(regions.world, COUNTED, &detail, |_| {
            matches!((&put, &set), (Reply::Put(_), Reply::Redis)) && all.sibling_count() == 1
        })?;
        regions.reconnect()?;
    }
    Some(())
}
