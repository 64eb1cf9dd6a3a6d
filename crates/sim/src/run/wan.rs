//! I37: after any fault, a load below the capacity of the links between datacenters drains.
//!
//! The load continues after the faults have ended, until no node reports a lag or has a hint. I38 checks that reported lag.
//!
//! Reports
//! - `I37/P7 a load below the capacity drains`: After the faults, and while the load continues, all
//!   hints are delivered and the lag falls below 1.5 s.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::rest::{HEALING, HEALING_STEP};
use super::visitor::{READ_DEADLINE, new_client};
use crate::check::available::has_time;
use crate::net::WAN_QUEUE;
use crate::plan::{Plan, WanLinks};
use crate::record::HINTS_POLLED;
use crate::world::World;

/// The value size of the background load: large enough to fill a link with few writes, and below the record limit (10 KiB by
/// default).
const VALUE_BYTES: u64 = 8_000;

/// The number of concurrent writers. A steady load needs several, because each waits for its reply, which may take a round trip
/// plus the request's deadline.
const WRITERS: u64 = 12;
const DEADLINE: Duration = Duration::from_millis(150);

/// The backlog counts as drained below this replication lag. It allows for a round trip, the link's queue and bursts of writes.
const DRAINED_LAG: Duration = Duration::from_millis(1_500);

/// From this lag, the nodes treat their hints as overdue, and purges poll them less often.
const OVERDUE_LAG: Duration = Duration::from_secs(30);

/// The largest client value size that cannot saturate the bandwidth left by the background load.
const SMALL_VALUE_BYTES: u32 = 300;

/// What a put of the steady traffic takes on a link. That traffic is part of the plan's load.
const STEADY_PUT_BYTES: u64 = 200;

/// The background load that remains beside the heaviest steady traffic.
const LOAD_PERCENT_MIN: u64 = 5;

/// A flag that stops the background load.
pub(super) type Load = Arc<AtomicBool>;

/// Limits the links and starts the load, if the plan says so.
pub(super) fn start_load(world: &World) -> Option<Load> {
    let links = world.plan().knobs.wan.clone()?;
    let rate = links.bytes_per_second;
    let slow = [(links.slow_ms.start, rate / 6), (links.slow_ms.end, rate)];
    world.net.share_wan(world.members().len());
    world.net.set_wan_rate(Some(rate));
    world.recorder.state().has_wan_load = true;
    if let Some(from_ms) = congested_from(world.plan(), &links) {
        world.note_congested_links(from_ms..world.plan().safety_ms);
    }
    for (at_ms, rate) in slow.into_iter().filter(|_| !links.slow_ms.is_empty()) {
        let net = world.net.clone();
        world.exec.after(Duration::from_millis(at_ms), None, move || net.set_wan_rate(Some(rate)));
    }
    let steady = u64::from(world.plan().knobs.steady_puts.unwrap_or(0)) * STEADY_PUT_BYTES * 100;
    let load = (rate * links.load_percent).saturating_sub(steady).max(rate * LOAD_PERCENT_MIN);
    let spacing = Duration::from_micros(VALUE_BYTES * 100_000_000 / load);
    let nodes = usize::from(world.plan().shape.dcs.first()?.nodes);
    let stop = Load::default();
    for (node, writer) in (0..nodes).cycle().zip(0..WRITERS) {
        let (mut client, owner) = new_client(world, DEADLINE)?;
        let stop = stop.clone();
        let write = async move {
            let start = client.env.mono();
            for number in (0..)
                .map(|round| round * WRITERS + writer)
                .take_while(|_| !stop.load(Ordering::Relaxed))
            {
                let due = start.after(spacing * u32::try_from(number).unwrap_or(u32::MAX));
                if due >= client.env.mono() {
                    client.env.sleep_until(due).await;
                    client.put_noise(node, number, VALUE_BYTES).await;
                }
            }
        };
        world.exec.spawn(owner, "wan-load", Box::pin(write));
    }
    Some(stop)
}

/// The time, in milliseconds, from which the links are too congested for the availability check (I32); `None` if they never are.
/// A backlog may last until the faults end.
fn congested_from(plan: &Plan, links: &WanLinks) -> Option<u64> {
    let workload = &plan.workload;
    let queued_round_trip = Duration::from_millis(plan.shape.rtt_ms) + 2 * WAN_QUEUE;
    let deadline = Duration::from_millis(workload.deadline_ms).min(READ_DEADLINE);
    let has_room = plan.knobs.flood.is_none()
        && workload.value_bytes <= SMALL_VALUE_BYTES
        && has_time(deadline, queued_round_trip);
    if has_room { links.slow_ms.clone().next() } else { Some(0) }
}

/// Waits until the backlog has drained, then stops the load and lifts the limit.
pub(super) fn check_drains(world: &mut World, load: &Load) {
    // Allow four times the length of the safety phase. At a load of 60%, the backlog of an outage takes 1.5 times its length to
    // drain, and a node that lost its disk must also fetch everything that was written.
    let limit = HEALING + Duration::from_millis(world.plan().safety_ms) * 4;
    let end = world.exec.now().after(limit);
    // A lost machine that returns after its removal never connects.
    let is_back =
        if world.plan().workload.lost_machines > 0 { World::all_up } else { World::is_connected };
    while !(is_back(world) && world.hinted_by_members() == 0 && world.reported_lag() < DRAINED_LAG)
    {
        if world.exec.now() >= end {
            let detail = format!(
                "after {limit:?}, the lag is {:?} and {} hints wait",
                world.reported_lag(),
                world.hinted_by_members()
            );
            world.recorder.find("I37/P7 a load below the capacity drains", detail);
            break;
        }
        let polls = world.recorder.times_reached(HINTS_POLLED);
        world.run_until(world.exec.now().after(HEALING_STEP), |_| false);
        if world.recorder.times_reached(HINTS_POLLED) > polls && world.reported_lag() >= OVERDUE_LAG
        {
            world.recorder.reach("purge polled an overdue backlog");
        }
    }
    load.store(true, Ordering::Relaxed);
    world.net.set_wan_rate(None);
    world.recorder.state().has_wan_load = false;
}
