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
//! which both the old and the new replicas count, and which should last only seconds. The change is then *settled*: only the new
//! replicas count.
//!
//! The steps are those of a partition move (`rebalance/mod.rs`), applied to all partitions of one keyspace at once. But the
//! number of replicas changes, and a write acknowledged by a quorum may be on any majority of the current replicas. A future
//! replica therefore compares its data with all of them.

mod comparison;
mod decide;
mod pass;
mod share;

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{Factors, NextFactors};
use atoll_protocol::wire::{KeyspaceProgress, MoveReply, MoveRequest};
use parking_lot::Mutex;

use super::Moves;
use super::progress::Backlog;
use super::seal::drain_time;
use super::step_size::StepSize;
use super::take_over::{POLL_INTERVAL, SPREAD};
use super::transfers::Transfers;
use crate::cluster::net::variant;
use crate::cluster::state::View;
use crate::deps::Deps;
use crate::healing::repair::{MerkleTreeId, Urgency};
use crate::runtime::join::join_all;
use crate::runtime::workers::{Next, Report, Worker};

use comparison::{FinalComparison, Joint};
use pass::Pass;
use share::Role;

pub(super) use decide::FactorDecider;
pub(super) use share::{Share, shares};

/// How long outgoing replicas keep serving requests that were planned while the keyspace was joint. No partition can be moved and
/// dropped within this time.
const LEAVING_FOR: Duration = Duration::from_secs(10);

/// This node's copy progress for each keyspace whose factors are changing.
#[derive(Default)]
pub(super) struct KeyspaceCopies(Mutex<VecMap<KeyspaceId, KeyspaceCopy>>);

struct KeyspaceCopy {
    /// The target replication factors.
    factors: Factors,
    /// The trees copied in the current pass.
    trees: BTreeSet<MerkleTreeId>,
    /// The trees copied in the previous pass.
    previous: BTreeSet<MerkleTreeId>,
    pass: Pass,
    step: StepSize,
    /// The joint epoch for which this node has completed the final comparison with all replicas.
    complete: Option<Epoch>,
}

/// The worker that copies keyspaces, and runs the final comparison once they are joint.
pub(super) struct KeyspaceCopier {
    moves: Moves,
    comparison: FinalComparison,
    /// When this node saw each joint stage begin and end.
    heard: VecMap<(KeyspaceId, Epoch), (MonoTime, Option<MonoTime>)>,
}

impl KeyspaceCopier {
    pub(super) fn new(moves: Moves) -> Self {
        Self { moves, comparison: FinalComparison::default(), heard: VecMap::new() }
    }

    /// Removes the seal of each keyspace whose joint phase ended more than `LEAVING_FOR` ago. A seal makes this node reject the
    /// requests that were planned before the joint phase.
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
        let env = &self.moves.inner.deps.env;
        let transfers = self.moves.transfers().await;
        let view = &transfers.view;
        let changes: Vec<(KeyspaceId, NextFactors)> =
            view.topology.factor_changes().map(|(id, next)| (id, next.clone())).collect();
        let now = env.mono();
        self.moves.inner.keyspace_copies.retain(&changes, now);
        let (mut pending, mut due) = (0, Joint::new());
        let has_joint = changes.iter().any(|(_, next)| next.joint.is_some());
        let mut next_look = Next::Wait(POLL_INTERVAL);
        for (keyspace, next) in changes {
            let Some(shares) = transfers.shares.get(&keyspace) else { continue };
            pending += self.moves.inner.keyspace_copies.left(keyspace, shares).len() as u64;
            report.pending(pending);
            match next.joint {
                // Paced copies must not delay the end of a joint phase.
                None if view.topology.is_paused() || has_joint => {}
                None => {
                    if self.moves.copy_some(keyspace, shares).await {
                        next_look = Next::Step;
                    }
                    self.moves.inner.keyspace_copies.end_pass(keyspace, shares, env.mono());
                }
                Some(since) => {
                    let (heard, _) = *self.heard.entry((keyspace, since)).or_insert((now, None));
                    let is_complete = self.moves.inner.keyspace_copies.is_complete(keyspace, since);
                    let delay = SPREAD + drain_time(&self.moves.inner.deps).unwrap_or_default();
                    if !is_complete && now.since(heard) >= delay {
                        due.insert((keyspace, since));
                    }
                    next_look = Next::Wait(POLL_INTERVAL / 4);
                }
            }
        }
        if !due.is_empty() {
            self.moves.finish_keyspaces(due, &transfers, &mut self.comparison).await;
        }
        report.pending(pending);
        self.forget_old_seals(view, now);
        next_look
    }
}

impl KeyspaceCopies {
    /// Discards the progress of changes that have ended or have a new target, and starts tracking new ones.
    fn retain(&self, changes: &[(KeyspaceId, NextFactors)], now: MonoTime) {
        let mut copies = self.0.lock();
        copies.retain(|id, copy| {
            changes.iter().any(|(keyspace, next)| keyspace == id && next.factors == copy.factors)
        });
        for (id, next) in changes {
            copies.entry(*id).or_insert_with(|| KeyspaceCopy {
                factors: next.factors.clone(),
                trees: BTreeSet::new(),
                previous: BTreeSet::new(),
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

    /// Applies `change` to the progress of `keyspace`, if it is still tracked.
    fn note(&self, keyspace: KeyspaceId, change: impl FnOnce(&mut KeyspaceCopy)) {
        if let Some(copy) = self.0.lock().get_mut(&keyspace) {
            change(copy);
        }
    }

    /// Once the current pass has copied all partitions, starts another one if that is needed to catch up with recent writes.
    fn end_pass(&self, keyspace: KeyspaceId, shares: &[Share], now: MonoTime) {
        if !self.left(keyspace, shares).is_empty() {
            return;
        }
        self.note(keyspace, |copy| {
            copy.pass = copy.pass.after(now);
            if copy.pass.ended.is_none() {
                copy.previous = std::mem::take(&mut copy.trees);
            }
        });
    }

    /// The partitions that this pass has copied.
    pub(super) fn copied(&self, keyspace: KeyspaceId) -> Vec<Partition> {
        let copies = self.0.lock();
        let trees = copies.get(&keyspace).into_iter().flat_map(|copy| &copy.trees);
        trees.map(|tree| tree.partition).collect()
    }

    /// The number of partitions that the joint phase must wait for. It is at least one unless the copy is recent.
    fn awaited(&self, keyspace: KeyspaceId, shares: &[Share], now: MonoTime) -> usize {
        let left: Vec<&Share> = self.left(keyspace, shares);
        match self.0.lock().get(&keyspace).filter(|copy| copy.pass.is_recent(now)) {
            Some(copy) => left.iter().filter(|share| !copy.previous.contains(&share.tree)).count(),
            None => left.len().max(1),
        }
    }

    /// The `shares` that this node still has to copy as a new replica.
    fn left<'a>(&self, keyspace: KeyspaceId, shares: &'a [Share]) -> Vec<&'a Share> {
        let copies = self.0.lock();
        let copied = copies.get(&keyspace).map(|copy| &copy.trees);
        let is_left = |share: &&Share| {
            // Skip a partition whose other replicas were all lost, because there is no source to copy from.
            share.role == Role::Newcomer
                && !share.others.is_empty()
                && copied.is_none_or(|trees| !trees.contains(&share.tree))
        };
        shares.iter().filter(is_left).collect()
    }
}

impl Moves {
    /// This node's progress on replication factor changes.
    pub(super) fn keyspace_progress(&self, transfers: &Transfers) -> KeyspaceProgress {
        let view = &transfers.view;
        let copies = &self.inner.keyspace_copies;
        let mut progress = KeyspaceProgress::default();
        // Report no completion until this node serves reads after its start, because the old replicas are needed until then.
        let is_decided = !matches!(
            self.inner.deps.replica.standing(),
            ServingState::Undecided | ServingState::Unconfirmed
        );
        for (keyspace, next) in view.topology.factor_changes() {
            let Some(shares) = transfers.shares.get(&keyspace) else { continue };
            let left = copies.awaited(keyspace, shares, self.inner.deps.env.mono());
            progress.left.push((keyspace, u32::try_from(left).unwrap_or(u32::MAX)));
            let is_ready =
                is_decided && self.inner.deps.indexes.is_built(None, &|id| id == keyspace);
            let since = next.joint.filter(|since| is_ready && copies.is_complete(keyspace, *since));
            progress.complete.extend(since.map(|since| (keyspace, since)));
        }
        progress
    }

    /// What this node still has to copy for replication factor changes.
    pub(super) fn factor_backlog(&self, transfers: &Transfers) -> Backlog {
        let (copies, mut backlog) = (&self.inner.keyspace_copies, Backlog::default());
        for (keyspace, next) in transfers.view.topology.factor_changes() {
            let Some(shares) = transfers.shares.get(&keyspace) else { continue };
            if let Some(since) = next.joint {
                backlog.comparing +=
                    if copies.is_complete(keyspace, since) { 0 } else { shares.len() };
                continue;
            }
            let left = copies.left(keyspace, shares);
            let all = copies.0.lock();
            let is_copied = |share: &&&Share| {
                all.get(&keyspace).is_some_and(|copy| copy.previous.contains(&share.tree))
            };
            let comparing = left.iter().filter(is_copied).count();
            backlog.comparing += comparing;
            backlog.uncopied += left.len() - comparing;
        }
        backlog
    }

    /// Starts rejecting requests planned before `keyspace` entered its joint phase in epoch `since`. Returns whether they are now
    /// rejected.
    pub(super) fn seal_keyspace(&self, keyspace: KeyspaceId, since: Epoch) -> bool {
        let deps @ Deps { cluster, .. } = &self.inner.deps;
        let view = cluster.view();
        let joint = view.topology.next_factors(keyspace).and_then(|next| next.joint);
        let is_current = deps.standing_for_peers() == ServingState::Serving && joint == Some(since);
        if is_current {
            cluster.seal_keyspace(keyspace, since);
        }
        is_current
    }

    /// Asks the nodes of this datacenter that fetch parts of `left` over the WAN which partitions they have copied. Omits nodes
    /// that are down or do not support the request.
    async fn copied_nearby(
        &self,
        keyspace: KeyspaceId,
        left: &[&Share],
    ) -> VecMap<NodeIndex, BTreeSet<Partition>> {
        let own = self.inner.deps.cluster.own();
        let mut first: BTreeSet<NodeIndex> = left.iter().filter_map(|share| share.first).collect();
        first.retain(|&node| node != own && self.inner.deps.lives(node));
        let request = MoveRequest::KeyspaceCopied(keyspace);
        self.ask_all(
            first,
            &request,
            variant!(MoveReply::KeyspaceCopied(partitions) => partitions.into_iter().collect()),
        )
        .await
    }

    /// Copies the next batch of new partitions, each from one source. Returns whether any was copied.
    async fn copy_some(&self, keyspace: KeyspaceId, shares: &[Share]) -> bool {
        let left = self.inner.keyspace_copies.left(keyspace, shares);
        let nearby = self.copied_nearby(keyspace, &left).await;
        let mut by_source = VecMap::<NodeIndex, Vec<MerkleTreeId>>::new();
        for share in left {
            let first = share.first.and_then(|node| Some((node, nearby.get(&node)?)));
            let source = match first {
                Some((node, copied)) => copied.contains(&share.tree.partition).then_some(node),
                None if share.first.is_some_and(|first| self.is_about_to_meet(first)) => None,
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

    /// Whether this node or `node`, in the same datacenter, is still joining. Copying without `node` would send its partitions
    /// over the WAN twice.
    fn is_about_to_meet(&self, node: NodeIndex) -> bool {
        let cluster = &self.inner.deps.cluster;
        let (topology, own) = (&cluster.view().topology, cluster.own());
        node != own && [node, own].iter().any(|member| topology.member(*member).never_came())
    }
}
