//! I50: the owners of a keyspace change only by moves, also at replication factors that need an agreed placement table.
//!
//! Anti-entropy would hide most violations, so the drills add nodes while moves are paused, and compare the owners.

use std::sync::Arc;

use atoll_protocol::ids::DcIndex;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::topology::{Edit, Placement, Topology};
use atoll_protocol::wire::methods::FinalizeUpgrade;
use atoll_protocol::wire::{Call, KeyspaceRequest, Request};
use parking_lot::Mutex;

use super::steps::{
    FOUNDER, accepts, addition, command, grow, happens, name, newest, pause, require, settle,
};
use crate::check::keyspaces::Deposit;
use crate::exec::ProcessId;
use crate::net::{Effect, FaultId, Impairment, Net};
use crate::run::recovery::{Operator, RECOVERABLE, wait_for};
use crate::world::World;

/// Neither finalization nor an added node changes the owners of a keyspace with four or five
/// replicas before its data moves, even if only an isolated node knows it.
const ONLY_BY_MOVES: &str = "I50/P1 owners change only by moves";

const DC: DcIndex = DcIndex(0);
const KEYSPACE: &str = "wide";

/// The founder that is cut off.
const ISOLATED: ProcessId = ProcessId(4);

/// The writes that are attempted at each stage.
const WRITES: usize = 20;

/// The acknowledged writes.
type Deposits = Arc<Mutex<Vec<Deposit>>>;

pub(super) fn create_without_voters(world: &mut World) -> Option<()> {
    isolate(world);
    pause(world);
    create_and_grow(world, 4)
}

pub(super) fn create_during_finalization(world: &mut World) -> Option<()> {
    // Move some partitions first, so that the owners can no longer be computed from the list of nodes alone.
    grow(world, "early", "dc0")?;
    let before = newest(world);
    // Finalize right after isolating the node, during the few seconds in which the others still consider it connected.
    isolate(world);
    world.recorder.state().reversible.clear();
    command(world, FOUNDER, Request::Call(Call::new(&FinalizeUpgrade::default())))?;
    pause(world);
    (1..=6).try_for_each(|factor| require_owners_of(world, &before, factor))?;
    create_and_grow(world, 5)
}

/// Creates a keyspace with `factor` replicas through the isolated node, and adds nodes between writes to it. If the isolated node
/// refuses, the keyspace is created after the first node has been added.
fn create_and_grow(world: &mut World, factor: u8) -> Option<()> {
    let create = Request::CreateKeyspace(KeyspaceRequest {
        name: name(KEYSPACE),
        replication_factor: vec![(name("dc0"), factor)],
        conflict: Conflict::Siblings,
        ttl: None,
        record_bytes_max: None,
    });
    let deposits = Deposits::default();
    let is_created = accepts(world, ISOLATED, create.clone());
    if is_created {
        world.recorder.reach("keyspace created without the voters");
        write(world, ISOLATED, &deposits)?;
    } else {
        // Wait before healing the network, because the last attempt to create the keyspace could otherwise still succeed.
        pause(world);
    }
    heal_and_grow(world, "first", is_created.then_some(factor))?;
    if !is_created {
        command(world, ISOLATED, create)?;
    }
    write(world, FOUNDER, &deposits)?;
    heal_and_grow(world, "second", Some(factor))?;
    require(world, RECOVERABLE, "the agreed tables are not those in use", |world| {
        happens(world, |world| newest(world).optional_tables().eq([(DC, factor)]))
    })?;
    let deposits = std::mem::take(&mut *deposits.lock());
    require(world, RECOVERABLE, "the keyspace refuses writes", |_| deposits.len() >= WRITES)?;
    read(world, deposits)
}

fn isolate(world: &World) {
    let all: Vec<ProcessId> = world
        .topology
        .nodes()
        .iter()
        .filter_map(|node| Net::process_at(node.address.as_ref()?))
        .collect();
    for (id, from, to) in [(0, all.clone(), vec![ISOLATED]), (1, vec![ISOLATED], all)] {
        world.net.set(FaultId(id), Impairment { from, to, effect: Effect::Cut });
    }
}

/// Adds `node` while moves are paused, and checks that the owners at the replication factor `used` do not change. Then heals the
/// network, resumes moves and waits for them.
fn heal_and_grow(world: &mut World, node: &str, used: Option<u8>) -> Option<()> {
    let (before, newcomer) = (newest(world), world.prepare_newcomer(node));
    command(world, FOUNDER, Request::EditTopologyWithScaling(vec![Edit::Pause]))?;
    command(world, FOUNDER, addition(node, "dc0", newcomer.process))?;
    if let Some(factor) = used {
        require_owners_of(world, &before, factor)?;
    }
    world.net.heal();
    world.join(&newcomer)();
    command(world, FOUNDER, Request::EditTopologyWithScaling(vec![Edit::Resume]))?;
    pause(world);
    settle(world)
}

/// Checks that the owners at replication factor `factor` are the same as in the topology `before`.
fn require_owners_of(world: &mut World, before: &Topology, factor: u8) -> Option<()> {
    let owners = |topology: &Topology| Placement::compute(topology, [(DC, factor)]);
    let detail = format!("factor {factor} has other owners than in epoch {}", before.epoch());
    require(world, ONLY_BY_MOVES, &detail, |world| owners(&newest(world)) == owners(before))
}

fn write(world: &mut World, node: ProcessId, deposits: &Deposits) -> Option<()> {
    let deposits = deposits.clone();
    let doing = Operator::start(world, 1, async move |Operator { mut admin, .. }| {
        for _ in 0..WRITES {
            let deposit = admin.deposit(node.0, name(KEYSPACE)).await;
            deposits.lock().extend(deposit);
        }
    });
    wait_for(world, &doing).then_some(())
}

fn read(world: &mut World, deposits: Vec<Deposit>) -> Option<()> {
    let doing = Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
        for Deposit { keyspace, key, value } in deposits {
            if !admin.values(&keyspace, &key).await.contains(&value) {
                recorder
                    .find("I9/P1 what a keyspace held is reachable", format!("{key:?} is lost"));
            }
        }
    });
    wait_for(world, &doing).then_some(())
}
