//! Adding servers must keep quorums available, take few epochs, and not flood a peer with handshakes.

use std::time::Duration;

use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::Edit;
use atoll_protocol::wire::{Failure, GetRequest, Reply, Request};
use bytes::Bytes;

use super::steps::{FOUNDER, command, name, newest, pause, require, settle};
use crate::exec::ProcessId;
use crate::net::{Effect, FaultId, Impairment};
use crate::run::recovery::Operator;
use crate::world::{Newcomer, World};

const AVAILABLE: &str = "a starting server costs no quorum";
const BATCHED: &str = "servers that join together share their epochs";
const PACED: &str = "nodes back off while a topology cannot be stored";

/// The pause between two gets of a client.
const THINK: Duration = Duration::from_millis(40);

/// The maximum number of topology epochs that adding the nodes may take. It allows for a few rounds of moves, each with a joint
/// and a settled epoch, for recording the new data directories, and for changing the voters.
const EPOCHS_MAX: u64 = 10;

/// The maximum number of links that a refused node opens in 10 s, once its backoff has reached 1 s.
const REFUSED_LINKS_MAX: u64 = 10;

/// The maximum number of topologies that a node with a full disk fetches in 10 s: four a second, and one in each handshake.
const FAILED_FETCHES_MAX: u64 = 40 + REFUSED_LINKS_MAX;

/// Checks that reads stay available while new nodes are slow to connect. Three new owners are at first cut off from one founder,
/// and a fourth never starts. A fifth new node, which owns no data, can reach only one founder.
pub(super) fn start_slowly(world: &mut World) -> Option<()> {
    let owners = world.prepare_newcomers(4);
    let (absent, started) = owners.split_first()?;
    let coordinator = world.prepare_newcomer("coordinator");
    let edits = owners.iter().map(|owner| addition(owner, 100)).chain([addition(&coordinator, 0)]);
    command(world, FOUNDER, Request::EditTopologyWithScaling(edits.collect()))?;
    let [second, third] = [1, 2].map(ProcessId);
    started.iter().for_each(|owner| cut(world, owner.process, third));
    cut(world, coordinator.process, second);
    cut(world, coordinator.process, third);
    pause(world);
    started.iter().chain([&coordinator]).for_each(|node| world.join(node)());
    let at_founder = read(world, third, |_| false);
    let at_newcomer =
        read(world, coordinator.process, |failure| matches!(failure, Failure::NotServing { .. }));
    pause(world);
    world.net.heal();
    pause(world);
    let give_up = Edit::Weigh { node: absent.name.clone(), capacity: 0 };
    command(world, FOUNDER, Request::EditTopologyWithScaling(vec![give_up]))?;
    settle(world)?;
    world.exec.kill(at_founder);
    world.exec.kill(at_newcomer);
    Some(())
}

pub(super) fn start_together(world: &mut World) -> Option<()> {
    let owners = world.prepare_newcomers(12);
    let edits = owners.iter().map(|owner| addition(owner, 100));
    command(world, FOUNDER, Request::EditTopologyWithScaling(edits.collect()))?;
    let added = newest(world).epoch();
    owners.iter().for_each(|owner| world.join(owner)());
    pause(world);
    settle(world)?;
    let topology = newest(world);
    let epochs = topology.epoch().0 - added.0;
    let unnamed =
        topology.node_indices().filter(|node| topology.member(*node).never_came()).count();
    let detail = format!("{epochs} epochs, and {unnamed} directories are not recorded");
    require(world, BATCHED, &detail, |_| epochs <= EPOCHS_MAX && unnamed == 0)
}

/// The node with the full disk cannot store the topology that lists the new node, so it closes each link after the handshake.
pub(super) fn start_beside_full_disk(world: &mut World) -> Option<()> {
    world.schedule_faults();
    let owner = world.prepare_newcomer("owner");
    command(world, FOUNDER, Request::EditTopologyWithScaling(vec![addition(&owner, 100)]))?;
    world.join(&owner)();
    pause(world);
    let before = (world.net.peer_links_opened(), world.recorder.topologies_sent());
    pause(world);
    let links = world.net.peer_links_opened() - before.0;
    let fetches = world.recorder.topologies_sent() - before.1;
    require(world, PACED, &format!("{links} links and {fetches} topologies in 10 s"), |_| {
        (1..=REFUSED_LINKS_MAX).contains(&links) && (1..=FAILED_FETCHES_MAX).contains(&fetches)
    })?;
    settle(world)
}

fn addition(newcomer: &Newcomer, capacity: u32) -> Edit {
    let Newcomer { name: node, address, .. } = newcomer.clone();
    Edit::Add { node, dc: name("dc0"), rack: name("r0"), address, capacity }
}

fn cut(world: &World, one: ProcessId, other: ProcessId) {
    for (from, to) in [(one, other), (other, one)] {
        let id = FaultId((from.0 * 1_000 + to.0) as u64);
        world.net.set(id, Impairment { from: [from].into(), to: [to].into(), effect: Effect::Cut });
    }
}

/// Starts a client that reads at `node` without retries, and reports the first failure unless it `is_permitted`.
fn read(world: &World, node: ProcessId, is_permitted: fn(&Failure) -> bool) -> ProcessId {
    let client = ProcessId(world.exec.processes());
    Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
        loop {
            let (keyspace, key) = (name(DEFAULT_KEYSPACE_NAME), admin.requests.to_string().into());
            let get =
                Request::Get(GetRequest { keyspace, key, level: Level::Quorum, at_least: None });
            match admin.ask(node.0, &get, Bytes::new()).await {
                Some((Reply::Failed(failure), _)) if !is_permitted(&failure) => {
                    return recorder.find(AVAILABLE, format!("{node:?}: {failure}"));
                }
                Some((Reply::Failed(_), _)) => recorder.reach("starting server redirected a get"),
                Some(_) => recorder.reach("get answered while servers start"),
                None => {}
            }
            admin.env.sleep(THINK).await;
        }
    });
    client
}
