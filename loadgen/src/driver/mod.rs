//! The stores that can be measured, behind one interface.
//!
//! | driver | reaches | through |
//! |---|---|---|
//! | `native` | Atoll | its SDK |
//! | `redis` | Redis, Valkey, or Atoll's Redis gateway | redis-rs |
//! | `http` | Atoll's HTTP gateway | reqwest |
//! | `dry_run` | nothing | |
//!
//! Invariants
//! - Every operation ends within a bounded time.
//! - A write that fails without [`Failure::may_have_applied`] has had no effect.

mod native;
mod redis;
mod http;
mod dry_run;
mod pool;
mod support;
mod failure;

#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use atoll_client::{Context, Level, Operation};
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all, try_join_all};

use crate::endpoint::Protocol;
use crate::error::Error;
use crate::plan::{Answers, Plan};
use crate::workload::mix::Op;

pub(crate) use failure::Failure;
pub(crate) use native::{connect_client, nodes_up};

/// How often an update starts over because of other writers, in the drivers that run the loop themselves.
const UPDATE_ROUNDS_MAX: u32 = 16;

/// The index that queries read. Its field is `id:string`.
const INDEX: &str = "by_id";

/// The values that a query reads: a page of a list in an application.
const QUERY_ROWS: u32 = 50;

/// What a patch changes.
pub(crate) const PATCH: &str = r#"[{"op":"increment","path":"/logins","value":1}]"#;

/// The result of an operation.
pub(crate) type Reply<'a, T> = BoxFuture<'a, Result<T, Failure>>;

/// Makes the value for one round of an update, given the number of bytes that the round has read.
pub(crate) type NextValue = Box<dyn Fn(usize) -> Bytes + Send + Sync>;

/// One client of a store. Writes get the TTL of the plan.
pub(crate) trait Driver: Send + Sync {
    fn get<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, Found>;

    fn put<'a>(
        &'a self,
        key: &'a str,
        value: Bytes,
        replaces: Replaces,
        level: Level,
    ) -> Reply<'a, Stored>;

    /// Reads and writes a key without overwriting a concurrent write. Also returns the number of rounds.
    fn update<'a>(
        &'a self,
        key: &'a str,
        next: NextValue,
        level: Level,
    ) -> Reply<'a, (Stored, u32)>;

    /// Returns `None` if the store reports that there was nothing to delete.
    fn delete<'a>(
        &'a self,
        key: &'a str,
        seen: Option<Context>,
        level: Level,
    ) -> Reply<'a, Option<Stored>>;

    /// Adds 1 to a counter.
    fn add<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, ()>;

    /// Subtracts 1 from the account `from`, and adds 1 to `to`, atomically. Accounts get no TTL of their own.
    fn transfer<'a>(&'a self, from: &'a str, to: &'a str) -> Reply<'a, ()>;

    /// Returns the keys in `range` with their values.
    fn scan<'a>(&'a self, range: KeyRange<'a>, level: Level)
    -> Reply<'a, Vec<(Bytes, Vec<Bytes>)>>;

    /// Returns the values of up to [`QUERY_ROWS`] keys whose `id` is at least `from`.
    fn query<'a>(&'a self, _from: &'a str, _level: Level) -> Reply<'a, Vec<Vec<Bytes>>> {
        Box::pin(async { Err(Failure::no_json()) })
    }

    /// Applies [`PATCH`], creating a missing key, and returns the new value.
    fn patch<'a>(&'a self, _key: &'a str, _level: Level) -> Reply<'a, Bytes> {
        Box::pin(async { Err(Failure::no_json()) })
    }

    fn get_many<'a>(&'a self, keys: &'a [String], level: Level) -> Reply<'a, Vec<Found>> {
        Box::pin(try_join_all(keys.iter().map(move |key| self.get(key, level))))
    }

    /// Replaces the values of several keys, and returns a result for each.
    fn put_many<'a>(
        &'a self,
        entries: &'a [(String, Bytes)],
        level: Level,
    ) -> Reply<'a, Vec<Result<Stored, Failure>>> {
        Box::pin(put_each(self, entries, level))
    }

    /// The level whose guarantee a request at `level` has in this store.
    fn level_in_effect(&self, _operation: Operation, level: Level) -> Level {
        level
    }

    /// Whether the caller should keep the contexts of replies for its writes.
    fn uses_contexts(&self) -> bool {
        false
    }

    /// The TTL that the store gives to writes without one.
    fn default_ttl(&self) -> Option<Duration> {
        None
    }

    /// The number of nodes that are up, if this driver can ask for it.
    fn nodes_up(&self) -> BoxFuture<'_, Option<usize>> {
        Box::pin(async { None })
    }

    fn counters(&self) -> Counters {
        Counters::default()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// The values of a key: none, one, or siblings.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) values: Vec<Bytes>,
    pub(crate) context: Option<Context>,
}

/// The acknowledgement of a write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stored {
    pub(crate) context: Option<Context>,
    pub(crate) has_siblings: bool,
}

/// Which of a key's values a put replaces, in a store with siblings.
#[derive(Clone, Debug)]
pub(crate) enum Replaces {
    Nothing,
    Seen(Context),
    Everything,
}

/// The keys of one group from `from` (inclusive) to `to` (exclusive).
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyRange<'a> {
    pub(crate) group: &'a str,
    pub(crate) from: &'a str,
    pub(crate) to: &'a str,
}

/// Totals since a driver has connected.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counters {
    pub(crate) retries: u64,
    /// Requests that found all connections busy.
    pub(crate) connection_waits: u64,
}

/// Connects the client with this `index` in the plan, and checks that the store has the plan's operations. A TCP driver opens
/// `connections` connections.
pub(crate) async fn connect(
    plan: &Plan,
    index: usize,
    connections: usize,
) -> Result<Arc<dyn Driver>, Error> {
    let driver = open(plan, index, connections).await?;
    if plan.workload.mix.has(Op::Query)
        && let Err(failure) = driver.query("", Level::LocalQuorum).await
        && !failure.is_retryable
    {
        return Err(Error::usage(format!(
            "`query` needs an index ({}): run `atoll index create {INDEX} -k {} --field id:string`",
            failure.message, plan.target.keyspace
        )));
    }
    Ok(driver)
}

async fn open(plan: &Plan, index: usize, connections: usize) -> Result<Arc<dyn Driver>, Error> {
    if plan.target.answers == Answers::Generator {
        return Ok(Arc::new(dry_run::DryRun));
    }
    let Some(endpoint) = plan.target.endpoints.get(index) else {
        let dc = plan.target.dcs.get(index).map(String::as_str);
        let client = connect_client(&plan.target, dc).await?;
        return Ok(Arc::new(native::Native::new(client, plan).await?));
    };
    Ok(match endpoint.protocol() {
        Protocol::Redis => Arc::new(redis::Redis::connect(endpoint, plan, connections).await?),
        Protocol::Http => Arc::new(http::Http::connect(endpoint, plan, connections).await?),
    })
}

async fn put_each(
    driver: &(impl Driver + ?Sized),
    entries: &[(String, Bytes)],
    level: Level,
) -> Result<Vec<Result<Stored, Failure>>, Failure> {
    let puts = entries
        .iter()
        .map(|(key, value)| driver.put(key, value.clone(), Replaces::Everything, level));
    Ok(join_all(puts).await)
}
