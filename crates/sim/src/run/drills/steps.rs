//! The steps that drills share.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{GetRequest, Reply, Request};
use bytes::Bytes;

use crate::exec::ProcessId;
use crate::history::LossKind;
use crate::net::Net;
use crate::run::epochs::RETRY_DELAY;
use crate::run::recovery::{Operator, RECOVERABLE, wait_until_settled};
use crate::world::World;

/// How long a drill pauses, or waits for a condition. It is long enough for dead links to close, and for a founder with an empty
/// disk to finish its startup wait and commit its first topology change.
const PERIOD: Duration = Duration::from_secs(10);

/// The first founder.
pub(super) const FOUNDER: ProcessId = ProcessId(0);

pub(super) fn name(text: &str) -> Name {
    Name::new(text).expect("it is a name")
}

/// Reports `detail` as a violation of `invariant`, unless it `holds`.
pub(super) fn require(
    world: &mut World,
    invariant: &'static str,
    detail: &str,
    holds: impl FnOnce(&mut World) -> bool,
) -> Option<()> {
    if holds(world) {
        return Some(());
    }
    world.recorder.find(invariant, detail.to_owned());
    None
}

/// Whether `condition` becomes true within [`PERIOD`].
pub(super) fn happens(world: &mut World, condition: impl FnMut(&World) -> bool) -> bool {
    world.run_until(world.exec.now().after(PERIOD), condition)
}

pub(super) fn pause(world: &mut World) {
    happens(world, |_| false);
}

pub(super) fn settle(world: &mut World) -> Option<()> {
    wait_until_settled(world).then_some(())
}

/// The newest topology of a running node.
pub(super) fn newest(world: &World) -> Arc<Topology> {
    world.newest_topology().unwrap_or_else(|| world.topology.clone())
}

/// Whether `node` accepts `request`, which is repeated for [`PERIOD`].
pub(super) fn accepts(world: &mut World, node: ProcessId, request: Request) -> bool {
    let client = ProcessId(world.exec.processes());
    let doing = Operator::start(world, 1, async move |Operator { mut admin, .. }| {
        let is_accepted = |(reply, _)| {
            crate::clients::is_created(&reply)
                || !matches!(reply, Reply::Failed(_) | Reply::Changed(Err(_)))
        };
        while !admin.ask(node.0, &request, Bytes::new()).await.is_some_and(is_accepted) {
            admin.env.sleep(RETRY_DELAY).await;
        }
    });
    let is_accepted = happens(world, |_| doing.lock().is_none());
    world.exec.kill(client);
    is_accepted
}

/// Sends a request that `node` must accept.
pub(super) fn command(world: &mut World, node: ProcessId, request: Request) -> Option<()> {
    require(world, RECOVERABLE, &format!("{request:?} is refused"), |world| {
        accepts(world, node, request)
    })
}

pub(super) fn get() -> Request {
    let (keyspace, key) = (name(DEFAULT_KEYSPACE_NAME), Bytes::from_static(b"default-0"));
    Request::Get(GetRequest { keyspace, key, level: Level::One, at_least: None })
}

/// Adds `node` at the address of `process`, and its datacenter if that is new.
pub(super) fn addition(node: &str, dc: &str, process: ProcessId) -> Request {
    let (node, dc, address) = (name(node), name(dc), Net::address(process));
    let add = Edit::Add { node, dc: dc.clone(), rack: name("r0"), address, capacity: 100 };
    Request::EditTopologyWithScaling(vec![Edit::AddDc { dc }, add])
}

/// Adds and starts a node, and waits until it has its data and could vote.
pub(super) fn grow(world: &mut World, node: &str, dc: &str) -> Option<ProcessId> {
    let newcomer = world.prepare_newcomer(node);
    command(world, FOUNDER, addition(node, dc, newcomer.process))?;
    world.join(&newcomer)();
    pause(world);
    settle(world).map(|()| newcomer.process)
}

/// Switches a founder's machine off, and waits until its links have closed.
pub(super) fn switch_off(world: &mut World, founder: ProcessId) {
    world.lose(founder.0, LossKind::Abandoned)();
    pause(world);
}

/// Starts a founder that was switched off, on an empty disk.
pub(super) fn start_empty(world: &mut World, founder: ProcessId) {
    world.empty_disk(founder.0);
    world.bring_back(founder.0)();
}
