//! Keyspaces whose replication factors change: each next replica copies what it is to hold.
//!
//! ```text
//! topology: next factors ─▶ copy from one replica ─copied─▶ decide.rs: joint ─▶ all replicas seal the keyspace, compare with each
//!                                                                                          │ complete
//!                                                     settled ◀───────────── decide.rs ◀───┘
//! ```
//!
//! In a datacenter that has no replica yet, one node copies each partition from afar, and the others from that one.
//!
//! Copying goes on in passes until one is short: what is written meanwhile must not be left for the seconds in which both count.
//!
//! This is how a partition moves (`mod.rs`), for all partitions of one keyspace at once. But here the number of replicas changes, so
//! that what a quorum has acknowledged may be at any majority of the present ones: a next replica compares itself with all of them.

mod decide;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::directory::Standing;
use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{Factors, NextFactors};
use atoll_protocol::wire::{Feature, KeyspaceProgress, MoveReply, MoveRequest};
use atoll_seeded_bug::{Mutant, seeded_bug};
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::Moves;
use super::plan::Copied;
use super::take_over::{COPIED_AT_ONCE, LOOK_EVERY, SEAL_MAX, SPREAD};
use crate::cluster::{Cluster, View};
use crate::deps::Deps;
use crate::repair::{MerkleTreeId, Urgency};
use crate::workers::{Next, Report, Worker};

pub(super) use decide::FactorDecider;

/// How long replicas that leave take part in what was planned while the keyspace was joint. By then no partition can have moved and
/// been dropped.
const LEAVING_FOR: Duration = Duration::from_secs(10);

/// A pass over everything that took no longer leaves little for the joint stage.
const PASS_SHORT: Duration = Duration::from_secs(5);

/// How long a copy counts as a late one. Then another pass follows: the keyspace is not joint yet, perhaps because a node is away.
const FRESH_FOR: Duration = Duration::from_secs(30);

/// What this node has copied of keyspaces whose factors change.
#[derive(Default)]
pub(super) struct KeyspaceCopies(Mutex<BTreeMap<KeyspaceId, KeyspaceCopy>>);

struct KeyspaceCopy {
    /// What it is copied for.
    factors: Factors,
    /// What this pass has copied.
    trees: BTreeSet<MerkleTreeId>,
    pass: Pass,
    /// The joint epoch since which this node has compared itself with all replicas.
    complete: Option<Epoch>,
}

/// One look at everything that this node copies of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pass {
    began: MonoTime,
    /// How long the one before took.
    before: Option<Duration>,
    /// When the last pass that is needed ended.
    ended: Option<MonoTime>,
}

impl Pass {
    fn first(now: MonoTime) -> Self {
        Self { began: now, before: None, ended: None }
    }

    /// What follows once everything is copied. Another pass does, unless this one was short, or not much shorter than the one before.
    fn after(self, now: MonoTime) -> Self {
        if let Some(ended) = self.ended {
            return if now.since(ended) > FRESH_FOR { Self::first(now) } else { self };
        }
        let took = now.since(self.began);
        let is_last = took <= PASS_SHORT || self.before.is_some_and(|before| took * 4 > before * 3);
        match is_last {
            true => Self { ended: Some(now), ..self },
            false => Self { began: now, before: Some(took), ended: None },
        }
    }
}

/// What this node is to hold of a keyspace, with the present replicas. It may be one of them.
struct Share {
    tree: MerkleTreeId,
    /// Without this node, and those that are gone for good.
    others: Vec<(NodeIndex, DcIndex)>,
    role: Role,
    /// The node that copies it from afar, if this datacenter has no replica yet.
    first: Option<NodeIndex>,
}

impl Share {
    /// The replica to copy from: one in datacenter `own`, if there is any. Partitions are spread over them.
    fn source(&self, own: DcIndex) -> Option<NodeIndex> {
        let (near, far): (Vec<_>, Vec<_>) = self.others.iter().partition(|(_, dc)| *dc == own);
        let among = if near.is_empty() { far } else { near };
        among.get(self.tree.partition.0 as usize % among.len().max(1)).map(|(node, _)| *node)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// It has no part in the keyspace yet.
    Newcomer,
    /// It is a replica now.
    Replica,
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
        let mut next_look = Next::Wait(LOOK_EVERY);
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
                    next_look = Next::Wait(LOOK_EVERY / 4);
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
                complete: None,
            });
        }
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
            share.role == Role::Newcomer && copied.is_none_or(|trees| !trees.contains(&share.tree))
        };
        shares.iter().filter(is_left).collect()
    }
}

/// What this node is to hold of `keyspace`; `None` while it has not heard of that.
fn shares(cluster: &Cluster, view: &View, keyspace: KeyspaceId) -> Option<Vec<Share>> {
    let (own, dc) = (cluster.own(), cluster.own_dc());
    let definition = view.keyspaces.by_id(keyspace)?;
    let share = |partition: Partition| {
        let next = view.next_replicas(definition, partition).filter(|(_, of)| *of == dc);
        let next: Vec<NodeIndex> = next.map(|(node, _)| node).collect();
        if !next.contains(&own) {
            return None;
        }
        let replicas = view.replicas(definition, partition);
        let is_replica = replicas.is_complete(own);
        let others = replicas.complete();
        let others: Vec<_> =
            others.filter(|(of, _)| *of != own && !view.topology.is_lost(*of)).collect();
        let tree = MerkleTreeId { sets: view.replica_sets(definition), partition };
        let role = if is_replica { Role::Replica } else { Role::Newcomer };
        let is_new_here = !is_replica && others.iter().all(|(_, of)| *of != dc);
        let first = next.get(partition.0 as usize % next.len()).filter(|_| is_new_here).copied();
        Some(Share { tree, others, role, first })
    };
    Some(view.topology.partitions().iter().filter_map(share).collect())
}

impl Moves {
    /// How far this node is with keyspaces whose factors change.
    pub(super) fn keyspace_progress(&self) -> KeyspaceProgress {
        let cluster = &self.inner.deps.cluster;
        let view = cluster.view();
        let copies = &self.inner.keyspace_copies;
        let mut progress = KeyspaceProgress::default();
        // While it has just started it answers no reads, so that the old replicas are still needed.
        let is_decided = self.inner.deps.replica.standing() != Standing::Undecided;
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
        let is_current = replica.standing() == Standing::Serving && joint == Some(since);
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
            node != own && self.lives(node) && directory.knows(node, Feature::CopiesNearby)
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
        let copies = by_source.into_iter().map(async |(from, mut trees)| {
            trees.truncate(COPIED_AT_ONCE);
            self.copy(from, trees, Urgency::Paced).await
        });
        let copied: Vec<Vec<MerkleTreeId>> = self.measured(join_all(copies)).await;
        let copied: Vec<MerkleTreeId> = copied.into_iter().flatten().collect();
        let has_copied = !copied.is_empty();
        self.inner.keyspace_copies.note(keyspace, |copy| copy.trees.extend(copied));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_follow_until_one_is_short_or_no_shorter() {
        let at = |seconds| MonoTime::ZERO.after(Duration::from_secs(seconds));
        let first = Pass::first(at(0));
        assert_eq!(first.after(at(3)).ended, Some(at(3)), "it was short");
        let second = first.after(at(1_000));
        assert_eq!(
            second,
            Pass { began: at(1_000), before: Some(at(1_000).since(at(0))), ended: None }
        );
        let third = second.after(at(1_100));
        assert_eq!((third.began, third.ended), (at(1_100), None));
        let last = third.after(at(1_190));
        assert_eq!(last.ended, Some(at(1_190)), "as much is written as is copied");
        assert_eq!(last.after(at(1_200)), last);
        assert_eq!(last.after(at(1_300)), Pass::first(at(1_300)), "that was long ago");
    }
}
