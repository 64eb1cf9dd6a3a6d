//! Stable sorts that share one compiled algorithm. It sorts the positions of the items, which are then moved into place.
//!
//! A comparison costs an indirect call. Up to [`INLINE_ITEMS`] items are sorted without an allocation.

#![expect(clippy::indexing_slicing, reason = "every position is below the length of the items")]

use std::cmp::Ordering;

use smallvec::SmallVec;

/// More than the replicas of a key in any usual topology.
const INLINE_ITEMS: usize = 32;

type Positions = SmallVec<usize, INLINE_ITEMS>;

/// Like `slice::sort`.
pub fn ascending<T: Ord>(items: &mut [T]) {
    by(items, T::cmp);
}

/// Like `slice::sort_by_key`.
pub fn by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    by(items, |left, right| key(left).cmp(&key(right)));
}

/// Like `slice::sort_by_cached_key`: `key` is called once for each item, in order, unless there are fewer than two.
pub fn by_cached_key<T, K: Ord>(items: &mut [T], mut key: impl FnMut(&T) -> K) {
    if items.len() < 2 {
        return;
    }
    let mut keys = Vec::with_capacity(items.len());
    for item in &*items {
        keys.push(key(item));
    }
    let order = sorted_positions(keys.len(), &|left, right| keys[left].cmp(&keys[right]));
    rearrange(order, &mut |left, right| items.swap(left, right));
}

/// Like `slice::sort_by`.
pub fn by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    if items.len() < 2 {
        return;
    }
    let order = sorted_positions(items.len(), &|left, right| compare(&items[left], &items[right]));
    rearrange(order, &mut |left, right| items.swap(left, right));
}

#[inline(never)]
fn sorted_positions(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Positions {
    let mut positions: Positions = (0..count).collect();
    positions.sort_by(|left, right| compare(*left, *right));
    positions
}

/// Moves the item at `order[n]` to position `n`, one cycle of the permutation at a time.
#[inline(never)]
fn rearrange(mut order: Positions, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut target = start;
        loop {
            let source = std::mem::replace(&mut order[target], target);
            if source == start {
                break;
            }
            swap(target, source);
            target = source;
        }
    }
}
