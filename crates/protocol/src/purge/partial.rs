//! What remains of a purge frontier after a replica has lost some of its records.
//!
//! Invariant: outside the gaps, the replica has seen every write up to the frontier. Within them nothing is claimed, so a gap may
//! be wider than the loss, but never narrower.

use serde::{Deserialize, Serialize};

use super::PurgeFrontier;
use crate::collections::sort;
use crate::token::Token;

/// The maximum number of gaps, of 16 bytes each. Beyond it, the closest ones are merged.
const GAPS_MAX: usize = 256;

/// A purge frontier that holds for a partition except in some token ranges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartialFrontier {
    frontier: PurgeFrontier,
    /// The first and last token of each gap, inclusive.
    gaps: Vec<(Token, Token)>,
}

impl PartialFrontier {
    /// `frontier`, except in the inclusive ranges `gaps`.
    pub fn new(frontier: PurgeFrontier, mut gaps: Vec<(Token, Token)>) -> Self {
        sort::ascending(&mut gaps);
        merge_within(&mut gaps, 1);
        if gaps.len() > GAPS_MAX {
            let starts = gaps.iter().skip(1);
            let mut distances: Vec<u64> =
                gaps.iter().zip(starts).map(|((_, last), (first, _))| first.0 - last.0).collect();
            sort::ascending(&mut distances);
            let distance = distances.get(gaps.len() - GAPS_MAX - 1).copied().unwrap_or(u64::MAX);
            merge_within(&mut gaps, distance);
        }
        Self { frontier, gaps }
    }

    /// The frontier, which holds only outside the gaps.
    pub fn frontier(&self) -> &PurgeFrontier {
        &self.frontier
    }

    /// The gaps, as inclusive ranges.
    pub fn gaps(&self) -> &[(Token, Token)] {
        &self.gaps
    }

    /// The frontier of the keys with `token`; `None` in a gap.
    pub fn at(&self, token: Token) -> Option<&PurgeFrontier> {
        let is_in_gap = self.gaps.iter().any(|(first, last)| (*first..=*last).contains(&token));
        (!is_in_gap).then_some(&self.frontier)
    }

    /// What holds for a replica that has seen the writes of both.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Self {
        if self.includes(other) {
            return self.clone();
        }
        if other.includes(self) {
            return other.clone();
        }
        let mut frontier = self.frontier.clone();
        frontier.join(&other.frontier);
        Self::new(frontier, [self.gaps(), other.gaps()].concat())
    }

    /// The approximate encoded size in bytes.
    pub fn encoded_len(&self) -> usize {
        self.frontier.encoded_len() + 16 * self.gaps.len()
    }

    fn includes(&self, other: &Self) -> bool {
        let is_gap_of_other = |(first, last): &(Token, Token)| {
            other.gaps.iter().any(|(start, end)| start <= first && last <= end)
        };
        self.frontier.includes(&other.frontier) && self.gaps.iter().all(is_gap_of_other)
    }
}

/// Merges each of the ascending `gaps` that starts at most `distance` after the end of the previous one.
fn merge_within(gaps: &mut Vec<(Token, Token)>, distance: u64) {
    gaps.dedup_by(|(first, last), (_, end)| {
        let is_near = first.0.saturating_sub(end.0) <= distance;
        if is_near {
            *end = (*end).max(*last);
        }
        is_near
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Incarnation;

    fn partial(counter: u64, gaps: &[(u64, u64)]) -> PartialFrontier {
        let mut frontier = PurgeFrontier::default();
        frontier.raise(Incarnation(1), counter);
        PartialFrontier::new(
            frontier,
            gaps.iter().map(|gap| (Token(gap.0), Token(gap.1))).collect(),
        )
    }

    #[test]
    fn many_gaps_become_fewer_and_wider() {
        let lost: Vec<_> = (0..4 * GAPS_MAX as u64).rev().map(|n| (n * n, n * n)).collect();
        let partial = partial(1, &lost);
        assert_eq!(partial.gaps.len(), GAPS_MAX);
        assert!(lost.iter().all(|(token, _)| partial.at(Token(*token)).is_none()));
        assert!(partial.at(Token(lost[0].0 - 1)).is_some());
    }

    #[test]
    fn a_join_claims_only_what_one_side_has_claimed() {
        let (old, new) = (partial(1, &[(10, 20)]), partial(2, &[(15, 30)]));
        assert_eq!(old.joined(&new), partial(2, &[(10, 30)]));
        assert_eq!(partial(2, &[(10, 30)]).joined(&new), new);
        assert_eq!(new.joined(&partial(1, &[(10, 30)])), new);
        assert_eq!([9, 10, 20, 21].map(|n| old.at(Token(n)).is_some()), [true, false, false, true]);
    }
}
