//! Draws the faults of a run, each kind with its own probability.
//!
//! A kind models a real failure and expands to one or more basic faults (`network.rs`, `processes.rs`, `storage.rs`).

use atoll_prng::Prng;

use crate::plan::{Fault, FaultKind, Plan};

use super::scene::Scene;
use super::{Share, network, processes, storage};

/// A kind of failure and its generator.
struct FaultChoice {
    name: &'static str,
    /// The probability that a run includes it, as a percentage of the base rate.
    percent: u32,
    /// The maximum number of injections in one run.
    times_max: u64,
    strike: fn(&Scene<'_>, &mut Prng) -> Vec<Fault>,
}

const fn trouble(
    name: &'static str,
    percent: u32,
    times_max: u64,
    strike: fn(&Scene<'_>, &mut Prng) -> Vec<Fault>,
) -> FaultChoice {
    FaultChoice { name, percent, times_max, strike }
}

const TROUBLES: [FaultChoice; 30] = [
    trouble("kill", 150, 4, processes::kill),
    trouble("kill_at_disk_call", 120, 4, processes::kill_at_disk_call),
    trouble("kill_during_recovery", 80, 2, processes::kill_during_recovery),
    trouble("stop", 60, 2, processes::stop),
    trouble("rolling_restart", 60, 1, processes::rolling_restart),
    trouble("restart_storm", 60, 1, processes::restart_storm),
    trouble("dc_loss", 60, 1, processes::dc_loss),
    trouble("pause", 100, 3, processes::pause),
    trouble("slow", 80, 3, processes::slow),
    trouble("isolate_one", 120, 3, network::isolate_one),
    trouble("one_way", 120, 3, network::one_way),
    trouble("partial_partition", 120, 3, network::partial_partition),
    trouble("split", 80, 2, network::split),
    trouble("dc_split", 120, 2, network::dc_split),
    trouble("swizzle_clog", 60, 1, network::swizzle_clog),
    trouble("flaky", 100, 2, network::flaky),
    trouble("bad_link", 100, 3, network::bad_link),
    trouble("clog", 60, 2, network::clog),
    trouble("wipe", 100, 2, storage::wipe),
    trouble("lose_part", 80, 2, storage::lose_part),
    trouble("restore", 100, 2, storage::restore),
    trouble("disk_errors", 100, 2, storage::disk_errors),
    trouble("disk_full", 60, 2, storage::disk_full),
    trouble("disk_stall", 80, 2, storage::disk_stall),
    trouble("bit_rot", 80, 2, storage::bit_rot),
    trouble("misdirect", 60, 2, storage::misdirect),
    trouble("clock_jump", 100, 3, processes::clock_jump),
    trouble("clock_days", 80, 2, processes::clock_days),
    trouble("corrected_clocks", 40, 1, processes::corrected_clocks),
    trouble("suspend", 40, 2, processes::suspend),
];

/// The names of all kinds.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    TROUBLES.iter().map(|trouble| trouble.name)
}

/// The faults of the otherwise complete `plan`, in order of time.
pub(super) fn draw(plan: &Plan, share: impl Fn(&str) -> Share) -> Vec<Fault> {
    let scene = Scene::draw(&mut Prng::stream(plan.seed, "plan/faults"), plan);
    let mut faults: Vec<Fault> = TROUBLES
        .iter()
        .flat_map(|trouble| strikes(trouble, &scene, share(trouble.name)))
        .filter_map(|fault| gentle(fault, plan))
        .collect();
    faults.sort_by_key(|fault| fault.at_ms);
    faults
}

fn strikes(trouble: &FaultChoice, scene: &Scene<'_>, share: Share) -> Vec<Fault> {
    let mut prng = Prng::stream(scene.plan.seed, &format!("plan/faults/{}", trouble.name));
    if !share.draws(&mut prng, scene.kinds_per_mille * trouble.percent / 100) {
        return Vec::new();
    }
    (0..prng.between(1, trouble.times_max))
        .flat_map(|_| (trouble.strike)(scene, &mut prng))
        .collect()
}

/// With periodic durability, power losses and sync failures are excluded: both may lose acknowledged writes.
fn gentle(mut fault: Fault, plan: &Plan) -> Option<Fault> {
    if plan.knobs.periodic_ms.is_none() {
        return Some(fault);
    }
    match &mut fault.kind {
        FaultKind::Kill { power, .. } => *power = false,
        FaultKind::KillAtDiskCall { .. } | FaultKind::DiskErrors { .. } => return None,
        FaultKind::Stop { .. }
        | FaultKind::Wipe { .. }
        | FaultKind::LosePart { .. }
        | FaultKind::Restore { .. }
        | FaultKind::Clone { .. }
        | FaultKind::Pause { .. }
        | FaultKind::Suspend { .. }
        | FaultKind::Slow { .. }
        | FaultKind::Cut { .. }
        | FaultKind::Degrade { .. }
        | FaultKind::DiskFull { .. }
        | FaultKind::DiskStall { .. }
        | FaultKind::DiskHang { .. }
        | FaultKind::BitRot { .. }
        | FaultKind::Misdirect { .. }
        | FaultKind::Churn { .. }
        | FaultKind::ClockJump { .. } => {}
    }
    Some(fault)
}
