//! The one worker that changes the hint store.
//!
//! 1. It takes up to `CHANGES_AT_ONCE` queued changes and applies them to a *draft*, an in-memory overlay on the store.
//! 2. The draft becomes one batch, and one sync.
//! 3. A hint in flight is claimed by one worker. If its key is missed again meanwhile, the hint stays when the delivery ends,
//!    with the time of the new write.
//!
//! Invariant: a change that cannot be written is not counted, and a repair is scheduled in place of its hint.

use std::collections::{BTreeMap, btree_map};

use std::time::Duration;

use atoll_protocol::collections::{VecMap, VecSet, sort};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use atoll_storage::{Batch, Error, Purpose};
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::store::{self, Checkpoint, Entry, Hint};
use super::{Handoff, POLL_INTERVAL};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Ending, Next, Report, Worker};
use crate::store::replica::StoredKey;
use crate::telemetry::counters::Counter;

/// The maximum number of changes to the hint store in one batch.
const CHANGES_AT_ONCE: usize = 4_096;

/// The batch size, in record bytes, that triggers a write.
const BATCH_BYTES: u64 = 4 * 1_024 * 1_024;

/// The delay after a batch. Without it, each put that misses a replica would cost its own sync. Hints lost in a crash during the
/// delay are covered by the repair at startup.
const PAUSE: Duration = Duration::from_millis(10);

/// An operation on the hint store.
pub(super) enum Change {
    /// `target` missed a write. `record` is empty if this node replicates the key.
    Add {
        target: NodeIndex,
        hint: Hint,
        record: Bytes,
        durable: Option<oneshot::Sender<()>>,
    },
    /// Marks those of `hints` that no worker is delivering as in flight, and returns them through `claimed`.
    Claim {
        target: NodeIndex,
        hints: Vec<Hint>,
        sharing: Sharing,
        claimed: oneshot::Sender<Vec<Claim>>,
    },
    /// Records the outcome of a delivery attempt, and releases the hints that were reserved for it.
    Settle {
        ends: Vec<Settled>,
        done: oneshot::Sender<()>,
    },
    Checkpoint(Checkpoint),
    /// Drops all hints for `target`.
    Drop {
        target: NodeIndex,
        done: oneshot::Sender<()>,
    },
}

/// Whether reserving a hint for delivery also reserves the same key's hints for the other replicas in the target's datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sharing {
    Alone,
    WithNeighbours,
}

/// A hint that is reserved for one delivery, until the outcome is recorded for each of its targets.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) hint: Hint,
    /// The record stored in the hint; empty if the record is to be read from this node's replica.
    pub(super) record: Bytes,
    pub(super) targets: Vec<NodeIndex>,
    /// The other replicas in the target's datacenter for which this node also has a hint of the key, in flight or not.
    pub(super) hinted: Vec<NodeIndex>,
}

/// The outcome of a delivery attempt for one target and key.
pub(super) type Settled = (NodeIndex, StoredKey, HintEnd);

/// How a delivery ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HintEnd {
    /// The target holds the records.
    Delivered,
    /// The hint is obsolete, so nothing was delivered.
    Superseded,
    /// The hint is abandoned, and a repair is scheduled instead.
    Expired,
    /// The delivery failed, and the hints are kept.
    Kept,
}

/// The hints being delivered. The value is the time of the oldest write that the target has missed since the delivery began. Only
/// the hint writer uses this map.
type InFlight = BTreeMap<(NodeIndex, StoredKey), Option<WallTime>>;

/// The pending changes of one batch.
#[derive(Default)]
struct Draft {
    entries: BTreeMap<(NodeIndex, StoredKey), Planned>,
    /// The total size of the added hints.
    bytes: u64,
    /// The number of new hints.
    begun: usize,
    /// The number of removed hints, by outcome.
    ended: VecMap<HintEnd, usize>,
    /// Missed writes for which no hint could be stored.
    overflowed: Vec<(NodeIndex, Hint)>,
    /// The target and write time of each added hint.
    added: Vec<(NodeIndex, WallTime)>,
    /// Notified once the batch is durable.
    waiters: Vec<oneshot::Sender<()>>,
}

struct Planned {
    before: Option<Entry>,
    after: Option<Entry>,
}

/// The worker that writes queued changes. It drains the queue at shutdown.
pub(super) struct HintWriter {
    handoff: Handoff,
    queue: mpsc::Receiver<Change>,
    /// Changes that were dequeued but not yet applied.
    changes: Vec<Change>,
    in_flight: InFlight,
}

impl HintWriter {
    pub(super) fn new(handoff: Handoff, queue: mpsc::Receiver<Change>) -> Self {
        Self { handoff, queue, changes: Vec::new(), in_flight: InFlight::new() }
    }
}

impl Worker for HintWriter {
    const ENDING: Ending = Ending::WhenIdle;

    async fn step(&mut self, report: &Report) -> Next {
        while self.changes.len() < CHANGES_AT_ONCE
            && let Ok(change) = self.queue.try_recv()
        {
            self.changes.push(change);
        }
        report.pending(self.queue.len() as u64);
        if self.changes.is_empty() {
            return Next::Wait(POLL_INTERVAL);
        }
        let changes = std::mem::take(&mut self.changes);
        let has_additions = changes.iter().any(|change| matches!(change, Change::Add { .. }));
        let (handoff, in_flight) = (self.handoff.clone(), std::mem::take(&mut self.in_flight));
        let work = move || handoff.work(changes, in_flight);
        self.in_flight = self.handoff.inner.env.blocking(work).await;
        if has_additions && self.queue.len() < CHANGES_AT_ONCE {
            Next::Rest(PAUSE)
        } else {
            Next::Step
        }
    }

    async fn woken(&mut self) -> Duration {
        self.queue.recv_many(&mut self.changes, CHANGES_AT_ONCE).await;
        Duration::ZERO
    }
}

impl Handoff {
    /// Queues a hint. Returns false if the queue is full.
    pub(super) fn enqueue(
        &self,
        target: NodeIndex,
        hint: Hint,
        record: Bytes,
        durable: Option<oneshot::Sender<()>>,
    ) -> bool {
        let Ok(slot) = self.inner.changes.try_reserve() else { return false };
        self.inner.backlogs.of(target).add_unwritten(hint.since);
        slot.send(Change::Add { target, hint, record, durable });
        true
    }

    /// Reserves for delivery those of `hints` that still exist and are not in flight.
    pub(super) async fn claim(
        &self,
        target: NodeIndex,
        hints: Vec<Hint>,
        sharing: Sharing,
    ) -> Vec<Claim> {
        let (claimed, claims) = oneshot::channel();
        if hints.is_empty()
            || self
                .inner
                .changes
                .send(Change::Claim { target, hints, sharing, claimed })
                .await
                .is_err()
        {
            return Vec::new();
        }
        claims.await.unwrap_or_default()
    }

    /// Records the outcomes of deliveries and releases their hints. Returns whether that was written.
    pub(super) async fn settle(&self, ends: Vec<Settled>) -> bool {
        let (done, settled) = oneshot::channel();
        // If the node stops or the write fails, the hints are delivered again.
        self.inner.changes.send(Change::Settle { ends, done }).await.is_ok()
            && settled.await.is_ok()
    }

    /// Carries out `changes` in order. Blocks on disk.
    fn work(&self, changes: Vec<Change>, mut in_flight: InFlight) -> InFlight {
        let mut draft = Draft::default();
        for change in changes {
            match change {
                Change::Drop { target, done } => {
                    self.write(std::mem::take(&mut draft));

                    self.drop_stored(target);
                    // Ignore the error: the caller may have stopped waiting.
                    let _ = done.send(());
                }
                change => self.plan(&mut draft, &mut in_flight, change),
            }
            if draft.bytes >= BATCH_BYTES {
                self.write(std::mem::take(&mut draft));
            }
        }
        self.write(draft);
        self.remove_damaged_files();
        if let Err(error) = self.inner.store.maintain() {
            self.on_failure("maintain hints", &error);
        }
        in_flight
    }

    /// Adds one change to `draft`, the pending batch of changes to the hint store.
    fn plan(&self, draft: &mut Draft, in_flight: &mut InFlight, change: Change) {
        match change {
            Change::Add { target, hint, record, durable } => {
                draft.added.push((target, hint.since));
                if let Some(missed) = in_flight.get_mut(&(target, hint.key.clone())) {
                    *missed = Some(missed.map_or(hint.since, |since| since.min(hint.since)));
                }
                if self.plan_hint(draft, target, &hint, record) {
                    draft.waiters.extend(durable)
                } else {
                    draft.overflowed.push((target, hint))
                }
            }
            Change::Claim { target, hints, sharing, claimed } => {
                let claims = hints
                    .into_iter()
                    .filter_map(|hint| self.plan_claim(draft, in_flight, target, hint, sharing));
                // The receiver is gone only if the node stops.
                let _ = claimed.send(claims.collect());
            }
            Change::Settle { ends, done } => {
                for (target, key, end) in ends {
                    let place = (target, key);
                    if let Some(missed) = in_flight.remove(&place).filter(|_| end != HintEnd::Kept)
                    {
                        self.plan_end(
                            draft,
                            &place,
                            end,
                            missed.filter(|_| !seeded_bug(Mutant::TouchedHintForgotten)),
                        );
                    }
                }
                draft.waiters.push(done);
            }
            Change::Checkpoint(checkpoint) => {
                if let Err(error) = self.inner.store.write_checkpoint(checkpoint)
                    && error.may_have_applied()
                {
                    self.on_failure("write the replication checkpoint", &error);
                }
            }
            Change::Drop { .. } => unreachable!("the caller carries it out"),
        }
    }

    fn plan_claim(
        &self,
        draft: &mut Draft,
        in_flight: &mut InFlight,
        target: NodeIndex,
        hint: Hint,
        sharing: Sharing,
    ) -> Option<Claim> {
        let place = |node| (node, hint.key.clone());
        let mut record_for =
            |node| Some(self.planned(draft, &place(node))?.after.as_ref()?.record.clone());
        if in_flight.contains_key(&place(target)) {
            return None;
        }
        let record = record_for(target)?;
        let mut targets = vec![target];
        let mut hinted = Vec::new();
        let is_shared = sharing == Sharing::WithNeighbours && record.is_empty();
        for node in if is_shared { self.neighbours(target, &hint.key) } else { Vec::new() } {
            let Some(record) = record_for(node) else { continue };
            hinted.push(node);
            let is_excluded = self.inner.backlogs.of(node).is_excluded(self.inner.env.mono());
            if record.is_empty() && !is_excluded && !in_flight.contains_key(&place(node)) {
                targets.push(node);
            }
        }
        sort::ascending(&mut targets);
        in_flight.extend(targets.iter().map(|node| (place(*node), None)));
        Some(Claim { hint, record, targets, hinted })
    }

    /// Plans a hint, or merges it into the existing one. Returns false if it cannot be stored.
    fn plan_hint(&self, draft: &mut Draft, target: NodeIndex, hint: &Hint, record: Bytes) -> bool {
        let Some(planned) = self.planned(draft, &(target, hint.key.clone())) else { return false };
        let entry = match &mut planned.after {
            Some(entry) if record.is_empty() || entry.record == record => {
                entry.since = entry.since.min(hint.since);
                return true;
            }
            Some(entry) => match joined(&entry.record, &record) {
                Some(record) => Entry { since: entry.since.min(hint.since), record },
                None => return false,
            },
            None => Entry { since: hint.since, record },
        };
        let bytes = store::bytes_of(&hint.key, &entry.record);
        // The limit check ignores this batch's earlier additions, which are small.
        if self.inner.backlogs.of(target).waiting().bytes + bytes > self.inner.limits.bytes_max {
            return false;
        }
        draft.begun += usize::from(planned.after.replace(entry).is_none());
        draft.bytes += bytes;
        true
    }

    /// Removes a hint in the pending batch. If the target `missed` another write during the delivery, the hint is kept instead,
    /// with the time of that write.
    fn plan_end(
        &self,
        draft: &mut Draft,
        place: &(NodeIndex, StoredKey),
        end: HintEnd,
        missed: Option<WallTime>,
    ) {
        let Some(planned) = self.planned(draft, place) else { return };
        let Some(entry) = planned.after.take() else { return };
        if end == HintEnd::Expired {
            self.compare_since(place.0, &place.1, entry.since);
        }
        match missed {
            Some(since) => planned.after = Some(Entry { since, ..entry }),
            None => *draft.ended.entry(end).or_default() += 1,
        }
    }

    /// Returns a hint's entry in the pending batch, loading it from the store if needed; `None` on a read error.
    fn planned<'a>(
        &self,
        draft: &'a mut Draft,
        place: &(NodeIndex, StoredKey),
    ) -> Option<&'a mut Planned> {
        match draft.entries.entry(place.clone()) {
            btree_map::Entry::Occupied(planned) => Some(planned.into_mut()),
            btree_map::Entry::Vacant(vacant) => {
                let before = self
                    .inner
                    .store
                    .find(place.0, &place.1)
                    .inspect_err(|error| self.on_failure("read hints", error))
                    .ok()?;
                Some(vacant.insert(Planned { after: before.clone(), before }))
            }
        }
    }

    /// Writes the pending batch, updates backlogs and counters, and notifies the waiters.
    fn write(&self, draft: Draft) {
        let changed = draft.entries.iter().filter(|(_, planned)| planned.before != planned.after);
        let mut batch = Batch::new();
        for ((target, key), planned) in changed.clone() {
            // Remove the old entries first: a hint that was re-added with a new write time has a different order key.
            if let Some(before) = &planned.before {
                store::remove(&mut batch, *target, key, before.since);
            }
            if let Some(after) = &planned.after {
                store::put(&mut batch, *target, key, after);
            }
        }
        // Delivered hints must be removable on a full disk: they block every purge.
        if changed.clone().all(|(_, planned)| planned.after.is_none()) {
            batch.set_purpose(Purpose::Dequeue);
        }
        let written = self.inner.store.write(batch);
        let (mut overflowed, mut waiters) = (draft.overflowed, draft.waiters);
        match written {
            Ok(()) => {
                self.account(changed);
                self.inner.counters.add(Counter::HintsWritten, draft.begun as u64);
                for (end, ended) in draft.ended {
                    self.count_ended(end, ended);
                }
            }
            Err(error) => {
                self.on_failure("write hints", &error);
                overflowed.extend(changed.filter_map(|((target, key), planned)| {
                    Some((*target, Hint { since: planned.after.as_ref()?.since, key: key.clone() }))
                }));
                waiters.clear();
            }
        }
        self.inner.counters.add(Counter::HintsOverflowed, overflowed.len() as u64);
        overflowed
            .into_iter()
            .for_each(|(target, hint)| self.compare_since(target, &hint.key, hint.since));
        draft
            .added
            .into_iter()
            .for_each(|(target, since)| self.inner.backlogs.of(target).remove_unwritten(since));
        for waiter in waiters {
            // Ignore the error: the caller may have stopped waiting.
            let _ = waiter.send(());
        }
    }

    fn account<'a>(
        &self,
        changed: impl Iterator<Item = (&'a (NodeIndex, StoredKey), &'a Planned)>,
    ) {
        let mut shrunk = VecSet::new();
        for ((target, key), planned) in changed {
            let backlog = self.inner.backlogs.of(*target);
            // Added first, so that a replaced hint is never missing from the backlog.
            if let Some(after) = &planned.after {
                backlog.add(store::bytes_of(key, &after.record), after.since);
            }
            if let Some(before) = &planned.before {
                backlog.remove(store::bytes_of(key, &before.record));
                shrunk.insert(*target);
            }
        }
        for target in shrunk {
            let backlog = self.inner.backlogs.of(target);
            if let Some(bound) = backlog.waiting().oldest
                && let Ok(first) = self.inner.store.page(target, bound, None, 1)
            {
                backlog.note_oldest(first.first().map(|hint| hint.since));
            }
        }
    }

    fn count_ended(&self, end: HintEnd, ended: usize) {
        let counter = match end {
            HintEnd::Delivered => Counter::HintsDelivered,
            HintEnd::Superseded => Counter::HintsSuperseded,
            HintEnd::Expired => Counter::HintsExpired,
            HintEnd::Kept => return,
        };
        self.inner.counters.add(counter, ended as u64);
    }

    fn drop_stored(&self, target: NodeIndex) {
        match self.waits_since(target).filter(|_| self.is_remote(target)) {
            Some(since) => self.inner.repair.compare_since(target, None, since),
            None => self.inner.repair.compare_everything_soon(target),
        }
        match self.inner.store.drop_all(target) {
            Ok(()) => {
                let dropped = self.inner.backlogs.of(target).clear();
                self.inner.counters.add(Counter::HintsDropped, dropped);
            }
            Err(error) => self.on_failure("drop hints", &error),
        }
    }

    /// Drops all hints if a file has a bad sector, and replaces that file. It would stop compactions, and the next start.
    fn remove_damaged_files(&self) {
        for file in self.inner.store.damaged_files() {
            let targets: Vec<_> = self
                .inner
                .backlogs
                .all()
                .filter(|(_, backlog)| backlog.waiting().hints > 0)
                .map(|(target, _)| target)
                .collect();
            targets.into_iter().for_each(|target| self.drop_stored(target));
            if let Err(error) = self.inner.store.salvage(&file) {
                self.on_failure("replace a damaged file of the hints", &error);
            }
        }
    }

    /// Logs a hint store error. If the outcome of a write is unknown, the node stops, as it does for records.
    fn on_failure(&self, what: &str, error: &Error) {
        if error.may_have_applied() {
            self.inner.env.exit(&format!("cannot {what}: {error}"));
        }
        tracing::warn!(%error, "cannot {what}");
    }
}

/// Joins a hint's record with a newly missed one; `None` if either is malformed or their conflict modes differ.
pub(super) fn joined(kept: &Bytes, missed: &Bytes) -> Option<Bytes> {
    if kept.is_empty() {
        return Some(missed.clone());
    }
    let (mut kept, missed) =
        (Record::decode(kept.clone()).ok()?, Record::decode(missed.clone()).ok()?);
    if kept.conflict() != missed.conflict() {
        return None;
    }
    kept.join(&missed);
    Some(kept.encode())
}
