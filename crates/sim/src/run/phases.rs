//! The phases of a run.
//!
//! Reports
//! - `I13 liveness`: Once everything has healed, nodes come back, operations end, and every key can
//!   be read at `ALL`. No node dies without a fault.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::healing::data_dir::FOUNDING_WAIT;
use atoll_node::store::replica::StoredKey;
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, Keyspace};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{Grouping, Token};
use atoll_protocol::topology::Placement;
use atoll_protocol::wire::ClusterView;
use bytes::Bytes;
use parking_lot::Mutex;

use super::incidents::{begin_incident, end_incident};
use super::recovery::{Doing, check_health};
use crate::clients::{self, Client, Control, Draw};
use crate::history::{Final, Key, KeyId, Outcome};
use crate::world::{Search, World};

use super::alterations::{Altered, alter_keyspaces, check_altered};
use super::backups::{Backups, check_backups, read_typed, restore_transactions, take_backups};
use super::barrier::{Barrier, check_barrier, start_barrier};
use super::churn::retire_nodes;
use super::documents::{Documents, check_stores};
use super::epochs::{Changes, RETRY_DELAY, change_topology, check_topology};
use super::factors::{change_factors, check_dropped, check_factors};
use super::feeds::{Feeds, check_feeds, draw_rollback, start_feeds};
use super::finalization::finish_upgrade;
use super::flood::{end_flood, prepare_flood, start_flood};
use super::keyspaces::{SharedLedger, check_keyspaces, create_keyspaces};
use super::load::Load;
use super::losses::{Losses, check_losses, lose_machines};
use super::merged;
use super::new_features::try_new_features;
use super::pubsub::{check_pubsub, settle_pubsub, start_pubsub};
use super::quotas::Tenant;
use super::residency::{Residents, run_with_searches};
use super::rest::{
    check_belief, check_belief_stands, check_hints, check_repair, check_rest, check_written,
    heal_without_reads, settle_audit, settle_key_index,
};
use super::salvages::{check_salvages, damage_at_rest};
use super::scaling::{begin_scaling, check_scaling};
use super::scans::check_scans;
use super::serial::{
    Counters, Linked, Serial, check_serial, settle_doubts, settle_leases, settle_other_doubts,
    settle_transactions, start_serial,
};
use super::status::check_status_of_reads;
use super::steady::{end_steady, start_steady};
use super::steering::{resume_moves, steer_moves};
use super::visitor::{READ_DEADLINE, await_connected, new_client, visit};
use super::wan::{check_drains, start_load};

/// Longest warm-up: nodes start within a second and dial each other twice.
const WARM_UP: Duration = Duration::from_secs(20);

/// The time allowed after the last read for repairs to finish, deadlines to pass and gossip to spread.
const SETTLE: Duration = Duration::from_secs(8);

/// Name of the keyspace with `lww`.
pub(super) const LWW: &str = "lww";

/// What administrators did during the safety phase.
struct Done {
    ledger: SharedLedger,
    changes: Changes,
    altered: Altered,
    backups: Backups,
    losses: Losses,
    serial: Serial,
    counters: Option<Arc<Counters>>,
    tenant: Option<Arc<Tenant>>,
    residents: Option<Residents>,
    documents: Option<Arc<Documents>>,
    incident: Doing,
    feeds: Arc<Feeds>,
    barrier: Barrier,
}

/// Runs all phases, from the first start to the last read.
pub(super) fn execute(world: &mut World) {
    prepare_flood(world);
    world.boot_all();
    let Some(keys) = warm_up(world) else {
        return world.recorder.find("liveness", "the cluster did not come up".to_owned());
    };
    world.recorder.state().situations.clear();
    world.recorder.state().history.outages.clear();
    let resting = world.tasks();
    let steady = start_steady(world);
    let done = &safety(world, &keys);
    if !end_incident(world, &done.incident) {
        return;
    }
    liveness(world, &keys, done, &resting, steady);
    if done.losses.is_pending() {
        return;
    }
    let loses_power =
        world.plan().knobs.periodic_ms.is_none() && world.plan().seed.is_multiple_of(2);
    if loses_power {
        world.kill_all();
        world.recorder.reach("power loss of all nodes at the end");
        liveness(world, &keys, done, &resting, None);
    }
    finish_upgrade(world);
    if let Some(documents) = done.documents.as_ref().filter(|_| world.plan().knobs.is_upgrading()) {
        documents.check(world);
    }
    settle_other_doubts(world);
    check_health(world);
    write_finals(world, &keys);
    world.recorder.note_engines();
    if let Some(counters) = &done.counters {
        counters.check_request_ids(world);
    }
    damage_at_rest(world);
    draw_rollback(world);
    if done.documents.is_some() {
        check_stores(world);
    }
    check_status_of_reads(world);
}

/// Waits for the cluster to start, and returns the workload's keys once a node knows their keyspaces.
pub(super) fn warm_up(world: &mut World) -> Option<Vec<KeyId>> {
    let end = world.exec.now().after(WARM_UP);
    if !world.run_until(end, World::is_connected) {
        return None;
    }
    let view: Arc<Mutex<Option<ClusterView>>> = Arc::default();
    let found = view.clone();
    let grouping = grouping(world);
    let knobs = &world.plan().knobs;
    let needed = [
        (world.plan().workload.lww_keys > 0).then_some(LWW),
        (knobs.wan.is_some()
            || knobs.overload.is_some()
            || knobs.flood.is_some()
            || knobs.steady_puts.is_some()
            || knobs.applications)
            .then_some(clients::LOAD_KEYSPACE),
    ];
    let (mut client, owner) = new_client(world, READ_DEADLINE)?;
    world.exec.spawn(
        owner,
        "prepare",
        Box::pin(async move {
            for name in needed.into_iter().flatten() {
                create_lww(&mut client, name, grouping).await;
            }
            *found.lock() = client.cluster(0).await;
        }),
    );
    let done = view.clone();
    if !world.run_until(end, move |_| done.lock().is_some()) {
        return None;
    }
    // A sole initial node first waits to see whether an existing cluster contacts it.
    let founding = if world.plan().shape.nodes() == 1 { FOUNDING_WAIT } else { Duration::ZERO };
    let settled = world.exec.now().after(Duration::from_secs(2) + founding);
    world.run_until(settled, |_| false);
    // Wait for the first committed topology change before any upgrade. Until then, the cluster cannot be told from a new one.
    if world.plan().knobs.is_upgrading() {
        let is_founded =
            |world: &World| world.topologies().iter().all(|topology| topology.has_known_voters());
        world.run_until(settled.after(WARM_UP), is_founded).then_some(())?;
    }
    let view = view.lock().take()?;
    Some(add_keys(world, &view))
}

/// The grouping of the keyspaces that the warm-up creates.
fn grouping(world: &World) -> Grouping {
    match world.plan().workload.data.groups {
        0 => Grouping::WholeKey,
        _ => Grouping::Before(b'/'),
    }
}

/// Creates an `lww` keyspace, and retries until a node acknowledges it.
async fn create_lww(client: &mut Client, name: &str, grouping: Grouping) {
    let Ok(name) = Name::new(name) else { return };
    while client.create_keyspace(name.clone(), Conflict::Lww, grouping).await.is_none() {
        client.env.sleep(RETRY_DELAY).await;
    }
}

/// Tells the recorder of every key of the workload.
fn add_keys(world: &World, view: &ClusterView) -> Vec<KeyId> {
    let workload = &world.plan().workload;
    let mut ids = Vec::new();
    for (name, count) in [("default", workload.keys), (LWW, workload.lww_keys)] {
        let Some(keyspace) = view.keyspaces.iter().find(|k| k.name.as_str() == name) else {
            continue;
        };
        let placement = Placement::compute(&world.topology, keyspace.pairs(&world.topology));
        for number in 0..count {
            let key = Bytes::from(match number.checked_rem(workload.data.groups) {
                Some(group) if name == LWW => format!("{name}-{group}/{number}"),
                _ => format!("{name}-{number}"),
            });
            ids.push(add_key(world, keyspace, &placement, key));
        }
    }
    ids
}

fn add_key(world: &World, keyspace: &Keyspace, placement: &Placement, key: Bytes) -> KeyId {
    let token = Token::of(keyspace.id, &key);
    let partition = world.topology.partitions().partition_of(token);
    let mut counts = vec![0; world.topology.dcs().len()];
    let mut owners = Vec::new();
    for (dc, factor) in keyspace.pairs(&world.topology) {
        let row = placement.replicas(partition, dc, factor).unwrap_or(&[]);
        if let Some(count) = counts.get_mut(usize::from(dc.0)) {
            *count = u8::try_from(row.len()).unwrap_or(u8::MAX);
        }
        owners.extend(row.iter().map(|&node| (node, dc)));
    }
    let (name, conflict) = (keyspace.name.clone(), keyspace.conflict);
    let (earlier_owners, earlier_counts) = (Vec::new(), Vec::new());
    let key = Key {
        keyspace: name,
        conflict,
        token: StoredKey::new(keyspace.id, &key).binding(),
        key,
        owners,
        earlier_owners,
        counts,
        earlier_counts,
    };
    world.recorder.add_key(key, keyspace.id, partition.0)
}

/// Starts the clients of the workload.
pub(super) fn start_clients(world: &World, keys: &[KeyId]) -> (Control, Draw) {
    let workload = &world.plan().workload;
    let deadline = Duration::from_millis(workload.deadline_ms);
    let control = Control::new(workload.operations);
    let levels: Vec<Level> =
        workload.levels.iter().filter_map(|level| level.parse().ok()).collect();
    let draw = Draw { workload: workload.clone(), levels, keys: keys.to_vec() };
    for number in 0..workload.clients {
        let Some((mut client, _)) = new_client(world, deadline) else { continue };
        client.sloppy_per_mille = workload.sloppy_per_mille;
        client.pipelined_gets = workload.data.pipelined_gets;
        client.is_traced = number.is_multiple_of(2) && world.plan().knobs.is_upgrading();
        if number < workload.sessions {
            client.begin_session();
        }
        clients::start(client, control.clone(), draw.clone());
    }
    (control, draw)
}

/// Stops the clients, heals everything, and waits for the last operations.
pub(super) fn stop_clients(world: &mut World, control: &Control) {
    let deadline = Duration::from_millis(world.plan().workload.deadline_ms);
    control.stop();
    world.heal();
    // Clients time out by themselves, so an operation that outlasts this generous limit is stuck.
    let over = world.exec.now().after(deadline * 4 + Duration::from_secs(10));
    if !world.run_until(over, |_| control.is_over()) {
        world.recorder.find("I13 liveness", "a client's operation did not end".to_owned());
    }
}

/// Runs the clients and administrators under faults, and returns the administrators' logs.
fn safety(world: &mut World, keys: &[KeyId]) -> Done {
    let workload = world.plan().workload.clone();
    let tenant = Tenant::create(world);
    let residents = Residents::create(world);
    let linked = Linked::create(world);
    let documents = Documents::create(world);
    start_pubsub(world);
    let counters = Counters::start(world);
    let serial = start_serial(world, linked.clone());
    let deadline = Duration::from_millis(workload.deadline_ms);
    let (control, draw) = start_clients(world, keys);
    let ledger = create_keyspaces(world, &control, workload.keyspaces);
    let changes = change_topology(world, &control, workload.topology_changes);
    change_factors(world, &control, workload.factor_changes);
    steer_moves(world, &control);
    retire_nodes(world);
    begin_scaling(world, &control);
    let span = Duration::from_millis(world.plan().safety_ms);
    if workload.data.scans > 0
        && let Some((client, _)) = new_client(world, deadline)
    {
        clients::start_scanner(client, control.clone(), draw, span, world.plan().seed);
    }
    let altered = alter_keyspaces(world, span);
    let typed: Vec<_> = serial
        .keyspace()
        .into_iter()
        .chain(counters.as_ref().map(|_| merged::keyspace()))
        .collect();
    let mut backups: Vec<_> = take_backups(world, span).into_iter().collect();
    backups.extend(typed.iter().filter_map(|name| read_typed(world, name.clone(), span)));
    backups.extend(serial.transactions().and_then(|all| restore_transactions(world, all, span)));
    if let Some(tenant) = &tenant {
        tenant.clone().start(world, span);
    }
    documents.iter().for_each(|documents| documents.start(world, span));
    let losses = lose_machines(world, &control, span);
    let incident = begin_incident(world, span);
    let feeds = start_feeds(world, &serial, &typed, span);
    let barrier = start_barrier(world, keys, span);
    try_new_features(world, span);
    let load = start_load(world);
    let flood = start_flood(world);
    world.schedule_faults();
    run_under_faults(world, residents.as_ref(), &linked, span);
    stop_clients(world, &control);
    if let Some(flood) = flood {
        end_flood(world, &flood);
    }
    if let Some(load) = load {
        check_drains(world, &load);
    }
    Done {
        ledger,
        changes,
        altered,
        backups,
        losses,
        serial,
        counters,
        tenant,
        residents,
        documents,
        incident,
        feeds,
        barrier,
    }
}

/// Runs the world for `span`. If keyspaces are resident, the disks abroad are searched meanwhile.
fn run_under_faults(
    world: &mut World,
    residents: Option<&Residents>,
    linked: &Linked,
    span: Duration,
) {
    residents.inspect(|residents| residents.start(world, span));
    run_with_searches(world, span, |world| {
        residents.inspect(|residents| residents.search(world, Search::Bytes));
        linked.search(world, Search::Bytes);
    });
}

/// Checks that the healed cluster recovers and that every key can be read.
fn liveness(
    world: &mut World,
    keys: &[KeyId],
    done: &Done,
    resting: &[BTreeMap<&'static str, usize>],
    steady: Option<Load>,
) {
    let Done {
        ledger, changes, altered, backups, losses, serial, counters, feeds, barrier, ..
    } = done;
    world.heal();
    let healed = world.exec.now();
    check_losses(world, losses, changes);
    // That was reported, and each later check would wait in vain.
    if losses.is_pending() {
        return;
    }
    if !await_connected(world) {
        return;
    }
    check_salvages(world);
    settle_doubts(world, serial);
    let repaired = world.exec.now();
    check_scans(world, keys);
    resume_moves(world);
    check_altered(world, altered);
    check_backups(world, backups);
    check_scaling(world, changes);
    check_topology(world, changes);
    check_factors(world);
    if let Some(load) = steady {
        end_steady(world, &load, healed);
    }
    done.residents.iter().for_each(|residents| residents.check(world));
    check_dropped(world, keys);
    check_belief(world);
    check_barrier(world, barrier);
    if let Some(tenant) = &done.tenant {
        tenant.clone().check(world);
    }
    restore_definition(world, keys);
    heal_without_reads(world, keys);
    check_readable(world, keys);
    if let Some(counters) = counters {
        counters.check(world);
    }
    check_feeds(world, feeds);
    settle(world, healed, repaired);
    if !world.all_up() {
        world
            .recorder
            .find("I13 liveness", "a node died although everything had healed".to_owned());
    }
    check_rest(world, resting);
    check_written(world);
    check_hints(world);
    world.judge_speculation();
    world.judge_refills();
    check_belief_stands(world);
    check_repair(world);
    check_keyspaces(world, ledger);
    check_serial(world, serial);
    check_pubsub(world);
    done.documents.iter().for_each(|documents| documents.check(world));
}

/// Waits for the background work that follows the end of the faults at `healed`, and that of the repairs at `repaired`.
fn settle(world: &mut World, healed: MonoTime, repaired: MonoTime) {
    // Also wait for the longest disk stall, because jobs that began during a stall keep their delay after healing.
    let stalled = healed.after(world.longest_stall()).after(SETTLE);
    let settled = world.exec.now().after(SETTLE).max(stalled);
    world.run_until(settled, |_| false);
    settle_transactions(world);
    settle_leases(world);
    settle_pubsub(world, healed);
    settle_audit(world, healed);
    settle_key_index(world, repaired);
}

/// Creates the workload's keyspace again if its records have outlived every copy of its definition, as the manual advises.
/// The later checks then require these records at all owners.
fn restore_definition(world: &mut World, keys: &[KeyId]) {
    let is_orphan = |key: &KeyId| {
        world.recorder.stored_key(*key).is_some_and(|(keyspace, stored)| {
            !world.knows_keyspace(keyspace) && world.recorder.any_holder(&stored).is_some()
        })
    };
    // Without a loss, a missing definition is a bug.
    if world.recorder.state().history.forgettings.is_empty() || !keys.iter().any(is_orphan) {
        return;
    }
    world.recorder.reach("records outlived their keyspace's definition");
    let grouping = grouping(world);
    let create = async move |mut client: Client| create_lww(&mut client, LWW, grouping).await;
    if !visit(world, "prepare", create) {
        world.recorder.find("I13 liveness", "a lost keyspace cannot be created again".to_owned());
    }
}

/// Reads every key at `ALL`, twice.
fn check_readable(world: &mut World, keys: &[KeyId]) {
    for round in 0..2 {
        if !read_all(world, keys) {
            world
                .recorder
                .find("I13 liveness", format!("round {round}: not every key could be read at ALL"));
        }
    }
}

/// Reads every key at `ALL` until that succeeds; false if time runs out.
pub(super) fn read_all(world: &mut World, keys: &[KeyId]) -> bool {
    let keys = keys.to_vec();
    visit(world, "reader", async move |mut client: Client| {
        for key in keys {
            while client.get(key, Level::All).await.is_none() && !client.may_be_gone(key) {
                client.env.sleep(Duration::from_millis(500)).await;
            }
        }
    })
}

/// Records the final state of every key at each owner.
pub(super) fn write_finals(world: &World, keys: &[KeyId]) {
    for &key in keys {
        let owners = match world.recorder.state().history.keys.get(key.0) {
            Some(key) => key.owners.clone(),
            None => continue,
        };
        for (node, _) in owners {
            world.recorder.inspect(node, key);
            let last = match world.recorder.read(node, key) {
                None => Final::Unreadable("the node is down".to_owned()),
                Some(Err(error)) => Final::Unreadable(error),
                Some(Ok(None)) => Final::Absent,
                Some(Ok(Some(record))) => Final::Record(record),
            };
            world.recorder.state().history.finals.insert((key, node), last);
        }
    }
    // Operations that are still pending have an unknown outcome.
    let state = &mut *world.recorder.state();
    state
        .history
        .ops
        .iter_mut()
        .filter(|op| op.end.is_none())
        .for_each(|op| op.outcome = Outcome::NoAnswer);
}
