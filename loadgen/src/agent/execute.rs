//! Sends one request and records its outcome. The operations are in `reads.rs` and `writes.rs`.
//!
//! Invariant: latency runs from the time at which a request was due until its last reply. That includes any wait in the generator,
//! the read of a context, and retries.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_client::{Level, Operation};
use parking_lot::Mutex;

use super::collect::Backlog;
use super::insertions::Insertions;
use super::memory::Memory;
use super::retry::Retries;
use super::timeline::Timeline;
use super::verify::Ledger;
use super::write_order::WriteOrder;
use crate::draws::Request;
use crate::driver::Driver;
use crate::measure::{Done, Facts, Precedence, Shards, Wait};
use crate::plan::{Plan, Writes};
use crate::units;
use crate::workload::mix::Op;
use crate::workload::staleness::At;
use crate::workload::value::{Values, Writer};

/// The start delay beyond which a request counts as late: a tenth of what a person notices, and ten times the delay of a busy
/// scheduler.
pub(crate) const TOLERANCE_NS: u64 = 10_000_000;

/// How much earlier than its TTL a value may expire, because the clocks of a store's nodes differ.
const EXPIRY_MARGIN: Duration = Duration::from_secs(1);

/// Sends the requests of one process.
pub(crate) struct Executor {
    pub(super) plan: Arc<Plan>,
    /// One for each client of the plan.
    pub(super) drivers: Vec<Arc<dyn Driver>>,
    pub(super) values: Values,
    pub(super) memory: Memory,
    pub(crate) shards: Shards,
    pub(crate) insertions: Insertions,
    pub(crate) timeline: Timeline,
    /// The scheduling priority of the pacer thread; unset in a closed loop.
    pub(crate) pacer: OnceLock<Precedence>,
    pub(super) sequence: AtomicU64,
    /// Tracks overlapping writes. Used only with `--validate`.
    pub(super) order: Mutex<WriteOrder>,
    /// Used only with `--verify`.
    pub(super) ledger: Mutex<Ledger>,
    pub(super) retries: Retries,
    pub(super) backlog: Mutex<Backlog>,
    pub(super) writer: Writer,
    /// Part of the names of counters and accounts. With `--verify`, it is new in each run, so that they begin at 0.
    pub(super) counter_tag: String,
    /// The least time for which a written value lives, in nanoseconds.
    pub(super) lifetime: u64,
    pub(super) caches_contexts: bool,
}

/// The state of a request in flight.
pub(super) struct RequestState<'a> {
    pub(super) request: &'a Request,
    pub(super) driver: &'a dyn Driver,
    /// When the request began, in nanoseconds.
    pub(super) begun: u64,
    pub(super) facts: Facts,
}

impl Executor {
    /// Creates the executor for process `agent`. Its writes are numbered from `sequence`.
    pub(crate) fn new(
        plan: &Arc<Plan>,
        agent: u64,
        drivers: Vec<Arc<dyn Driver>>,
        timeline: Timeline,
        sequence: u64,
    ) -> Self {
        let workload = &plan.workload;
        let ttl = workload.ttl().or(drivers.iter().find_map(|driver| driver.default_ttl()));
        Self {
            plan: Arc::clone(plan),
            values: crate::draws::values(plan, agent),
            memory: Memory::default(),
            shards: Shards::new(plan.series()),
            insertions: Insertions::default(),
            timeline,
            pacer: OnceLock::new(),
            sequence: AtomicU64::new(sequence),
            order: Mutex::default(),
            ledger: Mutex::default(),
            retries: Retries::default(),
            backlog: Mutex::default(),
            writer: Writer { run: plan.run, process: u16::try_from(agent).unwrap_or(u16::MAX) },
            counter_tag: if workload.verify {
                format!("{:x}.{sequence:x}-", plan.run)
            } else {
                String::new()
            },
            lifetime: ttl.map_or(u64::MAX, |ttl| units::nanos(ttl.saturating_sub(EXPIRY_MARGIN))),
            // Only puts and deletes use the contexts of earlier replies.
            caches_contexts: workload.writes == Writes::Informed
                && (workload.mix.has(Op::Put) || plan.deletes())
                && drivers.iter().all(|driver| driver.uses_contexts()),
            drivers,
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
        let driver = self.driver(request.client);
        let state = &mut RequestState { request: &request, driver, begun, facts: Facts::default() };
        let outcome = match request.op {
            Op::Get => self.get(state).await,
            Op::Mget => self.get_many(state).await,
            Op::Scan => self.scan(state).await,
            Op::Put | Op::Insert => self.put(state).await,
            Op::Mput => self.put_many(state).await,
            Op::Update => self.update(state).await,
            Op::Delete => self.delete(state).await,
            Op::Add => self.add(state).await,
            Op::Transfer => self.transfer(state).await,
            Op::Query => self.query(state).await,
            Op::Patch => self.patch(state).await,
        };
        let service = self.timeline.now().saturating_sub(begun);
        if outcome.is_ok() && self.timeline.end().is_some_and(|end| begun + service > end) {
            self.backlog.lock().note(begun + service);
        }
        if let Some(insertion) = request.insertion {
            self.insertions.note_end(insertion);
        }
        let failure = outcome.err().map(|failure| (format!("{:?}", failure.kind), failure.message));
        let (series, facts) = (request.series, state.facts);
        self.shards.done(Done {
            series,
            phase,
            latency: waited + service,
            service,
            failure,
            facts,
        });
    }

    pub(super) fn driver(&self, client: u16) -> &dyn Driver {
        &**self.drivers.get(usize::from(client)).expect("each client of the plan has a driver")
    }

    /// The guarantee of a request at `level` through `client`.
    pub(super) fn at(&self, operation: Operation, level: Level, client: u16) -> At {
        (self.driver(client).level_in_effect(operation, level), client)
    }

    pub(super) fn key(&self, key: u64) -> String {
        self.plan.workload.key_format.text(key)
    }

    pub(super) fn account(&self, key: u64) -> String {
        self.plan.workload.key_format.account(&self.counter_tag, key)
    }

    pub(super) fn counter(&self, key: u64) -> String {
        self.plan.workload.key_format.counter(&self.counter_tag, key)
    }
}

/// How long a process waits for outstanding replies after its last request. A put with its preceding read can take twice
/// `deadline`; the rest is a margin for a busy machine.
pub(crate) fn drain_timeout(deadline: Duration) -> Duration {
    deadline.saturating_mul(3).saturating_add(Duration::from_secs(5))
}
