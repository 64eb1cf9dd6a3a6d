//! Purge round: the leader gets the owners of a batch of partitions to agree on a purge frontier for each.
//!
//! 1. The owners and fallbacks must be up, and every other node that may have hints for these partitions (`clearance.rs`).
//! 2. Each owner reports a *cut*: its last minted counter and its clock. Its later writes have higher counters and later
//!    timestamps.
//! 3. Every node delivers the hints and queued writes that it has for an owner; later ones do not count.
//!    This comes after the cuts, because until then an owner could crash and lose a
//!    write that only its fallback still has.
//! 4. The leader repairs with every owner twice. After the first pass the leader has all writes up to the cuts, and after the
//!    second every owner has them.
//! 5. The leader computes the frontier, a counter per incarnation. Each owner's current incarnation gets the counter of its cut.
//!    So does any incarnation in the dead records that belongs to the same start of that owner. Other incarnations in the dead
//!    records are retired, and get the highest counter found there. That is safe: if no owner has a write of a retired
//!    incarnation by now, no owner ever acknowledged it.
//! 6. No owner may know a newer topology. Otherwise it may have handed the partition over, and lack writes that its successor
//!    has.
//! 7. Every owner stores the frontier, for the keyspaces that have dead records.
//!
//! Invariant: an owner that restarts or loses records during the round no longer has its cut, and refuses step 7.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::collections::{VecMap, tree_of};
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Topology;
use atoll_protocol::version::is_of_life;
use atoll_protocol::wire::{Cut, HintsWaiting, PurgeReply, PurgeRequest};

use super::ledger::{Agreed, Obstacle};
use super::{CALL_DEADLINE, CHANGED, Family, MOVING, Purge, is_moving, owners_of};
use crate::cluster::state::View;
use crate::healing::repair::MerkleTreeId;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;

/// The extra delay before tombstones are deleted if the round skipped an unreachable node. That node's connections may still
/// deliver read repairs and relayed writes until they time out. This can take two idle timeouts, because sending restarts the
/// timer once.
const SKIP_DELAY: Duration = atoll_quic::IDLE_TIMEOUT.saturating_mul(2);

/// The first repair pass brings all writes to this node, and the second to every other owner.
const PASSES_FOR_ALL: usize = 2;

/// What a round is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Purge,
    /// Finding the time up to which counters may be compacted (`settle.rs`). This node may not be the purge leader, so it does
    /// not record what blocks the round.
    Settle,
}

/// The state of a round. `left` holds the partitions that are not blocked so far.
struct Round<'a> {
    goal: Goal,
    view: &'a View,
    family: &'a Family,
    left: Vec<Partition>,
    /// The owners of each partition.
    owners: BTreeMap<Partition, BTreeSet<NodeIndex>>,
    cuts: VecMap<NodeIndex, (Vec<Partition>, Cut)>,
    /// The fallbacks of each partition, computed only if a node is missing.
    fallbacks: BTreeMap<Partition, Vec<NodeIndex>>,
    /// The unreachable nodes that the round continues without, because they have no hints for its partitions (`clearance.rs`).
    skipped: BTreeSet<NodeIndex>,
}

impl<'a> Round<'a> {
    fn new(goal: Goal, view: &'a View, family: &'a Family, partitions: &[Partition]) -> Self {
        let owners = partitions.iter().map(|partition| {
            (*partition, owners_of(view, family, *partition).into_iter().collect())
        });
        Self {
            goal,
            view,
            family,
            left: partitions.to_vec(),
            owners: tree_of(owners),
            cuts: VecMap::new(),
            fallbacks: BTreeMap::new(),
            skipped: BTreeSet::new(),
        }
    }

    /// The remaining partitions of which `node` is an owner or a fallback.
    fn affected_by(&mut self, node: NodeIndex) -> BTreeSet<Partition> {
        let topology = &self.view.topology;
        let mut affected = BTreeSet::new();
        for &partition in &self.left {
            let owners: Vec<_> =
                self.owners.get(&partition).into_iter().flatten().copied().collect();
            let fallbacks = self.fallbacks.entry(partition).or_insert_with(|| {
                let of_dc = |dc| topology.eligible_fallbacks(dc, partition, &owners);
                topology.dc_indices().flat_map(of_dc).collect()
            });
            let is_fallback = fallbacks.contains(&node) && !seeded_bug(Mutant::PurgeSkipsFallback);
            if is_fallback || owners.contains(&node) {
                affected.insert(partition);
            }
        }
        affected
    }

    fn skip_delay(&self) -> Duration {
        if self.skipped.is_empty() { Duration::ZERO } else { SKIP_DELAY }
    }

    /// The earliest clock reading that an owner of `partition` reported in this round.
    fn time_of(&self, partition: Partition) -> WallTime {
        let cuts = self.cuts.values().filter(|(partitions, _)| partitions.contains(&partition));
        cuts.map(|(_, cut)| cut.wall).min().unwrap_or_default()
    }

    /// The remaining partitions, grouped by owner.
    fn by_owner(&self) -> VecMap<NodeIndex, Vec<Partition>> {
        let mut owned = VecMap::<_, Vec<_>>::new();
        for partition in &self.left {
            for owner in self.owners.get(partition).into_iter().flatten() {
                owned.entry(*owner).or_default().push(*partition);
            }
        }
        owned
    }
}

impl Purge {
    /// Runs a round for `partitions`, and records for each the agreed frontier or what prevented it.
    pub(super) async fn agree(&self, view: &View, family: &Family, partitions: &[Partition]) {
        let mut round = Round::new(Goal::Purge, view, family, partitions);
        let passes = if seeded_bug(Mutant::PurgeUnrepaired) { 0 } else { PASSES_FOR_ALL };
        self.cut_and_repair(&mut round, passes).await;
        let left =
            round.left.iter().map(|partition| (*partition, self.frontier(&round, *partition)));
        let mut frontiers = tree_of(left);
        let keyspaces = self.dead_keyspaces(family, &round.left);
        self.adopt_all(&mut round, &keyspaces, &frontiers).await;
        let due = self.deps().env.mono().after(self.delay(family, round.cuts.keys()));
        let due = due.after(round.skip_delay());
        frontiers.retain(|partition, _| round.left.contains(partition));
        for (partition, frontier) in frontiers {
            let tree = MerkleTreeId { sets: family.group, partition };
            let agreed = Agreed { frontier, keyspaces: keyspaces.clone(), due };
            self.ledger(family).set_agreed(tree, Some(agreed));
        }
    }

    /// Runs a round whose frontiers have only a timestamp. Returns those that all owners have stored, and the time by which
    /// every request that is now in flight has ended.
    pub(super) async fn agree_on_time(
        &self,
        view: &View,
        family: &Family,
        keyspaces: &BTreeSet<KeyspaceId>,
        partitions: &[Partition],
    ) -> (BTreeMap<Partition, PurgeFrontier>, MonoTime) {
        let mut round = Round::new(Goal::Settle, view, family, partitions);
        self.cut_and_repair(&mut round, PASSES_FOR_ALL).await;
        let mut frontiers = tree_of(
            round
                .left
                .iter()
                .map(|partition| (*partition, PurgeFrontier::at(round.time_of(*partition)))),
        );
        self.adopt_all(&mut round, keyspaces, &frontiers).await;
        frontiers.retain(|partition, _| round.left.contains(partition));
        let wait: Duration = self.longest_get(round.cuts.keys()).saturating_add(round.skip_delay());
        (frontiers, self.deps().env.mono().after(wait))
    }

    /// Fetches the writes of `partitions` from all owners, including those in hints. Returns the ID of this node's cut (counter
    /// snapshot), and the partitions that succeeded.
    pub(super) async fn fetch_late_writes(
        &self,
        view: &View,
        family: &Family,
        partitions: &[Partition],
    ) -> Option<(u64, Vec<Partition>)> {
        let mut round = Round::new(Goal::Settle, view, family, partitions);
        if seeded_bug(Mutant::SettledWithoutLateWrites) {
            let cut = self.cut_at(self.deps().cluster.own(), partitions.to_vec()).await.ok()?;
            return Some((cut.id, round.left));
        }
        self.cut_and_repair(&mut round, 1).await;
        let (_, cut) = round.cuts.get(&self.deps().cluster.own())?;
        Some((cut.id, round.left))
    }

    /// Prepares a purge frontier: collects the owners' last minted counters, waits for hints, repairs with every owner `passes`
    /// times, and checks that no owner has a newer topology.
    async fn cut_and_repair(&self, round: &mut Round<'_>, passes: usize) {
        self.check_preconditions(round);
        self.cut_all(round).await;
        self.wait_for_hints(round).await;
        for _ in 0..passes {
            self.repair_all(round).await;
        }
        self.confirm_owners(round).await;
    }

    /// Fetches all writes that the owners of `partition` have minted so far. On failure, records the cause and returns false.
    pub(super) async fn fetch_writes(
        &self,
        view: &View,
        family: &Family,
        partition: Partition,
    ) -> bool {
        let mut round = Round::new(Goal::Purge, view, family, &[partition]);
        self.check_preconditions(&mut round);
        self.cut_all(&mut round).await;
        self.repair_all(&mut round).await;
        !round.left.is_empty()
    }

    /// Removes the selected partitions from the round, and records that `node` blocks their purge.
    fn block(
        &self,
        round: &mut Round<'_>,
        node: NodeIndex,
        is_meant: impl Fn(Partition) -> bool,
        reason: &str,
    ) {
        let now = self.deps().env.mono();
        let Some(name) = round.view.node_name(node).cloned() else { return };
        let mut ledger = self.ledger(round.family);
        round.left.retain(|partition| {
            let is_meant = is_meant(*partition);
            if is_meant && round.goal == Goal::Settle {
                tracing::debug!(node = %name, partition = partition.0, reason, "settling is delayed");
            } else if is_meant {
                let tree = MerkleTreeId { sets: round.family.group, partition: *partition };
                let obstacle = Obstacle { node: name.clone(), reason: reason.to_owned() };
                ledger.block(tree, obstacle, now);
            }
            !is_meant
        });
    }

    /// Blocks the partitions for which the unreachable `node` may have records.
    fn block_affected(&self, round: &mut Round<'_>, node: NodeIndex, reason: &str) {
        if !self.is_cleared(round.view, node) {
            return self.block(round, node, |_| true, reason);
        }
        let affected = round.affected_by(node);
        self.block(round, node, |partition| affected.contains(&partition), reason);
        round.skipped.insert(node);
    }

    /// Blocks all partitions if repair is paused, and otherwise those that are moving or need a node that is down.
    fn check_preconditions(&self, round: &mut Round<'_>) {
        let own = self.deps().cluster.own();
        if self.inner.repair.is_paused() {
            self.block(round, own, |_| true, "its repair is paused");
        }
        let view = round.view;
        self.block(round, own, |partition| is_moving(view, partition), MOVING);
        for node in hint_holders(&view.topology, |node| self.deps().lives(node)) {
            if !self.deps().lives(node) && !seeded_bug(Mutant::PurgeWhileAway) {
                self.block_affected(round, node, "it is away");
            }
        }
    }

    async fn cut_at(&self, owner: NodeIndex, partitions: Vec<Partition>) -> Result<Cut, String> {
        let count = partitions.len();
        match self.ask(owner, PurgeRequest::Cut { partitions }).await? {
            PurgeReply::Cut(cut) if cut.minted.len() == count => Ok(cut),
            PurgeReply::Refused(reason) => Err(reason),
            _ => Err("it answered something else".to_owned()),
        }
    }

    /// Queries all owners concurrently about their partitions. Blocks the partitions of those that fail, and returns the other
    /// replies.
    async fn ask_owners<T: Send + 'static, Answer: Future<Output = Result<T, String>> + Send>(
        &self,
        round: &mut Round<'_>,
        ask: impl Fn(NodeIndex, Vec<Partition>) -> Answer,
    ) -> VecMap<NodeIndex, (Vec<Partition>, T)> {
        let owned = round.by_owner();
        let answers =
            join_all(owned.iter().map(|(owner, partitions)| ask(*owner, partitions.clone()))).await;
        let mut agreed = VecMap::new();
        for ((owner, partitions), answer) in owned.into_iter().zip(answers) {
            match answer {
                Ok(answer) => drop(agreed.insert(owner, (partitions, answer))),
                // The seeded bug continues without this owner.
                Err(_) if seeded_bug(Mutant::PurgeWhileAway) => {}
                Err(reason) => {
                    self.block(round, owner, |partition| partitions.contains(&partition), &reason)
                }
            }
        }
        agreed
    }

    async fn cut_all(&self, round: &mut Round<'_>) {
        let keyspaces = round.view.keyspaces_digest();
        let ask = |owner, partitions| async move {
            let cut = self.cut_at(owner, partitions).await?;
            if cut.keyspaces == keyspaces {
                Ok(cut)
            } else {
                Err("it knows other keyspaces; they are being spread".to_owned())
            }
        };
        round.cuts = self.ask_owners(round, ask).await;
    }

    /// Waits for the current hints and writes in flight, and blocks the partitions of owners that still lack some.
    async fn wait_for_hints(&self, round: &mut Round<'_>) {
        if round.left.is_empty() || seeded_bug(Mutant::HintsForgottenInPurge) {
            return;
        }
        let holders = hint_holders(&round.view.topology, |node| self.deps().lives(node));
        let holders: Vec<_> = holders.filter(|node| !round.skipped.contains(node)).collect();
        let asked = holders
            .into_iter()
            .map(async |holder| (holder, self.inner.handoff.barrier(holder, CALL_DEADLINE).await));
        for (holder, waiting) in join_all(asked).await {
            let waiting = match waiting {
                Ok(waiting) => waiting,
                Err(_) if seeded_bug(Mutant::PurgeWhileAway) => continue,
                Err(reason) => {
                    self.block_affected(round, holder, &reason);
                    continue;
                }
            };
            for HintsWaiting { target, hints, .. } in waiting {
                let Some((target_index, _)) = round.view.topology.node_by_name(&target) else {
                    continue;
                };
                let owned = round.by_owner().remove(&target_index).unwrap_or_default();
                let reason = format!("it keeps hints for {target}: {hints}");
                self.block(round, holder, |partition| owned.contains(&partition), &reason);
            }
        }
    }

    /// Repairs this node with every other owner.
    async fn repair_all(&self, round: &mut Round<'_>) {
        let own = self.deps().cluster.own();
        for (owner, partitions) in round.by_owner().into_iter().filter(|(owner, _)| *owner != own) {
            let failed = self.inner.repair.reconcile(owner, round.family.group, partitions).await;
            for (partition, reason) in failed {
                if seeded_bug(Mutant::PurgeWhileAway) {
                    continue;
                }
                let reason = format!("it cannot be compared: {reason}");
                self.block(round, owner, |candidate| candidate == partition, &reason);
            }
        }
    }

    /// Blocks the partitions of owners with a newer topology than the round's. It sends an empty `Cut` request, which they
    /// reject.
    async fn confirm_owners(&self, round: &mut Round<'_>) {
        self.ask_owners(round, |owner, _| self.cut_at(owner, Vec::new())).await;
        // Check this node's epoch too: the requests carried its latest one, which may be newer than the round's.
        let cluster = &self.deps().cluster;
        if cluster.view().topology.epoch() != round.view.topology.epoch() {
            self.block(round, cluster.own(), |_| true, CHANGED);
        }
    }

    async fn adopt_all(
        &self,
        round: &mut Round<'_>,
        keyspaces: &BTreeSet<KeyspaceId>,
        frontiers: &BTreeMap<Partition, PurgeFrontier>,
    ) {
        let ids = round.cuts.iter().map(|(owner, (_, cut))| (*owner, cut.id));
        let cuts = &ids.collect::<VecMap<_, _>>();
        let ask = |owner, partitions: Vec<Partition>| async move {
            let cut = *cuts.get(&owner).ok_or("it is away")?;
            let frontiers = partitions
                .iter()
                .filter_map(|partition| Some((*partition, frontiers.get(partition)?.clone())));
            let request = PurgeRequest::Adopt {
                cut,
                keyspaces: keyspaces.iter().copied().collect(),
                frontiers: frontiers.collect(),
            };
            match self.ask(owner, request).await? {
                PurgeReply::Adopted => Ok(()),
                PurgeReply::Refused(reason) => Err(reason),
                _ => Err("it answered something else".to_owned()),
            }
        };
        self.ask_owners(round, ask).await;
    }

    /// Computes the frontier of `partition` from the last minted counters and the clocks that its owners reported.
    fn frontier(&self, round: &Round<'_>, partition: Partition) -> PurgeFrontier {
        let cuts = round.cuts.values().filter_map(|(partitions, cut)| {
            let at = partitions.iter().position(|candidate| *candidate == partition)?;
            Some((cut, *cut.minted.get(at)?))
        });
        let cuts: Vec<(&Cut, u64)> = cuts.collect();
        let mut frontier = PurgeFrontier::at(round.time_of(partition));
        for (cut, minted) in &cuts {
            frontier.raise(cut.incarnation, *minted);
        }
        let tree = MerkleTreeId { sets: round.family.group, partition };
        let minted_under = |actor| cuts.iter().find(|(cut, _)| is_of_life(actor, cut.incarnation));
        for (incarnation, named) in self.ledger(round.family).dead(&tree).actors {
            let minted = minted_under(incarnation).map(|(_, minted)| *minted);
            frontier.raise(incarnation, minted.unwrap_or(named));
        }
        frontier
    }
}

/// The nodes that may have hints for an owner. That includes nodes without data: they store hints for the touches that they
/// coordinate, and a drained node keeps its earlier ones. An added node has none until the topology records its start.
pub(super) fn hint_holders(
    topology: &Topology,
    lives: impl Fn(NodeIndex) -> bool,
) -> impl Iterator<Item = NodeIndex> {
    topology.node_indices().filter(move |node| {
        if seeded_bug(Mutant::DrainedHintsForgotten) {
            topology.holds_data(*node)
        } else {
            topology.is_participant(*node) || lives(*node)
        }
    })
}
