//! The one worker that changes the hint store.
//!
//! 1. It takes what has queued up, at most `CHANGES_AT_ONCE`, and decides what each change means for the hints as they
//!    will be: a draft, over what is stored.
//! 2. The draft becomes one batch, and one sync.
//! 3. What is in flight to its target is remembered: a key that is missed again meanwhile is *touched*, and its hint stays
//!    when the delivery settles.
//!
//! Invariant: a change that is not written is not counted, and what it would have hinted is owed.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_storage::{Batch, Error, Purpose};
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::store::{self, Entry, Hint};
use super::{Handoff, POLL_INTERVAL};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Ending, Next, Report, Worker};
use crate::store::replica::StoredKey;
use crate::telemetry::counters::Counter;

/// Changes in one batch.
const CHANGES_AT_ONCE: usize = 1_024;

/// Bytes of records after which a batch is written.
const BATCH_BYTES: u64 = 4 * 1_024 * 1_024;

/// Pause after a batch. A hint that a crash forgets meanwhile is replaced by the comparison after the start; without the
/// pause each put that misses a replica would cost a sync of its own.
const PAUSE: Duration = Duration::from_millis(10);

/// What is done to the hints.
pub(super) enum Change {
    /// `target` missed the record of `key`, which this node replicates.
    Add { target: NodeIndex, key: StoredKey },
    /// `target` missed `record`, which this node keeps for it.
    Hold { target: NodeIndex, key: StoredKey, record: Bytes, held: oneshot::Sender<()> },
    /// These are being delivered from now on.
    Begin { target: NodeIndex, hints: Arc<[Hint]> },
    /// Their delivery is over.
    Settle { target: NodeIndex, ends: Vec<(Hint, HintEnd)>, done: oneshot::Sender<()> },
    /// Forget them all.
    Drop { target: NodeIndex, done: oneshot::Sender<()> },
}

/// How a delivery ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HintEnd {
    /// The target holds the records.
    Delivered,
    /// There was nothing to deliver any more.
    Superseded,
    /// Too old, and owed.
    Expired,
    /// It failed; the hints stay.
    Kept,
}

/// What happened to a key while it was being delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flight {
    Untouched,
    /// It was missed again.
    Touched,
}

/// What is in flight. Held by the writer alone.
type InFlight = BTreeMap<(NodeIndex, StoredKey), Flight>;

/// The hints as they will be.
#[derive(Default)]
struct Draft {
    entries: BTreeMap<(NodeIndex, StoredKey), Planned>,
    /// Bytes of records among them.
    bytes: u64,
    /// Hints that begin.
    begun: usize,
    /// Hints that end, by how.
    ended: BTreeMap<HintEnd, usize>,
    /// Misses that became no hint.
    overflowed: Vec<(NodeIndex, StoredKey)>,
    /// Told once it is written.
    waiters: Vec<oneshot::Sender<()>>,
}

struct Planned {
    before: Option<Entry>,
    after: Option<Entry>,
}

/// Writes what has queued up; when the node stops, all of it.
pub(super) struct HintWriter {
    handoff: Handoff,
    queue: mpsc::Receiver<Change>,
    /// Taken from the queue already.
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
        let (handoff, in_flight) = (self.handoff.clone(), std::mem::take(&mut self.in_flight));
        let work = move || handoff.work(changes, in_flight);
        self.in_flight = self.handoff.inner.env.blocking(work).await;
        Next::Rest(PAUSE)
    }

    async fn woken(&mut self) -> Duration {
        self.queue.recv_many(&mut self.changes, CHANGES_AT_ONCE).await;
        Duration::ZERO
    }
}

impl Handoff {
    /// Carries out `changes` in order. Blocks on disk.
    fn work(&self, changes: Vec<Change>, mut in_flight: InFlight) -> InFlight {
        let mut draft = Draft::default();
        for change in changes {
            match change {
                Change::Drop { target, done } => {
                    self.write(std::mem::take(&mut draft));
                    in_flight.retain(|(of, _), _| *of != target);
                    self.drop_stored(target);
                    // The receiver may be gone.
                    let _ = done.send(());
                }
                change => self.plan(&mut draft, &mut in_flight, change),
            }
            if draft.bytes >= BATCH_BYTES {
                self.write(std::mem::take(&mut draft));
            }
        }
        self.write(draft);
        if let Err(error) = self.inner.store.maintain() {
            self.on_failure("maintain hints", &error);
        }
        in_flight
    }

    /// Adds one change to the draft.
    fn plan(&self, draft: &mut Draft, in_flight: &mut InFlight, change: Change) {
        match change {
            Change::Add { target, key } => {
                self.plan_hint(draft, in_flight, (target, key), Bytes::new());
            }
            Change::Hold { target, key, record, held } => {
                if self.plan_hint(draft, in_flight, (target, key), record) {
                    draft.waiters.push(held);
                }
            }
            Change::Begin { target, hints } => {
                for hint in hints.iter() {
                    in_flight.insert((target, hint.key.clone()), Flight::Untouched);
                }
            }
            Change::Settle { target, ends, done } => {
                for (hint, end) in ends {
                    let place = (target, hint.key);
                    let flight = in_flight.remove(&place);
                    let is_touched = flight != Some(Flight::Untouched)
                        && !(flight.is_some() && seeded_bug(Mutant::TouchedHintForgotten));
                    if !is_touched && end != HintEnd::Kept {
                        self.plan_end(draft, place, end);
                    }
                }
                draft.waiters.push(done);
            }
            Change::Drop { .. } => unreachable!("the caller carries it out"),
        }
    }

    /// Plans a hint, unless there is one that says the same; false if it cannot be had.
    fn plan_hint(
        &self,
        draft: &mut Draft,
        in_flight: &mut InFlight,
        place: (NodeIndex, StoredKey),
        record: Bytes,
    ) -> bool {
        if let Some(flight) = in_flight.get_mut(&place) {
            *flight = Flight::Touched;
        }
        let planned = match self.planned(draft, &place) {
            Ok(planned) => planned,
            Err(error) => {
                self.on_failure("read hints", &error);
                draft.overflowed.push(place);
                return false;
            }
        };
        let entry = match &planned.after {
            Some(entry) if record.is_empty() || entry.record == record => return true,
            Some(entry) => match joined(&entry.record, &record) {
                Some(record) => Entry { since: entry.since, record },
                None => return false,
            },
            None => Entry { since: self.inner.env.wall(), record },
        };
        let begins = planned.after.is_none();
        let (target, key) = &place;
        let waiting = self.inner.backlogs.of(*target).waiting().bytes;
        let bytes = store::bytes_of(key, &entry.record);
        // What this batch adds is not counted yet; it is little.
        if waiting + bytes > self.inner.limits.bytes_max {
            draft.overflowed.push(place);
            return false;
        }
        planned.after = Some(entry);
        draft.begun += usize::from(begins);
        draft.bytes += bytes;
        true
    }

    fn plan_end(&self, draft: &mut Draft, place: (NodeIndex, StoredKey), end: HintEnd) {
        match self.planned(draft, &place) {
            Ok(planned) => {
                let was_there = planned.after.take().is_some();
                *draft.ended.entry(end).or_default() += usize::from(was_there);
            }
            // It is delivered once more.
            Err(error) => self.on_failure("read hints", &error),
        }
    }

    fn planned<'a>(
        &self,
        draft: &'a mut Draft,
        place: &(NodeIndex, StoredKey),
    ) -> Result<&'a mut Planned, Error> {
        match draft.entries.entry(place.clone()) {
            btree_map::Entry::Occupied(planned) => Ok(planned.into_mut()),
            btree_map::Entry::Vacant(vacant) => {
                let before = self.inner.store.find(place.0, &place.1)?;
                Ok(vacant.insert(Planned { after: before.clone(), before }))
            }
        }
    }

    /// Writes a draft, then tells and counts what has become of it.
    fn write(&self, draft: Draft) {
        let changed = draft.entries.iter().filter(|(_, planned)| planned.before != planned.after);
        let mut batch = Batch::new();
        for ((target, key), planned) in changed.clone() {
            // A hint that ended and began again within the draft has another place in the order.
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
                let added = changed.filter(|(_, planned)| planned.after.is_some());
                overflowed.extend(added.map(|(place, _)| place.clone()));
                waiters.clear();
            }
        }
        self.inner.counters.add(Counter::HintsOverflowed, overflowed.len() as u64);
        overflowed.into_iter().for_each(|(target, key)| self.schedule_repair(target, &key));
        for waiter in waiters {
            // The receiver may be gone.
            let _ = waiter.send(());
        }
    }

    fn account<'a>(
        &self,
        changed: impl Iterator<Item = (&'a (NodeIndex, StoredKey), &'a Planned)>,
    ) {
        for ((target, key), planned) in changed {
            let backlog = self.inner.backlogs.of(*target);
            if let Some(before) = &planned.before {
                backlog.remove(store::bytes_of(key, &before.record));
            }
            if let Some(after) = &planned.after {
                backlog.add(store::bytes_of(key, &after.record), after.since);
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
        match self.inner.store.drop_all(target) {
            Ok(()) => {
                let dropped = self.inner.backlogs.of(target).clear();
                self.inner.counters.add(Counter::HintsDropped, dropped);
            }
            Err(error) => self.on_failure("drop hints", &error),
        }
    }

    /// Hints are a convenience, a disk in doubt is not: then the node stops, as for its records.
    fn on_failure(&self, what: &str, error: &Error) {
        if error.may_have_applied() {
            self.inner.env.exit(&format!("cannot {what}: {error}"));
        }
        tracing::warn!(%error, "cannot {what}");
    }
}

/// The join of what is kept for a target and what it missed now; `None` if one of them is no record.
fn joined(kept: &Bytes, missed: &Bytes) -> Option<Bytes> {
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
