//! From rows to puts: many at once, each until it is durable or cannot be.
//!
//! 1. A thread reads rows ahead, in batches.
//! 2. Each row is written over what its key has: over what a get sees, or over the row before it. The first attempt is shared
//!    with other rows, and retries are single requests.
//! 3. A put that failed for the moment is repeated after a pause, with the same context: if the first attempt was applied
//!    after all, nothing that came in between is overwritten. The exception is a merged keyspace, where a put
//!    replaces the whole value.
//! 4. When a row fails for good nothing more is begun; those under way are waited for, and what is done is written down.
//!
//! Invariants
//! - A row counts as done only when it has expired, or a put of it, or of a later row of its key, was acknowledged at its level.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_client::window::{Window, feedback_of};
use atoll_client::{
    Context, Error as ClientError, ErrorCode, Keyspace, Level, Overwrite, Put, Written,
};
use atoll_node::runtime::env::Env;
use atoll_protocol::dispatch::{self, Feedback};
use atoll_rows::{ExpiringValue, Row, Source};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use indicatif::ProgressBar;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::order::{Order, Placed};
use super::progress::{Prefix, ProgressFile};
use crate::cli::exit::Error;
use crate::cli::output::brief;
use crate::cli::retry::{self, Backoff};

/// Rows that a thread reads before it hands them over.
const BATCH_ROWS: usize = 256;

/// Bytes after which it hands them over all the same: the largest row is as long.
const BATCH_BYTES: usize = 1_024 * 1_024;

/// Groups of rows in flight: one is read while the other is written.
const GROUPS_IN_FLIGHT: usize = 2;

/// Batches that are read ahead.
const BATCHES: usize = 4;

/// Bytes of rows under way: 32 of the largest, and more than a thousand of the usual ones.
const BYTES_MAX: usize = 32 * 1_024 * 1_024;

/// Rows that may be taken beyond the first one that is not done: one slow row does not stop the others at once.
const AHEAD_ROWS_MAX: u64 = 65_536;

/// Time between two notes of the progress. A later run repeats what was written since.
const SAVE_EVERY: Duration = Duration::from_millis(500);

/// Rows that are read on a thread of their own.
pub(super) type Batches = mpsc::Receiver<Result<Vec<Row>, atoll_rows::Error>>;

/// How rows are put.
pub(super) struct Loader<'a> {
    pub(super) env: &'a Env,
    /// Applies to values without an expiry time.
    pub(super) ttl: Option<Duration>,
    pub(super) keyspace: Keyspace,
    /// The profile's, unless it is given.
    pub(super) level: Option<Level>,
    /// The most rows in flight. The window may allow fewer.
    pub(super) concurrency: usize,
    pub(super) window: Window,
    /// The timeout of one request.
    pub(super) timeout: Duration,
}

/// The outcome of one run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    /// Rows that were written, or replaced by a later row of their key.
    pub(super) written: u64,
    /// Rows that were skipped because they had expired.
    pub(super) expired: u64,
    /// Keys that have siblings because other clients wrote them concurrently.
    pub(super) siblings: u64,
}

/// What a load has done, and what it is doing.
struct Load<'a> {
    prefix: Prefix,
    order: Order,
    progress: Option<&'a ProgressFile>,
    bar: &'a ProgressBar,
    /// Rows that were taken.
    taken: u64,
    totals: Totals,
    trouble: Option<Error>,
}

/// One row that ended.
struct Ended {
    placed: Placed,
    result: Result<(Written, Outcome), ClientError>,
}

/// Whether an attempt that failed may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Known,
    Unknown,
}

/// The time against which expiry is checked.
pub(super) fn now(env: &Env) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(env.wall().as_micros())
}

fn window_bytes(row: &Row) -> usize {
    row.size() + dispatch::Window::KEY_BYTES
}

/// Reads the rows from index `first` on, in a separate thread, which ends when the receiver is dropped.
pub(super) fn read_ahead(source: Arc<Source>, first: u64) -> Batches {
    let (sender, receiver) = mpsc::channel(BATCHES);
    std::thread::spawn(move || {
        let (mut batch, mut bytes, mut count) = (Vec::new(), 0, 0);
        let result = source.read(|row| {
            count += 1;
            if count > first {
                bytes += row.size();
                batch.push(row);
            }
            if batch.len() == BATCH_ROWS || bytes >= BATCH_BYTES {
                bytes = 0;
                if sender.blocking_send(Ok(std::mem::take(&mut batch))).is_err() {
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        });
        // Sending fails only if the load has stopped with an error of its own.
        let _ = sender.blocking_send(result.map(|()| batch));
    });
    receiver
}

impl Loader<'_> {
    /// Writes every row of `batches`; the first one has the index `first`.
    pub(super) async fn run(
        &self,
        mut batches: Batches,
        first: u64,
        progress: Option<&ProgressFile>,
        bar: &ProgressBar,
    ) -> Result<Totals, Error> {
        let (prefix, order) = (Prefix::new(first), Order::default());
        let mut load = Load {
            prefix,
            order,
            progress,
            bar,
            taken: first,
            totals: Totals::default(),
            trouble: None,
        };
        let mut batch = Vec::new().into_iter();
        let mut running = FuturesUnordered::new();
        let mut timer = interval(SAVE_EVERY);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_read = false;
        bar.set_position(first);
        loop {
            // Rows begin in groups, so that they share messages.
            let group_rows = self.concurrency.div_ceil(GROUPS_IN_FLIGHT);
            while load.may_take()
                && batch.len() > 0
                && running.len() + group_rows <= self.concurrency
            {
                let (now, count) = (now(self.env), self.fitting(batch.as_slice()).min(group_rows));
                running.extend(self.write_group(
                    batch.by_ref().take(count).filter_map(|row| load.take(row, now)).collect(),
                ));
            }
            if running.is_empty() && (is_read || load.trouble.is_some()) {
                break;
            }
            let needs_rows = !is_read && batch.len() == 0 && load.may_take();
            tokio::select! {
                Some(ended) = running.next() => {
                    running.extend(load.end(ended).map(|(placed, context)| self.write(placed, context, Outcome::Known).boxed_local()));
                }
                next = batches.recv(), if needs_rows => match next {
                    Some(Ok(next)) => batch = next.into_iter(),
                    Some(Err(error)) => load.fail(error.into()),
                    None => is_read = true,
                },
                _ = timer.tick() => load.save(),
            }
        }
        if bar.length().is_some_and(|rows| load.taken < rows) {
            load.fail(Error::usage("the input ended early", "load the file when it is complete"));
        }
        load.save();
        let done = load.prefix.done();
        load.trouble.map_or(Ok(load.totals), |cause| {
            let hint = format!(
                "{done} rows from the first on are loaded; the same command continues there"
            );
            Err(Error::LoadStopped { hint, cause: Box::new(cause) })
        })
    }

    /// How many of `rows` fit in one group's part of the window; at least one.
    fn fitting(&self, rows: &[Row]) -> usize {
        let room = self.window.limit() / GROUPS_IN_FLIGHT;
        let fitting = rows
            .iter()
            .scan(room, |room, row| room.checked_sub(window_bytes(row)).map(|left| *room = left));
        fitting.count().max(1)
    }

    /// The first attempt at a group of `bytes`. Rows that it does not write are retried one by one.
    async fn overwrite_all(&self, puts: Vec<Put>, bytes: usize) -> Vec<Overwrite> {
        let feedback = |results: &Vec<Overwrite>| {
            let is_written = results.iter().all(|result| matches!(result, Overwrite::Written(_)));
            if is_written { Feedback::Served(0) } else { Feedback::Failed }
        };
        let send = |_| self.keyspace.overwrite_all(puts.clone());
        self.window.acquire(bytes).await.send(self.timeout, send, feedback).await
    }

    /// A future for each row.
    fn write_group(&self, group: Vec<Placed>) -> impl Iterator<Item = LocalBoxFuture<'_, Ended>> {
        let puts = group.iter().map(|placed| self.put(&placed.row, placed.row.first()));
        let bytes: usize = group.iter().map(|placed| window_bytes(&placed.row)).sum();
        let results = self.overwrite_all(puts.collect(), bytes).map(Arc::new).shared();
        group.into_iter().enumerate().map(move |(index, placed)| {
            let results = results.clone();
            async move {
                match results.await.get(index).cloned() {
                    None | Some(Overwrite::NotBegun) => {
                        Box::pin(self.write(placed, None, Outcome::Known)).await
                    }
                    Some(Overwrite::Unknown(context)) => {
                        Box::pin(self.write(placed, Some(context), Outcome::Unknown)).await
                    }
                    Some(Overwrite::Written(written)) => Ended {
                        result: self.add_siblings(&placed.row, (written, Outcome::Known)).await,
                        placed,
                    },
                }
            }
            .boxed_local()
        })
    }

    /// Writes one row after `context`, or after what a get sees. `outcome` is that of earlier attempts.
    async fn write(
        &self,
        placed: Placed,
        mut context: Option<Context>,
        mut outcome: Outcome,
    ) -> Ended {
        let key = &placed.row.key;
        let mut backoff = Backoff::default();
        let mut may_have_more = false;
        let mut slot = self.window.acquire(placed.row.size()).await;
        let result = loop {
            let tried = match &context {
                None => {
                    let get = self.keyspace.get(key);
                    let get = match self.level {
                        Some(level) => get.level(level),
                        None => get,
                    };
                    let found = match get.clone().await {
                        Err(error) if error.is_typed_value() => get.with_types().await,
                        found => found,
                    };
                    found.map(|found| {
                        context = Some(found.context().clone());
                        may_have_more = found.may_have_more();
                        None
                    })
                }
                Some(context) => {
                    let replace = |_| self.replace(&placed.row, context);
                    slot.send(self.timeout, replace, feedback_of).await.map(Some)
                }
            };
            match tried {
                Ok(None) => {}
                // The others are read, and written over, too.
                Ok(Some(written)) if written.siblings() > 1 && may_have_more => {
                    (context, may_have_more) = (None, false);
                }
                Ok(Some(written)) => {
                    break self.add_siblings(&placed.row, (written, outcome)).await;
                }
                Err(error) => {
                    if error.may_have_applied() {
                        outcome = Outcome::Unknown;
                    }
                    let Some(pause) = backoff.pause(&error) else { break Err(error) };
                    tokio::time::sleep(pause).await;
                }
            }
        };
        Ended { placed, result }
    }

    /// Writes the first value of `row` over what `context` covers.
    async fn replace(&self, row: &Row, context: &Context) -> Result<Written, ClientError> {
        match self.put(row, row.first()).after(context).await {
            // A busy counter would outdate every new context too. In a merged or serial keyspace, a put without one replaces
            // the whole value.
            Err(error) if error.code() == Some(ErrorCode::StaleContext) => {
                self.put(row, row.first()).await
            }
            result => result,
        }
    }

    fn put(
        &self,
        row: &Row,
        ExpiringValue { value, value_type, expires_at }: ExpiringValue,
    ) -> Put {
        let put = self.keyspace.put(&row.key, value).value_type(value_type);
        let put = match self.level {
            Some(level) => put.level(level),
            None => put,
        };
        match (expires_at, self.ttl) {
            (Some(at), _) => put.expires_at(at),
            (None, Some(ttl)) => put.ttl(ttl),
            (None, None) => put,
        }
    }

    /// Writes the other values of a row beside the first one. A put that is repeated leaves an equal value, which readers see once.
    async fn add_siblings(
        &self,
        row: &Row,
        (mut written, mut outcome): (Written, Outcome),
    ) -> Result<(Written, Outcome), ClientError> {
        for sibling in row.siblings() {
            // No context covers all of them.
            outcome = Outcome::Unknown;
            written = retry::run(|| self.put(row, sibling.clone()).into_future()).await?;
        }
        Ok((written, outcome))
    }
}

impl Load<'_> {
    /// True if another row may be begun.
    fn may_take(&self) -> bool {
        self.trouble.is_none()
            && self.order.bytes() < BYTES_MAX
            && self.taken < self.prefix.done() + AHEAD_ROWS_MAX
    }

    /// Takes the next row; returns it if it can be written now.
    fn take(&mut self, row: Row, now: SystemTime) -> Option<Placed> {
        let index = self.taken;
        self.taken += 1;
        // Writing an expired value would remove the key's live one.
        let Some(row) = row.unexpired(now) else {
            self.totals.expired += 1;
            self.prefix.complete(index);
            self.bar.inc(1);
            return None;
        };
        self.order.take(index, row)
    }

    /// Takes the end of one row into account; returns the next row of its key, with the context to put it after.
    fn end(&mut self, ended: Ended) -> Option<(Placed, Option<Context>)> {
        let Ended { placed: Placed { index, row, covers }, result } = ended;
        let next = self.order.release(&row);
        match result {
            Ok((written, outcome)) => {
                for index in covers.iter().copied().chain([index]) {
                    self.totals.written += 1;
                    self.prefix.complete(index);
                    self.bar.inc(1);
                }
                let is_alone = written.siblings() <= 1;
                if !is_alone && next.is_none() && outcome == Outcome::Known {
                    self.totals.siblings += 1;
                }
                // The context does not cover a first attempt that was applied after all: a get finds it.
                let is_covering = is_alone && outcome == Outcome::Known;
                let context = is_covering.then(|| written.context().clone());
                next.filter(|_| self.trouble.is_none()).map(|next| (next, context))
            }
            Err(error) => {
                let place = format!("line {}, key `{}`", row.line, brief(&row.key));
                self.fail(Error::Row { place, cause: Box::new(Error::write(error)) });
                None
            }
        }
    }

    /// Writes down how far the load is.
    fn save(&mut self) {
        if let Some(Err(error)) = self.progress.map(|progress| progress.save(self.prefix.done())) {
            self.fail(error);
        }
    }

    /// Another error would say no more than the first.
    fn fail(&mut self, error: Error) {
        self.trouble.get_or_insert(error);
    }
}
