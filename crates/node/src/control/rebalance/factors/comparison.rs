//! Progress of the final comparison of a joint keyspace, so that a retry repeats only the partitions that failed.

use std::collections::BTreeMap;

use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};

use super::share::Share;
use crate::control::rebalance::plan::Copied;
use crate::healing::repair::MerkleTreeId;

/// The trees that were compared with a replica after it had sealed the keyspace. Only one keyspace is joint at a time.
#[derive(Default)]
pub(super) struct FinalComparison {
    /// The keyspace, and the epoch in which it became joint.
    joint: Option<(KeyspaceId, Epoch)>,
    compared: Copied,
}

impl FinalComparison {
    /// Keeps the progress only if it belongs to this joint phase. Writes between two phases do not reach the new replicas.
    pub(super) fn resume(&mut self, keyspace: KeyspaceId, since: Epoch) {
        let joint: Option<(KeyspaceId, Epoch)> = Some((keyspace, since));
        if self.joint != joint {
            *self = Self { joint, compared: Copied::new() };
        }
    }

    pub(super) fn record(&mut self, compared: impl IntoIterator<Item = (MerkleTreeId, NodeIndex)>) {
        self.compared.extend(compared);
    }

    /// The trees that must still be compared with each current replica.
    pub(super) fn remaining(&self, shares: &[Share]) -> BTreeMap<NodeIndex, Vec<MerkleTreeId>> {
        let mut by_source = BTreeMap::<NodeIndex, Vec<MerkleTreeId>>::new();
        for Share { tree, others, .. } in shares {
            for (source, _) in others {
                if !self.compared.contains(&(*tree, *source)) {
                    by_source.entry(*source).or_default().push(*tree);
                }
            }
        }
        by_source
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::keyspace::DEFAULT_KEYSPACE_ID;
    use atoll_protocol::topology::Edit;

    use super::*;
    use crate::control::rebalance::factors::shares;
    use crate::deps::tests::first_of_three;
    use crate::healing::data_dir::tests::change;

    #[tokio::test]
    async fn a_retry_repeats_only_failures_of_the_same_joint_phase() {
        let folder = tempfile::tempdir().unwrap();
        let (deps, keyspace) = (first_of_three(&folder), DEFAULT_KEYSPACE_ID);
        change(&deps, Edit::Replicate { keyspace, factors: vec![("eu".parse().unwrap(), 2)] });
        change(&deps, Edit::JoinKeyspace(keyspace));
        let shares = shares(&deps.cluster, &deps.cluster.view(), keyspace).unwrap();
        let trees = Vec::from_iter(shares.iter().map(|share| share.tree));
        let all = BTreeMap::from([1, 2].map(|node| (NodeIndex(node), trees.clone())));

        let mut comparison = FinalComparison::default();
        comparison.resume(keyspace, Epoch(3));
        assert_eq!(comparison.remaining(&shares), all);
        comparison.record(trees.iter().map(|tree| (*tree, NodeIndex(1))));
        comparison.record(trees[1..].iter().map(|tree| (*tree, NodeIndex(2))));
        comparison.resume(keyspace, Epoch(3));
        assert_eq!(comparison.remaining(&shares), [(NodeIndex(2), vec![trees[0]])].into());
        comparison.resume(keyspace, Epoch(5));
        assert_eq!(comparison.remaining(&shares), all);
    }
}
