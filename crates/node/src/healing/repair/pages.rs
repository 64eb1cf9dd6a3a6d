//! Pages of keys and digests, ours and those of another node: how far they can be compared, and what has to move.

use atoll_protocol::merkle::{Difference, Holding, compare};
use bytes::Bytes;

use super::error::{RepairError, unexpected};

/// What of a page has to move.
#[derive(Default)]
pub(super) struct TransferPlan {
    pub(super) fetch: Vec<Bytes>,
    /// Keys to send, with the digest of the record that the peer has.
    pub(super) send: Vec<(Bytes, Option<u64>)>,
}

/// What has to move so that both sides hold the join.
pub(super) fn transfer(ours: &[Holding], theirs: &[Holding]) -> Result<TransferPlan, RepairError> {
    if !theirs.is_sorted_by(|left, right| left.key < right.key) {
        return Err(unexpected());
    }
    let mut transfer = TransferPlan::default();
    for difference in compare(ours, theirs) {
        match difference {
            Difference::Theirs(key) => transfer.fetch.push(key.clone()),
            Difference::Ours(key) => transfer.send.push((key.clone(), None)),
            Difference::Both(held) => {
                transfer.fetch.push(held.key.clone());
                // Unless the join turns out to be what the peer has.
                transfer.send.push((held.key.clone(), Some(held.digest)));
            }
        }
    }
    Ok(transfer)
}

/// Cuts two pages at the key that both have reached, and returns that key if there is more behind it.
pub(super) fn cut(
    (ours, more_ours): (&mut Vec<Holding>, bool),
    (theirs, more_theirs): (&mut Vec<Holding>, bool),
) -> Option<Bytes> {
    let end = |page: &[Holding], more| page.last().filter(|_| more).map(|last| last.key.clone());
    let (our_end, their_end) = (end(ours, more_ours), end(theirs, more_theirs));
    let boundary = our_end.into_iter().chain(their_end).min()?;
    for page in [ours, theirs] {
        page.truncate(page.partition_point(|holding| holding.key <= boundary));
    }
    Some(boundary)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(keys: &[&'static str]) -> Vec<Holding> {
        let holding =
            |key: &&'static str| Holding { key: Bytes::from_static(key.as_bytes()), digest: 1 };
        keys.iter().map(holding).collect()
    }

    /// Keys behind the shorter page are compared once both sides have them.
    #[test]
    fn pages_are_cut_where_the_shorter_one_ends() {
        let check =
            |ours: (&[&'static str], bool), theirs: (&[&'static str], bool), boundary, left| {
                let (mut our_page, mut their_page) = (page(ours.0), page(theirs.0));
                let reached = cut((&mut our_page, ours.1), (&mut their_page, theirs.1));
                let wanted: Option<&str> = boundary;
                assert_eq!(reached.as_deref(), wanted.map(str::as_bytes), "{ours:?} {theirs:?}");
                assert_eq!((our_page.len(), their_page.len()), left, "{ours:?} {theirs:?}");
            };
        check((&["a", "c"], false), (&["b", "d"], false), None, (2, 2));
        check((&["a", "c"], true), (&["b", "d"], false), Some("c"), (2, 1));
        check((&["a", "c"], true), (&["b", "d"], true), Some("c"), (2, 1));
        check((&["a", "z"], false), (&["b", "d"], true), Some("d"), (1, 2));
        check((&[], false), (&["b"], true), Some("b"), (0, 1));
    }
}
