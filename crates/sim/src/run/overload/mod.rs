//! A run with a load beyond the capacity (I57, I58).
//!
//! 1. A heavy and a light client together offer half the capacity.
//! 2. The heavy one raises the load to a multiple of the capacity. An operator reads the status, and may then add a node.
//! 3. The load falls to half the capacity again.
//!
//! The ordinary workload runs beside them, and its history is checked as in any run.

mod operator;
mod throughput;

use std::ops::Range;
use std::time::Duration;

use atoll_protocol::time::MonoTime;

use super::load::{DEADLINE, Load};
use super::{phases, rest};
use crate::plan::{Bottleneck, Overload};
use crate::world::World;
use throughput::Periods;

/// How long the normal load is measured, before and after the overload.
const NORMAL: Duration = Duration::from_secs(1);

/// The length of the initial part of an overload, during which requests are allowed to time out.
const ONSET: Duration = Duration::from_secs(2);

/// The time after an overload until the latency must be normal.
const RECOVERY: Duration = Duration::from_secs(5);

/// The puts per second of the light client, whose rate stays constant during the overload.
const LIGHT_PER_SECOND: u64 = 15;

pub(super) fn execute(world: &mut World, overload: Overload) {
    if run_phases(world, overload).is_none() {
        world.recorder.find("liveness", "the cluster did not come up".to_owned());
    }
}

fn run_phases(world: &mut World, overload: Overload) -> Option<()> {
    let Overload { bottleneck, multiple, has_join } = overload;
    // Create this machine before any client, so that the simulated network places it in the first datacenter.
    let newcomer = world.prepare_newcomer("newcomer");
    match bottleneck {
        Bottleneck::Disk { sync_ms } => world.exec.set_commit_time(Duration::from_millis(sync_ms)),
        Bottleneck::Link { bytes_per_second } => {
            world.net.share_wan(world.exec.processes());
            world.net.set_wan_rate(Some(bytes_per_second));
        }
    }
    world.boot_all();
    let keys = phases::warm_up(world)?;
    let start = |name| Load::start(world, name, bottleneck.value_bytes());
    let (heavy, light) = (start("heavy")?, start("light")?);
    let offer = |per_second: u64| heavy.set_rate(per_second.saturating_sub(LIGHT_PER_SECOND));
    light.set_rate(LIGHT_PER_SECOND);
    offer(bottleneck.capacity() / 2);
    let before = pass(world, NORMAL);

    let (control, _) = phases::start_clients(world, &keys);
    offer(bottleneck.capacity() * multiple);
    let span = Duration::from_millis(world.plan().safety_ms);
    pass(world, span);
    operator::check_status(world, Some(bottleneck));
    if has_join {
        operator::join(world, &newcomer)?;
    }
    let during = before.end.after(ONSET)..world.exec.now();

    offer(bottleneck.capacity() / 2);
    pass(world, RECOVERY);
    let after = pass(world, NORMAL);
    offer(0);
    light.set_rate(0);
    pass(world, DEADLINE);
    operator::check_status(world, None);
    throughput::check(
        &world.recorder,
        overload,
        &[heavy, light],
        &Periods { before, during, after },
    );

    phases::stop_clients(world, &control);
    rest::heal_without_reads(world, &keys);
    if !phases::read_all(world, &keys) {
        world.recorder.find("I13 liveness", "not every key could be read at ALL".to_owned());
    }
    phases::write_finals(world, &keys);
    Some(())
}

/// Runs for `span`, and returns that period.
fn pass(world: &mut World, span: Duration) -> Range<MonoTime> {
    let start = world.exec.now();
    world.run_until(start.after(span), |_| false);
    start..world.exec.now()
}
