//! Clients of a serial keyspace: conditional writes, counters, expiry and leases, while its replication factors change.
//!
//! Once the cluster is at rest, every key is read and written once more, and its history is judged (I23, I25).

mod leases;
mod workload;
mod client;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::keyspace::{Conflict, DEFAULT_RECORD_BYTES_MAX};
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::Edit;
use atoll_protocol::wire::{KeyspaceRequest, Reply, Request};
use bytes::Bytes;

use super::epochs::RETRY_DELAY;
use super::factors::other_factors;
use super::keyspaces::wanted;
use super::visitor::PATIENCE;
use crate::check::serial::{INVARIANT, judge};
use crate::world::World;
use client::{SerialClient, keyspace};
use workload::Workload;

/// The workload, if the run has one.
pub(super) type Serial = Option<Arc<Workload>>;

/// Creates the keyspace, and starts its clients for the length of the safety phase.
pub(super) fn start_serial(world: &mut World) -> Serial {
    let clients = Some(world.plan().workload.data.serial_clients).filter(|count| *count > 0)?;
    run_to_end(world, "a serial keyspace is not created", |mut client| async move {
        let definition = KeyspaceRequest {
            name: keyspace(),
            replication_factor: Vec::new(),
            conflict: Conflict::Lww,
            ttl: None,
            record_bytes_max: None,
        };
        let create = Request::CreateSerialKeyspace(definition, Grouping::WholeKey);
        while !matches!(
            client.admin.ask(0, &create, Bytes::new()).await,
            Some((Reply::KeyspaceCreated { .. }, _))
        ) {
            client.admin.env.sleep(RETRY_DELAY).await;
        }
    });
    let span = Duration::from_millis(world.plan().safety_ms);
    let workload = Arc::new(Workload::new(world.plan().seed, span));
    for _ in 0..clients {
        let workload = workload.clone();
        SerialClient::spawn(world, |client| async move { workload.drive(client).await });
    }
    leases::contend(world, span);
    change_factors(world, span);
    Some(workload)
}

/// Uses every key once more, and judges the histories.
pub(super) fn check_serial(world: &mut World, serial: &Serial) {
    let Some(workload) = serial else { return };
    let last = workload.clone();
    run_to_end(world, "a serial key cannot be read and written", |client| async move {
        last.finish(client).await
    });
    for (key, history) in workload.histories() {
        if let Some(detail) = judge(&history) {
            world.recorder.find(INVARIANT, format!("key {key}: {detail}"));
        }
    }
}

/// Not beside lost machines: two replicas have no majority without one of them.
fn change_factors(world: &World, span: Duration) {
    let workload = &world.plan().workload;
    let count = if workload.lost_machines == 0 { workload.factor_changes } else { 0 };
    let topology = world.topology.clone();
    let keyspace =
        wanted(&topology, keyspace(), (Conflict::Lww, DEFAULT_RECORD_BYTES_MAX)).id.to_serial();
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
    let told = is_done.clone();
    SerialClient::spawn(world, |client| {
        futures_util::FutureExt::map(work(client), move |()| told.store(true, Ordering::Relaxed))
    });
    let end = world.exec.now().after(PATIENCE);
    if !world.run_until(end, |_| is_done.load(Ordering::Relaxed)) {
        world.recorder.find("I13 liveness", otherwise.to_owned());
    }
}
