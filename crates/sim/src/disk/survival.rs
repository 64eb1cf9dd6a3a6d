//! [`Survival`]: which unsynced items a crash keeps.
//!
//! Chosen at random here for simulated crashes. The crash enumerator iterates over all possibilities.
//!
//! Uniform sampling would rarely lose everything or nothing, although those are the most common crashes. So a kind is chosen
//! first: nothing survives, everything, one item only, all but one, or each item with a random probability.
//!
//! Invariant: a generated survival is valid: a name change survives only with the changes that it depends on.

use std::collections::BTreeMap;

use atoll_prng::Prng;

use super::names::FileNumber;
use super::unsynced::{Item, Unsynced};

/// The relative frequencies of five kinds of crash, by which unsynced items survive: none, all, only one, all but one, or each
/// with a random probability.
const WEIGHTS: [u32; 5] = [3, 2, 2, 2, 6];

/// The probability that a file with an unsynced length ends at an intermediate length.
const CUT_PER_MILLE: u32 = 250;

/// The items that survive a crash, and the truncation points of files whose new length is lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Survival {
    kept: Vec<bool>,
    cuts: BTreeMap<FileNumber, u64>,
}

impl Survival {
    /// The items whose bit is set in `mask` survive.
    pub(crate) fn of_mask(mask: u64, items: usize) -> Self {
        let kept = (0..items).map(|item| item < 64 && mask >> item & 1 == 1).collect();
        Self { kept, cuts: BTreeMap::new() }
    }

    /// No item survives.
    pub(crate) fn nothing(items: usize) -> Self {
        Self { kept: vec![false; items], cuts: BTreeMap::new() }
    }

    /// Every item survives.
    pub(crate) fn everything(items: usize) -> Self {
        Self { kept: vec![true; items], cuts: BTreeMap::new() }
    }

    /// Only the item at `index` survives.
    pub(crate) fn only(items: usize, index: usize) -> Self {
        Self::nothing(items).flipped(index)
    }

    /// Every item survives but the one at `index`.
    pub(crate) fn all_but(items: usize, index: usize) -> Self {
        Self::everything(items).flipped(index)
    }

    /// Each item survives with a probability of `per_mille` in 1 000, and files may have intermediate lengths.
    pub(crate) fn by_chance(unsynced: &Unsynced, per_mille: u32, prng: &mut Prng) -> Self {
        let kept = (0..unsynced.len()).map(|_| prng.per_mille(per_mille)).collect();
        let mut cuts = BTreeMap::new();
        for (file, lengths) in &unsynced.lengths {
            if prng.per_mille(CUT_PER_MILLE)
                && let Some(span) = prng.pick(&lengths.spans)
            {
                cuts.insert(*file, prng.between(span.low, span.high));
            }
        }
        Self { kept, cuts }
    }

    /// Randomly chooses a valid set of items that survive a crash. Extreme cases, such as none or all, are favoured.
    pub(crate) fn draw(unsynced: &Unsynced, prng: &mut Prng) -> Self {
        let items = unsynced.len();
        let survival = match prng.weighted(&WEIGHTS) {
            0 => Self::nothing(items),
            1 => Self::everything(items),
            2 => Self::only(items, prng.index(items)),
            3 => Self::all_but(items, prng.index(items)),
            _ => {
                let per_mille = 100 * u32::try_from(prng.between(1, 9)).unwrap_or(5);
                Self::by_chance(unsynced, per_mille, prng)
            }
        };
        survival.made_legal(unsynced)
    }

    /// Discards every name change that depends on a lost change.
    pub(crate) fn made_legal(mut self, unsynced: &Unsynced) -> Self {
        for (first, second) in unsynced.dependencies() {
            if !self.keeps(*first)
                && let Some(kept) = self.kept.get_mut(*second)
            {
                *kept = false;
            }
        }
        debug_assert!(unsynced.is_legal(|item| self.keeps(item)));
        self
    }

    /// Whether an item survives.
    pub(crate) fn keeps(&self, item: usize) -> bool {
        self.kept.get(item) == Some(&true)
    }

    /// The truncation point of `file`, if it is neither its new nor its synced length.
    pub(super) fn cut_of(&self, file: FileNumber) -> Option<u64> {
        self.cuts.get(&file).copied()
    }

    /// Describes the surviving items.
    pub(crate) fn words(&self, unsynced: &Unsynced) -> Vec<String> {
        let kept = unsynced.words.iter().enumerate().filter(|(index, _)| self.keeps(*index));
        let cuts = self.cuts.iter();
        let cuts = cuts.filter_map(|(file, len)| Some((unsynced.lengths.get(file)?, len)));
        let cuts = cuts.map(|(lengths, len)| format!("{} up to byte {len} only", lengths.name));
        kept.map(|(_, words)| words.clone()).chain(cuts).collect()
    }

    /// The fault name to count for each lost item.
    pub(super) fn lost(&self, unsynced: &Unsynced) -> Vec<&'static str> {
        let lost = unsynced.items.iter().zip(&unsynced.words).enumerate();
        let lost = lost.filter(|(index, _)| !self.keeps(*index));
        lost.map(|(_, (item, words))| match item {
            Item::Sector(..) => "torn sector",
            Item::Length(_) => "lost length",
            Item::Name(_) if words.starts_with("rename") => "lost rename",
            Item::Name(_) if words.starts_with("create") => "lost create",
            Item::Name(_) => "lost unlink",
        })
        .collect()
    }

    fn flipped(mut self, index: usize) -> Self {
        if let Some(kept) = self.kept.get_mut(index) {
            *kept = !*kept;
        }
        self
    }
}
