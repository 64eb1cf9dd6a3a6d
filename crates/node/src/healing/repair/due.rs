//! The queue of comparisons with one peer outside the regular round, including delayed retries.

use atoll_protocol::time::MonoTime;

use super::owned::MerkleTreeId;
use super::space::PartialRepairs;

/// The trees to compare with one peer outside the regular round.
#[derive(Default)]
pub(super) struct Due {
    pub(super) now: Vec<MerkleTreeId>,
    /// The trees whose comparison is postponed until `later_at`, in sorted order.
    pub(super) later: Vec<MerkleTreeId>,
    pub(super) later_at: MonoTime,
    /// The errors that caused retries and have not been reported yet.
    pub(super) errors: Vec<String>,
    pub(super) partial: PartialRepairs,
}

impl Due {
    /// Makes the postponed trees due, if their delay has passed.
    pub(super) fn wake(&mut self, now: MonoTime) {
        if now >= self.later_at {
            self.now.append(&mut self.later);
        }
    }

    /// Postpones `trees`, and all previously postponed ones, until `at`. A tree that is already postponed does not extend the
    /// delay. Every refused put postpones its tree again, so the delay would otherwise never end.
    pub(super) fn postpone(&mut self, trees: &[MerkleTreeId], at: MonoTime) {
        for tree in trees {
            if let Err(position) = self.later.binary_search(tree) {
                self.later.insert(position, *tree);
                self.later_at = at;
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.now.len() + self.later.len()
    }

    pub(super) fn into_trees(self) -> impl Iterator<Item = MerkleTreeId> {
        self.now.into_iter().chain(self.later)
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::merkle::PlacementGroup;
    use atoll_protocol::token::Partition;

    use super::*;

    #[test]
    fn what_was_put_off_waits_and_is_not_lost() {
        let tree =
            |partition| MerkleTreeId { sets: PlacementGroup(1), partition: Partition(partition) };
        let at = MonoTime::from_nanos;
        let mut due =
            Due { now: vec![tree(1)], later: vec![tree(2)], later_at: at(10), ..Due::default() };
        due.postpone(&[tree(2)], at(19));
        due.wake(at(9));
        assert_eq!((due.now.clone(), due.len()), (vec![tree(1)], 2));
        due.wake(at(10));
        assert_eq!((due.now.clone(), due.later.len()), (vec![tree(1), tree(2)], 0));
        due.later.push(tree(3));
        assert_eq!(due.into_trees().collect::<Vec<_>>(), [tree(1), tree(2), tree(3)]);
    }
}
