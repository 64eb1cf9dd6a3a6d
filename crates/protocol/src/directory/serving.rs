//! Decides when a node may serve reads, from its peers' verdicts on its data directory and from its repair progress.
//!
//! 1. A starting node waits for a verdict from every reachable peer ([`standing`]). If no peer is reachable, a used directory
//!    serves reads. A new one waits for the first peer, because it may have been wiped.
//! 2. If any peer finds the directory outdated, the node repairs each partition from a majority of the other owners in its
//!    datacenter, and from a majority of all other owners. Only owners with complete data count ([`CaughtUp::of`]). Every write
//!    acknowledged by a quorum is on at least one of them.
//! 3. If there are too few complete owners, the node repairs from all owners, which recovers everything that still exists.

use super::{ServingState, Verdict};
use crate::ids::{DcIndex, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};

/// The state of a peer's verdict on this node's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opinion {
    /// The verdict is still pending.
    Expected,
    /// The peer could not be reached.
    Unreachable,
    /// The peer does not track directories.
    None,
    /// The peer has given this verdict.
    Said(Verdict),
}

/// Computes the next serving state from the peers' verdicts. `now` is the current state, and `stored` the persisted one.
pub fn standing(now: ServingState, stored: ServingState, opinions: &[Opinion]) -> ServingState {
    let is_outdated = |opinion: &Opinion| {
        matches!(opinion, Opinion::Said(Verdict::Outdated { .. } | Verdict::Rival))
    };
    if opinions.iter().any(is_outdated) {
        return ServingState::Filling;
    }
    if matches!(now, ServingState::Serving | ServingState::Filling)
        || opinions.contains(&Opinion::Expected)
    {
        return now;
    }
    let is_alone =
        !opinions.is_empty() && opinions.iter().all(|opinion| *opinion == Opinion::Unreachable);
    if is_alone && stored == ServingState::Unconfirmed && !seeded_bug(Mutant::LoneDirectoryServes) {
        return ServingState::Unconfirmed;
    }
    ServingState::Serving
}

/// Another owner of a partition, from which a node can catch up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// Its datacenter.
    pub dc: DcIndex,
    /// Whether this owner serves reads.
    pub standing: ServingState,
    /// Whether the node has caught up with it.
    pub is_repaired: bool,
}

/// How far a node has caught up in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CaughtUp {
    /// More repair is needed.
    No,
    /// Repaired from all other owners, but too few of them are complete. Writes held only by lost directories are gone.
    AsFarAsPossible,
    /// The node holds every write that a quorum has acknowledged.
    Fully,
}

impl CaughtUp {
    /// The progress of a node in datacenter `own`, given the partition's other owners.
    pub fn of(own: DcIndex, others: &[Source]) -> Self {
        let local = || others.iter().filter(|source| source.dc == own);
        if Source::are_enough(others) && (local().next().is_none() || Source::are_enough(local())) {
            Self::Fully
        } else if others.iter().all(|source| source.is_repaired) {
            Self::AsFarAsPossible
        } else {
            Self::No
        }
    }
}

impl Source {
    /// A permanently lost owner in `dc`. It is not waited for, but the writes that it acknowledged must come from other owners.
    pub fn lost(dc: DcIndex) -> Self {
        Self { dc, standing: ServingState::Filling, is_repaired: true }
    }

    /// An owner whose data has been copied. It counts as lost unless it `is_intact`.
    pub fn copied((node, dc): (NodeIndex, DcIndex), is_intact: impl Fn(NodeIndex) -> bool) -> Self {
        if is_intact(node) {
            Self { dc, standing: ServingState::Serving, is_repaired: true }
        } else {
            Self::lost(dc)
        }
    }

    /// Whether the complete ones among all `others` intersect every majority of the owners, so that they have every write that one
    /// has acknowledged.
    pub fn are_enough<'a>(others: impl IntoIterator<Item = &'a Self>) -> bool {
        let count = |(all, complete), source: &Self| {
            (all + 1, complete + usize::from(source.is_complete()))
        };
        let (all, complete): (usize, usize) = others.into_iter().fold((0, 0), count);
        complete >= if seeded_bug(Mutant::OneSourceIsEnough) { 1 } else { all / 2 + 1 }
    }

    fn is_complete(&self) -> bool {
        self.is_repaired && self.standing == ServingState::Serving
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_started_node_serves_once_no_other_objects() {
        use ServingState::{Filling, Serving, Unconfirmed, Undecided};
        let outdated = Opinion::Said(Verdict::Outdated { generation: 1 });
        let (fine, new) = (Opinion::Said(Verdict::Confirmed), Opinion::Said(Verdict::Unknown));
        let away = Opinion::Unreachable;
        // Columns: current state, stored state, peers' verdicts, expected state.
        for (now, stored, opinions, wanted) in [
            (Undecided, Unconfirmed, &[][..], Serving),
            (Undecided, Unconfirmed, &[Opinion::Expected, away], Undecided),
            (Undecided, Unconfirmed, &[away, away], Unconfirmed),
            (Undecided, Unconfirmed, &[away, Opinion::None], Serving),
            (Undecided, Unconfirmed, &[away, new], Serving),
            (Undecided, Serving, &[away, away], Serving),
            // Older releases had no `Unconfirmed` state, and stored `Undecided` instead.
            (Undecided, Undecided, &[away, away], Serving),
            (Undecided, Serving, &[Opinion::Expected, fine], Undecided),
            (Undecided, Serving, &[away, fine], Serving),
            (Undecided, Serving, &[Opinion::Expected, outdated], Filling),
            (Unconfirmed, Unconfirmed, &[away, Opinion::Expected], Unconfirmed),
            (Unconfirmed, Unconfirmed, &[away, new], Serving),
            (Unconfirmed, Unconfirmed, &[away, outdated], Filling),
            (Serving, Serving, &[Opinion::Expected, fine], Serving),
            (Serving, Serving, &[away, away], Serving),
            (Serving, Serving, &[fine, outdated], Filling),
            (Serving, Serving, &[Opinion::Said(Verdict::Rival)], Filling),
            (Filling, Filling, &[fine, fine], Filling),
        ] {
            assert_eq!(standing(now, stored, opinions), wanted, "{now:?} {stored:?} {opinions:?}");
        }
    }

    fn caught_up(dc: u8, standing: ServingState) -> Source {
        Source { dc: DcIndex(dc), standing, is_repaired: true }
    }

    fn unmended(dc: u8) -> Source {
        Source { dc: DcIndex(dc), standing: ServingState::Serving, is_repaired: false }
    }

    /// Each row lists the local and the remote owners: `+` repaired from and complete, `~` repaired from but still filling, `-`
    /// not repaired from.
    #[test]
    fn a_majority_of_the_others_must_be_complete_or_all_must_be_asked() {
        use CaughtUp::{AsFarAsPossible, Fully, No};
        for (local, remote, wanted) in [
            ("++", "", Fully),
            ("+-", "", No),
            ("+~", "", AsFarAsPossible),
            ("~~", "", AsFarAsPossible),
            ("~-", "", No),
            ("+", "", Fully),
            ("~", "", AsFarAsPossible),
            ("", "", AsFarAsPossible),
            ("+++-", "", Fully),
            ("++--", "", No),
            ("++", "++-", Fully),
            ("++", "---", No),
            ("+-", "+++", No),
            ("", "++-", Fully),
        ] {
            let parse = |text: &str, dc| -> Vec<Source> {
                let one = |mark| match mark {
                    '+' => caught_up(dc, ServingState::Serving),
                    '~' => caught_up(dc, ServingState::Filling),
                    _ => unmended(dc),
                };
                text.chars().map(one).collect()
            };
            let others = [parse(local, 0), parse(remote, 1)].concat();
            assert_eq!(CaughtUp::of(DcIndex(0), &others), wanted, "{local} {remote}");
        }
    }

    /// The repair sources intersect every write quorum, even without the lost directory.
    #[test]
    fn sources_meet_every_quorum() {
        for factor in 2_usize..=7 {
            let (quorum, others) = (factor / 2 + 1, factor - 1);
            for asked in 0_u32..1 << others {
                let source = |at| match asked >> at & 1 {
                    1 => caught_up(0, ServingState::Serving),
                    _ => unmended(0),
                };
                let sources: Vec<Source> = (0..others).map(source).collect();
                let missed = others - asked.count_ones() as usize;
                let is_met = quorum - 1 > missed;
                let is_caught_up = CaughtUp::of(DcIndex(0), &sources) == CaughtUp::Fully;
                assert_eq!(is_caught_up, is_met, "factor {factor}, asked {asked:b}");
            }
        }
    }
}
