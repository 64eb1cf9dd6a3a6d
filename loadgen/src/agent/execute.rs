//! Sends one request and records its outcome.
//!
//! 1. Record how late the request starts.
//! 2. A put without a cached context reads the key first. That read adds load and is counted, but is excluded from the put's
//!    latency.
//! 3. Send the request, validate the reply, and cache the context and the write's floor (`write_order`).
//! 4. Latency = (first poll − scheduled time) + (reply − start of the operation itself). The second term is the service time.
//!
//! Invariants
//! - A write gets its sequence number after its context is known, so the number is higher than that of any write it supersedes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_client::{Deleted, Error, Keyspace, Updated, Value, Versions, Written};
use bytes::Bytes;
use parking_lot::Mutex;

use super::insertions::Insertions;
use super::memory::{Known, Memory};
use super::scan::scan;
use super::timeline::Timeline;
use super::write_order::{PendingWrite, WriteOrder};
use crate::draws::Request;
use crate::measure::{Done, Facts, Precedence, Shards, Wait};
use crate::plan::{Answers, Check, Plan, Writes};
use crate::workload::keys;
use crate::workload::mix::Op;
use crate::workload::staleness::{Freshness, judge};
use crate::workload::value::{self, Origin, Values, Writer};

/// The start delay beyond which a request counts as late: a tenth of what a person notices, and ten times the delay of a busy
/// scheduler.
pub(crate) const TOLERANCE_NS: u64 = 10_000_000;

/// Sends the requests of one process.
#[derive(Debug)]
pub(crate) struct Executor {
    spaces: Vec<Keyspace>,
    values: Values,
    answers: Answers,
    pub(super) memory: Memory,
    pub(crate) shards: Shards,
    pub(crate) insertions: Insertions,
    pub(crate) timeline: Timeline,
    /// The scheduling priority of the pacer thread; unset in a closed loop.
    pub(crate) pacer: OnceLock<Precedence>,
    pub(super) sequence: AtomicU64,
    /// Tracks overlapping writes. Used only if stale reads can be detected.
    order: Mutex<WriteOrder>,
    writer: Writer,
    check: Check,
    pub(super) writes: Writes,
    /// Whether stale reads can be detected, which requires validated values and no deletes.
    staleness: Staleness,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Staleness {
    Watched,
    Unknowable,
}

/// The state of a request in flight.
pub(super) struct RequestState {
    pub(super) request: Request,
    pub(super) key: String,
    /// When the operation itself began, in nanoseconds.
    pub(super) begun: u64,
    pub(super) facts: Facts,
}

impl Executor {
    /// Creates the executor for process `agent`. `spaces` has one keyspace handle per client, and is empty in a dry run.
    pub(crate) fn new(plan: &Plan, agent: u64, spaces: Vec<Keyspace>, timeline: Timeline) -> Self {
        let watched = plan.workload.check == Check::Values && !plan.deletes();
        let process = u16::try_from(agent).unwrap_or(u16::MAX);
        // Only puts and deletes use the contexts of earlier replies, so without them no contexts need to be cached.
        let has_writes = plan.workload.mix.has(Op::Put) || plan.deletes();
        Self {
            spaces,
            values: crate::draws::values(plan, agent),
            answers: plan.target.answers,
            memory: Memory::default(),
            shards: Shards::new(plan.series()),
            insertions: Insertions::default(),
            timeline,
            pacer: OnceLock::new(),
            sequence: AtomicU64::new(1),
            order: Mutex::default(),
            writer: Writer { run: plan.run, process },
            check: plan.workload.check,
            writes: if has_writes { plan.workload.writes } else { Writes::Blind },
            staleness: if watched { Staleness::Watched } else { Staleness::Unknowable },
        }
    }

    /// Sends `request`, which was due at `due` nanoseconds. `begun` is the current time.
    pub(crate) async fn run(
        self: &Arc<Self>,
        request: Request,
        (due, wait): (u64, Wait),
        begun: u64,
    ) {
        let phase = self.timeline.phase(due);
        let waited = begun.saturating_sub(due);
        self.shards.begun(phase, (waited, wait), TOLERANCE_NS);
        let mut state =
            RequestState { request, key: keys::text(request.key), begun, facts: Facts::default() };
        // Box the large futures of the other operations, so that they do not enlarge the future that every get and put moves.
        let outcome = match (self.spaces.get(usize::from(request.client)), request.op) {
            (None, _) if self.answers == Answers::Generator => {
                self.dry_run(&mut state).await;
                Ok(())
            }
            (None, _) => Err(Error::Closed),
            (Some(space), Op::Get) => self.get(space, &mut state).await,
            (Some(space), Op::Put | Op::Insert) => self.put(space, &mut state).await,
            (Some(space), Op::Scan) => Box::pin(scan(space, self.check, &mut state)).await,
            (Some(space), Op::Update) => Box::pin(self.update(space, &mut state)).await,
            (Some(space), Op::Delete) => Box::pin(self.delete(space, &mut state)).await,
        };
        let service = self.timeline.now().saturating_sub(state.begun);
        if let Some(insertion) = request.insertion {
            self.insertions.note_end(insertion);
        }
        let failure = outcome.err().map(|error| (format!("{:?}", error.kind()), error.to_string()));
        let latency = waited + service;
        let (series, facts) = (request.series, state.facts);
        self.shards.done(Done { series, phase, latency, service, failure, facts });
    }

    async fn get(&self, space: &Keyspace, state: &mut RequestState) -> Result<(), Error> {
        let request = state.request;
        let at = (request.level, request.client);
        let is_watched = self.staleness == Staleness::Watched;
        let to_see = is_watched.then(|| self.memory.to_see(request.key, at));
        let writes =
            if self.writes == Writes::Informed { self.memory.writes(request.key) } else { 0 };
        let found = space.get(&state.key).level(request.level).await?;
        self.note_read(state, found.values());
        self.note_seen(request.key, &found, writes);
        if found.is_none() {
            state.facts.missing = 1;
        }
        if self.check == Check::Nothing {
            return Ok(());
        }
        let origins: Option<Vec<Origin>> =
            found.values().iter().map(|value| value::check(value.bytes(), request.key)).collect();
        let Some(origins) = origins else {
            state.facts.corrupt = 1;
            return Ok(());
        };
        let may_have_failed = |origin: &Origin| {
            origin.writer == self.writer && self.order.lock().may_have_failed(origin.sequence)
        };
        let is_missed = |floor: Option<u64>| {
            floor.is_some_and(|floor| judge(&origins, self.writer, floor) == Freshness::Stale)
                && !origins.iter().any(may_have_failed)
        };
        if let Some((bound, any)) = to_see {
            state.facts.stale = u64::from(is_missed(bound));
            state.facts.behind = u64::from(!is_missed(bound) && is_missed(any));
        }
        Ok(())
    }

    async fn put(&self, space: &Keyspace, state: &mut RequestState) -> Result<(), Error> {
        let request = state.request;
        let is_blind = self.writes == Writes::Blind || request.op == Op::Insert;
        let known = if is_blind { None } else { Some(self.memory.known(request.key)) };
        let context = match known {
            None => None,
            Some(Known::Context(context)) => Some(context),
            Some(Known::Nothing | Known::Siblings) => {
                state.facts.context_reads = 1;
                let writes = self.memory.writes(request.key);
                let found = space.get(&state.key).level(request.level).await?;
                self.note_seen(request.key, &found, writes);
                Some(found.context().clone())
            }
        };
        state.begun = self.timeline.now();
        let write = self.begin_write(request.key);
        let value = self.value(request, write.sequence);
        state.facts.bytes_written = (state.key.len() + value.len()) as u64;
        let mut put = space.put(&state.key, value).level(request.level);
        if let Some(context) = &context {
            put = put.after(context);
        }
        let written = put.await;
        self.end_write(request, write, written.is_err().then_some(write.sequence));
        self.note_written(state, &written?);
        Ok(())
    }

    async fn update(
        self: &Arc<Self>,
        space: &Keyspace,
        state: &mut RequestState,
    ) -> Result<(), Error> {
        let request = state.request;
        let (executor, last) = (Arc::clone(self), Arc::new(AtomicU64::new(0)));
        let (given, read) = (Arc::clone(&last), Arc::new(AtomicU64::new(0)));
        let seen = Arc::clone(&read);
        let resolve = move |values: &[Value]| {
            let bytes: usize = values.iter().map(|value| value.bytes().len()).sum();
            seen.fetch_add(bytes as u64, Ordering::Relaxed);
            let sequence = executor.sequence.fetch_add(1, Ordering::Relaxed);
            given.store(sequence, Ordering::Relaxed);
            executor.value(request, sequence)
        };
        // For stale-read detection, all attempts of the update count as one write. It is registered first, so its sequence number
        // is lower than that of any value that they send.
        let write = self.begin_write(request.key);
        let result = space.update(&state.key, resolve).level(request.level).await;
        self.end_write(request, write, result.is_err().then(|| last.load(Ordering::Relaxed)));
        let updated: Updated = result?;
        state.facts.bytes_read = read.load(Ordering::Relaxed);
        let length = state.key.len() as u64 + u64::from(request.length);
        state.facts.bytes_written = length * u64::from(updated.rounds());
        state.facts.siblings = u64::from(updated.rounds() > 1);
        self.remember(|memory| memory.note_written(request.key, updated.context()));
        Ok(())
    }

    async fn delete(&self, space: &Keyspace, state: &mut RequestState) -> Result<(), Error> {
        let request = state.request;
        let mut delete = space.delete(&state.key).level(request.level);
        if self.writes == Writes::Informed
            && let Known::Context(context) = self.memory.known(request.key)
        {
            delete = delete.after(&context);
        }
        match delete.await? {
            Deleted::Nothing { .. } => state.facts.missing = 1,
            Deleted::Marked(written) => {
                state.facts.bytes_written = state.key.len() as u64;
                self.note_written(state, &written);
            }
        }
        Ok(())
    }

    pub(super) fn value(&self, request: Request, sequence: u64) -> Bytes {
        match self.check {
            Check::Nothing => self.values.random(request.length, request.salt),
            Check::Values => {
                let origin = Origin { writer: self.writer, key: request.key, sequence };
                self.values.signed(request.length, origin)
            }
        }
    }

    fn note_read(&self, state: &mut RequestState, values: &[Value]) {
        state.facts.bytes_read = values.iter().map(|value| value.bytes().len() as u64).sum();
        state.facts.siblings = u64::from(values.len() > 1);
    }

    fn note_seen(&self, key: u64, found: &Versions, writes: u64) {
        self.remember(|memory| memory.note_seen(key, found.context(), writes));
    }

    fn note_written(&self, state: &mut RequestState, written: &Written) {
        let key = state.request.key;
        let has_siblings = written.siblings() > 1;
        state.facts.siblings = u64::from(has_siblings);
        self.remember(|memory| {
            memory.note_written(key, written.context());
            if has_siblings {
                memory.note_siblings(key);
            }
        });
    }

    fn begin_write(&self, key: u64) -> PendingWrite {
        if self.staleness == Staleness::Watched {
            return self.order.lock().begin(key, &self.sequence);
        }
        PendingWrite { sequence: self.sequence.fetch_add(1, Ordering::Relaxed), floor: 0 }
    }

    fn end_write(&self, request: Request, write: PendingWrite, failed: Option<u64>) {
        if self.staleness != Staleness::Watched {
            return;
        }
        self.order.lock().end(request.key, write, failed);
        if failed.is_none() {
            let at = (request.level, request.client);
            self.memory.note_acknowledged(request.key, at, write.floor);
        }
    }

    /// Updates the context cache, unless the run's writes use no contexts.
    pub(super) fn remember(&self, note: impl FnOnce(&Memory)) {
        if self.writes == Writes::Informed {
            note(&self.memory);
        }
    }
}

/// How long a process waits for outstanding replies after its last request. A put with its preceding read can take twice
/// `deadline`; the rest is a margin for a busy machine.
pub(crate) fn drain_timeout(deadline: Duration) -> Duration {
    deadline.saturating_mul(3).saturating_add(Duration::from_secs(5))
}
