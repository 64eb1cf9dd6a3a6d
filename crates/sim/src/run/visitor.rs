//! Short-lived clients that the phases of a run use outside the workload, and their time limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_prng::Prng;
use atoll_quic::CONNECT_DEADLINE;
use futures_util::FutureExt;

use crate::clients::{Client, ClientDeps};
use crate::exec::{ClockSetting, Owner};
use crate::net::Dial;
use crate::plan::Tier;
use crate::world::World;

/// The time allowed for all nodes to come up after faults have healed, and for reading every key.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);
/// The time allowed for moving all partitions of a node. The keyspaces with a residency rule are a placement group of their own, and
/// a move takes its round trips once for each group.
pub(super) fn time_for_moves(world: &World) -> Duration {
    PATIENCE * (1 + u32::from(world.plan().workload.data.resident_pause_ms > 0))
}

/// The deadline of reads in the liveness phase.
pub(super) const READ_DEADLINE: Duration = Duration::from_secs(2);

/// A client on a machine of its own.
pub(super) fn new_client(world: &World, deadline: Duration) -> Option<(Client, Owner)> {
    let number = world.count_clients();
    let clock = ClockSetting::default();
    let prng = Prng::stream(world.plan().seed, &format!("client/{number}"));
    let process = world.exec.add_process(clock, prng.clone());
    let (owner, env) = world.exec.start_process(process);
    let dial: Arc<dyn Dial> = world.dialler(owner, &env)?;
    let deps = ClientDeps {
        env,
        recorder: world.recorder.clone(),
        exec: world.exec.clone(),
        dial,
        nodes: world.members(),
        prng,
    };
    let mut client = Client::new(number, deps, deadline);
    if world.plan().tier == Tier::Quic {
        // Raise the connect timeout, because a handshake between datacenters can take more than the default of one second.
        client.connect_patience = CONNECT_DEADLINE;
    }
    Some((client, owner))
}

/// Runs `work` with a new client, as the task `name`; false if time runs out.
pub(super) fn visit<F: Future<Output = ()> + Send + 'static>(
    world: &mut World,
    name: &'static str,
    work: impl FnOnce(Client) -> F,
) -> bool {
    let Some((client, owner)) = new_client(world, READ_DEADLINE) else { return false };
    let is_done = Arc::new(AtomicBool::new(false));
    let told = is_done.clone();
    let work = work(client).map(move |()| told.store(true, Ordering::Relaxed));
    world.exec.spawn(owner, name, Box::pin(work));
    world.run_until(world.exec.now().after(PATIENCE), |_| is_done.load(Ordering::Relaxed))
}

/// Waits until all nodes are connected; reports a violation and returns false if time runs out.
pub(super) fn await_connected(world: &mut World) -> bool {
    let is_connected = world.run_until(world.exec.now().after(PATIENCE), World::is_connected);
    if !is_connected {
        let missing = world.describe_down();
        world.recorder.find("I13 liveness", format!("not every node came back: {missing}"));
    }
    is_connected
}
