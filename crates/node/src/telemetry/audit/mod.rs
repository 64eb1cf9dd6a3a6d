//! The audit log: administrative actions, flushes and refusals (`docs/reference/audit.md`).
//!
//! 1. An action is recorded when it starts, so that a crash cannot hide it, and again with its outcome.
//! 2. Records are queued. Their callers take turns writing the queue, so concurrent actions share a sync.
//! 3. Refusals are only counted. A timer turns the counts into records, and repeats failed writes.
//!
//! Invariants
//! - When [`Entry::finish`] returns, the record is durable, unless the disk has returned an error.
//! - A disk error fails no action: the operator must be able to free space.

mod search;
mod files;
mod event;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use atoll_protocol::collections::VecMap;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::units::{Precision, format_timestamp};
use atoll_protocol::wire::methods::{AuditPage, AuditRecord, GetAudit};
use atoll_protocol::wire::to_json;
use atoll_storage::Disk;
use parking_lot::Mutex;

use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use files::{Stream, Writer};
use search::Search;

pub(crate) use event::describe;
pub use event::{Action, Caller, Outcome};
pub use search::search;

/// The outcome of an action that has not ended.
const STARTED: &str = "started";

/// How long refusals are counted before they are written, and the pause after a failed write.
const FLUSH_INTERVAL: Duration = Duration::from_secs(10);

/// How long a stalled disk may delay the start of an action.
const START_WAIT_MAX: Duration = Duration::from_millis(500);

/// The maximum number of distinct refusals recorded per flush interval. Further ones are counted only by action and protocol.
const REFUSALS_MAX: usize = 64;

/// The most unwritten bytes of one stream: about 8,000 actions.
const QUEUE_BYTES_MAX: usize = 4 << 20;

/// The audit log of one node. Cheap to clone.
#[derive(Clone)]
pub struct AuditLog(Arc<Inner>);

/// An action in progress. If it is dropped, the log shows it as started.
#[must_use = "finish it before replying"]
pub struct Entry {
    log: AuditLog,
    stream: Stream,
    record: Box<AuditRecord>,
}

struct Inner {
    env: Env,
    tasks: Tasks,
    node: Name,
    /// The boot ID of this process. It prefixes the record IDs, which keeps them unique across restarts.
    boot: u64,
    sequence: AtomicU64,
    /// The data directory. Without one, nothing is recorded.
    disk: Option<Arc<dyn Disk>>,
    writer: Arc<tokio::sync::Mutex<Writer>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Lines stay here until they are durable.
    queues: VecMap<Stream, Vec<u8>>,
    refusals: VecMap<(Caller, Action), AuditRecord>,
    has_timer: bool,
    /// Why the last write failed.
    error: Option<String>,
    lost: u64,
}

impl AuditLog {
    /// Creates the log. It touches the disk only when there is something to write.
    pub(crate) fn new(
        env: Env,
        tasks: Tasks,
        node: Name,
        boot: u64,
        disk: Option<Arc<dyn Disk>>,
    ) -> Self {
        Self(Arc::new(Inner {
            env,
            tasks,
            node,
            boot,
            sequence: AtomicU64::new(0),
            disk,
            writer: Arc::default(),
            state: Mutex::default(),
        }))
    }

    /// Records that an action starts.
    pub async fn begin(&self, caller: &Caller, action: Action) -> Entry {
        let entry: Entry = self.entry(caller, action);
        let env: &Env = &self.0.env;
        env.until(env.mono().after(START_WAIT_MAX), self.append(entry.stream, &entry.record)).await;
        entry
    }

    /// Records an action that has a single step.
    pub async fn record(&self, caller: &Caller, action: Action, outcome: Outcome) {
        self.entry(caller, action).finish(outcome).await;
    }

    /// Counts a failed login or a denied request. Equal ones become one record, with the first `reason`.
    pub fn refuse(&self, caller: &Caller, action: Action, reason: &str) {
        if !self.is_stored() {
            return;
        }
        let address: Option<SocketAddr> = caller.address.map(|from| SocketAddr::new(from.ip(), 0));
        let mut key: (Caller, Action) = (Caller { address, ..caller.clone() }, action);
        let mut reason = reason;
        let mut state = self.0.state.lock();
        if state.refusals.len() >= REFUSALS_MAX && !state.refusals.contains_key(&key) {
            key = (Caller::new(caller.protocol, None, None), Action::new(key.1.name));
            reason = "too many different refusals to list";
        }
        let first = |(caller, action): &(Caller, Action)| {
            let mut record: AuditRecord = *self.entry(caller, action.clone()).record;
            record.address = caller.address.map(|from| from.ip().to_string());
            (record.outcome, record.error) = Outcome::Denied(reason.to_owned()).into_members();
            record
        };
        state.refusals.entry(key).and_modify(|record| record.count += 1).or_insert_with_key(first);
        drop(state);
        self.flush_later();
    }

    /// Whether records are written to a disk.
    pub(crate) fn is_stored(&self) -> bool {
        self.0.disk.is_some()
    }

    /// Prepares a record, and writes nothing.
    fn entry(&self, caller: &Caller, action: Action) -> Entry {
        let sequence = self.0.sequence.fetch_add(1, Ordering::Relaxed);
        let mut record: Box<AuditRecord> = Box::default();
        record.time = format_time(self.0.env.wall());
        record.id = format!("{:016x}-{sequence:08x}", self.0.boot);
        record.node = self.0.node.to_string();
        record.caller = caller.role.as_ref().map(|role| role.name().to_string());
        record.role = caller.role.as_ref().map(|role| role.kind().to_owned());
        record.address = caller.address.map(|address| address.to_string());
        record.protocol = caller.protocol.to_owned();
        record.action = action.name;
        record.object = action.object;
        record.details = action.details;
        record.outcome = STARTED.to_owned();
        record.count = 1;
        let stream: Stream = match caller.role {
            Some(Role::Admin { .. }) => Stream::Admin,
            _ => Stream::Client,
        };
        Entry { log: self.clone(), stream, record }
    }

    /// The newest matching records within `bytes_max`, including those that are still in memory.
    pub(crate) async fn read(&self, query: GetAudit, bytes_max: usize) -> AuditPage {
        let Some(disk) = self.0.disk.clone() else { return AuditPage::default() };
        let log: Self = self.clone();
        let read = move || {
            let state = log.0.state.lock();
            let refusals = state.refusals.values().map(line_of);
            let unwritten: Vec<Vec<u8>> = state.queues.values().cloned().chain(refusals).collect();
            let problems: Vec<String> = state.problems();
            drop(state);
            let mut search = Search::new(query, bytes_max);
            search.visit(&unwritten.concat());
            let mut page: AuditPage = search.run(&*disk);
            page.problems.extend(problems);
            page
        };
        self.0.env.blocking(read).await
    }

    /// The number of records that wait in memory after a disk error.
    pub(crate) fn unwritten(&self) -> usize {
        let state = self.0.state.lock();
        let queues = state.queues.values().filter(|_| state.error.is_some());
        queues.map(|lines| memchr::memchr_iter(b'\n', lines).count()).sum()
    }

    /// The number of records that did not fit the queue.
    pub(crate) fn lost(&self) -> u64 {
        self.0.state.lock().lost
    }

    async fn append(&self, stream: Stream, record: &AuditRecord) {
        if self.is_stored() {
            self.0.state.lock().enqueue(stream, record);
            self.flush().await;
        }
    }

    /// Writes what is queued. A write that has begun continues if the future is dropped.
    async fn flush(&self) {
        let mut writer = self.0.writer.clone().lock_owned().await;
        let batches: VecMap<Stream, Vec<u8>> = self.0.state.lock().queues.clone();
        let Some(disk) = self.0.disk.clone().filter(|_| !batches.is_empty()) else { return };
        let inner: Arc<Inner> = self.0.clone();
        let write = move || {
            let mut failure: Option<String> = None;
            for (stream, lines) in batches {
                match writer.append(&*disk, stream, &lines) {
                    Ok(()) => inner.state.lock().dequeue(stream, lines.len()),
                    Err(error) => failure = Some(error.to_string()),
                }
            }
            inner.state.lock().error.clone_from(&failure);
            failure
        };
        if let Some(error) = self.0.env.blocking(write).await {
            tracing::error!(error, "cannot write the audit log; its records wait in memory");
            self.flush_later();
        }
    }

    /// Writes refusals and queued records after the interval, or when the node stops.
    fn flush_later(&self) {
        if self.0.tasks.is_stopping() || std::mem::replace(&mut self.0.state.lock().has_timer, true)
        {
            return;
        }
        let log: Self = self.clone();
        self.0.tasks.spawn("audit-flush", async move {
            let Inner { env, tasks, state, .. } = &*log.0;
            env.until(env.mono().after(FLUSH_INTERVAL), tasks.cancelled()).await;
            state.lock().end_interval();
            log.flush().await;
        });
    }
}

impl Entry {
    /// Records the outcome. Reply to the caller only after this has returned.
    pub async fn finish(mut self, outcome: Outcome) {
        (self.record.outcome, self.record.error) = outcome.into_members();
        let AuditRecord { caller, address, action, object, outcome, error, .. } = &*self.record;
        tracing::info!(caller, address, action, object, outcome, error, "administrative action");
        self.log.append(self.stream, &self.record).await;
    }
}

impl State {
    fn enqueue(&mut self, stream: Stream, record: &AuditRecord) {
        let queue: &mut Vec<u8> = self.queues.entry(stream).or_default();
        if queue.len() < QUEUE_BYTES_MAX { queue.extend(line_of(record)) } else { self.lost += 1 }
    }

    fn dequeue(&mut self, stream: Stream, bytes: usize) {
        self.queues.entry(stream).or_default().drain(..bytes);
        self.queues.retain(|_, queue| !queue.is_empty());
    }

    fn end_interval(&mut self) {
        self.has_timer = false;
        for record in std::mem::take(&mut self.refusals).values() {
            self.enqueue(Stream::Denied, record);
        }
    }

    fn problems(&self) -> Vec<String> {
        let unwritten =
            self.error.iter().map(|error| format!("recent records are only in memory: {error}"));
        let lost: Option<String> =
            (self.lost > 0).then(|| format!("records lost to disk errors: {}", self.lost));
        unwritten.chain(lost).collect()
    }
}

/// A time in the form of [`AuditRecord::time`].
pub(crate) fn format_time(time: WallTime) -> String {
    format_timestamp(UNIX_EPOCH + Duration::from_micros(time.as_micros()), Precision::Micros)
}

fn line_of(record: &AuditRecord) -> Vec<u8> {
    (to_json(record) + "\n").into_bytes()
}
