//! Process, machine and clock faults.

use atoll_prng::Prng;

use crate::plan::{Fault, FaultKind};

use super::knobs::either_sign;
use super::scene::{Scene, skewed};

/// The share of kills that are power failures.
const POWER_PER_MILLE: u32 = 600;

/// The maximum ordinary clock jump: ten minutes.
const JUMP_MS_MAX: u64 = 600_000;

/// The maximum correction of all clocks: two hours, as with a wrong time zone.
const CORRECTION_MS_MAX: u64 = 7_200_000;

/// The range of a large clock jump, one to thirty days. It models a clock that was set by hand or has lost its battery.
const DAYS_MS: (u64, u64) = (86_400_000, 30 * 86_400_000);

pub(super) fn kill(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let kind = FaultKind::Kill { node: scene.node(prng), power: prng.per_mille(POWER_PER_MILLE) };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, skewed(prng, 20, 10_000), kind).into_iter().collect()
}

pub(super) fn kill_at_disk_call(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let kind = FaultKind::KillAtDiskCall { node: scene.node(prng), calls: calls(prng, 400) };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, skewed(prng, 20, 5_000), kind).into_iter().collect()
}

/// Kills a node, then cuts its power once or twice during recovery.
pub(super) fn kill_during_recovery(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.node(prng);
    let power = prng.per_mille(POWER_PER_MILLE);
    let mut down_ms = skewed(prng, 20, 2_000);
    // Leave time for the restart.
    let mut at_ms = scene.begin(prng).min(scene.plan.safety_ms - down_ms - 20);
    let mut faults: Vec<_> =
        scene.fault(at_ms, down_ms, FaultKind::Kill { node, power }).into_iter().collect();
    for _ in 0..prng.between(1, 2) {
        // Start the fault either during the restart, or just before it so that the first disk call is counted.
        at_ms += if prng.per_mille(500) { down_ms - 1 } else { down_ms + prng.between(0, 20) };
        down_ms = skewed(prng, 20, 1_000);
        let kind = FaultKind::KillAtDiskCall { node, calls: calls(prng, 60) };
        faults.extend(scene.fault(at_ms, down_ms, kind));
    }
    faults
}

/// The share of clean shutdowns that are interrupted by a crash.
const DIES_AS_IT_STOPS_PER_MILLE: u32 = 400;

pub(super) fn stop(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.node(prng);
    let at_ms = scene.begin(prng);
    let mut faults: Vec<_> =
        scene.fault(at_ms, skewed(prng, 20, 5_000), FaultKind::Stop { node }).into_iter().collect();
    if prng.per_mille(DIES_AS_IT_STOPS_PER_MILLE) {
        let kind = FaultKind::Kill { node, power: prng.per_mille(POWER_PER_MILLE) };
        let later_ms = at_ms + skewed(prng, 1, 300);
        faults.extend(scene.fault(later_ms, skewed(prng, 20, 1_000), kind));
    }
    faults
}

/// Restarts each node in turn, as in a rolling upgrade.
pub(super) fn rolling_restart(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let mut at_ms = prng.between(0, scene.plan.safety_ms / 2);
    let down_ms = skewed(prng, 20, 1_500);
    let pause_ms = skewed(prng, 0, 1_500);
    let mut faults = Vec::new();
    for node in 0..scene.nodes() {
        faults.extend(scene.fault(at_ms, down_ms, FaultKind::Stop { node }));
        at_ms += down_ms + pause_ms;
    }
    faults
}

/// One node crashes repeatedly.
pub(super) fn restart_storm(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.node(prng);
    let mut at_ms = prng.between(0, scene.plan.safety_ms / 2);
    let mut faults = Vec::new();
    for _ in 0..prng.between(3, 8) {
        let down_ms = prng.between(10, 300);
        let power = prng.per_mille(POWER_PER_MILLE);
        faults.extend(scene.fault(at_ms, down_ms, FaultKind::Kill { node, power }));
        at_ms += down_ms + prng.between(10, 600);
    }
    faults
}

/// A whole datacenter dies at once; it returns node by node.
pub(super) fn dc_loss(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let at_ms = scene.begin(prng);
    let power = prng.per_mille(POWER_PER_MILLE);
    let down_ms = skewed(prng, 50, 8_000);
    let ranges = scene.plan.shape.ranges();
    let Some(nodes) = prng.pick(&ranges).cloned() else {
        return Vec::new();
    };
    let mut die = |node| {
        let late_ms = prng.between(0, 500);
        scene.fault(at_ms, down_ms + late_ms, FaultKind::Kill { node, power })
    };
    nodes.filter_map(&mut die).collect()
}

pub(super) fn pause(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let kind = FaultKind::Pause { node: scene.node(prng) };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, skewed(prng, 50, 15_000), kind).into_iter().collect()
}

pub(super) fn slow(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let factor = u32::try_from(prng.between(2, 20)).unwrap_or(2);
    let kind = FaultKind::Slow { node: scene.node(prng), factor };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, prng.between(200, 10_000), kind).into_iter().collect()
}

/// A wall clock jumps either way, by milliseconds or by minutes.
pub(super) fn clock_jump(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let most = skewed(prng, 10, JUMP_MS_MAX);
    let kind = FaultKind::ClockJump { node: scene.node(prng), by_ms: either_sign(prng, most) };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, 0, kind).into_iter().collect()
}

/// A wall clock jumps days ahead, and is later corrected.
pub(super) fn clock_days(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.node(prng);
    let by_ms = i64::try_from(prng.between(DAYS_MS.0, DAYS_MS.1)).unwrap_or(0);
    let at_ms = scene.begin(prng);
    let back_ms = at_ms + skewed(prng, 100, 8_000);
    let jump = |at_ms, by_ms| scene.fault(at_ms, 0, FaultKind::ClockJump { node, by_ms });
    [jump(at_ms, by_ms), jump(back_ms, -by_ms)].into_iter().flatten().collect()
}

/// All wall clocks step by the same amount, one after another, as when time synchronization is repaired.
pub(super) fn corrected_clocks(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let most = if prng.per_mille(500) { JUMP_MS_MAX } else { CORRECTION_MS_MAX };
    let by_ms = either_sign(prng, most);
    let at_ms = scene.begin(prng);
    step_all_clocks(scene, prng, at_ms, by_ms)
}

/// All wall clocks go back once a purge has had time to run, which leaves its frontier in the future. Nodes still accept
/// the request IDs of clients, whose clocks stay.
pub(super) fn future_frontier(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let by_ms = -prng.between(JUMP_MS_MAX / 10, JUMP_MS_MAX * 9 / 10).cast_signed();
    let at_ms = prng.between(scene.plan.safety_ms / 3, scene.plan.safety_ms * 2 / 3);
    step_all_clocks(scene, prng, at_ms, by_ms)
}

fn step_all_clocks(scene: &Scene<'_>, prng: &mut Prng, at_ms: u64, by_ms: i64) -> Vec<Fault> {
    let within_ms = prng.between(0, 6_000).min(scene.plan.safety_ms - at_ms);
    let step = |node| {
        scene.fault(at_ms + prng.between(0, within_ms), 0, FaultKind::ClockJump { node, by_ms })
    };
    (0..scene.plan.shape.nodes()).filter_map(step).collect()
}

pub(super) fn suspend(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let kind = FaultKind::Suspend { node: scene.node(prng), frozen: false };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, skewed(prng, 500, 15_000), kind).into_iter().collect()
}

pub(super) fn churn(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    // Usually retire 1,200 nodes, because a topology replaces retired nodes with placeholders only beyond 1,024 nodes.
    let count = if prng.per_mille(250) { 300 } else { 1_200 };
    let kind = FaultKind::Churn { node: scene.node(prng), count };
    scene.fault(scene.begin(prng), 0, kind).into_iter().collect()
}

fn calls(prng: &mut Prng, most: u64) -> u32 {
    u32::try_from(skewed(prng, 0, most)).unwrap_or(0)
}
