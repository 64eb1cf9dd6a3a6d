//! Requests of one client to one database, with timeouts and retries.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_node::request::coordinator::RedisScan;
use atoll_node::request::service::OpenDatabase;
use atoll_protocol::identity::Identity;
use atoll_protocol::limits::KEY_BYTES_MAX;
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::{Operation, Reply, Rules, ScanOptions, Step};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Pipelines, Right};
use atoll_protocol::wire::{Failure, RedisRequest};
use bytes::Bytes;

use super::backend::{Backend, failure_reply};
use super::key_counts::KeyCount;

/// The timeout of a command. redis-py waits for 5 s, and an answer is better than a retry.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The first pause before a retry; it doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(crate) struct Database {
    pub(crate) backend: Arc<Backend>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) open: OpenDatabase,
    /// The level that the connection has chosen.
    pub(crate) level: Option<Level>,
    pub(crate) pipelines: Pipelines,
    pub(super) halt: Arc<Halt>,
}

/// Stops the rest of an ordered pipeline after `UNKNOWN` or `TRYAGAIN`.
///
/// The failed command may still take effect later, or be retried, so the commands behind it would overtake it. During an outage
/// each of them would also wait for its own timeout.
#[derive(Default)]
pub(super) struct Halt(AtomicBool);

impl Halt {
    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn clear(&self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

impl Database {
    pub(crate) fn is_ordered(&self) -> bool {
        self.pipelines == Pipelines::Ordered
    }

    /// Fails if the pipeline is [halted](Halt).
    pub(crate) fn check_pipeline(&self) -> Result<(), Reply> {
        if !self.halt.is_set() {
            return Ok(());
        }
        Err(Reply::Error("TRYAGAIN the command did not run, because an earlier command of this ordered pipeline failed".to_owned()))
    }

    /// [Halts](Halt) an ordered pipeline if `error`, the result of a request, calls for that.
    pub(crate) fn note_failure(&self, error: &Reply) {
        if self.is_ordered()
            && matches!(error, Reply::Error(text) if text.starts_with("UNKNOWN") || text.starts_with("TRYAGAIN"))
        {
            self.halt.0.store(true, Ordering::Relaxed);
        }
    }

    /// A recent count of its keys; `None` if there is none by `deadline`.
    pub(crate) async fn key_count(&self, deadline: MonoTime) -> Option<KeyCount> {
        let Backend { host, service, key_counts, .. } = &*self.backend;
        key_counts.get(host.env(), service, &self.identity, &self.open, deadline).await
    }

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
        if let Err(refusal) = self.check_pipeline() {
            return Some(refusal);
        }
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

    /// Returns the number of subscribers.
    pub(crate) async fn publish(&self, channel: &Bytes, payload: &Bytes) -> Result<u64, Reply> {
        self.retry(|_| {
            ready(self.backend.service.publish(
                &self.identity,
                &self.open,
                channel.clone(),
                payload.clone(),
            ))
        })
        .await
    }

    /// Deletes every key that a scan finds, a page at a time.
    pub(crate) async fn flush(&self) -> Result<Reply, Reply> {
        self.require(Right::Write)?;
        let partly = |error| match error {
            Reply::Error(cause) => {
                Reply::Error(format!("UNKNOWN some keys may have been deleted: {cause}"))
            }
            other => other,
        };
        let mut page = self.scan(&ScanOptions::default(), Right::Write).await?;
        loop {
            let delete = |deadline| {
                Box::pin(self.backend.service.delete_keys(
                    &self.identity,
                    &self.open,
                    page.keys.clone(),
                    deadline,
                ))
            };
            self.retry(delete).await.map_err(partly)?;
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
        self.check_pipeline()?;
        let env = self.backend.host.env();
        let deadline = self.deadline();
        let mut pause = PAUSE_MIN;
        loop {
            match request(deadline).await {
                Err(Failure::Overloaded { .. } | Failure::NotServing { .. })
                    if env.mono().after(pause + TIMEOUT / 2) < deadline => {}
                result => {
                    return result
                        .map_err(|failure| failure_reply(&failure))
                        .inspect_err(|error| self.note_failure(error));
                }
            }
            env.sleep(env.jitter(pause)).await;
            pause *= 2;
        }
    }
}
