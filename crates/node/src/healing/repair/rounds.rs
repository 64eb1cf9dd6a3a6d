//! The per-peer repair worker: schedules comparisons and retries.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::ROOTS_MAX;

use super::divergence::Convergence;
use super::due::Due;
use super::error::RepairError;
use super::owned::MerkleTreeId;
use super::pace::Purpose;
use super::space::{Accepts, Intake, PartialRepairs, Roots};
use super::state::Initiator;
use super::{POLL_INTERVAL, plan};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};
use crate::telemetry::counters::Counter;

/// The number of partitions compared in one step of a round; their roots take 512 bytes. After a restart, the step must hash all
/// their keys. At a million keys per second, the 5 s call timeout allows 80,000 keys per partition.
pub(super) const STEP_PARTITIONS: usize = 64;

const _: () = assert!(STEP_PARTITIONS <= ROOTS_MAX);

/// The retry delay for busy partitions.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The retry delay after a failed comparison. Damage tends to persist, and must not hold up other partitions.
const FAILURE_DELAY: Duration = Duration::from_secs(10);

/// How long a missed put may still be in flight. An immediate comparison would send records that are about to arrive.
const PENDING_DELAY: Duration = Duration::from_millis(500);

/// The regular round with one peer.
struct Round {
    left: Vec<MerkleTreeId>,
    number: u32,
    began: MonoTime,
    /// The interval that spreads the steps evenly over a cycle.
    pause: Duration,
    next_step: MonoTime,
}

/// Compares this node with one peer.
pub(super) struct PeerRepair {
    initiator: Arc<Initiator>,
    peer: NodeIndex,
    /// The repair schedule for the peer; `None` while the peer is not alive.
    session: Option<Session>,
    /// The epoch for which the peer's gaps (missed writes without hints) were last checked.
    epoch: Epoch,
}

/// The repair schedule for a connected peer.
struct Session {
    due: Due,
    round: Round,
    /// When the full comparison in progress began.
    everything_began: Option<MonoTime>,
    /// The value of `RepairProgress::starts` at the last full comparison.
    starts: Option<u64>,
    /// The peer's boot ID at the last full comparison.
    boot: Option<u64>,
}

impl PeerRepair {
    pub(super) fn new(initiator: Arc<Initiator>, peer: NodeIndex) -> Self {
        Self { initiator, peer, session: None, epoch: Epoch(0) }
    }

    fn is_alive(&self) -> bool {
        self.initiator.peers.liveness(self.peer) == Liveness::Alive
    }
}

impl Worker for PeerRepair {
    async fn step(&mut self, report: &Report) -> Next {
        let (Initiator { env, schedule, .. }, peer) = (&*self.initiator, self.peer);
        let epoch = self.initiator.cluster.view().topology.epoch();
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            schedule.reassign_gaps(peer);
        }
        if self.is_alive() {
            let session = self.session.get_or_insert_with(|| Session::new(env.mono()));
            let next = self.initiator.step_with(peer, session).await;
            report.pending(session.due.len() as u64);
            session.due.errors.drain(..).for_each(|error| report.error(error));
            return next;
        }
        if !self.initiator.cluster.view().topology.has(self.peer) {
            self.initiator.divergences.clear_peer(peer);
            schedule.pending.take(peer);
            report.pending(0);
            return Next::End;
        }
        if let Some(session) = self.session.take() {
            // Keep unfinished trees pending: the full comparison after a reconnect may not include them all.
            session.due.into_trees().for_each(|tree| schedule.pending.add(peer, tree));
            schedule.progress.note_pending(peer, 0);
        }
        Next::Wait(until_next_poll(env.mono()))
    }

    async fn woken(&mut self) -> Duration {
        if self.is_alive() {
            self.initiator.schedule.pending.added(self.peer).await;
            PENDING_DELAY
        } else {
            self.initiator.peers.changed(self.peer).await;
            Duration::ZERO
        }
    }
}

/// The time until the next multiple of `POLL_INTERVAL`. All repair workers poll at that moment, so an idle node wakes only once.
fn until_next_poll(now: MonoTime) -> Duration {
    let interval = MonoTime::ZERO.after(POLL_INTERVAL).as_nanos();
    Duration::from_nanos(interval - now.as_nanos() % interval)
}

impl Session {
    fn new(now: MonoTime) -> Self {
        let pause = Duration::ZERO;
        let round = Round { left: Vec::new(), number: 0, began: now, pause, next_step: now };
        Self { due: Due::default(), round, everything_began: None, starts: None, boot: None }
    }

    /// Whether everything must be compared: at first, on an operator's command, and after a restart of the peer. A restart can fall
    /// between two steps, so that the peer is never seen disconnected.
    fn needs_full_comparison(&mut self, starts: u64, boot: Option<u64>) -> bool {
        // Wait until the peer's boot ID is known, because without it a later restart could not be detected.
        let Some(boot) = boot else { return false };
        let has_restarted = self.boot.replace(boot).is_some_and(|known| known != boot);
        self.starts.replace(starts) != Some(starts)
            || (has_restarted && !seeded_bug(Mutant::QuickRestartMissed))
    }
}

impl Initiator {
    /// Runs the due comparisons with `peer`: a full one at first, and later one step of the regular round.
    async fn step_with(&self, peer: NodeIndex, session: &mut Session) -> Next {
        let (env, progress) = (&self.env, &self.schedule.progress);
        if session.needs_full_comparison(progress.starts(), self.peers.boot(peer)) {
            session.due.now.extend(self.trees_with(peer).await);
            session.everything_began = Some(env.mono());
        }
        let due = &mut session.due;
        due.now.extend(self.schedule.pending.take(peer));
        due.wake(env.mono());
        progress.note_pending(peer, due.len());
        let is_refilling = self.local.awaits_refill() || self.local.is_comparing_for_refill();
        if progress.is_paused() || self.schedule.is_deferred(peer) || is_refilling {
            return Next::Rest(POLL_INTERVAL);
        }
        if !due.now.is_empty() {
            let trees = std::mem::take(&mut due.now);
            self.compare_all(peer, trees, due).await;
            let is_done = due.now.is_empty();
            return if is_done { Next::Step } else { Next::Rest(env.jitter(RETRY_DELAY / 2)) };
        }
        if let Some(began) = session.everything_began.take() {
            progress.complete(peer, began);
        } else if env.mono() >= session.round.next_step {
            self.take_step(peer, &mut session.round, due).await;
        } else {
            let now = env.mono();
            return Next::Wait(session.round.next_step.since(now).min(until_next_poll(now)));
        }
        Next::Step
    }

    /// Compares the next partitions of the regular round.
    async fn take_step(&self, peer: NodeIndex, round: &mut Round, due: &mut Due) {
        let env = &self.env;
        if round.left.is_empty() {
            (round.left, round.began) = (self.trees_with(peer).await, env.mono());
            round.number += 1;
            let steps = round.left.len().div_ceil(STEP_PARTITIONS).max(1);
            round.pause = self.schedule.cycle / u32::try_from(steps).unwrap_or(u32::MAX);
        }
        let rest = round.left.split_off(round.left.len().min(STEP_PARTITIONS));
        let step = std::mem::replace(&mut round.left, rest);
        self.local.verify_trees(&step, round.number).await;
        self.compare_all(peer, step, due).await;
        if round.left.is_empty() {
            self.schedule.progress.complete(peer, round.began);
        }
        // Jitter the interval between 2/3 and 4/3 of `pause`.
        round.next_step = env.mono().after(env.jitter(round.pause * 2 / 3));
    }

    /// The trees for which this node initiates the comparison with `peer`.
    async fn trees_with(&self, peer: NodeIndex) -> Vec<MerkleTreeId> {
        let (own, owned) = (self.cluster.own(), self.owned.get(&self.env).await);
        let is_alive = |node| node == own || self.peers.liveness(node) == Liveness::Alive;
        plan::trees(&owned, own, peer, is_alive)
    }

    fn still_shared(&self, peer: NodeIndex, trees: &[MerkleTreeId]) -> Vec<Partition> {
        plan::still_shared(&self.cluster.view(), [self.cluster.own(), peer], trees)
    }

    /// Compares and repairs `trees` with `peer`. Trees that need a retry are added to `due`.
    pub(super) async fn compare_all(
        &self,
        peer: NodeIndex,
        trees: Vec<MerkleTreeId>,
        due: &mut Due,
    ) {
        let mut sorted = trees;
        sort::ascending(&mut sorted);
        sorted.dedup();
        for same_group in sorted.chunk_by(|left, right| left.sets == right.sets) {
            let mut is_busy = false;
            for step in same_group.chunks(STEP_PARTITIONS) {
                let Some(group) = step.first().map(|tree| tree.sets) else { continue };
                if is_busy {
                    due.now.extend(step);
                    continue;
                }
                let partitions = self.still_shared(peer, step);
                let is_over = |tree: &&MerkleTreeId| !partitions.contains(&tree.partition);
                self.divergences.clear(peer, step.iter().filter(is_over).copied());
                if partitions.len() < step.len() {
                    self.schedule.reassign_gaps(peer);
                }
                self.schedule.pending.begin(peer, step);
                if partitions.is_empty() {
                    continue;
                }
                let compared = match self.differing(peer, group, partitions).await {
                    Ok(compared) => compared,
                    Err(trouble) => {
                        // A busy peer would refuse the remaining partitions too.
                        is_busy = matches!(trouble, RepairError::Busy);
                        self.retry_later(peer, step, &trouble, due);
                        continue;
                    }
                };
                let mut equal = compared.equal;
                let tree_of =
                    |partition: &Partition| MerkleTreeId { sets: group, partition: *partition };
                self.divergences.clear(peer, equal.iter().map(tree_of));
                if compared.intake == Intake::EVERYTHING {
                    due.partial = PartialRepairs::default();
                    equal.extend(self.repair_all(peer, group, compared.differing, due).await);
                } else {
                    self.repair_partly(peer, group, compared.roots, compared.intake, due).await;
                }
                self.schedule.close_gaps(peer, equal.iter().map(tree_of));
                if compared.frontiers_differ && !equal.is_empty() {
                    let levelled = self.compare_for_frontiers(peer, group, equal).await;
                    if let Err(trouble) = levelled {
                        // No retry is needed: the next comparison sees that the frontiers still differ.
                        tracing::debug!(%peer, %trouble, "purge frontiers were not exchanged");
                    }
                }
            }
        }
    }

    /// Exchanges purge frontiers with `peer` for those `partitions` whose trees are equal.
    async fn compare_for_frontiers(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
    ) -> Result<(), RepairError> {
        let scope = self.open_scope(peer, group, partitions.clone()).await?;
        let compared = self.differing(peer, group, partitions).await?;
        self.close_scope(scope, compared.equal).await.map(drop)
    }

    /// Repairs `partitions` in sequence, and returns those that converged.
    async fn repair_all(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        partitions: Vec<Partition>,
        due: &mut Due,
    ) -> Vec<Partition> {
        let mut repaired = Vec::new();
        for partition in partitions {
            let tree = MerkleTreeId { sets: group, partition };
            if self.schedule.progress.is_paused() {
                due.now.push(tree);
                continue;
            }
            let Ok(permit) = self.exchanges.acquire().await else { return repaired };
            if self.still_shared(peer, &[tree]).is_empty() {
                continue;
            }
            self.counters.increment(Counter::PartitionsDiffered);
            let mut account = self.begin_repair(Purpose::Routine);
            match self.repair_and_watch(peer, tree, &mut account).await {
                Ok(Convergence::Reached) => repaired.push(partition),
                Ok(Convergence::Refused) => {
                    due.postpone(&[tree], self.env.mono().after(FAILURE_DELAY))
                }
                Err(trouble) => self.retry_later(peer, &[tree], &trouble, due),
            }
            drop(permit);
            self.rest(peer, &mut account.step).await;
        }
        repaired
    }

    /// Transfers what a full disk on either side allows, and postpones the rest (`space.rs`).
    async fn repair_partly(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        differing: Vec<(Partition, Roots)>,
        intake: Intake,
        due: &mut Due,
    ) {
        let mut waiting: Vec<MerkleTreeId> = Vec::new();
        for (partition, roots) in differing {
            let tree = MerkleTreeId { sets: group, partition };
            waiting.push(tree);
            if self.schedule.progress.is_paused()
                || !due.partial.is_due(tree, (intake, roots), self.env.mono())
            {
                continue;
            }
            let Ok(permit) = self.exchanges.acquire().await else { return };
            if self.still_shared(peer, &[tree]).is_empty() {
                continue;
            }
            self.counters.increment(Counter::PartitionsDiffered);
            let mut account = self.begin_repair(Purpose::Routine);
            let repair = self.repair_difference(peer, tree, intake, &mut account);
            match self.claimed(peer, partition, repair).await {
                Ok(()) => due.partial.note(tree, Some((intake, roots)), self.env.mono()),
                Err(RepairError::Busy | RepairError::Gone) => due.now.extend(waiting.pop()),
                Err(trouble) => {
                    due.partial.note(tree, None, self.env.mono());
                    due.errors.push(trouble.to_string());
                }
            }
            drop(permit);
            self.rest(peer, &mut account.step).await;
        }
        if !waiting.is_empty() {
            let full = if intake.ours == Accepts::Deletions { self.cluster.own() } else { peer };
            let detail = format!(
                "the disk of {} is full: it receives only deletions until space is freed",
                self.cluster.view().label(full)
            );
            self.retry_later(peer, &waiting, &RepairError::Failed(detail), due);
        }
    }

    /// Schedules a retry of `trees`. It is delayed if the error may persist, so that other trees make progress.
    fn retry_later(
        &self,
        peer: NodeIndex,
        trees: &[MerkleTreeId],
        trouble: &RepairError,
        due: &mut Due,
    ) {
        match trouble {
            RepairError::Busy | RepairError::Gone => due.now.extend(trees),
            RepairError::Failed(detail) | RepairError::Refused(detail) => {
                self.counters.increment(Counter::RepairFailures);
                if self.schedule.progress.note_failure(peer) {
                    tracing::warn!(peer = %self.cluster.view().label(peer), detail, "repair failed; trying again until it works");
                }
                due.postpone(trees, self.env.mono().after(FAILURE_DELAY));
                due.errors.push(detail.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_process_of_a_peer_is_compared_once() {
        let mut session = Session::new(MonoTime::default());
        let steps = [(0, None), (0, Some(7)), (0, Some(7)), (0, None), (0, Some(8)), (1, Some(8))];
        let needed = steps.map(|(starts, boot)| session.needs_full_comparison(starts, boot));
        assert_eq!(needed, [false, true, false, false, true, true]);
    }
}
