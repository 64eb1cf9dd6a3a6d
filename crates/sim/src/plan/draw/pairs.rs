//! Makes the seeds that CI runs cover every permitted pair of features.
//!
//! Two rare features seldom meet by chance. The last of those seeds therefore request the pairs that all earlier ones lack.

use std::ops::Range;
use std::sync::LazyLock;

use super::features::FEATURES;
use super::selection::Selection;
use crate::plan::Tier;

/// The seeds that complete the coverage. CI runs all seeds up to the last of them.
pub(super) const COMPLETING: Range<u64> = 500..600;

type Pair = [&'static str; 2];

/// All pairs that may be drawn.
pub(super) fn permitted() -> Vec<Pair> {
    let pairs = FEATURES
        .iter()
        .enumerate()
        .flat_map(|(at, one)| FEATURES.iter().skip(at + 1).map(|other| [one.name, other.name]));
    pairs.filter(|pair| Selection::of(pair).is_ok()).collect()
}

/// The features that `seed` must have if none are requested.
pub(super) fn required_of(seed: u64) -> &'static [&'static str] {
    static REQUIRED: LazyLock<Vec<Pair>> = LazyLock::new(assign_missing);
    let position = COMPLETING.into_iter().position(|completing| completing == seed);
    position.and_then(|position| REQUIRED.get(position)).map_or(&[], |pair| pair)
}

fn assign_missing() -> Vec<Pair> {
    let (mut missing, mut assigned) = (permitted(), Vec::new());
    // The pairs of the last feature come last. They are common, so chance usually supplies them first.
    missing.sort_by_key(|[_, other]| FEATURES.last().is_some_and(|last| last.name == *other));
    for seed in 0..COMPLETING.end {
        let required = missing.first().copied().filter(|_| COMPLETING.contains(&seed));
        assigned.extend(required);
        if let Ok((chosen, _)) =
            Selection::draw(seed, Tier::Messages, required.as_slice().as_flattened())
        {
            missing.retain(|[one, other]| !chosen.has(one) || !chosen.has(other));
        }
    }
    assigned
}
