//! Which images of a crash point are built.
//!
//! Pure: from the list of unsynced items to the survivals to try.
//!
//! 1. Few items: all legal subsets.
//! 2. Many: nothing, everything, each item alone, each item missing, and random subsets up to the bound.
//! 3. In either case some random subsets in which files end at a length that they had in between.
//!
//! Invariant: every generated survival is valid.

use atoll_prng::Prng;

use crate::disk::{Survival, Unsynced};

/// Limits on the number of disk images that are built for one crash point.
#[derive(Clone, Copy, Debug)]
pub(super) struct Depth {
    /// If there are at most this many unsynced items, every subset of them is tried.
    pub(super) items_exhaustive_max: usize,
    /// The number of images to sample if there are more items than `items_exhaustive_max`.
    pub(super) samples: usize,
    /// The number of subsets with intermediate file lengths.
    pub(super) cuts: usize,
}

/// The limits for a crash during the workload. Twelve unsynced items give at most 4 096 subsets.
pub(super) const FIRST: Depth = Depth { items_exhaustive_max: 12, samples: 256, cuts: 8 };

/// The limits for a second crash during recovery. They are lower, because each recovery has about twenty crash points.
pub(super) const SECOND: Depth = Depth { items_exhaustive_max: 4, samples: 16, cuts: 2 };

/// Calls `each` once per crash image to test, with the set of unsynced items that survive in that image.
pub(super) fn for_each_survival(
    unsynced: &Unsynced,
    depth: Depth,
    prng: &mut Prng,
    mut each: impl FnMut(&Survival),
) {
    let items = unsynced.len();
    let mut given = 0;
    if items <= depth.items_exhaustive_max {
        for mask in 0..1u64 << items {
            if unsynced.is_legal(|item| mask >> item & 1 == 1) {
                each(&Survival::of_mask(mask, items));
            }
        }
    } else {
        let mut sample = |survival: Survival| {
            if given < depth.samples {
                each(&survival.made_legal(unsynced));
                given += 1;
            }
        };
        sample(Survival::nothing(items));
        sample(Survival::everything(items));
        for item in 0..items {
            sample(Survival::only(items, item));
            sample(Survival::all_but(items, item));
        }
        for _ in 0..depth.samples.saturating_sub(2 + 2 * items) {
            sample(Survival::by_chance(unsynced, per_mille(prng), prng));
        }
    }
    if unsynced.has_lengths() {
        for _ in 0..depth.cuts {
            let survival = Survival::by_chance(unsynced, per_mille(prng), prng);
            each(&survival.made_legal(unsynced));
        }
    }
}

/// Draws a survival probability between 20% and 80%.
fn per_mille(prng: &mut Prng) -> u32 {
    100 * u32::try_from(prng.between(2, 8)).unwrap_or(5)
}
