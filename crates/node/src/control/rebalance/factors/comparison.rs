//! The final comparison of joint keyspaces. Keyspaces with the same replicas share their Merkle trees, so each tree is compared
//! once for all of them. A retry repeats only the trees that failed.

use std::collections::BTreeSet;

use atoll_protocol::collections::{VecMap, VecSet};
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{MoveReply, MoveRequest};
use futures_util::{StreamExt, stream};

use super::share::{Role, Share};
use crate::cluster::net::variant;
use crate::control::rebalance::Moves;
use crate::control::rebalance::plan::Copied;
use crate::control::rebalance::seal::outlast_leases;
use crate::control::rebalance::take_over::{SEAL_MAX, UNSEALED};
use crate::control::rebalance::transfers::Transfers;
use crate::healing::repair::{MerkleTreeId, Urgency};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;

/// How many requests to seal a keyspace are in flight to one replica.
const SEALS_IN_FLIGHT: usize = 32;

/// Keyspaces, each with the epoch in which it became joint.
pub(super) type Joint = VecSet<(KeyspaceId, Epoch)>;

/// The trees that were compared with a replica after it had sealed all `joint` keyspaces.
#[derive(Default)]
pub(super) struct FinalComparison {
    joint: Joint,
    compared: Copied,
}

impl FinalComparison {
    /// Keeps the progress only if it covers all of `joint`. Writes between two phases do not reach the new replicas.
    fn resume(&mut self, joint: &Joint) {
        if !joint.iter().all(|phase| self.joint.contains(phase)) {
            self.compared.clear();
        }
        self.joint.clone_from(joint);
    }

    fn record(&mut self, compared: impl IntoIterator<Item = (MerkleTreeId, NodeIndex)>) {
        self.compared.extend(compared);
    }

    /// The trees that must still be compared with each current replica.
    fn remaining<'a>(
        &self,
        shares: impl IntoIterator<Item = &'a Share>,
    ) -> VecMap<NodeIndex, BTreeSet<MerkleTreeId>> {
        let mut by_source = VecMap::<NodeIndex, BTreeSet<MerkleTreeId>>::new();
        for Share { tree, others, .. } in shares {
            for (source, _) in others {
                if !self.compared.contains(&(*tree, *source)) {
                    by_source.entry(*source).or_default().insert(*tree);
                }
            }
        }
        by_source
    }
}

impl Moves {
    /// Makes all current replicas reject outdated requests for the `joint` keyspaces, and then runs the final comparison with
    /// each. It is not paced, because requests need both sets of replicas until it ends.
    pub(super) async fn finish_keyspaces(
        &self,
        mut joint: Joint,
        transfers: &Transfers,
        comparison: &mut FinalComparison,
    ) {
        let _alone = self.inner.exclusive.lock().await;
        // Reject outdated requests locally too, because this node may itself be a current replica.
        joint.retain(|&(keyspace, since)| self.seal_keyspace(keyspace, since));
        outlast_leases(&self.inner.deps).await;
        comparison.resume(&joint);
        let groups = group_by_shares(&joint, transfers);
        let remaining = comparison.remaining(groups.iter().flat_map(|(shares, _)| *shares));
        let copies = remaining.into_iter().map(async |(from, trees)| {
            if !seeded_bug(Mutant::CopiedBeforeSeal) && !self.has_sealed(from, &joint).await {
                self.inner.receiving.progress.note_failure(from, UNSEALED.to_owned());
                return Copied::new();
            }
            let trees =
                self.copy(from, trees.into_iter().collect::<Vec<_>>(), Urgency::Urgent).await;
            trees.into_iter().map(|tree| (tree, from)).collect()
        });
        comparison.record(join_all(copies).await.into_iter().flatten());
        for (shares, keyspaces) in groups {
            if !comparison.remaining(shares).is_empty() && !seeded_bug(Mutant::IncompleteCounts) {
                continue;
            }
            let newcomer = shares.iter().filter(|share| share.role == Role::Newcomer);
            let taken: BTreeSet<Partition> = newcomer.map(|share| share.tree.partition).collect();
            if let Err(error) = self.forget_counters(&taken).await {
                tracing::warn!(%error, "the replicas of a keyspace are not complete yet");
                return;
            }
            for (keyspace, since) in keyspaces {
                self.inner.keyspace_copies.note(keyspace, |copy| copy.complete = Some(since));
            }
        }
    }

    /// Asks `from` to reject requests that were planned before the `joint` phase. Returns whether it confirmed for all keyspaces.
    async fn has_sealed(&self, from: NodeIndex, joint: &Joint) -> bool {
        let seals = stream::iter(joint.clone()).map(|(keyspace, since)| async move {
            let request = MoveRequest::SealKeyspace(keyspace, since);
            let until = self.inner.deps.env.mono().after(SEAL_MAX);
            let read = variant!(MoveReply::KeyspaceSealed(sealed) => sealed);
            self.ask(from, &request, until, read).await.unwrap_or(false)
        });
        seals.buffer_unordered(SEALS_IN_FLIGHT).all(std::future::ready).await
    }
}

/// Groups the keyspaces that have the same shares.
fn group_by_shares<'a>(joint: &Joint, transfers: &'a Transfers) -> Vec<(&'a [Share], Joint)> {
    let mut groups = Vec::<(&[Share], Joint)>::new();
    for &(keyspace, since) in joint {
        let Some(shares) = transfers.shares.get(&keyspace) else { continue };
        match groups.iter_mut().find(|(known, _)| std::ptr::eq(*known, &**shares)) {
            Some((_, group)) => group.extend([(keyspace, since)]),
            None => groups.push((&**shares, Joint::from([(keyspace, since)]))),
        }
    }
    groups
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
        let trees: Vec<_> = shares.iter().map(|share| share.tree).collect();
        let all =
            VecMap::from([1, 2].map(|node| (NodeIndex(node), trees.iter().copied().collect())));

        let mut comparison = FinalComparison::default();
        comparison.resume(&[(keyspace, Epoch(3))].into());
        assert_eq!(comparison.remaining(&shares), all);
        comparison.record(trees.iter().map(|tree| (*tree, NodeIndex(1))));
        comparison.record(trees[1..].iter().map(|tree| (*tree, NodeIndex(2))));
        comparison.resume(&[(keyspace, Epoch(3))].into());
        assert_eq!(comparison.remaining(&shares), [(NodeIndex(2), [trees[0]].into())].into());
        comparison.resume(&[(keyspace, Epoch(3)), (KeyspaceId(7), Epoch(3))].into());
        assert_eq!(comparison.remaining(&shares), all, "the second keyspace was not sealed");
        comparison.record(trees.iter().map(|tree| (*tree, NodeIndex(1))));
        comparison.resume(&[(keyspace, Epoch(5))].into());
        assert_eq!(comparison.remaining(&shares), all);
    }
}
