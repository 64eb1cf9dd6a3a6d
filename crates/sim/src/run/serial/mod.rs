//! Clients of a serial keyspace: conditional writes, counters, expiry, leases and transactions, while its replication factors change.
//!
//! Once the cluster is at rest, every key is read and written once more, and its history is judged (I23, I25).
//!
//! Writes of a siblings Redis database take the same routes and queues, so its workload is here too (`siblings.rs`, I35;
//! `deletes.rs`, I53; `counters`, I65 to I69).

mod applications;
mod pipelines;
mod transactions;
mod unfinished;
mod linked;
mod counters;
mod leases;
mod local_reads;
mod deletes;
mod siblings;
mod workload;
mod consent;
mod redis;
mod client;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::{Conflict, DEFAULT_RECORD_BYTES_MAX};
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::{ClusterVersion, Edit};
use atoll_protocol::wire::{ClusterView, KeyspaceRequest, Request};
use bytes::Bytes;

use super::epochs::RETRY_DELAY;
use super::factors::other_factors;
use super::keyspaces::wanted;
use super::recovery::await_version;
use super::visitor::PATIENCE;
use crate::check::promise;
use crate::check::serial::{INVARIANT, OPERATIONS_MAX, judge};
use crate::plan::DataFeatures;
use crate::world::World;
use client::{SerialClient, keyspace};
pub(super) use consent::{CONSENT, await_doubts, has_consented, settle_other_doubts};
pub(super) use counters::Counters;
use deletes::Deletes;
pub(super) use linked::{Linked, request_of};
pub(super) use local_reads::{FRESH, LEASES_BOUNDED, scan_of, set_reads, settle_leases};
use pipelines::Pipelines;
use siblings::Collections;
pub(super) use transactions::{Load, Transactions};
pub(super) use unfinished::settle_transactions;
use workload::{Protocol, Workload};

/// The workload, if the run has one.
#[derive(Clone)]
pub(super) enum Serial {
    None,
    Keys(Arc<Workload>, Arc<Transactions>, Arc<Pipelines>),
    Collections(Arc<Collections>, Arc<Deletes>),
}

impl Serial {
    /// The keyspace of the workload.
    pub(super) fn keyspace(&self) -> Option<Name> {
        match self {
            Self::None => None,
            Self::Keys(..) => Some(keyspace()),
            Self::Collections(..) => Some(siblings::keyspace()),
        }
    }

    pub(super) fn transactions(&self) -> Option<&Arc<Transactions>> {
        if let Self::Keys(_, transactions, _) = self { Some(transactions) } else { None }
    }
}

/// Creates the keyspace, and starts its clients for the length of the safety phase.
pub(super) fn start_serial(world: &mut World, linked: Linked) -> Serial {
    let DataFeatures { serial_clients, redis_clients, .. } = world.plan().workload.data;
    if serial_clients == 0 {
        return if redis_clients == 0 { Serial::None } else { start_collections(world) };
    }
    if world.plan().workload.data.transaction_clients > 0
        && world.plan().knobs.founding_version() >= ClusterVersion::V7
    {
        await_version(world, ClusterVersion::V7);
    }
    let id = id_of(world, keyspace(), Conflict::Lww).to_serial();
    create(
        world,
        Request::CreateSerialKeyspace(definition(keyspace(), Conflict::Lww), Grouping::WholeKey),
        id,
    );
    if world.plan().knobs.applications {
        // Application requests must not fail, so wait until every node knows the new database.
        world.run_until(world.exec.now().after(PATIENCE), World::has_one_topology);
    }
    let span = Duration::from_millis(world.plan().safety_ms);
    local_reads::start(world, span);
    let pipelines = Pipelines::start(world, span);
    let cluster = fetch_cluster(world);
    let workload = Arc::new(Workload::new(world.plan(), span));
    for number in 0..serial_clients {
        let protocol = if number < redis_clients { Protocol::Redis } else { Protocol::Native };
        let workload = workload.clone();
        let has_sdk = (world.plan().seed % 4 + u64::from(number)).is_multiple_of(4);
        SerialClient::spawn(world, |mut client| {
            client.sdk = cluster
                .clone()
                .filter(|_| has_sdk)
                .map(|cluster| client.new_sdk(cluster, &world.members()));
            async move { workload.drive(client, protocol).await }
        });
    }
    if let Some(cluster) = cluster.filter(|_| world.plan().knobs.applications) {
        applications::start(world, &cluster);
    }
    leases::contend(world, span);
    change_factors(world, id, span);
    Serial::Keys(workload, Transactions::start(world, linked, span), pipelines)
}

/// If keys are in doubt, checks what they have answered so far, and acknowledges the loss. Their later history is not judged.
pub(super) fn settle_doubts(world: &mut World, serial: &Serial) {
    let Serial::Keys(workload, transactions, _) = serial else { return };
    if !consent::needs_consent(world) {
        return;
    }
    let (keys, groups) = (workload.clone(), transactions.clone());
    run_to_end(world, "a get of a serial key does not end", |mut client| async move {
        keys.read_once(&mut client).await;
        groups.read_once(&mut client).await;
    });
    for (key, history) in workload.histories() {
        if let Some(detail) = judge(&history) {
            world.recorder.find(CONSENT, format!("key {key}: {detail}"));
        }
    }
    transactions.judge_histories(&world.recorder);
    consent::consent(world);
}

/// Accesses every key once more, and checks the histories.
pub(super) fn check_serial(world: &mut World, serial: &Serial) {
    match serial {
        Serial::None => {}
        Serial::Keys(workload, transactions, pipelines) => {
            check_keys(world, workload);
            transactions.check(world);
            pipelines.check(world);
        }
        Serial::Collections(collections, deletes) => {
            collections.check_convergence(world);
            let last = collections.clone();
            run_to_end(world, "a Redis key cannot be read", |client| async move {
                last.finish(client).await
            });
            collections.judge(world);
            run_to_end(world, "a Redis key cannot be read", |client| deletes.clone().check(client));
        }
    }
}

/// The view that SDK clients start with.
fn fetch_cluster(world: &mut World) -> Option<ClusterView> {
    let (sender, mut receiver) = tokio::sync::oneshot::channel();
    run_to_end(world, "no node describes the cluster", |mut client| async move {
        drop(sender.send(client.admin.view(0).await));
    });
    receiver.try_recv().ok()?
}

fn start_collections(world: &mut World) -> Serial {
    let id = id_of(world, siblings::keyspace(), Conflict::Siblings);
    create(
        world,
        Request::CreateKeyspace(definition(siblings::keyspace(), Conflict::Siblings)),
        id,
    );
    let deletes = Deletes::start(world);
    let collections = Arc::new(Collections::new(world, id));
    for _ in 0..world.plan().workload.data.redis_clients {
        let collections = collections.clone();
        SerialClient::spawn(world, |client| async move { collections.drive(client).await });
    }
    Serial::Collections(collections, deletes)
}

pub(super) fn definition(name: Name, conflict: Conflict) -> KeyspaceRequest {
    KeyspaceRequest {
        name,
        replication_factor: Vec::new(),
        conflict,
        ttl: None,
        record_bytes_max: None,
    }
}

fn id_of(world: &World, name: Name, conflict: Conflict) -> KeyspaceId {
    wanted(&world.topology, name, (conflict, DEFAULT_RECORD_BYTES_MAX)).id
}

/// Creates a keyspace, and makes it a database if there are Redis clients.
fn create(world: &mut World, request: Request, id: KeyspaceId) {
    let is_database = world.plan().workload.data.redis_clients > 0;
    run_to_end(world, "a keyspace or database is not created", |mut client| async move {
        let is_created = |(reply, _)| crate::clients::is_created(&reply);
        while !client.admin.ask(0, &request, Bytes::new()).await.is_some_and(is_created) {
            client.admin.env.sleep(RETRY_DELAY).await;
        }
        if is_database {
            client.create_database(id).await;
        }
    });
}

fn check_keys(world: &mut World, workload: &Arc<Workload>) {
    let last = workload.clone();
    run_to_end(world, "a serial key cannot be read and written", |client| async move {
        last.finish(client).await
    });
    if has_consented(world) {
        return;
    }
    for (key, history) in workload.histories() {
        if let Some(detail) = judge(&history) {
            world.recorder.find(INVARIANT, format!("key {key}: {detail}"));
            continue;
        }
        let name = workload::key_name(key);
        world.recorder.check_snapshots(&keyspace(), &name, |snapshot| {
            snapshot.judge_serial(snapshot.value(&name).map(|text| client::number(&text)), &history)
        });
        let room = OPERATIONS_MAX.saturating_sub(history.len()).max(1);
        for reads in workload.feed_reads(key) {
            if let Some(detail) =
                reads.chunks(room).find_map(|reads| judge(&[&history, reads].concat()))
            {
                world.recorder.find(promise::FEED, format!("key {key}: {detail}"));
            }
        }
    }
}

/// Varies the keyspace's replication factors, except in runs that lose data: losing one of two replicas leaves no majority.
fn change_factors(world: &World, keyspace: KeyspaceId, span: Duration) {
    let workload = &world.plan().workload;
    let count = if workload.lost_machines == 0 && !world.plan().loses_data() {
        workload.factor_changes
    } else {
        0
    };
    let topology = world.topology.clone();
    SerialClient::spawn(world, |SerialClient { mut admin, recorder, node, .. }| async move {
        let end = admin.env.mono().after(span / 2);
        for _ in 0..count {
            admin.env.sleep(admin.env.jitter(span / (2 * count))).await;
            let edit =
                Edit::Replicate { keyspace, factors: other_factors(&topology, &mut admin.prng) };
            if admin.env.mono() < end && admin.change(node, vec![edit], &recorder).await.is_ok() {
                recorder.reach("factors of a serial keyspace changed");
            }
        }
    });
}

fn run_to_end<F: Future<Output = ()> + Send + 'static>(
    world: &mut World,
    otherwise: &str,
    work: impl FnOnce(SerialClient) -> F,
) {
    let is_done = Arc::new(AtomicBool::new(false));
    let done_flag = is_done.clone();
    SerialClient::spawn(world, |client| {
        futures_util::FutureExt::map(work(client), move |()| {
            done_flag.store(true, Ordering::Relaxed)
        })
    });
    let end = world.exec.now().after(PATIENCE);
    if !world.run_until(end, |_| is_done.load(Ordering::Relaxed)) {
        world.recorder.find("I13 liveness", otherwise.to_owned());
    }
}
