//! Checks that a hash, set or string of a siblings Redis database behaves as an observed-remove map (I35): a removal deletes
//! exactly the fields that it has seen.
//!
//! Each field is added once, and each operation returns the fields that it found. So the history says exactly what an acknowledged
//! removal has seen. One with an unknown outcome may have seen anything. Refused operations are not in the history.

use std::collections::BTreeSet;

use atoll_protocol::ids::DcIndex;

/// In a siblings Redis database, an acknowledged field that no removal can have seen is present,
/// and one that an acknowledged removal saw is absent: in later answers of the same quorum, and at
/// `ALL` after healing.
pub const INVARIANT: &str = "I35 a field stays until it is removed, and never returns";

/// What an operation does after it has read the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// No modification.
    Read,
    /// Adds a new field.
    Add(u64),
    /// Removes a field.
    Remove(u64),
    /// Deletes the key.
    Delete,
    /// Sets a TTL in milliseconds. Any field may then vanish, unless it is renewed.
    Expire(u64),
    /// Removes the TTL.
    Persist,
    /// Sets a TTL that outlasts the run.
    Renew,
    /// Replaces a string value, which the checker treats as a single field. A concurrently written string may hide it.
    Set(u64),
}

/// The replicas that an operation uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// A majority in one datacenter.
    Local(DcIndex),
    /// A majority of all replicas.
    Quorum,
    /// All replicas. Used after the faults have healed.
    All,
}

/// How much data the disks retained during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// No data was lost.
    Intact,
    /// A minority of all replicas has lost data. Those replicas may still form a majority within one datacenter.
    MinorityForgot,
    /// At least half of the replicas may have lost data, so any write may be gone.
    MajorityForgot,
}

/// What is wrong with a field in an answer.
#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    Lost,
    Unwritten,
    Returned,
}

/// One operation.
#[derive(Clone, Debug)]
pub struct Operation {
    /// When the request was sent, in nanoseconds.
    pub begin: u64,
    /// When the operation ended.
    pub end: u64,
    /// The operation's consistency level.
    pub reach: Reach,
    /// The requested effect.
    pub effect: Effect,
    /// The fields that the key had before the operation changed it; `None` if the outcome is unknown.
    pub found: Option<BTreeSet<u64>>,
}

impl Operation {
    pub(super) fn is_visible_to(&self, later: &Self, disks: Disks) -> bool {
        let overlaps = match disks {
            Disks::Intact => later.reach == self.reach || later.reach == Reach::All,
            Disks::MinorityForgot => (self.reach, later.reach) == (Reach::Quorum, Reach::All),
            Disks::MajorityForgot => false,
        };
        overlaps && self.found.is_some() && self.end < later.begin
    }

    fn may_remove(&self, field: u64) -> bool {
        let removes = match self.effect {
            Effect::Set(value) => value != field,
            effect => [Effect::Delete, Effect::Remove(field)].contains(&effect),
        };
        removes && self.found.as_ref().is_none_or(|found| found.contains(&field))
    }
}

/// Checks the operations on one key. On a violation, describes the first wrong reply and the operations before it.
pub fn judge(history: &[Operation], disks: Disks) -> Option<String> {
    first_violation(history, disks).map(|(_, detail)| detail)
}

pub(super) fn first_violation(history: &[Operation], disks: Disks) -> Option<(Verdict, String)> {
    history.iter().find_map(|reader| judge_answer(reader, history, disks))
}

/// Checks the fields that `reader` found against the operations in `history`.
pub(super) fn judge_answer(
    reader: &Operation,
    history: &[Operation],
    disks: Disks,
) -> Option<(Verdict, String)> {
    let found = reader.found.as_ref()?;
    let begun = || history.iter().filter(|operation| operation.begin <= reader.end);
    let visible = || history.iter().filter(|operation| operation.is_visible_to(reader, disks));
    let is_renewed = |field, expiry: &Operation| {
        let has_field = |operation: &Operation| {
            operation.found.as_ref().is_some_and(|found| found.contains(&field))
        };
        expiry.found.is_some()
            && visible().any(|operation| {
                operation.effect == Effect::Renew
                    && operation.begin > expiry.end
                    && has_field(operation)
            })
    };
    let may_be_gone = |field| {
        begun().any(|operation| {
            operation.may_remove(field)
                || (matches!(operation.effect, Effect::Expire(_)) && !is_renewed(field, operation))
        })
    };
    let lost = visible().filter_map(|operation| match operation.effect {
        Effect::Add(field) if !found.contains(&field) && !may_be_gone(field) => {
            Some((field, Verdict::Lost))
        }
        _ => None,
    });
    let surplus = found.iter().filter_map(|&field| {
        if !begun()
            .any(|operation| [Effect::Add(field), Effect::Set(field)].contains(&operation.effect))
        {
            return Some((field, Verdict::Unwritten));
        }
        visible().any(|operation| operation.may_remove(field)).then_some((field, Verdict::Returned))
    });
    let (field, verdict) = lost.chain(surplus).next()?;
    let lines: String = begun().map(|operation| format!("\n  {operation:?}")).collect();
    let words = match verdict {
        Verdict::Lost => "is lost",
        Verdict::Unwritten => "was refused or never written",
        Verdict::Returned => "has returned",
    };
    Some((verdict, format!("field {field} {words} in the answer at {}:{lines}", reader.end)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_neither_removes_a_renewed_field_nor_restores_a_value() {
        let is_permitted = |first, second, third, last: &[u64]| {
            let steps = [(first, &[][..]), (second, &[1]), (third, &[1]), (Effect::Read, last)];
            let history = steps.into_iter().zip(0..).map(|((effect, found), at)| Operation {
                begin: u64::from(at),
                end: u64::from(at),
                reach: if effect == Effect::Read { Reach::All } else { Reach::Local(DcIndex(at)) },
                effect,
                found: Some(found.iter().copied().collect()),
            });
            judge(&history.collect::<Vec<_>>(), Disks::Intact).is_none()
        };
        assert!(is_permitted(Effect::Add(1), Effect::Renew, Effect::Expire(9), &[]));
        assert!(!is_permitted(Effect::Add(1), Effect::Expire(9), Effect::Renew, &[]));
        assert!(is_permitted(Effect::Set(1), Effect::Set(2), Effect::Renew, &[2]));
        assert!(!is_permitted(Effect::Set(1), Effect::Set(2), Effect::Renew, &[1]));
    }

    #[test]
    fn only_a_removal_that_may_have_seen_a_field_explains_its_absence() {
        let operation = |at, reach, effect, found: Option<&[u64]>| Operation {
            begin: at,
            end: at,
            reach,
            effect,
            found: found.map(|found| found.iter().copied().collect()),
        };
        for (seen, permitted) in [
            (Some(&[][..]), [false, true, false]),
            (Some(&[1]), [true, false, false]),
            (None, [true, true, false]),
        ] {
            let is_permitted = |last| {
                let history = [
                    operation(0, Reach::Local(DcIndex(0)), Effect::Add(1), Some(&[])),
                    operation(1, Reach::Local(DcIndex(1)), Effect::Delete, seen),
                    operation(2, Reach::All, Effect::Read, Some(last)),
                ];
                judge(&history, Disks::Intact).is_none()
            };
            assert_eq!([&[][..], &[1], &[1, 2]].map(is_permitted), permitted);
        }
    }
}
