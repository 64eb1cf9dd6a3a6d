//! Ranges of an index that have only deleted entries, so that listings skip them. An index of open orders is a queue, whose head
//! fills with tombstones.
//!
//! Invariant: a gap has no entry. It is added under the writer's lock, and the writer splits it before it adds an entry there.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Range;

use atoll_protocol::scan::Order;

/// A gap has at least this many deleted entries. Passing them costs about as much as a new scan behind them.
const DELETED_MIN: usize = 64;

/// The most gaps of one index. A forgotten one is found again by the next listing.
const GAPS_MAX: usize = 1_024;

/// Disjoint ranges of the store's keys, as a map from start to end.
#[derive(Debug, Default)]
pub(super) struct Gaps(BTreeMap<Vec<u8>, Vec<u8>>);

impl Gaps {
    /// Whether `range`, which has only so many `deleted` entries, is long or extends a gap.
    pub(super) fn is_worth_adding(&self, range: &Range<Vec<u8>>, deleted: usize) -> bool {
        deleted >= DELETED_MIN || self.last_touching(range).is_some()
    }

    /// Adds a gap, and joins it with those that it touches.
    pub(super) fn insert(&mut self, mut gap: Range<Vec<u8>>) {
        while let Some(Range { start, end }) = self.last_touching(&gap) {
            self.0.remove(&start);
            gap = gap.start.min(start)..gap.end.max(end);
        }
        if self.0.len() >= GAPS_MAX {
            self.0.pop_first();
        }
        self.0.insert(gap.start, gap.end);
    }

    /// Takes `key` out of its gap, if it is in one.
    pub(super) fn split_at(&mut self, key: &[u8]) {
        let before = self.0.range_mut::<[u8], _>((Unbounded, Included(key))).next_back();
        if let Some((_, end)) = before.filter(|(_, end)| key < &***end) {
            let end = std::mem::replace(end, key.to_vec());
            self.insert([key, &[0]].concat()..end);
        }
    }

    /// Removes the gaps at the beginning of `range`, and returns its first part without any.
    pub(super) fn next_part(&self, range: &mut Range<Vec<u8>>, order: Order) -> Range<Vec<u8>> {
        let gaps = |bounds| self.0.range::<[u8], _>(bounds);
        if order == Order::Reverse {
            let (mut start, mut end) = (&range.start, &range.end);
            for (first, last) in gaps((Unbounded, Excluded(&*range.end))).rev() {
                if last < end {
                    start = start.max(last);
                    break;
                }
                end = first;
            }
            let part = start.clone()..end.clone();
            range.end.clone_from(&part.end);
            return part;
        }
        let covering = gaps((Unbounded, Included(&*range.start))).next_back();
        let start = covering.map_or(&range.start, |(_, end)| end.max(&range.start));
        let next = gaps((Excluded(&**start), Unbounded)).next();
        let part = start.clone()..next.map_or(&range.end, |(it, _)| it.min(&range.end)).clone();
        range.start.clone_from(&part.start);
        part
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let before = self.0.range::<[u8], _>((Unbounded, Included(key))).next_back();
        before.is_some_and(|(_, end)| key < &**end)
    }

    fn last_touching(&self, range: &Range<Vec<u8>>) -> Option<Range<Vec<u8>>> {
        let (start, end) =
            self.0.range::<[u8], _>((Unbounded, Included(&*range.end))).next_back()?;
        (*end >= range.start).then(|| start.clone()..end.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_parts_of_a_range_have_exactly_the_keys_outside_the_gaps() {
        let (mut gaps, mut skipped) = (Gaps::default(), BTreeSet::new());
        for step in 0..200_u8 {
            let [a, b] = [step.wrapping_mul(37) % 24, step.wrapping_mul(11) % 5];
            if step.is_multiple_of(3) {
                gaps.insert(vec![a]..vec![a + b + 1]);
                skipped.extend(a..=a + b);
            } else {
                gaps.split_at(&[a]);
                skipped.remove(&a);
            }
            for order in [Order::Forward, Order::Reverse] {
                let (mut range, mut found) = (vec![b]..vec![a + 4], BTreeSet::new());
                loop {
                    let part = gaps.next_part(&mut range, order);
                    if part.is_empty() {
                        break;
                    }
                    found.extend((0..32).filter(|key| part.contains(&vec![*key])));
                    let end = if order == Order::Reverse { part.start } else { part.end };
                    range = order.remainder(range, end);
                }
                let expected = (b..a + 4).filter(|key| !skipped.contains(key)).collect();
                assert_eq!(found, expected, "step {step}, {order:?}");
            }
        }
    }
}
