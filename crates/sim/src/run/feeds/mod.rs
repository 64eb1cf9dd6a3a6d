//! Consumers that keep a copy of each keyspace through a change feed (I26).
//!
//! 1. Under faults, they read small pages from changing nodes, pause, and sometimes repeat a page.
//! 2. Each state is recorded as a get during its page, and the whole copy at a mark as a get during the pass (`observe.rs`).
//! 3. At rest, each copy must equal a scan (`compare.rs`).
//!
//! Meanwhile, an operator raises and lowers `keep_deletions`.

mod compare;
mod observe;
mod consumer;
mod rollback;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::topology::KeyspaceSettings;
use atoll_protocol::wire::methods::AlterKeyspace;
use atoll_protocol::wire::{Call, Request};
use bytes::Bytes;

use super::admin::Admin;
use super::phases::LWW;
use super::serial::Serial;
use super::visitor::PATIENCE;
use crate::plan::FaultKind;
use crate::world::World;
use consumer::Consumer;
pub(super) use rollback::{draw_rollback, roll_back};

/// The longest `keep_deletions`, in milliseconds: several times `purge_after`, and less than most runs.
const KEEP_MS_MAX: u64 = 12_000;

/// What the consumers of a run share.
#[derive(Default)]
pub(super) struct Feeds {
    is_at_rest: AtomicBool,
    running: AtomicUsize,
}

/// Starts the consumers, if the plan has any.
pub(super) fn start_feeds(
    world: &World,
    serial: &Serial,
    typed: &[Name],
    span: Duration,
) -> Arc<Feeds> {
    let feeds = Arc::<Feeds>::default();
    let workload = &world.plan().workload;
    if workload.data.feeds == 0 {
        return feeds;
    }
    let ordinary = [(DEFAULT_KEYSPACE_NAME, workload.keys), (LWW, workload.lww_keys)];
    let used =
        ordinary.into_iter().filter(|(_, keys)| *keys > 0).flat_map(|(name, _)| Name::new(name));
    let keyspaces: Vec<Name> = match serial.keyspace() {
        _ if workload.data.reads_all_keyspaces => typed.iter().cloned().chain(used).collect(),
        Some(name) => vec![name],
        None => used.collect(),
    };
    for keyspace in &keyspaces {
        change_retention(world, keyspace.clone(), span);
    }
    for keyspace in keyspaces.iter().cycle().take(keyspaces.len().max(workload.data.feeds as usize))
    {
        let serial = if serial.keyspace().as_ref() == Some(keyspace) {
            serial.clone()
        } else {
            Serial::None
        };
        let Some((mut consumer, owner)) = Consumer::new(world, keyspace.clone(), serial) else {
            continue;
        };
        let shared = feeds.clone();
        shared.running.fetch_add(1, Ordering::Relaxed);
        let work = async move {
            consumer.follow(span, &shared.is_at_rest).await;
            consumer.compare_with_scan().await;
            shared.running.fetch_sub(1, Ordering::Relaxed);
        };
        world.exec.spawn(owner, "consumer", Box::pin(work));
    }
    feeds
}

/// Tells the consumers to compare their copies and exit.
pub(super) fn check_feeds(world: &mut World, feeds: &Feeds) {
    feeds.is_at_rest.store(true, Ordering::Relaxed);
    let is_done = || feeds.running.load(Ordering::Relaxed) == 0;
    if !is_done() && !world.run_until(world.exec.now().after(2 * PATIENCE), |_| is_done()) {
        world.recorder.find("I13 liveness", "a change feed does not complete a pass".to_owned());
    }
}

/// Varies `keep_deletions`. Like other keyspace changes, this runs only in plans in which no voter loses data.
fn change_retention(world: &World, keyspace: Name, span: Duration) {
    let plan = world.plan();
    let forgets = plan
        .faults
        .iter()
        .any(|fault| fault.kind.loses_data() || matches!(fault.kind, FaultKind::Clone { .. }));
    if forgets || plan.knobs.purge_after_ms.is_none() || plan.workload.incident.is_some() {
        return;
    }
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let nodes = world.members().len();
    let work = async move {
        let end = admin.env.mono().after(span / 2);
        while admin.env.mono() < end && admin.prng.per_mille(800) {
            let mut settings = KeyspaceSettings::default();
            settings.keep_deletions = Some(Duration::from_millis(admin.prng.below(KEEP_MS_MAX)));
            let alter = Request::Call(Call::new(&AlterKeyspace::new(keyspace.clone(), settings)));
            let node = admin.prng.index(nodes);
            admin.ask(node, &alter, Bytes::new()).await;
            admin.env.sleep(admin.env.jitter(span / 3)).await;
        }
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
}
