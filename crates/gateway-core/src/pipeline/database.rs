//! Requests of one client to one database, with timeouts and retries.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use atoll_client::window::{Slot, Window};
use atoll_node::request::changes::RedisScan;
use atoll_node::request::service::{OpenDatabase, ReadQueue};
use atoll_node::telemetry::audit::{self, Action, Outcome};
use atoll_protocol::backoff::Backoff;
use atoll_protocol::dispatch::Feedback;
use atoll_protocol::identity::Identity;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::limits::{KEY_BYTES_MAX, Limit};
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::{Commands, Operation, ScanOptions, Step};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Pipelines, Right};
use atoll_protocol::transaction::{Found, Pass};
use atoll_protocol::types::{Reply, Rules};
use atoll_protocol::wire::{Failure, RedisRequest};
use bytes::Bytes;

use super::backend::{Backend, failure_reply, partly_applied};
use super::key_counts::KeyCount;
use crate::login::Caller;
use crate::memory::Share;

/// The timeout of a command. redis-py waits for 5 s, and an answer is better than a retry.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The pauses between retries. Only the deadline limits them.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::MAX);

/// A flush in the audit log.
const FLUSH: &str = "database.flush";

/// What happens to a request above its client's rate limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AtRateLimit {
    Fail,
    /// For the parts of a command, which would otherwise be left half done, and for refusals that the node does not delay.
    Retry,
}

#[derive(Clone)]
pub(crate) struct Database {
    pub(crate) backend: Arc<Backend>,
    pub(crate) identity: Arc<Identity>,
    pub(super) caller: Arc<Caller>,
    pub(crate) share: Arc<Share>,
    pub(crate) open: OpenDatabase,
    /// The level that the connection has chosen.
    pub(crate) level: Option<Level>,
    pub(crate) pipelines: Pipelines,
    pub(super) at_rate_limit: AtRateLimit,
    pub(super) halt: Arc<Halt>,
    pub(super) reads: Arc<ReadQueue>,
}

/// Stops the rest of a pipeline: an ordered one after `UNKNOWN` or `TRYAGAIN`, and a concurrent one when its window has stalled.
///
/// The failed command may still take effect later, or be retried, so the commands behind it would overtake it. During an outage
/// each of them would also wait for its own timeout.
#[derive(Default)]
pub(super) struct Halt {
    is_ordered: AtomicBool,
    /// When the halt of a concurrent pipeline ends, in nanoseconds; 0 without one. A stream of commands may never pause.
    stalled_until: AtomicU64,
}

impl Halt {
    pub(super) fn is_set(&self) -> bool {
        self.is_ordered() || self.stalled_until.load(Ordering::Relaxed) > 0
    }

    pub(super) fn is_ordered(&self) -> bool {
        self.is_ordered.load(Ordering::Relaxed)
    }

    pub(super) fn clear(&self) {
        self.is_ordered.store(false, Ordering::Relaxed);
        self.stalled_until.store(0, Ordering::Relaxed);
    }

    fn is_stalled(&self, now: impl FnOnce() -> MonoTime) -> bool {
        let until = self.stalled_until.load(Ordering::Relaxed);
        until > 0 && now().as_nanos() < until
    }
}

impl Database {
    /// A handle for a command that needs several requests.
    pub(crate) fn for_parts(&self) -> Arc<Self> {
        Arc::new(Self { at_rate_limit: AtRateLimit::Retry, ..self.clone() })
    }

    pub(crate) fn is_ordered(&self) -> bool {
        self.pipelines == Pipelines::Ordered
    }

    /// Fails if the pipeline is [halted](Halt).
    pub(crate) fn check_pipeline(&self) -> Result<(), Reply> {
        let cause = if self.halt.is_ordered() {
            "an earlier command of this ordered pipeline failed"
        } else if self.halt.is_stalled(|| self.backend.host.env().mono()) {
            "the earlier commands of this pipeline kept failing"
        } else {
            return Ok(());
        };
        Err(Reply::Error(format!("TRYAGAIN the command did not run, because {cause}")))
    }

    /// [Halts](Halt) an ordered pipeline if `error`, the result of a request, calls for that.
    pub(crate) fn note_failure(&self, error: &Reply) {
        if self.is_ordered()
            && matches!(error, Reply::Error(text) if text.starts_with("UNKNOWN") || text.starts_with("TRYAGAIN"))
        {
            self.halt.is_ordered.store(true, Ordering::Relaxed);
        }
    }

    /// A recent count of its keys; `None` if there is none by `deadline`.
    pub(crate) async fn key_count(&self, deadline: MonoTime) -> Option<KeyCount> {
        let Backend { host, service, key_counts, .. } = &*self.backend;
        key_counts.get(host.env(), service, &self.identity, &self.open, deadline).await
    }

    pub(crate) fn rules(&self, key: &[u8]) -> Rules {
        Rules::new(&self.open.keyspace, self.open.kind, self.open.database.modes.if_absent, key)
    }

    pub(crate) fn require(&self, right: Right) -> Result<(), Reply> {
        self.require_for("data.write", right)
    }

    /// Checks the right to flush it.
    pub(crate) fn require_flush(&self) -> Result<(), Reply> {
        self.require_for(FLUSH, Right::Write)
    }

    /// Its client, as the audit log names it.
    pub(crate) fn audited(&self) -> audit::Caller {
        self.backend.logins.audited(&self.caller, Some(&self.identity.role))
    }

    fn require_for(&self, action: &'static str, right: Right) -> Result<(), Reply> {
        if self.open.right >= right {
            return Ok(());
        }
        let name = &self.open.keyspace.name;
        self.backend.logins.audit.refuse(
            &self.audited(),
            Action::new(action).on(name),
            "no write grant",
        );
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
        if self.is_ordered()
            && let Err(refusal) = self.check_pipeline()
        {
            return Some(refusal);
        }
        let mut reply = self.backend.service.read_from_memory(
            &self.identity,
            &self.open,
            self.level,
            key,
            operation,
        )?;
        self.share.charge(&mut reply);
        Some(reply)
    }

    /// What a write of `bytes` counts for in a window.
    pub(super) fn window_bytes(&self, bytes: usize) -> usize {
        self.backend.service.window_bytes(&self.open, self.level, bytes)
    }

    /// One reply for each operation.
    pub(super) async fn execute(
        &self,
        slot: &mut Slot,
        key: &Bytes,
        operations: &[Operation],
    ) -> Vec<Reply> {
        let size = |replies: &Vec<Reply>| replies.iter().map(Reply::size).sum();
        let right = operations.iter().map(Operation::right).max().unwrap_or(Right::Read);
        let submit = move |deadline| {
            let (request, operations) = (self.request(key, right), operations.to_vec());
            let Self { backend, identity, open, reads, .. } = self;
            backend.service.submit(identity, open, reads, request, operations, deadline)
        };
        let result = self.send(slot, self.at_rate_limit, size, submit).await;
        let mut replies = result.unwrap_or_else(|error| vec![error; operations.len()]);
        replies.iter_mut().for_each(|reply| self.share.charge(reply));
        replies
    }

    /// Whether `operation` is a linearizable read that may share its round trips with those around it.
    pub(super) fn may_share(&self, operation: &Operation) -> bool {
        self.is_ordered()
            && self.open.keyspace.id.is_serial()
            && matches!(operation, Operation::Single(Step::Command(_) | Step::Cache(_)))
            && operation.right() == Right::Read
            && !matches!(
                self.level.or(self.open.database.modes.read_level),
                Some(Level::One | Level::LocalOne)
            )
    }

    /// Runs one `pass` of such a read. A shared one is not retried, and its failure halts nothing: earlier commands may be unanswered.
    pub(super) async fn read_in_order(
        &self,
        key: &Bytes,
        operation: &Operation,
        pass: Pass,
        comparable_until: MonoTime,
    ) -> Found {
        let Self { backend, identity, open, reads, .. } = self;
        let read = |deadline| {
            backend.service.read_in_order(
                identity,
                open,
                reads,
                self.request(key, Right::Read),
                (operation.clone(), pass),
                deadline,
            )
        };
        let result = match pass {
            Pass::First | Pass::Second => match read(self.deadline()).await {
                // The reads of later commands may have used up the time.
                Err(
                    Failure::Overloaded { .. }
                    | Failure::NotServing { .. }
                    | Failure::Deadline { .. },
                ) => {
                    return Found::Refused;
                }
                result => result.map_err(|failure| failure_reply(&failure)),
            },
            _ => {
                Box::pin(self.send(
                    &mut Window::default().enter(0),
                    self.at_rate_limit,
                    |_| 0,
                    read,
                ))
                .await
            }
        };
        match result {
            Ok((mut reply, stamp)) => {
                self.share.charge(&mut reply);
                Found::Reply(reply, stamp.filter(|_| backend.host.env().mono() <= comparable_until))
            }
            Err(error) => Found::Failed(error),
        }
    }

    /// Runs one part of a command.
    pub(crate) async fn run(&self, key: &Bytes, operation: Operation) -> Result<Reply, Reply> {
        let mut slot: Slot = Window::default().enter(0);
        match self
            .for_parts()
            .execute(&mut slot, key, &[operation])
            .await
            .pop()
            .unwrap_or(Reply::Null)
        {
            error @ Reply::Error(_) => Err(error),
            reply => Ok(reply),
        }
    }

    /// Asks a replica of `from` to move its value to `to`. The reply is `OK`, or that of [`Step::Dump`] if nothing has changed.
    pub(crate) async fn rename(&self, from: &Bytes, to: &Bytes) -> Result<Reply, Reply> {
        let expected = Some(ExpectedKeyspace::of(&self.open.keyspace));
        let replies = self.retry(|deadline| {
            let request = self.request(from, Right::Write);
            Box::pin(self.backend.service.rename(&self.identity, expected, request, to, deadline))
        });
        let mut reply = replies.await?.pop().unwrap_or(Reply::Null);
        self.share.charge(&mut reply);
        if matches!(reply, Reply::Error(_)) { Err(reply) } else { Ok(reply) }
    }

    fn request(&self, key: &Bytes, right: Right) -> RedisRequest {
        let (keyspace, database) = (self.open.keyspace.name.clone(), self.open.database.number);
        RedisRequest { keyspace, database, key: key.clone(), right, level: self.level }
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

    /// Whether it can run commands over several keys atomically.
    pub(crate) fn has_transactions(&self) -> bool {
        self.backend.service.has_transactions(&self.open)
    }

    /// Runs `commands` as one transaction, and returns the reply of `EXEC`.
    pub(crate) async fn transact(&self, commands: Commands) -> Result<Reply, Reply> {
        if matches!(self.level, Some(Level::All | Level::EachQuorum)) {
            return Err(Reply::error(
                "a transaction over several keys runs at QUORUM; choose that level for the connection",
            ));
        }
        let run = |deadline| {
            Box::pin(self.backend.service.transact(
                &self.identity,
                &self.open,
                commands.clone(),
                deadline,
            ))
        };
        let mut reply = self
            .send(&mut Window::default().enter(0), self.at_rate_limit, Reply::size, run)
            .await?;
        self.share.charge(&mut reply);
        if matches!(reply, Reply::Error(_)) { Err(reply) } else { Ok(reply) }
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

    /// Deletes all keys, and records that in the audit log.
    pub(crate) async fn flush(&self) -> Result<Reply, Reply> {
        self.require_flush()?;
        let action = Action::new(FLUSH)
            .on(&self.open.keyspace.name)
            .with("database", self.open.database.number);
        let entry = self.backend.logins.audit.begin(&self.audited(), action).await;
        let result = self.delete_all().await;
        let outcome = match &result {
            Err(Reply::Error(text)) if text.starts_with("UNKNOWN") => {
                Outcome::Unknown(text.clone())
            }
            Err(Reply::Error(text)) => Outcome::Failed(text.clone()),
            _ => Outcome::Ok,
        };
        entry.finish(outcome).await;
        result
    }

    /// Deletes every key that a scan finds, a page at a time.
    async fn delete_all(&self) -> Result<Reply, Reply> {
        let partly = |error| match error {
            Reply::Error(cause) => partly_applied("some keys may have been deleted", &cause),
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

    /// Sends a request that has no lane.
    async fn retry<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        request: impl Fn(MonoTime) -> F,
    ) -> Result<T, Reply> {
        self.send(&mut Window::default().enter(0), AtRateLimit::Retry, |_| 0, request).await
    }

    /// Repeats a request that had no effect and may soon succeed. Few client libraries would. The window handles an overload.
    async fn send<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        slot: &mut Slot,
        at_rate_limit: AtRateLimit,
        size: fn(&T) -> usize,
        request: impl Fn(MonoTime) -> F,
    ) -> Result<T, Reply> {
        self.check_pipeline()?;
        let env = self.backend.host.env();
        let deadline = self.deadline();
        let (mut left, mut pause) = (TIMEOUT, BACKOFF.first());
        let feedback = |result: &Result<T, Failure>| {
            result.as_ref().map_or_else(Feedback::of_failure, |value| Feedback::Served(size(value)))
        };
        loop {
            let failure = match slot.send(left, |_| request(deadline), feedback).await {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            let may_succeed = match failure {
                Failure::Overloaded { what: Limit::ClientRate, .. } => {
                    at_rate_limit == AtRateLimit::Retry
                }
                Failure::NotServing { .. } => true,
                _ => false,
            };
            if !may_succeed || env.mono().after(pause + TIMEOUT / 2) >= deadline {
                let error = failure_reply(&failure);
                self.note_failure(&error);
                if slot.is_stalled(TIMEOUT) {
                    self.halt
                        .stalled_until
                        .store(env.mono().after(TIMEOUT).as_nanos(), Ordering::Relaxed);
                }
                return Err(error);
            }
            env.sleep(env.jitter(pause)).await;
            (left, pause) = (deadline.since(env.mono()), BACKOFF.after(pause));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_halt_of_a_concurrent_pipeline_ends_without_a_pause_in_its_input() {
        let halt = Halt { stalled_until: 10.into(), ..Halt::default() };
        assert!(halt.is_stalled(|| MonoTime::from_nanos(9)) && !halt.is_ordered());
        assert!(!halt.is_stalled(|| MonoTime::from_nanos(10)));
    }
}
