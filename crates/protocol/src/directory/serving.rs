//! When a node answers reads: what the others said of its data directory, and with which of them it has caught up since.
//!
//! 1. A node that starts waits for an opinion about its directory from every other node that can be reached ([`standing`]). If there
//!    is none, a directory that was in use serves; a new one waits for the first other node, since it may have been emptied.
//! 2. If one of them finds it outdated, it catches up: for each partition with a majority of the other owners in its datacenter,
//!    and with a majority of all others, of those that are complete themselves ([`CaughtUp::of`]). Any write that a quorum
//!    has acknowledged is at one of these.
//! 3. Where so many complete owners do not exist, all owners have to be asked; nothing more can be known then.

use super::{ServingState, Verdict};
use crate::ids::DcIndex;
use crate::mutants::{Mutant, seeded_bug};

/// What is known of another node's opinion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opinion {
    /// It may still say something.
    Expected,
    /// It could not be reached.
    Unreachable,
    /// It does not remember directories.
    None,
    /// It said this.
    Said(Verdict),
}

/// Whether a node answers reads, given what the others say of its directory. `now` is what it does so far, and `stored` what its
/// data directory says.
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

/// Another owner of a partition, to a node that catches up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// Its datacenter.
    pub dc: DcIndex,
    /// Whether it answers reads itself.
    pub standing: ServingState,
    /// Whether the node has caught up with it.
    pub is_repaired: bool,
}

/// How far a node has caught up in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CaughtUp {
    /// It has not.
    No,
    /// With all others, but too few of them are complete: what only lost directories held is gone.
    AsFarAsPossible,
    /// It holds every write that a quorum has acknowledged.
    Fully,
}

impl CaughtUp {
    /// How far a node in datacenter `own` has come with the other owners of a partition.
    pub fn of(own: DcIndex, others: &[Source]) -> Self {
        let majority = |count: usize| count / 2 + 1;
        let is_enough = |of: &dyn Fn(&Source) -> bool| {
            let count = others.iter().filter(|source| of(source)).count();
            let complete = others.iter().filter(|source| of(source) && source.is_complete());
            let needed = if seeded_bug(Mutant::OneSourceIsEnough) { 1 } else { majority(count) };
            complete.count() >= needed
        };
        let is_local = |source: &Source| source.dc == own;
        let has_neighbours = others.iter().any(is_local);
        if is_enough(&|_| true) && (!has_neighbours || is_enough(&is_local)) {
            Self::Fully
        } else if others.iter().all(|source| source.is_repaired) {
            Self::AsFarAsPossible
        } else {
            Self::No
        }
    }
}

impl Source {
    /// An owner in `dc` that is gone for good. It is not waited for, but what it has acknowledged must come from others.
    pub fn lost(dc: DcIndex) -> Self {
        Self { dc, standing: ServingState::Filling, is_repaired: true }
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
        // What is done so far, what is stored, what the others say, and what is done from now on.
        for (now, stored, opinions, wanted) in [
            (Undecided, Unconfirmed, &[][..], Serving),
            (Undecided, Unconfirmed, &[Opinion::Expected, away], Undecided),
            (Undecided, Unconfirmed, &[away, away], Unconfirmed),
            (Undecided, Unconfirmed, &[away, Opinion::None], Serving),
            (Undecided, Unconfirmed, &[away, new], Serving),
            (Undecided, Serving, &[away, away], Serving),
            // Stored by releases that had no `Unconfirmed`.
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

    /// Each row: other owners as `+` caught up with and complete, `~` caught up with but being filled itself, `-` neither; those of the
    /// own datacenter first.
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

    /// Whatever quorum acknowledged a write, without the lost directory: one of the sources has it.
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
