//! Requests of one client to one database, with timeouts and retries.

use std::sync::Arc;
use std::time::Duration;

use atoll_node::request::coordinator::RedisScan;
use atoll_node::request::service::OpenDatabase;
use atoll_protocol::identity::Identity;
use atoll_protocol::limits::KEY_BYTES_MAX;
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::cache::CacheAction;
use atoll_protocol::redis::{Operation, Reply, Rules, ScanOptions, Step};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::{Failure, RedisRequest};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::backend::{Backend, failure_reply};

/// The timeout of a command. redis-py waits for 5 s, and an answer is better than a retry.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The first pause before a retry; it doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Deletes of a flush in flight: across regions, about 2 000 keys a second.
const FLUSH_CONCURRENCY: usize = 512;

#[derive(Clone)]
pub(crate) struct Database {
    pub(crate) backend: Arc<Backend>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) open: OpenDatabase,
    /// The level that the connection has chosen.
    pub(crate) level: Option<Level>,
}

impl Database {
    pub(crate) fn rules(&self, key: &[u8]) -> Rules {
        Rules::new(&self.open.keyspace, self.open.database.modes.if_absent, key)
    }

    pub(crate) fn require(&self, right: Right) -> Result<(), Reply> {
        if self.open.right >= right {
            return Ok(());
        }
        let name = &self.open.keyspace.name;
        Err(Reply::Error(format!(
            "NOPERM this user has no permissions to write keyspace `{name}`; an administrator can run: atoll keyspace grant {name} CLIENT write"
        )))
    }

    /// Makes the node's checks early, so that a refused step fails alone and before any part of a transaction runs.
    pub(crate) fn check(&self, key: &[u8], step: &Step) -> Result<(), Reply> {
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) && step.needs_key() {
            return Err(Reply::error(format_args!(
                "the key has {} bytes; keys are 1 to {KEY_BYTES_MAX} bytes",
                key.len()
            )));
        }
        self.require(step.right())?;
        step.check(&self.rules(key))
    }

    pub(crate) fn deadline(&self) -> MonoTime {
        self.backend.host.env().mono().after(TIMEOUT)
    }

    /// The reply to a read, if the node can give it without waiting.
    pub(super) fn read_from_memory(&self, key: &Bytes, operation: &Operation) -> Option<Reply> {
        let mut reply = self.backend.service.read_from_memory(
            &self.identity,
            &self.open,
            self.level,
            key,
            operation,
        )?;
        self.backend.charge(&mut reply);
        Some(reply)
    }

    /// One reply for each operation.
    pub(crate) async fn execute(&self, key: &Bytes, operations: Vec<Operation>) -> Vec<Reply> {
        let right = operations.iter().map(Operation::right).max().unwrap_or(Right::Read);
        let OpenDatabase { database, keyspace, .. } = &self.open;
        let result = self.retry(|deadline| {
            let request = RedisRequest {
                keyspace: keyspace.name.clone(),
                database: database.number,
                key: key.clone(),
                right,
                level: self.level,
            };
            self.backend.service.execute(&self.identity, request, operations.clone(), deadline)
        });
        let mut replies = result.await.unwrap_or_else(|error| vec![error; operations.len()]);
        replies.iter_mut().for_each(|reply| self.backend.charge(reply));
        replies
    }

    pub(crate) async fn run(&self, key: &Bytes, operation: Operation) -> Result<Reply, Reply> {
        match self.execute(key, vec![operation]).await.pop().unwrap_or(Reply::Null) {
            error @ Reply::Error(_) => Err(error),
            reply => Ok(reply),
        }
    }

    /// A page at the level that `right` uses.
    pub(crate) async fn scan(
        &self,
        options: &ScanOptions,
        right: Right,
    ) -> Result<RedisScan, Reply> {
        self.retry(|deadline| {
            Box::pin(self.backend.service.scan(
                &self.identity,
                &self.open,
                options,
                right,
                deadline,
            ))
        })
        .await
    }

    /// Deletes every key that a scan finds.
    pub(crate) async fn flush(&self) -> Result<Reply, Reply> {
        self.require(Right::Write)?;
        let delete = &Operation::Single(Step::Cache(Box::new(CacheAction::Delete.into())));
        let partly = |error| match error {
            Reply::Error(cause) => {
                Reply::Error(format!("UNKNOWN some keys may have been deleted: {cause}"))
            }
            other => other,
        };
        let mut page = self.scan(&ScanOptions::default(), Right::Write).await?;
        loop {
            let deletes = stream::iter(page.keys)
                .map(|key| async move { self.run(&key, delete.clone()).await.map(drop) });
            deletes
                .buffer_unordered(FLUSH_CONCURRENCY)
                .try_collect::<()>()
                .await
                .map_err(partly)?;
            if page.cursor == 0 {
                return Ok(Reply::OK);
            }
            page = self
                .scan(&ScanOptions { cursor: page.cursor, ..ScanOptions::default() }, Right::Write)
                .await
                .map_err(partly)?;
        }
    }

    /// Repeats a request that had no effect and may soon succeed. Few client libraries would.
    async fn retry<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        request: impl Fn(MonoTime) -> F,
    ) -> Result<T, Reply> {
        let (env, deadline, mut pause) = (self.backend.host.env(), self.deadline(), PAUSE_MIN);
        loop {
            match request(deadline).await {
                Err(Failure::Overloaded { .. } | Failure::NotServing { .. })
                    if env.mono().after(pause + TIMEOUT / 2) < deadline => {}
                result => return result.map_err(|failure| failure_reply(&failure)),
            }
            env.sleep(env.jitter(pause)).await;
            pause *= 2;
        }
    }
}
