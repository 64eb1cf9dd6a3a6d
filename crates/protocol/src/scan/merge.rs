//! Merges the key listings of several replicas for one range.

use bytes::Bytes;

use super::Order;
use crate::mutants::{Mutant, seeded_bug};

/// One replica's page of stored keys and record digests, in the scan's order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing<'a> {
    /// The keys that were asked for.
    pub keys: Vec<(&'a [u8], u64)>,
    /// The start of the replica's next page; `None` at the end of the range.
    pub next: Option<&'a [u8]>,
}

/// A key that at least one replica has listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listed {
    /// All replicas have the same record. Contains its index in the first listing.
    Same(usize),
    /// The replicas differ, so the key needs a regular get.
    Different(Bytes),
}

/// Merges `listings`, which are sorted in `order`, up to the earliest end of their pages. Also returns that position, unless the range
/// is exhausted.
pub fn merge(order: Order, listings: &[Listing<'_>]) -> (Vec<Listed>, Option<Vec<u8>>) {
    let compare = |left: &&[u8], right: &&[u8]| order.compare(left, right);
    let ends = listings.iter().filter_map(|listing| listing.next);
    let next =
        if seeded_bug(Mutant::PagesNotCut) { ends.max_by(compare) } else { ends.min_by(compare) };
    let is_reached = |key: &[u8]| next.is_none_or(|next| order.has_passed(next, key));
    let mut rest: Vec<&[(&[u8], u64)]> =
        listings.iter().map(|listing| listing.keys.as_slice()).collect();
    let mut listed = Vec::with_capacity(rest.first().map_or(0, |keys| keys.len()));
    let mut place = 0;
    while let Some(key) = rest.iter().filter_map(|keys| Some(keys.first()?.0)).min_by(compare) {
        if !is_reached(key) {
            break;
        }
        let (mut digest, mut is_same) = (None, true);
        for (index, keys) in rest.iter_mut().enumerate() {
            let Some(((_, own), behind)) =
                keys.split_first().filter(|((first, _), _)| *first == key)
            else {
                is_same = false;
                continue;
            };
            is_same &= digest.is_none_or(|digest| digest == *own);
            digest = Some(*own);
            *keys = behind;
            place += usize::from(index == 0);
        }
        if is_same {
            listed.push(Listed::Same(place - 1));
        } else if !seeded_bug(Mutant::LoneKeyLeftOut) {
            listed.push(Listed::Different(Bytes::copy_from_slice(key)));
        }
    }
    let is_left_for_later =
        |keys: &&[(&[u8], u64)]| keys.first().is_none_or(|(key, _)| !is_reached(key));
    debug_assert!(
        rest.iter().all(is_left_for_later),
        "a listed key is answered, or lies behind the page"
    );
    let most: usize = listings.iter().map(|listing| listing.keys.len()).sum();
    assert!(listed.len() <= most, "a key that is listed twice counts once");
    (listed, next.map(<[u8]>::to_vec))
}
