//! Draws a plan from a seed.
//!
//! 1. `selection.rs` chooses a random subset of all `features.rs`, without the pairs in `exclusions.rs`. Omissions matter, because
//!    a plan that enables everything reaches few states (swarm testing).
//! 2. The other files turn the chosen features into settings, workloads, changes and faults.
//!
//! Invariants
//! - The second step adds every chosen feature, and removes none.
//! - Each feature and each kind of fault has its own random stream, so omitting one does not change the others.
//! - The seeds that CI runs have every permitted pair of features (`pairs.rs`).
//!
//! Source: Groce et al., "Swarm Testing", ISSTA 2012.

mod changes;
mod data;
mod exclusions;
mod faults;
pub(super) mod features;
mod knobs;
mod mixed;
mod network;
mod overload;
mod pairs;
mod processes;
mod scene;
mod selection;
mod shape;
mod sick;
mod storage;
mod workload;

use std::ops::RangeInclusive;

use atoll_prng::Prng;

use super::{Plan, Tier};
use features::{MANY_PARTITIONS, MIXED, OVERLOAD, REGROUPING, SECOND_FAULTS, SICK};
use selection::Selection;

/// The longest safety phase, in milliseconds.
const SAFETY_MS_MAX: u64 = 20_000;

impl Plan {
    /// The plan of `seed`, for a network of `tier`.
    pub fn draw(seed: u64, tier: Tier) -> Self {
        Self::draw_with(seed, tier, &[])
    }

    /// The plan of `seed`, forced to include the [`kinds`](Self::kinds) in `needs`.
    ///
    /// # Panics
    /// If [`check_kinds`](Self::check_kinds) refuses `needs`.
    pub fn draw_with(seed: u64, tier: Tier, needs: &[&str]) -> Self {
        let is_usual = needs.is_empty() && tier == Tier::Messages;
        let needs = if is_usual { pairs::required_of(seed) } else { needs };
        let (chosen, shape) = Selection::draw(seed, tier, needs).expect("the kinds were checked");
        let stream = |label| Prng::stream(seed, label);
        let safety_ms = stream("plan/safety").between(safety_ms_min(&chosen), SAFETY_MS_MAX);
        let knobs = knobs::draw(&mut stream("plan/knobs"), &shape, &chosen);
        let workload = workload::draw(&mut stream("plan/workload"), tier, &shape, safety_ms);
        let mut plan = Self { seed, tier, shape, knobs, workload, faults: Vec::new(), safety_ms };
        if needs == [OVERLOAD] {
            plan.draw_measured_overload();
        } else {
            plan.add_features(&chosen);
        }
        debug_assert_eq!(plan.check(), Ok(()), "seed {seed} draws a plan that cannot be run");
        plan
    }

    /// The features and kinds of fault that [`draw_with`](Self::draw_with) accepts.
    pub fn kinds() -> Vec<&'static str> {
        selection::names().collect()
    }

    /// Checks that a plan can have all of `needs`.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check_kinds(needs: &[&str]) -> Result<(), String> {
        Selection::draw(0, Tier::Messages, needs).map(drop)
    }

    fn add_features(&mut self, chosen: &Selection) {
        if let Some(mut prng) = self.details(chosen, MANY_PARTITIONS) {
            shape::add_partitions(&mut self.shape, &mut prng, chosen);
        }
        if chosen.has(SICK) {
            self.draw_sick(chosen);
        }
        self.draw_data(chosen);
        self.draw_changes(chosen);
        self.draw_loads(chosen);
        self.draw_faults(chosen);
        // The releases come last, because they must support all the rest.
        if chosen.has(MIXED) {
            self.draw_mixed();
        }
        self.faults.sort_by_key(|fault| fault.at_ms);
    }

    /// A number in `range` if the plan has `feature`, otherwise zero.
    fn count(&self, chosen: &Selection, feature: &str, range: RangeInclusive<u64>) -> u32 {
        self.details(chosen, feature)
            .map_or(0, |mut prng| workload::small(&mut prng, *range.start(), *range.end()))
    }

    /// The random stream for the details of `feature`, if the plan has it.
    fn details(&self, chosen: &Selection, feature: &str) -> Option<Prng> {
        chosen.has(feature).then(|| Prng::stream(self.seed, &format!("plan/{feature}")))
    }
}

/// The shortest safety phase in which the chosen work can begin: deletions, then a purge, and then a move or a second fault.
fn safety_ms_min(chosen: &Selection) -> u64 {
    if chosen.has(REGROUPING) {
        SAFETY_MS_MAX
    } else if chosen.has(SECOND_FAULTS) {
        12_000
    } else {
        4_000
    }
}

#[cfg(test)]
mod tests;
