//! Drives Redis, Valkey or Atoll's Redis gateway.
//!
//! Servers differ in their commands and permissions, so each operation of the plan is tried on a spare key before the run.

mod connections;
mod cluster;
mod errors;

use std::time::Duration;

use atoll_client::Operation::{self, Read, Write};
use atoll_client::{Context, ErrorKind, Level};
use bytes::Bytes;
use redis::{Cmd, FromRedisValue, Value, cmd};

use super::support::unusable;
use super::{
    Counters, Driver, Failure, Found, KeyRange, NextValue, Replaces, Reply, Stored,
    UPDATE_ROUNDS_MAX, put_each,
};
use crate::clock;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::plan::Plan;
use crate::workload::mix::Op;
use connections::Connections;

/// The least timeout of a trial operation.
const PROBE_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// A client of one server or cluster.
pub(super) struct Redis {
    connections: Connections,
    timeout: Duration,
    ttl_millis: Option<u64>,
    default_ttl: Option<Duration>,
    /// The levels of reads and of writes, which a request cannot choose.
    levels: (Level, Level),
}

impl Redis {
    pub(super) async fn connect(
        endpoint: &Endpoint,
        plan: &Plan,
        count: usize,
    ) -> Result<Self, Error> {
        let connections = Connections::open(endpoint, plan, count).await?;
        let info = if connections.is_cluster() {
            String::new()
        } else {
            connections.info("atoll").await.map_err(|failure| unusable(endpoint, &failure))?
        };
        let levels = levels_of(&info, endpoint.url().path().trim_matches('/').parse().unwrap_or(0));
        let timeout = plan.target.deadline().max(PROBE_TIMEOUT_MIN);
        let ttl_millis = plan.workload.ttl_millis;
        let mut this = Self { connections, timeout, ttl_millis, default_ttl: None, levels };
        let key = format!("{}probe-{}", plan.workload.key_format.prefix, clock::wall().as_nanos());
        for op in plan.workload.mix.ops() {
            // A busy server is no reason to refuse the run, unless `--verify` needs its default TTL.
            if let Err(mut failure) = this.try_out(op, &key).await
                && (!failure.is_retryable || plan.workload.verify)
            {
                failure.message = format!("it cannot run `{}`: {}", op.name(), failure.message);
                return Err(unusable(endpoint, &failure));
            }
        }
        Ok(Self { timeout: plan.target.deadline(), ..this })
    }

    async fn try_out(&mut self, op: Op, key: &str) -> Result<(), Failure> {
        let (level, value) = (Level::LocalQuorum, || Bytes::from_static(b"0"));
        match op {
            Op::Get => return self.get(key, level).await.map(drop),
            Op::Mget => return self.get_many(&[key.to_owned()], level).await.map(drop),
            Op::Scan => return Err(no_scans()),
            Op::Query | Op::Patch => return Err(Failure::no_json()),
            Op::Delete => return self.delete(key, None, level).await.map(drop),
            Op::Put | Op::Insert | Op::Mput => {
                _ = self.put(key, value(), Replaces::Everything, level).await?
            }
            Op::Update => _ = self.update(key, Box::new(move |_| value()), level).await?,
            Op::Add => self.add(key, level).await?,
            Op::Transfer => {
                let other = format!("{key}-2");
                self.transfer(key, &other).await?;
                let _ = self.delete(&other, None, level).await;
            }
        }
        // The workload needs neither of these commands, so the user may lack them.
        let left = self.send::<i64>(command("PTTL", key), Read).await;
        self.default_ttl =
            left.ok().and_then(|left| left.try_into().ok()).map(Duration::from_millis);
        let _ = self.delete(key, None, level).await;
        Ok(())
    }

    async fn send<T: FromRedisValue>(
        &self,
        command: Cmd,
        operation: Operation,
    ) -> Result<T, Failure> {
        parse(self.connections.lease(self.timeout).await?.send(&command, operation).await?)
    }

    fn set(&self, key: &str, value: &[u8]) -> Cmd {
        let mut set = command("SET", key);
        set.arg(value).arg(self.ttl_millis.map(|millis| ("PX", millis)));
        set
    }

    async fn watch_and_set(&self, key: &str, next: NextValue) -> Result<(Stored, u32), Failure> {
        if self.connections.is_cluster() {
            let problem = "WATCH needs a connection of its own, which a Redis Cluster's client lacks; use `put`";
            return Err(Failure::new(ErrorKind::Invalid, problem));
        }

        let mut lease = self.connections.lease(self.timeout).await?;
        let mut read = redis::pipe();
        // An update that failed on this connection may have left its key watched.
        read.cmd("UNWATCH").cmd("WATCH").arg(key).cmd("GET").arg(key);
        for round in 1..=UPDATE_ROUNDS_MAX {
            let old: Option<Bytes> = parse(last(lease.send_all(&read, Read).await?)?)?;
            let value = next(old.map_or(0, |old| old.len()));
            let mut write = redis::pipe();
            write.cmd("MULTI").add_command(self.set(key, &value)).cmd("EXEC");
            if last(lease.send_all(&write, Write).await?)? != Value::Nil {
                return Ok((Stored::default(), round));
            }
        }
        Err(Failure::contended())
    }
}

impl Driver for Redis {
    fn get<'a>(&'a self, key: &'a str, _: Level) -> Reply<'a, Found> {
        Box::pin(async move { self.send(command("GET", key), Read).await.map(found) })
    }

    fn put<'a>(&'a self, key: &'a str, value: Bytes, _: Replaces, _: Level) -> Reply<'a, Stored> {
        Box::pin(async move {
            self.send(self.set(key, &value), Write).await.map(|()| Stored::default())
        })
    }

    fn update<'a>(&'a self, key: &'a str, next: NextValue, _: Level) -> Reply<'a, (Stored, u32)> {
        Box::pin(self.watch_and_set(key, next))
    }

    fn delete<'a>(
        &'a self,
        key: &'a str,
        _: Option<Context>,
        _: Level,
    ) -> Reply<'a, Option<Stored>> {
        Box::pin(async move {
            let deleted = self.send::<u64>(command("DEL", key), Write).await?;
            Ok((deleted > 0).then(Stored::default))
        })
    }

    fn add<'a>(&'a self, key: &'a str, _: Level) -> Reply<'a, ()> {
        Box::pin(async move {
            let mut lease = self.connections.lease(self.timeout).await?;
            let sum = parse::<i64>(lease.send(&command("INCR", key), Write).await?)?;
            if let Some(millis) = self.ttl_millis.filter(|_| sum == 1) {
                let expiry = lease.send(command("PEXPIRE", key).arg(millis), Write).await;
                expiry.map_err(|failure| Failure { may_have_applied: true, ..failure })?;
            }
            Ok(())
        })
    }

    fn transfer<'a>(&'a self, from: &'a str, to: &'a str) -> Reply<'a, ()> {
        Box::pin(async move {
            let mut write = redis::pipe();
            write
                .cmd("MULTI")
                .add_command(command("DECR", from))
                .add_command(command("INCR", to))
                .cmd("EXEC");
            let mut lease = self.connections.lease(self.timeout).await?;
            parse::<(i64, i64)>(last(lease.send_all(&write, Write).await?)?).map(drop)
        })
    }

    fn scan<'a>(&'a self, _: KeyRange<'a>, _: Level) -> Reply<'a, Vec<(Bytes, Vec<Bytes>)>> {
        Box::pin(async { Err(no_scans()) })
    }

    fn get_many<'a>(&'a self, keys: &'a [String], _: Level) -> Reply<'a, Vec<Found>> {
        Box::pin(async move {
            let mut mget = cmd("MGET");
            mget.arg(keys);
            let values: Vec<Option<Bytes>> = self.send(mget, Read).await?;
            Ok(values.into_iter().map(found).collect())
        })
    }

    /// Sends a pipeline, because `MSET` takes no TTL.
    fn put_many<'a>(
        &'a self,
        entries: &'a [(String, Bytes)],
        level: Level,
    ) -> Reply<'a, Vec<Result<Stored, Failure>>> {
        if self.connections.is_cluster() {
            return Box::pin(put_each(self, entries, level));
        }
        Box::pin(async move {
            let mut sets = redis::pipe();
            for (key, value) in entries {
                sets.add_command(self.set(key, value));
            }
            let replies =
                self.connections.lease(self.timeout).await?.send_all(&sets, Write).await?;
            Ok(replies.into_iter().map(|reply| reply.map(|_| Stored::default())).collect())
        })
    }

    fn level_in_effect(&self, operation: Operation, _: Level) -> Level {
        if operation == Write { self.levels.1 } else { self.levels.0 }
    }

    fn default_ttl(&self) -> Option<Duration> {
        self.default_ttl
    }

    fn counters(&self) -> Counters {
        self.connections.pool.counters()
    }
}

/// The levels of reads and writes in a `database`, from `INFO atoll`. In Redis itself, each read sees all earlier writes.
pub(super) fn levels_of(info: &str, database: u32) -> (Level, Level) {
    let line = info.lines().find_map(|line| line.strip_prefix(&format!("atoll_db{database}:")));
    let field = |name| line?.split(',').find_map(|field| field.strip_prefix(name));
    let writes = if field("kind=").is_none_or(|kind| kind == "serial") {
        Level::Quorum
    } else {
        Level::LocalQuorum
    };
    (field("read_level=").and_then(|level| level.parse().ok()).unwrap_or(writes), writes)
}

/// The last reply of a pipeline, or its first failure.
fn last(replies: Vec<Result<Value, Failure>>) -> Result<Value, Failure> {
    replies.into_iter().try_fold(Value::Nil, |_, reply| reply)
}

fn command(name: &str, key: &str) -> Cmd {
    let mut command = cmd(name);
    command.arg(key);
    command
}

fn parse<T: FromRedisValue>(reply: Value) -> Result<T, Failure> {
    T::from_redis_value(reply).map_err(Failure::malformed)
}

fn found(value: Option<Bytes>) -> Found {
    Found { values: value.into_iter().collect(), context: None }
}

fn no_scans() -> Failure {
    Failure::new(ErrorKind::Invalid, "Redis cannot read keys in order; use `mget` instead")
}
