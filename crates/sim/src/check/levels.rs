//! A reference implementation of the consistency levels, by enumerating replica counts.
//!
//! Independent of `QuorumSpec`, so that a mistake there is not repeated here. A *count* is how many replicas of each
//! datacenter take part, by `DcIndex`.
//!
//! 1. [`satisfies`] says whether one count is enough.
//! 2. [`Quorums`] lists the minimal sufficient counts, once per level and datacenter.
//! 3. Two levels are *sure to meet* if all their minimal quorums intersect in a replica that still has its data. Replicas that
//!    lost data are removed from the first quorum, with one exception: a replica whose peers detect the loss catches up from a
//!    majority of them before it answers. It still counts if every such majority includes a member of the first quorum.
//!
//! Larger counts only overlap more, so the smallest ones decide.

use std::collections::BTreeMap;

use atoll_protocol::ids::DcIndex;
use atoll_protocol::quorum::Level;

/// A number of replicas for each datacenter, indexed by `DcIndex`.
pub(crate) type Count = Vec<u8>;

/// A consistency level, and the datacenter to which `LOCAL` levels refer.
pub(crate) type Asked = (Level, DcIndex);

/// The number of replicas in each datacenter that lost their data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lost {
    pub(super) count: Count,
    /// Whether exactly one replica lost data and its peers can detect that, so it catches up before serving reads.
    pub(super) is_caught_up: bool,
}

/// A cache of the minimal quorums and their intersections, for the levels used on one key.
#[derive(Debug)]
pub(super) struct Quorums {
    replicas: Count,
    levels: Vec<(Asked, Vec<Count>)>,
    /// Cached results of `sure_to_meet`. The key holds the two levels' indices in `levels`, and the lost replicas.
    meetings: BTreeMap<(usize, usize, Lost), bool>,
}

impl Quorums {
    pub(super) fn new(replicas: &[u8]) -> Self {
        Self { replicas: replicas.to_vec(), levels: Vec::new(), meetings: BTreeMap::new() }
    }

    /// Whether every quorum of `first`, without the `lost` replicas, intersects every quorum of `second`.
    pub(super) fn sure_to_meet(&mut self, first: Asked, second: Asked, lost: &Lost) -> bool {
        let at = (self.position(first), self.position(second), lost.clone());
        if let Some(&known) = self.meetings.get(&at) {
            return known;
        }
        let (firsts, seconds) = (self.smallest(at.0), self.smallest(at.1));
        let meet = |first: &Count, second: &Count| {
            let rest = less(first, &lost.count);
            let has_caught_up = lost.is_caught_up && self.catches_up(&rest, &lost.count);
            let remembering = if has_caught_up { first } else { &rest };
            remembering.iter().zip(second).zip(&self.replicas).any(|((a, b), all)| a + b > *all)
        };
        let is_possible = !firsts.is_empty() && !seconds.is_empty();
        let is_sure = is_possible && firsts.iter().all(|a| seconds.iter().all(|b| meet(a, b)));
        self.meetings.insert(at, is_sure);
        is_sure
    }

    /// Whether every majority of the recovering replica's peers, either cluster-wide or in its datacenter, includes one with the
    /// data.
    fn catches_up(&self, remembering: &Count, forgot: &Count) -> bool {
        let others = less(&self.replicas, forgot);
        let is_met = |some: u16, total: u16| total > 0 && some + total / 2 + 1 > total;
        let home = forgot.iter().position(|here| *here > 0);
        let at_home =
            |counts: &Count| home.and_then(|dc| counts.get(dc)).copied().map_or(0, u16::from);
        is_met(sum(remembering), sum(&others))
            || (at_home(&others) > 0 && is_met(at_home(remembering), at_home(&others)))
    }

    fn smallest(&self, position: usize) -> &[Count] {
        self.levels.get(position).map_or(&[], |(_, counts)| counts.as_slice())
    }

    fn position(&mut self, asked: Asked) -> usize {
        if let Some(position) = self.levels.iter().position(|(known, _)| *known == asked) {
            return position;
        }
        self.levels.push((asked, smallest_counts(&self.replicas, asked)));
        self.levels.len() - 1
    }
}

/// The minimum number of replicas that satisfy `asked`; `None` if it cannot be satisfied.
pub(crate) fn fewest(replicas: &[u8], asked: Asked) -> Option<u16> {
    smallest_counts(replicas, asked).iter().map(|count| sum(count)).min()
}

/// The level at which `asked` runs: a local one is cluster-wide where its datacenter has none of the `replicas`.
pub(super) fn widened(replicas: &[u8], (level, local): Asked) -> Asked {
    match (level, replicas.get(usize::from(local.0)).copied().unwrap_or(0)) {
        (Level::LocalOne, 0) => (Level::One, local),
        (Level::LocalQuorum, 0) => (Level::Quorum, local),
        _ => (level, local),
    }
}

/// Whether `count` of `replicas` satisfies `level`.
pub(crate) fn satisfies(replicas: &[u8], (level, local): Asked, count: &[u8]) -> bool {
    let is_majority = |some: u16, total: u16| 2 * some > total;
    let in_dc = |counts: &[u8], dc: usize| u16::from(counts.get(dc).copied().unwrap_or(0));
    let (total, all) = (sum(count), sum(replicas));
    let home = usize::from(local.0);
    let home_majority = is_majority(in_dc(count, home), in_dc(replicas, home));
    let elsewhere = (0..count.len()).filter(|&dc| dc != home && in_dc(count, dc) > 0).count();
    match level {
        Level::One => total >= 1,
        Level::Two => total >= 2,
        Level::Three => total >= 3,
        Level::LocalOne => in_dc(count, home) >= 1,
        Level::LocalQuorum => home_majority,
        Level::Quorum => is_majority(total, all),
        Level::EachQuorum => (0..replicas.len())
            .filter(|&dc| in_dc(replicas, dc) > 0)
            .all(|dc| is_majority(in_dc(count, dc), in_dc(replicas, dc))),
        // `total` can exceed `all`, because additional replicas take part while the replication factor changes.
        Level::All => total >= all,
        Level::LocalQuorumPlus(others) => home_majority && elsewhere >= usize::from(others),
    }
}

/// Lists the minimal quorums of the level `asked`, each as a number of replicas per datacenter.
fn smallest_counts(replicas: &[u8], asked: Asked) -> Vec<Count> {
    let is_smallest = |count: &Count| {
        satisfies(replicas, asked, count)
            && !one_less(count).any(|less| satisfies(replicas, asked, &less))
    };
    every_count(replicas).into_iter().filter(is_smallest).collect()
}

pub(super) fn every_count(replicas: &[u8]) -> Vec<Count> {
    let mut counts = vec![Count::new()];
    for &most in replicas {
        let longer = |count: &Count| -> Vec<Count> {
            (0..=most).map(|next| [count.as_slice(), &[next]].concat()).collect()
        };
        counts = counts.iter().flat_map(longer).collect();
    }
    counts
}

fn less(counts: &Count, by: &Count) -> Count {
    counts.iter().zip(by).map(|(count, by)| count.saturating_sub(*by)).collect()
}

fn one_less(count: &Count) -> impl Iterator<Item = Count> + '_ {
    (0..count.len()).filter_map(|dc| {
        let mut less = count.clone();
        let here = less.get_mut(dc)?;
        *here = here.checked_sub(1)?;
        Some(less)
    })
}

fn sum(count: &[u8]) -> u16 {
    count.iter().map(|&some| u16::from(some)).sum()
}
