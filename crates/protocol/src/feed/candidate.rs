//! Merges the nodes' lists of changed keys for one page of a feed, and decides how each key is read.

use std::collections::BTreeMap;

use bytes::Bytes;
use smallvec::SmallVec;

use super::peer::{List, Revision};
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};

/// A key that at least one node has listed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    /// The key, in the storage encoding.
    pub key: Bytes,
    /// The nodes that listed the key as changed, each with the sequence number and digest of its record.
    pub listers: SmallVec<(NodeIndex, Revision), 3>,
    /// The nodes that did not list the key, but have the same record as those that did.
    agreeing: SmallVec<NodeIndex, 3>,
    /// The subset of `agreeing` that already had the record at the sequence numbers in the feed's cursor.
    unchanged: SmallVec<NodeIndex, 3>,
}

/// How a candidate is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A quorum already had the record at the cursor's positions, so the nodes that listed it have only received a late copy.
    Skip,
    /// A quorum has the record with this digest, and any holder can return it.
    Fetch(u64),
    /// The replicas differ, and must be read and repaired.
    Reconcile,
}

/// Merges the nodes' lists of changed keys, up to the key at which the first of them was cut off. Returns at most `keys_max`
/// candidates, and the stored key at which the next page starts.
pub fn merge(
    lists: &BTreeMap<NodeIndex, List>,
    keys_max: usize,
) -> (Vec<Candidate>, Option<Bytes>) {
    let end = lists.values().filter_map(|list| list.next.as_ref()).min();
    let mut listed = BTreeMap::<&Bytes, SmallVec<_, _>>::new();
    for (node, list) in lists {
        for (key, revision) in
            list.entries.iter().take_while(|(key, _)| end.is_none_or(|end| key < end))
        {
            // Keep keys that were written during this pass. Such a write replaces the sequence number of an earlier write, which
            // this pass may have to deliver.
            let is_later = revision.sequence > list.position.progress.sequence;
            if !(is_later && seeded_bug(Mutant::ListHasUpperBound)) {
                listed.entry(key).or_default().push((*node, *revision));
            }
        }
    }
    let mut rest = listed.into_iter().map(|(key, listers)| Candidate {
        key: key.clone(),
        listers,
        ..Candidate::default()
    });
    let candidates: Vec<Candidate> = rest.by_ref().take(keys_max).collect();
    let next = rest.next().map(|candidate| candidate.key).or(end.cloned());
    debug_assert!(next.iter().all(|next| candidates.iter().all(|candidate| candidate.key < next)));
    (candidates, next)
}

impl Candidate {
    /// The record digest reported by all nodes that listed the key; `None` if their digests differ.
    pub fn digest(&self) -> Option<u64> {
        let (_, first) = self.listers.first()?;
        self.listers
            .iter()
            .all(|(_, revision)| revision.digest == first.digest)
            .then_some(first.digest)
    }

    /// Whether `node` listed the key, or was found to have the listed record.
    pub fn is_held_by(&self, node: NodeIndex) -> bool {
        self.listers.iter().any(|(lister, _)| *lister == node) || self.agreeing.contains(&node)
    }

    /// Counts a node that did not list the key as agreeing, if `revision` shows that it has the same record. `since` is that
    /// node's sequence number in the feed's cursor.
    pub fn note(&mut self, node: NodeIndex, revision: Revision, since: u64) {
        debug_assert!(!self.is_held_by(node), "a node counts once");
        if self.digest() == Some(revision.digest) {
            self.agreeing.push(node);
            self.unchanged.extend((revision.sequence <= since).then_some(node));
        }
    }

    /// Decides how to read this key. `is_quorum` tells whether the selected nodes meet the feed's level among the key's replicas.
    pub fn step(&self, is_quorum: impl Fn(&dyn Fn(NodeIndex) -> bool) -> bool) -> Step {
        assert!(!self.listers.is_empty(), "some node has listed it");
        let Some(digest) = self.digest() else { return Step::Reconcile };
        // Skip the key only if a quorum already had the record. A write that had reached just one node when the feed began must
        // still be delivered.
        if !self.unchanged.is_empty()
            && (is_quorum(&|node| self.unchanged.contains(&node))
                || seeded_bug(Mutant::OneOldCopySuppresses))
        {
            Step::Skip
        } else if is_quorum(&|node| self.is_held_by(node)) {
            Step::Fetch(digest)
        } else {
            Step::Reconcile
        }
    }
}
