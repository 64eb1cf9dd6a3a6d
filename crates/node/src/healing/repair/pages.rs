//! Aligns a local and a remote page of keys and digests, and determines which records to transfer.

use atoll_protocol::merkle::{Difference, Holding, compare};
use bytes::Bytes;

use super::error::{RepairError, unexpected};
use super::space::{Accepts, Intake};

/// The records of a page to fetch and to send.
#[derive(Default)]
pub(super) struct TransferPlan {
    pub(super) fetch: Vec<Bytes>,
    /// Keys to send, with the digest of the record that the peer has.
    pub(super) send: Vec<(Bytes, Option<u64>)>,
}

impl TransferPlan {
    /// Omits the keys that a replica with a full disk does not have, because not even their deletions would free space there.
    pub(super) fn limited_to(mut self, intake: Intake) -> Self {
        if intake.ours == Accepts::Deletions {
            let shared = self.send.iter().filter(|(_, theirs)| theirs.is_some());
            self.fetch = shared.map(|(key, _)| key.clone()).collect();
        }
        if intake.theirs == Accepts::Deletions {
            self.send.retain(|(_, theirs)| theirs.is_some());
        }
        self
    }
}

/// Plans the transfers after which both sides hold the joined records.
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
                // Keep the peer's digest, so that the record is not sent back if it equals the peer's after the merge.
                transfer.send.push((held.key.clone(), Some(held.digest)));
            }
        }
    }
    Ok(transfer)
}

/// Truncates both pages to the key range that both cover. Returns its last key if more pages follow.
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

    #[test]
    fn a_full_replica_supplies_everything_and_receives_no_new_keys() {
        let mut theirs = page(&["both", "theirs"]);
        theirs[0].digest = 2;
        let plan = |intake| transfer(&page(&["both", "ours"]), &theirs).unwrap().limited_to(intake);
        let here = plan(Intake { ours: Accepts::Deletions, ..Intake::EVERYTHING });
        assert_eq!((here.fetch, here.send.len()), (vec![Bytes::from("both")], 2));
        let there = plan(Intake { theirs: Accepts::Deletions, ..Intake::EVERYTHING });
        assert_eq!((there.fetch.len(), there.send), (2, vec![(Bytes::from("both"), Some(2))]));
    }

    /// Keys beyond the end of the shorter page are left for the next pages.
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
