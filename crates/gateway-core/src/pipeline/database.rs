//! Requests of one client to one database, with timeouts and retries.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use atoll_client::window::Slot;
use atoll_node::request::changes::RedisScan;
use atoll_node::request::service::{OpenDatabase, ReadQueue};
use atoll_node::telemetry::audit::{self, Action, Outcome};
use atoll_protocol::backoff::Backoff;
use atoll_protocol::dispatch::Feedback;
use atoll_protocol::identity::Identity;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::limits::{KEY_BYTES_MAX, Limit};
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::{
    Commands, Flow, Halt, Operation, READ_TIMEOUT, Run, ScanOptions, Step,
};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Pipelines, Right};
use atoll_protocol::transaction::{Found, Pass, Program};
use atoll_protocol::types::{Reply, Rules};
use atoll_protocol::wire::{Failure, RedisRequest};
use bytes::Bytes;
use parking_lot::Mutex;

use super::backend::Backend;
use super::error::{Answer, Error};
use super::key_counts::KeyCount;
use crate::login::Caller;
use crate::memory::Share;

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
    /// How many requests a run must replace; `None` if there are no runs.
    pub(super) run_requests_min: Option<usize>,
    pub(super) flow: Arc<Mutex<Flow>>,
    pub(super) reads: Arc<ReadQueue>,
}

/// How a transaction has ended whose commands can also run apart.
pub(crate) enum Together {
    Done(Reply),
    /// It has had no effect, and there is time to run them apart.
    Refused(Failure),
}

impl Database {
    /// A handle for a command that needs several requests.
    pub(crate) fn for_parts(&self) -> Arc<Self> {
        Arc::new(Self { at_rate_limit: AtRateLimit::Retry, ..self.clone() })
    }

    pub(crate) fn is_ordered(&self) -> bool {
        self.pipelines == Pipelines::Ordered
    }

    /// Starts a request, unless the pipeline is halted, and returns its deadline. With [`Right::Read`], it must be safe to repeat.
    pub(crate) fn start(&self, right: Right) -> Result<MonoTime, Error> {
        let now = self.backend.host.env().mono();
        self.flow.lock().start(right, now).map_err(Error::Skipped)
    }

    /// Halts an ordered pipeline if `error`, the result of a request, calls for that.
    pub(crate) fn note_failure(&self, error: &Error) {
        if self.is_ordered() && (error.may_have_applied() || error.is_transient()) {
            self.flow.lock().halt(Halt::Failed);
        }
    }

    /// The level that the connection or the database has chosen for `right`.
    pub(crate) fn chosen_level(&self, right: Right) -> Option<Level> {
        self.level.or(self.open.database.modes.read_level.filter(|_| right == Right::Read))
    }

    /// Whether that level asks for more than a transaction does.
    pub(crate) fn exceeds_quorum(&self, right: Right) -> bool {
        matches!(self.chosen_level(right), Some(Level::All | Level::EachQuorum))
    }

    /// Whether reads ask only one replica.
    pub(crate) fn reads_one_replica(&self) -> bool {
        matches!(self.chosen_level(Right::Read), Some(Level::One | Level::LocalOne))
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
        self.backend.host.env().mono().after(READ_TIMEOUT)
    }

    /// The reply to a read, if the node can give it without waiting.
    pub(super) fn read_from_memory(&self, key: &Bytes, operation: &Operation) -> Option<Reply> {
        if self.is_ordered() && self.flow.lock().is_halted() {
            return None;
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
    ) -> Result<Vec<Reply>, Error> {
        let size = |replies: &Vec<Reply>| replies.iter().map(Reply::size).sum();
        let right = operations.iter().map(Operation::right).max().unwrap_or(Right::Read);
        let submit = move |deadline| {
            let (request, operations) = (self.request(key, right), operations.to_vec());
            let Self { backend, identity, open, reads, .. } = self;
            backend.service.submit(identity, open, reads, request, operations, deadline)
        };
        let mut replies = self.send(slot, right, self.at_rate_limit, size, submit).await?;
        replies.iter_mut().for_each(|reply| self.share.charge(reply));
        Ok(replies)
    }

    /// Whether `operation` is a read that may share its round trips with those around it.
    pub(super) fn may_share(&self, operation: &Operation) -> bool {
        self.is_ordered()
            && matches!(operation, Operation::Single(Step::Command(_) | Step::Cache(_)))
            && operation.right() == Right::Read
            && !self.reads_one_replica()
    }

    /// Whether `operation` may be part of a [`Run`].
    pub(super) fn may_join(&self, operation: &Operation) -> bool {
        self.run_requests_min.is_some()
            && Run::accepts(operation)
            && !self.exceeds_quorum(operation.right())
    }

    /// Runs one `pass` of such a read. A shared one is not retried, and its failure halts nothing: earlier commands may be unanswered.
    pub(super) async fn read_in_order(
        &self,
        key: &Bytes,
        operation: &Operation,
        pass: Pass,
        comparable_until: MonoTime,
    ) -> Result<Found<Error>, Error> {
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
        let (mut reply, stamp) = match pass {
            Pass::First | Pass::Second => {
                let Ok(deadline) = self.start(Right::Read) else { return Ok(Found::Refused) };
                match read(deadline).await {
                    // The reads of later commands may have used up the time.
                    Err(
                        Failure::Overloaded { .. }
                        | Failure::NotServing { .. }
                        | Failure::Deadline { .. },
                    ) => return Ok(Found::Refused),
                    result => result?,
                }
            }
            _ => {
                let slot = &mut backend.window().enter(0);
                Box::pin(self.send(slot, Right::Read, self.at_rate_limit, |_| 0, read)).await?
            }
        };
        self.share.charge(&mut reply);
        Ok(Found::Reply(reply, stamp.filter(|_| backend.host.env().mono() <= comparable_until)))
    }

    /// Runs one part of a command.
    pub(crate) async fn run(&self, key: &Bytes, operation: Operation) -> Answer {
        let mut slot = self.backend.window().enter(0);
        let mut replies = self.for_parts().execute(&mut slot, key, &[operation]).await?;
        Error::check(replies.pop().unwrap_or(Reply::Null))
    }

    /// Asks a replica of `from` to move its value to `to`. The reply is `OK`, or that of [`Step::Dump`] if nothing has changed.
    pub(crate) async fn rename(&self, from: &Bytes, to: &Bytes) -> Answer {
        let expected = Some(ExpectedKeyspace::of(&self.open.keyspace));
        let replies = self.retry(Right::Write, |deadline| {
            let request = self.request(from, Right::Write);
            Box::pin(self.backend.service.rename(&self.identity, expected, request, to, deadline))
        });
        let mut reply = replies.await?.pop().unwrap_or(Reply::Null);
        self.share.charge(&mut reply);
        Error::check(reply)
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
    ) -> Result<RedisScan, Error> {
        self.retry(Right::Read, |deadline| {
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
    pub(crate) async fn transact(&self, commands: Commands) -> Answer {
        if self.exceeds_quorum(Right::Write) {
            return Error::check(Reply::error(
                "a transaction over several keys runs at QUORUM; choose that level for the connection",
            ));
        }
        match self.try_together(Program::Commands(Box::new(commands)), |_| false).await? {
            Together::Done(mut reply) => {
                self.share.charge(&mut reply);
                Error::check(reply)
            }
            Together::Refused(failure) => Err(failure.into()),
        }
    }

    /// Runs `program`. `is_avoidable` says whether its commands might succeed apart after a failure. The caller charges the reply.
    pub(crate) async fn try_together(
        &self,
        program: Program,
        is_avoidable: fn(&Failure) -> bool,
    ) -> Result<Together, Error> {
        let Self { backend, identity, open, .. } = self;
        let (deadline, mut slot) = (self.start(program.right())?, backend.window().enter(0));
        let run = |deadline| {
            Box::pin(backend.service.transact(identity, open, program.clone(), deadline))
        };
        match self.send_until(&mut slot, deadline, self.at_rate_limit, Reply::size, run).await {
            Ok(reply) => Ok(Together::Done(reply)),
            Err(failure) if !is_avoidable(&failure) => Err(self.fail(&slot, failure.into())),
            Err(failure) => {
                let now = backend.host.env().mono();
                if self.flow.lock().resume(&failure, deadline, now) {
                    return Ok(Together::Refused(failure));
                }
                // A limit of transactions is no error of the commands.
                let is_limit = !failure.may_have_applied() && !failure.is_retryable();
                let error = if is_limit { Error::Skipped(Halt::Late) } else { failure.into() };
                Err(self.fail(&slot, error))
            }
        }
    }

    /// Returns the number of subscribers.
    pub(crate) async fn publish(&self, channel: &Bytes, payload: &Bytes) -> Result<u64, Error> {
        self.retry(Right::Write, |_| {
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
    pub(crate) async fn flush(&self) -> Answer {
        self.require_flush()?;
        let action = Action::new(FLUSH)
            .on(&self.open.keyspace.name)
            .with("database", self.open.database.number);
        let entry = self.backend.logins.audit.begin(&self.audited(), action).await;
        let result = self.delete_all().await;
        let outcome = match &result {
            Err(error) if error.may_have_applied() => Outcome::Unknown(error.to_string()),
            Err(error) => Outcome::Failed(error.to_string()),
            Ok(_) => Outcome::Ok,
        };
        entry.finish(outcome).await;
        result
    }

    /// Deletes every key that a scan finds, a page at a time.
    async fn delete_all(&self) -> Answer {
        let partly = |error: Error| error.partly_applied("some keys may have been deleted");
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
            // A flush is safe to repeat.
            self.retry(Right::Read, delete).await.map_err(partly)?;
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
        right: Right,
        request: impl Fn(MonoTime) -> F,
    ) -> Result<T, Error> {
        let slot = &mut self.backend.window().enter(0);
        self.send(slot, right, AtRateLimit::Retry, |_| 0, request).await
    }

    async fn send<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        slot: &mut Slot,
        right: Right,
        at_rate_limit: AtRateLimit,
        size: fn(&T) -> usize,
        request: impl Fn(MonoTime) -> F,
    ) -> Result<T, Error> {
        let deadline = self.start(right)?;
        let result = self.send_until(slot, deadline, at_rate_limit, size, request).await;
        result.map_err(|failure| self.fail(slot, failure.into()))
    }

    /// Repeats a request that had no effect and may soon succeed. Few client libraries would. The window handles an overload.
    async fn send_until<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        slot: &mut Slot,
        deadline: MonoTime,
        at_rate_limit: AtRateLimit,
        size: fn(&T) -> usize,
        request: impl Fn(MonoTime) -> F,
    ) -> Result<T, Failure> {
        let env = self.backend.host.env();
        let timeout = deadline.since(env.mono());
        let (mut left, mut pause) = (timeout, BACKOFF.first());
        let feedback = |result: &Result<T, Failure>| {
            result.as_ref().map_or_else(Feedback::of_failure, |value| Feedback::Served(size(value)))
        };
        loop {
            let result = slot.send(left, |_| request(deadline), feedback).await;
            let may_succeed = match result {
                Err(Failure::Overloaded { what: Limit::ClientRate, .. }) => {
                    at_rate_limit == AtRateLimit::Retry
                }
                Err(Failure::NotServing { .. }) => true,
                _ => false,
            };
            if !may_succeed || env.mono().after(pause + timeout / 2) >= deadline {
                self.flow.lock().finish();
                return result;
            }
            drop(result);
            env.sleep(env.jitter(pause)).await;
            (left, pause) = (deadline.since(env.mono()), BACKOFF.after(pause));
        }
    }

    /// Halts the pipeline if the request in `slot` calls for that.
    fn fail(&self, slot: &Slot, error: Error) -> Error {
        self.note_failure(&error);
        if slot.is_stalled(READ_TIMEOUT) {
            self.flow.lock().stall(self.backend.host.env().mono());
        }
        error
    }
}
