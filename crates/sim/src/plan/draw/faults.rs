//! Draws the faults of a run: for each chosen class, one kind and possibly more.
//!
//! A kind models a real failure and expands to one or more basic faults (`network.rs`, `processes.rs`, `storage.rs`).

use atoll_prng::Prng;

use crate::plan::{Fault, FaultKind, Plan};

use super::features::{
    BAD_LINKS, CLOCK_STEPS, CLONE, CORRUPTION, DISK_ERRORS, DISK_FULL, DISK_STALL, EMPTY_DISKS,
    LOSSY_READS, MAJORITY_LOSS, NEW_KEYSPACES, PARTITIONS, PERIODIC, POWER_CUTS, PURGES, RESTARTS,
    RESTORE, RETIRED_NODES, SERIAL, STALLS, TABLE_DAMAGE,
};
use super::scene::Scene;
use super::selection::Selection;
use super::{network, processes, storage};

/// A kind of failure and its generator.
struct FaultChoice {
    /// The feature that it belongs to.
    class: &'static str,
    name: &'static str,
    /// Its weight within the class, and its probability as a further kind, as a percentage of the base rate.
    percent: u32,
    /// The maximum number of injections in one run.
    times_max: u64,
    strike: fn(&Scene<'_>, &mut Prng) -> Vec<Fault>,
}

const fn trouble(
    class: &'static str,
    name: &'static str,
    percent: u32,
    times_max: u64,
    strike: fn(&Scene<'_>, &mut Prng) -> Vec<Fault>,
) -> FaultChoice {
    FaultChoice { class, name, percent, times_max, strike }
}

const TROUBLES: [FaultChoice; 36] = [
    trouble(RESTARTS, "kill", 150, 4, processes::kill),
    trouble(POWER_CUTS, "kill_at_disk_call", 120, 4, processes::kill_at_disk_call),
    trouble(POWER_CUTS, "kill_during_recovery", 80, 2, processes::kill_during_recovery),
    trouble(RESTARTS, "stop", 60, 2, processes::stop),
    trouble(RESTARTS, "rolling_restart", 60, 1, processes::rolling_restart),
    trouble(RESTARTS, "restart_storm", 60, 1, processes::restart_storm),
    trouble(RESTARTS, "dc_loss", 60, 1, processes::dc_loss),
    trouble(STALLS, "pause", 100, 3, processes::pause),
    trouble(STALLS, "slow", 80, 3, processes::slow),
    trouble(PARTITIONS, "isolate_one", 120, 3, network::isolate_one),
    trouble(PARTITIONS, "one_way", 120, 3, network::one_way),
    trouble(PARTITIONS, "partial_partition", 120, 3, network::partial_partition),
    trouble(PARTITIONS, "split", 80, 2, network::split),
    trouble(PARTITIONS, "dc_split", 120, 2, network::dc_split),
    trouble(PARTITIONS, "swizzle_clog", 60, 1, network::swizzle_clog),
    trouble(BAD_LINKS, "flaky", 100, 2, network::flaky),
    trouble(BAD_LINKS, "bad_link", 100, 3, network::bad_link),
    trouble(BAD_LINKS, "clog", 60, 2, network::clog),
    trouble(EMPTY_DISKS, "wipe", 100, 2, storage::wipe),
    trouble(EMPTY_DISKS, "lose_part", 80, 2, storage::lose_part),
    trouble(RESTORE, "restore", 100, 2, storage::restore),
    trouble(DISK_ERRORS, "disk_errors", 100, 2, storage::disk_errors),
    trouble(DISK_FULL, "disk_full", 60, 2, storage::disk_full),
    trouble(DISK_STALL, "disk_stall", 80, 2, storage::disk_stall),
    trouble(CORRUPTION, "bit_rot", 80, 2, storage::bit_rot),
    trouble(CORRUPTION, "misdirect", 60, 2, storage::misdirect),
    trouble(CLOCK_STEPS, "clock_jump", 100, 3, processes::clock_jump),
    trouble(CLOCK_STEPS, "clock_days", 80, 2, processes::clock_days),
    trouble(CLOCK_STEPS, "corrected_clocks", 40, 1, processes::corrected_clocks),
    trouble(STALLS, "suspend", 40, 2, processes::suspend),
    trouble(TABLE_DAMAGE, "table_damage", 100, 3, storage::table_damage),
    trouble(TABLE_DAMAGE, "bad_sector", 70, 3, storage::bad_sector),
    trouble(MAJORITY_LOSS, "majority_loss", 100, 1, storage::wipe_two),
    trouble(CLONE, "clone", 100, 1, storage::clone),
    trouble(LOSSY_READS, "lossy_reads", 100, 1, network::lossy),
    trouble(RETIRED_NODES, "retired_nodes", 100, 1, processes::churn),
];

/// The names of all kinds.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    TROUBLES.iter().map(|trouble| trouble.name)
}

/// The feature that the kind `name` belongs to.
pub(super) fn class_of(name: &str) -> Option<&'static str> {
    TROUBLES.iter().find(|trouble| trouble.name == name).map(|trouble| trouble.class)
}

impl Plan {
    pub(super) fn draw_faults(&mut self, chosen: &Selection) {
        let scene = Scene::draw(&mut Prng::stream(self.seed, "plan/faults"), self, chosen);
        let kinds = TROUBLES.iter().filter(|trouble| chosen.has(trouble.class));
        let mut faults: Vec<_> =
            kinds.flat_map(|trouble| strikes(trouble, &scene, chosen)).collect();
        if chosen.has(NEW_KEYSPACES) && chosen.has(PARTITIONS) {
            faults.extend(network::apart(&scene, &mut Prng::stream(self.seed, "plan/apart")));
        }
        if chosen.has(SERIAL) && chosen.has(PURGES) && chosen.has(CLOCK_STEPS) {
            faults.extend(processes::future_frontier(
                &scene,
                &mut Prng::stream(self.seed, "plan/frontier"),
            ));
        }
        self.faults.extend(faults);
        for fault in &mut self.faults {
            // With periodic durability, a power loss may lose acknowledged writes, which would prove nothing.
            if let FaultKind::Kill { power, .. } = &mut fault.kind {
                *power &= !chosen.has(PERIODIC);
            }
        }
    }
}

fn strikes(trouble: &FaultChoice, scene: &Scene<'_>, chosen: &Selection) -> Vec<Fault> {
    let mut prng = Prng::stream(scene.plan.seed, &format!("plan/faults/{}", trouble.name));
    let is_drawn = prng.per_mille(scene.kinds_per_mille * trouble.percent / 100);
    if !is_drawn
        && !chosen.has(trouble.name)
        && first_kind(trouble.class, scene.plan) != Some(trouble.name)
    {
        return Vec::new();
    }
    (0..prng.between(1, trouble.times_max))
        .flat_map(|_| (trouble.strike)(scene, &mut prng))
        .collect()
}

/// The kind of `class` that the plan has in any case.
fn first_kind(class: &str, plan: &Plan) -> Option<&'static str> {
    let weights = TROUBLES.map(|trouble| {
        let is_possible = trouble.name != "dc_split" || plan.shape.dcs.len() > 1;
        if trouble.class == class && is_possible { trouble.percent } else { 0 }
    });
    names().nth(Prng::stream(plan.seed, &format!("plan/classes/{class}")).weighted(&weights))
}
