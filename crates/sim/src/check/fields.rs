//! Whether a hash or set of an available Redis database is an observed-remove map (I35).
//!
//! Each field is added once, and each operation returns the fields that it found. So the history says exactly what an acknowledged
//! removal has seen. One with an unknown outcome may have seen anything. Refused operations are not in the history.

use std::collections::BTreeSet;

use atoll_protocol::ids::DcIndex;

/// The name in reports.
pub const INVARIANT: &str = "I35 a field stays until it is removed, and never returns";

/// What an operation does after it has read the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Nothing.
    Read,
    /// Adds a new field.
    Add(u64),
    /// Removes a field.
    Remove(u64),
    /// Deletes the key.
    Delete,
    /// Sets a TTL in milliseconds. From then on any field may vanish.
    Expire(u64),
    /// Removes the TTL.
    Persist,
}

/// The replicas that an operation uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// A majority in one datacenter.
    Local(DcIndex),
    /// A majority of all.
    Quorum,
    /// All, after the healing.
    All,
}

/// What the disks of a run have kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// Everything.
    Intact,
    /// A minority of the replicas has lost data, which can be a majority in one datacenter.
    MinorityForgot,
}

/// One operation.
#[derive(Clone, Debug)]
pub struct Operation {
    /// When it was sent, in nanoseconds.
    pub begin: u64,
    /// When it ended.
    pub end: u64,
    /// Its level.
    pub reach: Reach,
    /// What was asked.
    pub effect: Effect,
    /// The fields before its effect; `None` if its outcome is unknown.
    pub found: Option<BTreeSet<u64>>,
}

impl Operation {
    fn is_visible_to(&self, later: &Self, disks: Disks) -> bool {
        let overlaps = match disks {
            Disks::Intact => later.reach == self.reach || later.reach == Reach::All,
            Disks::MinorityForgot => (self.reach, later.reach) == (Reach::Quorum, Reach::All),
        };
        overlaps && self.found.is_some() && self.end < later.begin
    }

    fn may_remove(&self, field: u64) -> bool {
        [Effect::Delete, Effect::Remove(field)].contains(&self.effect)
            && self.found.as_ref().is_none_or(|found| found.contains(&field))
    }
}

/// `None` if `history` keeps the invariant; otherwise the first wrong answer and the operations before it.
pub fn judge(history: &[Operation], disks: Disks) -> Option<String> {
    history.iter().find_map(|reader| {
        let found = reader.found.as_ref()?;
        let begun = || history.iter().filter(|it| it.begin <= reader.end);
        let visible = || history.iter().filter(|it| it.is_visible_to(reader, disks));
        let may_be_gone = |field| {
            begun().any(|it| it.may_remove(field) || matches!(it.effect, Effect::Expire(_)))
        };
        let lost = visible().filter_map(|it| match it.effect {
            Effect::Add(field) if !found.contains(&field) && !may_be_gone(field) => {
                Some((field, "is lost"))
            }
            _ => None,
        });
        let surplus = found.iter().filter_map(|&field| {
            if !begun().any(|it| it.effect == Effect::Add(field)) {
                return Some((field, "was refused or never written"));
            }
            visible().any(|it| it.may_remove(field)).then_some((field, "has returned"))
        });
        let (field, verdict) = lost.chain(surplus).next()?;
        let lines: String = begun().map(|it| format!("\n  {it:?}")).collect();
        Some(format!("field {field} {verdict} in the answer at {}:{lines}", reader.end))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
