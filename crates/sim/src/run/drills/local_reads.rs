//! What local reads save readers, and what they cost writers (I88, I89). All need three datacenters.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::feed::{FeedStart, ReadFeed};
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Change};
use atoll_protocol::topology::Reads;
use atoll_protocol::wire::{Call, GetRequest, Reply, Request, SerialRequest};
use bytes::Bytes;
use futures_util::future::join;
use parking_lot::Mutex;

use super::groups::{HOT, add, get, round_trip, start_beside};
use super::steps::{FOUNDER, command, name, pause, require};
use super::transactions::{KEYSPACE, create_keyspace};
use crate::run::admin::Admin;
use crate::run::recovery::{Operator, wait_for};
use crate::run::serial::{FRESH, LEASES_BOUNDED, scan_of, set_reads};
use crate::world::World;

/// The longest stall of a write beside a lost holder.
const STALL_MAX: Duration = Duration::from_millis(1_500);

/// A write that takes this many round trips has stalled. A first write takes two.
const STALL_ROUND_TRIPS: u32 = 3;

/// The pause between the requests of a client beside a fault.
const PAUSE: Duration = Duration::from_millis(50);

const KEYS: usize = 1_000;

/// The clients in each datacenter, and the requests of each that are measured.
const CLIENTS: usize = 10;
const REQUESTS: usize = 200;

/// Clients in all datacenters use 1,000 keys, and write in 1% of their requests. Nine of ten gets must stay in their datacenter.
pub(super) fn read_mostly(world: &mut World) -> Option<()> {
    create(world)?;
    let (latencies, nodes) = (Arc::new(Mutex::new(Vec::new())), world.members().len());
    let clients: Vec<_> = (0..3 * CLIENTS)
        .map(|number| {
            // Clients get their datacenters in turn.
            let (dc, client) = (number % 3, number / 3);
            let (node, latencies) = (dc * nodes / 3 + client % (nodes / 3), latencies.clone());
            start_beside(world, node, async move |Operator { mut admin, .. }| {
                for key in (client..KEYS).step_by(CLIENTS) {
                    time_get(&mut admin, node, key).await;
                }
                for _ in 0..REQUESTS {
                    let key = admin.prng.index(KEYS);
                    if admin.prng.per_mille(10) {
                        put(&mut admin, node, key.to_string().into(), "value").await;
                    } else {
                        let latency = time_get(&mut admin, node, key).await;
                        latencies.lock().push(latency);
                    }
                }
            })
        })
        .collect();
    clients.iter().all(|client| wait_for(world, client)).then_some(())?;
    let (latencies, near) = (latencies.lock().clone(), round_trip(world) / 4);
    let (local, all) = (latencies.iter().filter(|took| **took < near).count(), latencies.len());
    let detail = format!("{local} of {all} gets stayed in their datacenter");
    require(world, LEASES_BOUNDED, &detail, |_| 10 * local >= 9 * all)
}

/// All nodes serve gets of a key that the first one writes, while the plan's faults run. Exactly `stalls` writes must stall.
pub(super) fn write_beside_holders(world: &mut World, stalls: usize) -> Option<()> {
    create(world)?;
    let span = Duration::from_millis(world.plan().safety_ms);
    for node in 0..world.members().len() {
        start_beside(world, node, async move |Operator { mut admin, .. }| {
            let end = admin.env.mono().after(span);
            while admin.env.mono() < end {
                get(&mut admin, node, HOT).await;
                admin.env.sleep(PAUSE).await;
            }
        });
    }
    let latencies = Arc::new(Mutex::new(Vec::new()));
    let measured = latencies.clone();
    let writer = start_beside(world, FOUNDER.0, async move |Operator { mut admin, .. }| {
        let end = admin.env.mono().after(span);
        add(&mut admin, FOUNDER.0).await;
        while admin.env.mono() < end {
            let began = admin.env.mono();
            let is_done = add(&mut admin, FOUNDER.0).await;
            measured.lock().push(if is_done {
                admin.env.mono().since(began)
            } else {
                Duration::MAX
            });
            admin.env.sleep(4 * PAUSE).await;
        }
    });
    world.schedule_faults();
    wait_for(world, &writer).then_some(())?;
    let mut stalled = latencies.lock().clone();
    stalled.retain(|took| *took >= round_trip(world) * STALL_ROUND_TRIPS);
    require(world, LEASES_BOUNDED, &format!("writes stalled for {stalled:?}"), |_| {
        stalled.len() == stalls && stalled.iter().all(|took| *took <= STALL_MAX)
    })
}

/// The first node writes a key that the last one has marked, and meanwhile scans it; then the same with a feed. The plan's faults
/// must cut the link between these two nodes.
pub(super) fn read_pages_beside_write(world: &mut World) -> Option<()> {
    create(world)?;
    world.schedule_faults();
    let mut feed = ReadFeed::new(name(KEYSPACE), FeedStart::Beginning);
    feed.level = Some(Level::Quorum);
    let holder = world.members().len() - 1;
    for (value, request) in
        [("scanned", scan_of(name(KEYSPACE))), ("followed", Request::Call(Call::new(&feed)))]
    {
        // The cut is noticed, and the holder's exclusion by the last write ends.
        pause(world);
        pause(world);
        let client = start_beside(world, FOUNDER.0, async move |operator: Operator| {
            let Operator { mut admin, recorder, .. } = operator;
            for _ in 0..10 {
                get(&mut admin, holder, HOT).await;
                admin.env.sleep(PAUSE).await;
            }
            let mut writer = admin.sibling();
            let read = async {
                admin.env.sleep(2 * PAUSE).await;
                let page = admin.ask(FOUNDER.0, &request, Bytes::new()).await;
                let page = page.map(|(_, payload)| payload).unwrap_or_default();
                (String::from_utf8_lossy(&page).contains(value), get(&mut admin, holder, HOT).await)
            };
            let ((), (is_revealed, got)) =
                join(put(&mut writer, FOUNDER.0, HOT.into(), value), read).await;
            if !is_revealed || got.as_deref() != Some(value.as_bytes()) {
                recorder.find(
                    FRESH,
                    format!("a page has `{value}`: {is_revealed}; the next get has {got:?}"),
                );
            }
        });
        wait_for(world, &client).then_some(())?;
    }
    Some(())
}

fn create(world: &mut World) -> Option<()> {
    create_keyspace(world)?;
    command(world, FOUNDER, set_reads(name(KEYSPACE), Reads::Local))
}

/// The latency of a get; [`Duration::MAX`] if it fails.
async fn time_get(admin: &mut Admin, node: usize, key: usize) -> Duration {
    let (keyspace, key, began) = (name(KEYSPACE), key.to_string().into(), admin.env.mono());
    let get = Request::Get(GetRequest { keyspace, key, level: Level::Quorum, at_least: None });
    match admin.ask(node, &get, Bytes::new()).await {
        Some((Reply::Get { .. }, _)) => admin.env.mono().since(began),
        _ => Duration::MAX,
    }
}

async fn put(admin: &mut Admin, node: usize, key: Bytes, value: &'static str) {
    let (keyspace, change) = (name(KEYSPACE), Change::always(Action::Put(None)));
    let put = SerialRequest { keyspace, key, level: Level::Quorum, change, trace: None };
    admin.ask(node, &Request::Serial(put), value.into()).await;
}
