//! Replication factor changes: each future replica of a keyspace copies the partitions that it will hold.
//!
//! ```text
//! topology: next factors ─▶ copy from one replica ─copied─▶ decide.rs: joint ─▶ all replicas seal the keyspace, compare with each
//!                                                                                          │ complete
//!                                                     settled ◀───────────── decide.rs ◀───┘
//! ```
//!
//! In a datacenter that has no replica yet, one node copies each partition over the WAN, and the others copy it from that node.
//!
//! Copying repeats until a pass is short (`pass.rs`). Writes that arrive during the copy must not pile up for the joint stage, in
//! which both the old and the new replicas count, and which should last only seconds.
//!
//! The steps are those of a partition move (`rebalance/mod.rs`), applied to all partitions of one keyspace at once. But the
//! number of replicas changes, and a write acknowledged by a quorum may be on any majority of the current replicas. A future
//! replica therefore compares its data with all of them.

mod decide;
mod pass;
mod share;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{Factors, NextFactors};
use atoll_protocol::wire::{Feature, KeyspaceProgress, MoveReply, MoveRequest};
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::Moves;
use super::plan::Copied;
use super::step_size::StepSize;
use super::take_over::{POLL_INTERVAL, SEAL_MAX, SPREAD};
use crate::cluster::state::View;
use crate::deps::Deps;
use crate::healing::repair::{MerkleTreeId, Urgency};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};

use pass::Pass;
use share::{Role, Share, shares};

pub(super) use decide::FactorDecider;

/// How long replicas that leave take part in what was planned while the keyspace was joint. By then no partition can have moved and
/// been dropped.
const LEAVING_FOR: Duration = Duration::from_secs(10);

/// What this node has copied of keyspaces whose factors change.
#[derive(Default)]
pub(super) struct KeyspaceCopies(Mutex<BTreeMap<KeyspaceId, KeyspaceCopy>>);

struct KeyspaceCopy {
    /// What it is copied for.
    factors: Factors,
    /// What this pass has copied.
    trees: BTreeSet<MerkleTreeId>,
    pass: Pass,
    step: StepSize,
    /// The joint epoch since which this node has compared itself with all replicas.
    complete: Option<Epoch>,
}

/// Copies, and finishes what is joint.
pub(super) struct KeyspaceCopier {
    moves: Moves,
    /// When this node heard that each became joint, and when it saw that it is no more.
    heard: BTreeMap<(KeyspaceId, Epoch), (MonoTime, Option<MonoTime>)>,
}

impl KeyspaceCopier {
    pub(super) fn new(moves: Moves) -> Self {
        Self { moves, heard: BTreeMap::new() }
    }

    /// Forgets seals that no request needs any more.
    fn forget_old_seals(&mut self, view: &View, now: MonoTime) {
        let cluster = &self.moves.inner.deps.cluster;
        self.heard.retain(|(keyspace, since), (_, ended)| {
            let joint = view.topology.next_factors(*keyspace).and_then(|next| next.joint);
            if joint == Some(*since) {
                return true;
            }
            let is_over = now.since(*ended.get_or_insert(now)) > LEAVING_FOR;
            if is_over && joint.is_none() {
                cluster.forget_keyspace_seal(*keyspace);
            }
            !is_over
        });
    }
}

impl Worker for KeyspaceCopier {
    async fn step(&mut self, report: &Report) -> Next {
        let Deps { env, cluster, .. } = &self.moves.inner.deps;
        let view = cluster.view();
        let changes: Vec<(KeyspaceId, NextFactors)> =
            view.topology.factor_changes().map(|(id, next)| (id, next.clone())).collect();
        let now = env.mono();
        self.moves.inner.keyspace_copies.retain(&changes, now);
        let mut pending = 0;
        let mut next_look = Next::Wait(POLL_INTERVAL);
        for (keyspace, next) in changes {
            let Some(shares) = shares(cluster, &view, keyspace) else { continue };
            pending += self.moves.inner.keyspace_copies.left(keyspace, &shares).len() as u64;
            report.pending(pending);
            match next.joint {
                None if view.topology.is_paused() => {}
                None => {
                    if self.moves.copy_some(keyspace, &shares).await {
                        next_look = Next::Step;
                    }
                    self.moves.inner.keyspace_copies.end_pass(keyspace, &shares, env.mono());
                }
                Some(since) => {
                    let (heard, _) = *self.heard.entry((keyspace, since)).or_insert((now, None));
                    let is_complete = self.moves.inner.keyspace_copies.is_complete(keyspace, since);
                    if !is_complete && now.since(heard) >= SPREAD {
                        self.moves.finish_keyspace((keyspace, since), &shares).await;
                    }
                    next_look = Next::Wait(POLL_INTERVAL / 4);
                }
            }
        }
        report.pending(pending);
        self.forget_old_seals(&view, now);
        next_look
    }
}

impl KeyspaceCopies {
    /// Forgets what is not to be copied any more, and begins what is.
    fn retain(&self, changes: &[(KeyspaceId, NextFactors)], now: MonoTime) {
        let mut copies = self.0.lock();
        copies.retain(|id, copy| {
            changes.iter().any(|(of, next)| of == id && next.factors == copy.factors)
        });
        for (id, next) in changes {
            copies.entry(*id).or_insert_with(|| KeyspaceCopy {
                factors: next.factors.clone(),
                trees: BTreeSet::new(),
                pass: Pass::first(now),
                step: StepSize::FACTORS,
                complete: None,
            });
        }
    }

    fn step_size(&self, keyspace: KeyspaceId) -> StepSize {
        self.0.lock().get(&keyspace).map_or(StepSize::FACTORS, |copy| copy.step)
    }

    fn is_complete(&self, keyspace: KeyspaceId, since: Epoch) -> bool {
        self.0.lock().get(&keyspace).is_some_and(|copy| copy.complete == Some(since))
    }

    /// Notes `change` for a keyspace that is still to be copied.
    fn note(&self, keyspace: KeyspaceId, change: impl FnOnce(&mut KeyspaceCopy)) {
        if let Some(copy) = self.0.lock().get_mut(&keyspace) {
            change(copy);
        }
    }

    /// Begins another pass if everything is copied and one is needed.
    fn end_pass(&self, keyspace: KeyspaceId, shares: &[Share], now: MonoTime) {
        if !self.left(keyspace, shares).is_empty() {
            return;
        }
        self.note(keyspace, |copy| {
            copy.pass = copy.pass.after(now);
            if copy.pass.ended.is_none() {
                copy.trees.clear();
            }
        });
    }

    /// The partitions that this pass has copied.
    pub(super) fn copied(&self, keyspace: KeyspaceId) -> Vec<Partition> {
        let copies = self.0.lock();
        let trees = copies.get(&keyspace).into_iter().flat_map(|copy| &copy.trees);
        trees.map(|tree| tree.partition).collect()
    }

    /// Whether nothing is left to copy but what was written in the last seconds.
    fn is_copied(&self, keyspace: KeyspaceId) -> bool {
        self.0.lock().get(&keyspace).is_some_and(|copy| copy.pass.ended.is_some())
    }

    /// Those of `shares` that a newcomer still has to copy.
    fn left<'a>(&self, keyspace: KeyspaceId, shares: &'a [Share]) -> Vec<&'a Share> {
        let copies = self.0.lock();
        let copied = copies.get(&keyspace).map(|copy| &copy.trees);
        let is_left = |share: &&Share| {
            // Without another replica there is nothing to copy: all were lost.
            share.role == Role::Newcomer
                && !share.others.is_empty()
                && copied.is_none_or(|trees| !trees.contains(&share.tree))
        };
        shares.iter().filter(is_left).collect()
    }
}

impl Moves {
    /// How far this node is with keyspaces whose factors change.
    pub(super) fn keyspace_progress(&self) -> KeyspaceProgress {
        let cluster = &self.inner.deps.cluster;
        let view = cluster.view();
        let copies = &self.inner.keyspace_copies;
        let mut progress = KeyspaceProgress::default();
        // While it has just started it answers no reads, so that the old replicas are still needed.
        let is_decided = self.inner.deps.replica.standing() != ServingState::Undecided;
        for (keyspace, next) in view.topology.factor_changes() {
            let Some(shares) = shares(cluster, &view, keyspace) else { continue };
            // Between two passes there is something left, too.
            let fewest = usize::from(!copies.is_copied(keyspace));
            let left = copies.left(keyspace, &shares).len().max(fewest);
            progress.left.push((keyspace, u32::try_from(left).unwrap_or(u32::MAX)));
            let since =
                next.joint.filter(|since| is_decided && copies.is_complete(keyspace, *since));
            progress.complete.extend(since.map(|since| (keyspace, since)));
        }
        progress
    }

    /// Refuses from now on what was planned before `keyspace` became joint, in the epoch `since`; whether this node does.
    pub(super) fn seal_keyspace(&self, keyspace: KeyspaceId, since: Epoch) -> bool {
        let Deps { cluster, replica, .. } = &self.inner.deps;
        let view = cluster.view();
        let joint = view.topology.next_factors(keyspace).and_then(|next| next.joint);
        let is_current = replica.standing() == ServingState::Serving && joint == Some(since);
        if is_current {
            cluster.seal_keyspace(keyspace, since);
        }
        is_current
    }

    /// What the nodes nearby have copied that copy some of `left` from afar. Those that cannot say so, or are down, are left out.
    async fn copied_nearby(
        &self,
        keyspace: KeyspaceId,
        left: &[&Share],
    ) -> BTreeMap<NodeIndex, BTreeSet<Partition>> {
        let (own, directory) = (self.inner.deps.cluster.own(), &self.inner.directory);
        let mut first: BTreeSet<NodeIndex> = left.iter().filter_map(|share| share.first).collect();
        first.retain(|&node| {
            node != own
                && self.inner.deps.lives(node)
                && directory.knows(node, Feature::CopiesNearby)
        });
        let request = MoveRequest::KeyspaceCopied(keyspace);
        self.ask_all(first, &request, |reply| match reply {
            MoveReply::KeyspaceCopied(partitions) => Some(partitions.into_iter().collect()),
            _ => None,
        })
        .await
    }

    /// Copies some partitions that this node has no part in yet, each from one node; whether it got any.
    async fn copy_some(&self, keyspace: KeyspaceId, shares: &[Share]) -> bool {
        let left = self.inner.keyspace_copies.left(keyspace, shares);
        let nearby = self.copied_nearby(keyspace, &left).await;
        let mut by_source = BTreeMap::<NodeIndex, Vec<MerkleTreeId>>::new();
        for share in left {
            let first = share.first.and_then(|node| Some((node, nearby.get(&node)?)));
            let source = match first {
                Some((node, copied)) => copied.contains(&share.tree.partition).then_some(node),
                None => share.source(self.inner.deps.cluster.own_dc()),
            };
            if let Some(source) = source {
                by_source.entry(source).or_default().push(share.tree);
            }
        }
        let (env, step) = (&self.inner.deps.env, self.inner.keyspace_copies.step_size(keyspace));
        let began = env.mono();
        let copies = by_source.into_iter().map(async |(from, mut trees)| {
            trees.truncate(step.partitions);
            self.copy(from, trees, Urgency::Paced).await
        });
        let copied: Vec<Vec<MerkleTreeId>> = self.measured(join_all(copies)).await;
        let copied: Vec<MerkleTreeId> = copied.into_iter().flatten().collect();
        let has_copied = !copied.is_empty();
        self.inner.keyspace_copies.note(keyspace, |copy| {
            copy.trees.extend(copied);
            copy.step.adapt(has_copied.then(|| env.mono().since(began)));
        });
        has_copied
    }

    /// Compares this node with all present replicas, once they accept no more for themselves alone.
    async fn finish_keyspace(&self, (keyspace, since): (KeyspaceId, Epoch), shares: &[Share]) {
        let _alone = self.inner.exclusive.lock().await;
        let mut by_source = BTreeMap::<NodeIndex, Vec<MerkleTreeId>>::new();
        for Share { tree, others, .. } in shares {
            others.iter().for_each(|(of, _)| by_source.entry(*of).or_default().push(*tree));
        }
        // This node's own record counts among those of its partitions.
        if !self.seal_keyspace(keyspace, since) {
            return;
        }
        let wanted = by_source.values().map(Vec::len).sum::<usize>();
        let copies = by_source.into_iter().map(async |(from, trees)| {
            if !seeded_bug(Mutant::CopiedBeforeSeal)
                && !self.has_sealed(from, (keyspace, since)).await
            {
                return Copied::new();
            }
            let trees = self.copy(from, trees, Urgency::Paced).await;
            trees.into_iter().map(|tree| (tree, from)).collect()
        });
        let done: usize = join_all(copies).await.iter().map(Copied::len).sum();
        if done < wanted && !seeded_bug(Mutant::IncompleteCounts) {
            return;
        }
        let newcomer = shares.iter().filter(|share| share.role == Role::Newcomer);
        let taken: BTreeSet<Partition> = newcomer.map(|share| share.tree.partition).collect();
        if let Err(error) = self.forget_counters(&taken).await {
            tracing::warn!(%error, "the replicas of a keyspace are not complete yet");
            return;
        }
        self.inner.keyspace_copies.note(keyspace, |copy| copy.complete = Some(since));
    }

    /// Has `from` refuse what was planned before a keyspace became joint; whether it does.
    async fn has_sealed(&self, from: NodeIndex, (keyspace, since): (KeyspaceId, Epoch)) -> bool {
        let request = MoveRequest::SealKeyspace(keyspace, since);
        let until = self.inner.deps.env.mono().after(SEAL_MAX);
        let sealed = self.ask(from, &request, until, |reply| match reply {
            MoveReply::KeyspaceSealed(sealed) => Some(sealed),
            _ => None,
        });
        sealed.await.unwrap_or(false)
    }
}
