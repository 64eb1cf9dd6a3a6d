//! Partition transfer on the new owner: copies incoming partitions, and runs the final comparison once they are joint.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::collections::{VecMap, VecSet, tree_of};
use atoll_protocol::ids::{DcIndex, Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{MoveProgress, MoveReply, MoveRequest};
use parking_lot::Mutex;

use super::Moves;
use super::plan::{Copied, Incoming, by_source, near_first, next_copies, refreshes};
use super::step_size::StepSize;
use super::transfers::Transfers;
use crate::cluster::net::variant;
use crate::deps::Deps;
use crate::healing::repair::{MerkleTreeId, Urgency};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;
use crate::runtime::workers::{Next, Report, Worker};

/// How often an idle worker checks for incoming partitions.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The initial retry delay when nothing could be copied. It is short, because a new node connects within milliseconds.
const RETRY_MIN: Duration = Duration::from_millis(20);

/// The longest time that a partition is joint before its old owner refuses older requests. By then most coordinators know the
/// epoch, and their earlier requests have ended. Safety does not depend on it: a refused request is planned again.
pub(super) const SPREAD: Duration = Duration::from_secs(1);

/// The fixed part of the delay before a joint partition is sealed (closed to older requests). It gives coordinators time to sync
/// the new topology, and replicas time to sync their puts.
const SPREAD_MIN: Duration = Duration::from_millis(100);

/// The round trips that are added to the delay before a partition is sealed (closed to older requests): one for a coordinator to
/// hear of the epoch, one to fetch the topology, and two for a forwarded put.
const SPREAD_ROUND_TRIPS: u32 = 4;

/// The timeout of the call that closes partitions to older requests. The old owner syncs its log before it replies.
pub(super) const SEAL_MAX: Duration = Duration::from_secs(5);

/// Why a source does not seal its data.
pub(super) const UNSEALED: &str = "it is being refilled, or lacks the latest topology";

type BySource = VecMap<NodeIndex, Vec<MerkleTreeId>>;

/// This node's progress on incoming partitions.
#[derive(Default)]
pub(super) struct TakenOver {
    pub(super) copied: Mutex<Copied>,
    /// For each partition, its joint epoch and the trees whose final comparison has completed since then.
    complete: Mutex<BTreeMap<Partition, (Epoch, Vec<MerkleTreeId>)>>,
}

impl TakenOver {
    /// The progress of a node in `dc` on `incoming`.
    pub(super) fn progress(&self, dc: DcIndex, incoming: &[Incoming]) -> MoveProgress {
        let (copied, complete) = (self.copied.lock(), self.complete.lock());
        let is_copied =
            |incoming: &&Incoming| incoming.trees.iter().all(|tree| tree.is_copied(dc, &copied));
        let complete = incoming.iter().filter(|incoming| is_complete(incoming, &complete));
        MoveProgress {
            copied: incoming.iter().filter(is_copied).map(|incoming| incoming.partition).collect(),
            complete: complete
                .filter_map(|incoming| Some((incoming.partition, incoming.joint?)))
                .collect(),
        }
    }

    /// Discards the progress of moves that are no longer in `incoming`.
    fn retain(&self, incoming: &[Incoming]) {
        let trees = incoming.iter().flat_map(|incoming| &incoming.trees);
        let sources = trees.flat_map(|tree| tree.nodes().into_iter().map(|node| (tree.tree, node)));
        let sources: Copied = sources.collect();
        self.copied.lock().retain(|source| sources.contains(source));
        let joint = tree_of(incoming.iter().map(|incoming| (incoming.partition, incoming.joint)));
        let is_current = |partition: &Partition, (since, _): &mut (Epoch, Vec<MerkleTreeId>)| {
            joint.get(partition).copied().flatten() == Some(*since)
        };
        self.complete.lock().retain(is_current);
    }
}

/// Whether every tree of `incoming` is complete. A keyspace created in the meantime may have added one.
fn is_complete(
    incoming: &Incoming,
    complete: &BTreeMap<Partition, (Epoch, Vec<MerkleTreeId>)>,
) -> bool {
    complete.get(&incoming.partition).is_some_and(|(since, trees)| {
        incoming.joint == Some(*since)
            && incoming.trees.iter().all(|share| trees.contains(&share.tree))
    })
}

/// The worker that copies incoming partitions before this node counts towards their quorums.
pub(super) struct Copier {
    moves: Moves,
    size: StepSize,
    /// The wait after the next step that copies nothing.
    retry: Duration,
    /// The epoch at the start of the last step.
    epoch: Epoch,
}

impl Copier {
    pub(super) fn new(moves: Moves) -> Self {
        Self { moves, size: StepSize::MOVES, retry: RETRY_MIN, epoch: Epoch(0) }
    }
}

impl Worker for Copier {
    async fn woken(&mut self) -> Duration {
        self.moves.inner.deps.cluster.later_epoch(self.epoch).await;
        Duration::ZERO
    }

    async fn step(&mut self, report: &Report) -> Next {
        let Moves { inner } = &self.moves;
        self.epoch = inner.deps.cluster.view().topology.epoch();
        let at_once = self.size.partitions;
        let (pending, [refreshes, next]) = self
            .moves
            .with_transfers(move |moves, transfers| {
                moves.report_progress(transfers);
                moves.plan_copies(transfers, at_once)
            })
            .await;
        report.pending(pending);
        if inner.deps.cluster.view().topology.is_paused() {
            return Next::Wait(POLL_INTERVAL);
        }
        let copies = next
            .into_iter()
            .map(async |(from, trees)| (from, self.moves.copy(from, trees, Urgency::Paced).await));
        let copies = async {
            self.moves.refresh(refreshes, Urgency::Paced).await;
            join_all(copies).await
        };
        let (mut has_copied, began) = (false, inner.deps.env.mono());
        for (from, trees) in self.moves.reporting(self.moves.measured(copies)).await {
            has_copied |= !trees.is_empty();
            inner.taken_over.copied.lock().extend(trees.into_iter().map(|tree| (tree, from)));
        }
        self.size.adapt(has_copied.then(|| inner.deps.env.mono().since(began)));
        if has_copied {
            return Next::Step;
        }
        let wait = self.retry;
        self.retry = (wait * 3 / 2).min(POLL_INTERVAL);
        Next::Wait(wait)
    }
}

/// The worker that runs the final comparison of joint partitions.
pub(super) struct Finisher {
    moves: Moves,
    /// When this node learned that each partition is joint.
    heard: BTreeMap<(Partition, Epoch), MonoTime>,
    /// The epoch at the start of the last step.
    epoch: Epoch,
}

impl Finisher {
    pub(super) fn new(moves: Moves) -> Self {
        Self { moves, heard: BTreeMap::new(), epoch: Epoch(0) }
    }
}

/// How long a partition is joint before it is sealed (closed to older requests), given the round-trip times to the connected
/// peers.
fn seal_delay(rtts: impl Iterator<Item = Duration>) -> Duration {
    (SPREAD_MIN + rtts.max().unwrap_or(SPREAD) * SPREAD_ROUND_TRIPS).min(SPREAD)
}

impl Worker for Finisher {
    async fn woken(&mut self) -> Duration {
        self.moves.inner.deps.cluster.later_epoch(self.epoch).await;
        Duration::ZERO
    }

    async fn step(&mut self, _report: &Report) -> Next {
        let Deps { env, cluster, peers, .. } = &self.moves.inner.deps;
        let topology = cluster.view().topology.clone();
        self.epoch = topology.epoch();
        let mut joint = self.moves.transfers().await.joint.clone();
        let names: VecSet<_> = joint
            .iter()
            .filter_map(|incoming| Some((incoming.partition, incoming.joint?)))
            .collect();
        self.heard.retain(|name, _| names.contains(name));
        if joint.is_empty() {
            return Next::Wait(POLL_INTERVAL);
        }
        let (now, delay) =
            (env.mono(), seal_delay(topology.node_indices().filter_map(|node| peers.rtt(node))));
        let mut wait = POLL_INTERVAL / 10;
        let complete = self.moves.inner.taken_over.complete.lock().clone();
        joint.retain(|incoming| {
            let Some(since) = incoming.joint else { return false };
            let heard = *self.heard.entry((incoming.partition, since)).or_insert(now);
            let left = delay.saturating_sub(now.since(heard));
            if !left.is_zero() {
                wait = wait.min(left);
            }
            left.is_zero() && !is_complete(incoming, &complete)
        });
        if !joint.is_empty() {
            self.moves.finish(joint).await;
        }
        Next::Wait(wait)
    }
}

impl Moves {
    /// The number of trees left to copy, the [`refreshes`] that come first, and the next `at_once` trees of each source.
    fn plan_copies(
        &self,
        Transfers { incoming, .. }: &Transfers,
        at_once: usize,
    ) -> (u64, [BySource; 2]) {
        let deps = &self.inner.deps;
        self.inner.taken_over.retain(incoming);
        let copied = self.inner.taken_over.copied.lock().clone();
        let mut left = by_source(incoming.iter().flat_map(|incoming| &incoming.trees), &copied);
        let pending = left.values().map(|trees| trees.len() as u64).sum();
        near_first(&mut left, |node| self.is_local(node) && deps.lives(node));
        let next = next_copies(left, at_once, |node| deps.lives(node));
        (pending, [self.plan_refreshes(incoming, &next), next])
    }

    fn plan_refreshes(&self, incoming: &[Incoming], next: &BySource) -> BySource {
        let deps = &self.inner.deps;
        let is_remote = |node| {
            !self.is_local(node) && deps.lives(node) && !seeded_bug(Mutant::NearCopyNotRefreshed)
        };
        let remote = next.iter().filter(|(from, _)| is_remote(**from)).flat_map(|(_, trees)| trees);
        let trees = incoming.iter().flat_map(|incoming| &incoming.trees);
        refreshes(trees, &remote.copied().collect(), |node| self.is_local(node) && deps.lives(node))
    }

    /// Repeats copies from nearby sources. A failure only leaves more to the remote ones.
    async fn refresh(&self, trees: BySource, urgency: Urgency) {
        if !trees.is_empty() {
            join_all(trees.into_iter().map(|(from, trees)| self.copy(from, trees, urgency))).await;
        }
    }

    fn is_local(&self, node: NodeIndex) -> bool {
        let cluster = &self.inner.deps.cluster;
        cluster.view().topology.node(node).is_some_and(|node| node.dc == cluster.own_dc())
    }

    /// Makes the old owners of the `joint` partitions reject outdated requests, and then copies the remaining differences.
    async fn finish(&self, joint: Vec<Incoming>) {
        let _alone = self.inner.exclusive.lock().await;
        let since = tree_of(
            joint.iter().filter_map(|incoming| Some((incoming.partition, incoming.joint?))),
        );
        let sources = by_source(joint.iter().flat_map(|incoming| &incoming.trees), &Copied::new());
        self.refresh(self.plan_refreshes(&joint, &sources), Urgency::Urgent).await;
        let copies = sources.into_iter().map(async |(from, mut trees)| {
            let partitions: BTreeSet<Partition> = trees.iter().map(|tree| tree.partition).collect();
            let wanted = partitions
                .into_iter()
                .filter_map(|partition| Some((partition, *since.get(&partition)?)));
            let sealed = if seeded_bug(Mutant::CopiedBeforeSeal) {
                since.keys().copied().collect()
            } else {
                self.have_sealed(from, wanted.collect()).await
            };
            trees.retain(|tree| sealed.contains(&tree.partition));
            (from, self.copy(from, trees, Urgency::Urgent).await)
        });
        let mut done = Copied::new();
        for (from, trees) in join_all(copies).await {
            done.extend(trees.into_iter().map(|tree| (tree, from)));
        }
        let mut complete = joint;
        if !seeded_bug(Mutant::IncompleteCounts) {
            let dc = self.inner.deps.cluster.own_dc();
            complete.retain(|incoming| incoming.trees.iter().all(|tree| tree.is_copied(dc, &done)));
        }
        if let Err(error) = self
            .forget_counters(&complete.iter().map(|incoming| incoming.partition).collect())
            .await
        {
            tracing::warn!(%error, "partitions are not taken over yet");
            return;
        }
        let complete = complete.into_iter().filter_map(|incoming| {
            let trees = incoming.trees.iter().map(|share| share.tree).collect();
            Some((incoming.partition, (incoming.joint?, trees)))
        });
        self.inner.taken_over.complete.lock().extend(complete);
    }

    /// Asks `from` to seal these partitions, that is, to reject requests planned before they became joint. Returns those that it
    /// sealed.
    async fn have_sealed(
        &self,
        from: NodeIndex,
        partitions: Vec<(Partition, Epoch)>,
    ) -> BTreeSet<Partition> {
        let (wanted, progress) = (partitions.len(), &self.inner.receiving.progress);
        let request = MoveRequest::Seal(partitions);
        let until = self.inner.deps.env.mono().after(SEAL_MAX);
        let sealed =
            self.ask(from, &request, until, variant!(MoveReply::Sealed(partitions) => partitions));
        match sealed.await {
            Ok(partitions) => {
                if partitions.len() < wanted {
                    progress.note_failure(from, UNSEALED.to_owned());
                }
                partitions.into_iter().collect()
            }
            Err(error) => {
                progress.note_failure(from, error.clone());
                tracing::debug!(%from, error, "partitions are not sealed yet");
                BTreeSet::new()
            }
        }
    }

    /// Renews the incarnation if this node minted dots in one of these partitions as an earlier owner. One of those writes may be
    /// on two other replicas but missing here, and the next counter would wrongly claim to have seen it.
    pub(super) async fn forget_counters(&self, taken: &BTreeSet<Partition>) -> Result<(), String> {
        let minted = self.inner.deps.replica.minted();
        let is_known = taken.iter().any(|partition| minted.contains_key(partition));
        if !is_known || seeded_bug(Mutant::RegainedUnderOldIncarnation) {
            return Ok(());
        }
        self.inner.deps.renew_incarnation().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seal_waits_for_the_farthest_peer_but_at_most_a_second() {
        let delay = |rtts: &[u64]| seal_delay(rtts.iter().map(|rtt| Duration::from_millis(*rtt)));
        let delays = [delay(&[1, 1]), delay(&[1, 80, 30]), delay(&[300]), delay(&[])];
        assert_eq!(delays, [104, 420, 1_000, 1_000].map(Duration::from_millis));
    }
}
