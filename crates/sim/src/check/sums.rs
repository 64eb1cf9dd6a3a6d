//! Checks that the sums returned for a counter include exactly the additions that they should (I65 to I69).
//!
//! Addition number `n` has the amount ±4ⁿ, so a sum shows how often it counts each one. The additions in a sum then behave like
//! the fields of an observed-remove map, and `fields.rs` judges them.

use std::collections::BTreeSet;

use super::fields::{Disks, Effect, Operation, Reach, Verdict, first_violation};

/// An acknowledged addition is in later sums of the same quorum, and at `ALL` after healing, unless
/// a reset can have seen it or it can have expired. In a scenario, writes outlast an unseen TTL
/// that ended before them.
pub(crate) const COUNTED: &str = "I65 an acknowledged addition counts until it is removed";
/// No sum has an addition twice, even one that was retried with its request ID, and none has a
/// refused one.
pub(crate) const ONCE: &str = "I66 nothing counts twice";
/// The additions that an acknowledged removal or `SET` saw do not return.
pub(crate) const RESET: &str = "I67 a reset removes exactly what it saw";
/// No merge removes a TTL; in a scenario, an expired window does not count in the next one.
pub(crate) const WINDOW: &str = "I68 windows end";
/// Replicas converge without reads, and a get has no siblings; in a scenario, tallies stay below 1
/// KiB through restarts and moves.
pub(crate) const MERGED: &str = "I69 replicas show one value, and tallies shrink";

/// The maximum number of additions to one counter. It keeps their sum below 2⁵³, so the sum is exact even as the floating-point
/// score of a sorted set.
pub(crate) const ADDITIONS_MAX: u64 = 26;

/// The amount of an addition. Every third one is negative, so that a later total is not always a larger one.
pub(crate) fn amount_of(number: u64) -> i64 {
    let size: i64 = 1 << (2 * number);
    if number % 3 == 2 { -size } else { size }
}

/// Decodes `sum` into the numbers of the additions that it includes. Returns `None` if no set of distinct additions has this sum.
pub(crate) fn additions_in(mut sum: i64) -> Option<BTreeSet<u64>> {
    let mut numbers = BTreeSet::new();
    for number in 0..ADDITIONS_MAX {
        if sum % amount_of(number + 1) != 0 {
            sum = sum.checked_sub(amount_of(number))?;
            numbers.insert(number);
        }
    }
    (sum == 0).then_some(numbers)
}

/// The invariant that `history` violates, with the first wrong answer.
pub(crate) fn judge(history: &[Operation], disks: Disks) -> Option<(&'static str, String)> {
    let (verdict, detail) = first_violation(history, disks)?;
    let invariant: &'static str = match verdict {
        Verdict::Lost => COUNTED,
        Verdict::Unwritten => ONCE,
        Verdict::Returned => RESET,
    };
    Some((invariant, detail))
}

/// Whether a final read must have seen a write that gave the existing counter a TTL.
pub(crate) fn was_given_ttl(history: &[Operation], disks: Disks) -> bool {
    let Some(last) = history.iter().rfind(|operation| operation.reach == Reach::All) else {
        return false;
    };
    history.iter().any(|operation| {
        let has_existed = operation.found.as_ref().is_some_and(|found| !found.is_empty());
        operation.effect == Effect::Renew && has_existed && operation.is_visible_to(last, disks)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_shows_how_often_it_counts_each_addition() {
        let all: i64 = (0..ADDITIONS_MAX).map(amount_of).sum();
        assert_eq!(additions_in(all), Some((0..ADDITIONS_MAX).collect()));
        assert_eq!(additions_in(0), Some(BTreeSet::new()));
        for number in 0..ADDITIONS_MAX {
            assert_eq!(additions_in(amount_of(number)), Some([number].into()));
            assert_eq!(additions_in(all + amount_of(number)), None);
            assert_eq!(additions_in(-amount_of(number)), None);
        }
    }
}
