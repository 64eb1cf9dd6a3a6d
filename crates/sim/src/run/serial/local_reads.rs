//! Turns on local reads in the serial keyspace, and adds clients in all datacenters that mostly read a few keys (I88, I89).
//!
//! These keys are never deleted, so their versions only grow, and no search is needed: an operation must not return a lower version
//! than any that a write, get, scan or feed had revealed when it began. The other clients' histories are checked as without the option.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::feed::{FeedPage, FeedStart, ReadFeed};
use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Segment};
use atoll_protocol::serial::{Action, Change, Outcome};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, KeyspaceSettings, Reads};
use atoll_protocol::wire::methods::AlterKeyspace;
use atoll_protocol::wire::{
    Call, GetRequest, Pace, Reply, Request, ScanRequest, TypedRead, Wanted,
};
use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::client::{SerialClient, keyspace};
use super::run_to_end;
use crate::check::serial::Told;
use crate::run::epochs::RETRY_DELAY;
use crate::run::recovery::await_version;
use crate::world::World;

/// No get returns a lower version than a write, get, scan or feed had revealed before it began.
pub(in crate::run) const FRESH: &str = "I88/P3 a local get sees all that was revealed";
/// A run without the option has no lease call, and renewals end at rest. In scenarios, nine of ten
/// gets are local at 1% writes, and a lost region stalls one write for at most 1.5 s.
pub(in crate::run) const LEASES_BOUNDED: &str = "I89 leases cost nothing unless they are used";

const KEYS: [&str; 2] = ["local-0", "local-1"];

/// The pauses of readers, writers, and those who scan or follow the feed. During one lease, a key has about eight gets from
/// each reader, and one write.
const READ_PAUSE: Duration = Duration::from_millis(60);
const WRITE_PAUSE: Duration = Duration::from_millis(500);
const PAGE_PAUSE: Duration = Duration::from_millis(200);

/// The time in which renewals end after the last get: 10 s, a slow clock, and the last renewal.
const IDLE: Duration = Duration::from_secs(12);

/// For each key, the highest version that a client has seen, with its source and time.
#[derive(Default)]
struct Revealed(Mutex<BTreeMap<Bytes, (u64, &'static str, MonoTime)>>);

impl Revealed {
    fn note(&self, client: &SerialClient, key: &[u8], version: u64, source: &'static str) {
        let mut all = self.0.lock();
        if all.get(key).is_none_or(|(highest, ..)| *highest < version) {
            all.insert(Bytes::copy_from_slice(key), (version, source, client.exec.now()));
        }
    }
}

/// The request that sets `reads` in `keyspace`.
pub(in crate::run) fn set_reads(keyspace: Name, reads: Reads) -> Request {
    let mut settings = KeyspaceSettings::default();
    settings.reads = Some(reads);
    Request::Call(Call::new(&AlterKeyspace::new(keyspace, settings)))
}

/// The request for the first page of a linearizable scan of `keyspace`.
pub(in crate::run) fn scan_of(keyspace: Name) -> Request {
    Request::Typed(TypedRead::Scan(ScanRequest {
        keyspace,
        keys: KeyFilter::default(),
        segment: Segment::default(),
        pace: Pace::Prompt,
        level: Level::Quorum,
        cursor: None,
        items_max: 0,
        wanted: Wanted::Values,
    }))
}

pub(super) fn start(world: &mut World, span: Duration) {
    let readers = world.plan().workload.data.local_readers;
    if readers == 0 {
        return;
    }
    await_version(world, ClusterVersion::V8);
    run_to_end(world, "local reads are not turned on", |mut client| async move {
        while !switch(&mut client, Reads::Local).await {
            client.admin.env.sleep(RETRY_DELAY).await;
        }
    });
    let (end, revealed) = (world.exec.now().after(span), Arc::<Revealed>::default());
    for _ in 0..readers {
        let members = world.members();
        let revealed = revealed.clone();
        SerialClient::spawn(world, |mut client| async move {
            let near: Vec<_> = (0..).zip(members).filter(|(_, (_, dc))| *dc == client.dc).collect();
            let node = client.admin.prng.pick(&near).map_or(0, |(node, _)| *node);
            // Each key has its own loop, so that a get that waits does not hide the stale answers for another key.
            join_all(KEYS.map(|key| read(client.sibling(), node, key, &revealed, end))).await;
        });
    }
    for _ in 0..2 {
        SerialClient::spawn(world, |client| write(client, revealed.clone(), end));
    }
    SerialClient::spawn(world, |client| read_pages(client, revealed.clone(), end));
    // Like other changes of keyspaces, this needs voters that keep their data.
    if !world.plan().loses_data() && world.plan().workload.incident.is_none() {
        SerialClient::spawn(world, |client| vary_option(client, span));
    }
}

/// Waits for the renewals to end, and checks that a run without the option had none.
pub(in crate::run) fn settle_leases(world: &mut World) {
    let calls = world.recorder.state().lease_calls;
    if world.plan().workload.data.local_readers == 0 && calls > 0 {
        return world.recorder.find(LEASES_BOUNDED, format!("{calls} calls without the option"));
    }
    let renews = |tasks: &BTreeMap<&str, usize>| {
        ["lease-holder", "lease-renewal"].iter().any(|name| tasks.get(name) > Some(&0))
    };
    let is_idle = |world: &World| !world.tasks().iter().any(renews);
    if calls > 0 && !world.run_until(world.exec.now().after(IDLE), is_idle) {
        world.recorder.find(LEASES_BOUNDED, "leases are renewed at rest".to_owned());
    }
}

async fn switch(client: &mut SerialClient, reads: Reads) -> bool {
    matches!(
        client.ask(&set_reads(keyspace(), reads), Bytes::new()).await,
        Some((Reply::Call(_), _))
    )
}

/// May turn the option off and on again in the first half of the run.
async fn vary_option(mut client: SerialClient, span: Duration) {
    let (env, prng) = (client.admin.env.clone(), &mut client.admin.prng);
    let (end, count) = (env.mono().after(span / 2), prng.index(5).saturating_sub(1));
    for reads in [Reads::Quorum, Reads::Local, Reads::Quorum].into_iter().take(count) {
        env.sleep(env.jitter(span / 6)).await;
        if env.mono() < end && switch(&mut client, reads).await {
            client.recorder.reach("local reads switched under faults");
        }
    }
}

/// Reads at one `node`, because a client that moved on after a failure would leave a holder that is cut off.
async fn read(
    mut client: SerialClient,
    node: usize,
    key: &str,
    revealed: &Revealed,
    end: MonoTime,
) {
    let key = Bytes::copy_from_slice(key.as_bytes());
    while client.exec.now() < end {
        let (floor, began) = (revealed.0.lock().get(&key).copied(), client.exec.now());
        let (keyspace, level) = (keyspace(), Level::Quorum);
        let get = Request::Get(GetRequest { keyspace, key: key.clone(), level, at_least: None });
        let reply = client.admin.ask(node, &get, Bytes::new()).await;
        if let Some((Reply::Get { cells, answered, .. }, _)) = reply {
            let version = cells.first().map_or(0, |cell| cell.timestamp.0);
            if let Some((highest, source, at)) = floor.filter(|(highest, ..)| version < *highest) {
                let detail = format!(
                    "a get of {key:?} at node {node} began at {began:?} and returned version {version} from {answered} replicas, \
                     but {source} had revealed {highest} at {at:?}"
                );
                return client.recorder.find(FRESH, detail);
            }
            if answered == 1 {
                client.recorder.reach("get answered by a holder");
            }
            revealed.note(&client, &key, version, "a get");
        }
        client.admin.env.sleep(client.admin.env.jitter(READ_PAUSE)).await;
    }
}

async fn write(mut client: SerialClient, revealed: Arc<Revealed>, end: MonoTime) {
    while client.exec.now() < end {
        let key = *client.admin.prng.pick(&KEYS).expect("there are keys");
        let told = client.write(key, Change::always(Action::Put(None)), "0".into()).await;
        if let Some(Told::Outcome(Outcome::Applied(version))) = told {
            revealed.note(&client, key.as_bytes(), version.0, "a write");
        }
        client.admin.env.sleep(client.admin.env.jitter(WRITE_PAUSE)).await;
    }
}

/// Scans the keys, and follows the feed.
async fn read_pages(mut client: SerialClient, revealed: Arc<Revealed>, end: MonoTime) {
    let mut feed = ReadFeed::new(keyspace(), FeedStart::Beginning);
    feed.level = Some(Level::Quorum);
    while client.exec.now() < end {
        let is_scan = client.admin.prng.per_mille(500);
        let request = if is_scan { scan_of(keyspace()) } else { Request::Call(Call::new(&feed)) };
        match client.ask(&request, Bytes::new()).await {
            Some((Reply::Page { items, .. }, _)) => {
                for item in items {
                    let version = item.cells.first().map_or(0, |cell| cell.timestamp.0);
                    revealed.note(&client, &item.key, version, "a scan");
                }
            }
            Some((Reply::Call(json), states)) => {
                let page = FeedPage::decode(&json, &states).expect("a node encoded it");
                for state in page.states {
                    let version = state.values.first().map_or(0, |(cell, _)| cell.timestamp.0);
                    revealed.note(&client, &state.key, version, "a feed");
                }
                feed.start = FeedStart::Cursor(page.cursor);
            }
            _ if is_scan => {}
            _ => feed.start = FeedStart::Beginning,
        }
        client.admin.env.sleep(client.admin.env.jitter(PAGE_PAUSE)).await;
    }
}
