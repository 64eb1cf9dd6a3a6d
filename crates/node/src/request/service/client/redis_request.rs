//! Admits and starts a gateway's request for one key.
//!
//! Pipelines keep thousands of requests in flight, so the size of their futures decides how much fits in the CPU's cache. A request
//! therefore starts synchronously, and only one that has to wait keeps its arguments.

use std::time::Duration;

use atoll_protocol::identity::Identity;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::Operation;
use atoll_protocol::time::{ExpiryBound, MonoTime};
use atoll_protocol::topology::Right;
use atoll_protocol::transaction::{Pass, Stamp};
use atoll_protocol::types::Reply;
use atoll_protocol::wire::{Failure, RedisRequest};
use futures_util::FutureExt;
use futures_util::future::Either;

use super::redis::{OpenDatabase, RedisService, requirements_of};
use crate::request::accounts::Slot;
use crate::request::coordinator::answer_of;
use crate::request::service::params::RequestParams;
use crate::runtime::read_memory::{ReadKind, ReadQueue, Reservation};
use crate::telemetry::Arrival;
use crate::telemetry::request_latency::RequestKind;

impl RedisService {
    /// Like [`execute`](Self::execute), for a connection to the database `open`. Reads first wait for memory.
    ///
    /// # Errors
    /// Also [`Failure::Overloaded`] if there is no memory in time.
    pub fn submit<'a>(
        &'a self,
        client: &'a Identity,
        open: &OpenDatabase,
        connection: &'a ReadQueue,
        request: RedisRequest,
        operations: Vec<Operation>,
        deadline: MonoTime,
    ) -> impl Future<Output = Result<Vec<Reply>, Failure>> + Send + use<'a> {
        let expected = Some(ExpectedKeyspace::of(&open.keyspace));
        let is_read = operations.iter().any(Operation::may_return_value);
        let RedisRequest { level, right, .. } = request;
        let begin =
            move |memory| self.begin(client, expected, request, operations, deadline, memory);
        if !is_read {
            return Either::Left(begin(None));
        }
        let reader = self.0.coordinator.read_memory().client(&client.role);
        let kind = self.read_kind(open, level, right);
        match reader.try_reserve(kind) {
            Some(memory) => Either::Left(begin(Some(memory))),
            None => Either::Right(Box::pin(async move {
                begin(Some(reader.reserve_in(connection, &self.0.env, kind, deadline).await?)).await
            })),
        }
    }

    /// Runs one `pass` of a read in an ordered pipeline. Only one pass of a command is admitted, so rate limits count it once.
    ///
    /// # Errors
    /// As [`submit`](Self::submit).
    pub async fn read_in_order(
        &self,
        client: &Identity,
        open: &OpenDatabase,
        connection: &ReadQueue,
        request: RedisRequest,
        (operation, pass): (Operation, Pass),
        deadline: MonoTime,
    ) -> Result<(Reply, Option<Stamp>), Failure> {
        let operations = vec![operation];
        let (env, kind) = (&self.0.env, self.read_kind(open, request.level, Right::Read));
        let reader = self.0.coordinator.read_memory().client(&client.role);
        let mut memory = match reader.try_reserve(kind) {
            Some(memory) => memory,
            None => Box::pin(reader.reserve_in(connection, env, kind, deadline)).await?,
        };
        let (arrival, expected) =
            (Arrival { at: env.mono(), trace: None }, Some(ExpectedKeyspace::of(&open.keyspace)));
        let (is_counted, mut slot) = (matches!(pass, Pass::First | Pass::Retry), None);
        if is_counted {
            slot = self
                .admit(
                    client,
                    &requirements_of(&request, &operations, deadline),
                    &request.key,
                    deadline,
                )
                .await?
                .1;
        }
        self.0.replica.pacer().note_request(arrival.at);
        let params = RequestParams {
            local: self.0.cluster.own_dc(),
            deadline,
            arrival,
            expected,
            expiry_bound: ExpiryBound::Exact,
        };
        let call = self.0.check_redis(request, operations, params)?;
        let level = call.level;
        let found = answer_of(|answer| self.0.key_changes.stamped_redis_read(call, answer))
            .await
            .unwrap_or_else(|_| Err(self.0.is_stopping()));
        if is_counted {
            self.0.parts.record_latency(RequestKind::Get(level), arrival.at, found.as_ref().err());
            self.release(slot, client, found.as_ref().err());
        }
        let (mut replies, stamp) = found?;
        let reply = replies.pop().unwrap_or(Reply::Null);
        memory.settle(reply.size());
        Ok((reply, stamp))
    }

    /// The longest time for which two stamps can be compared. A purge could hide a change during a longer one.
    pub fn comparison_time_max(&self) -> Duration {
        self.0.parts.purge.get_max()
    }

    fn read_kind(&self, open: &OpenDatabase, level: Option<Level>, right: Right) -> ReadKind {
        let view = self.0.cluster.view();
        let level = level
            .unwrap_or_else(|| self.0.default_level(&view, &open.keyspace, open.database, right));
        self.0.read_at(ReadKind::key(&open.keyspace), &view, &open.keyspace, level)
    }

    pub(super) fn begin<'a>(
        &'a self,
        client: &'a Identity,
        expected: Option<ExpectedKeyspace>,
        request: RedisRequest,
        operations: Vec<Operation>,
        deadline: MonoTime,
        memory: Option<Reservation>,
    ) -> impl Future<Output = Result<Vec<Reply>, Failure>> + Send + use<'a> {
        let (requirements, at) =
            (requirements_of(&request, &operations, deadline), self.0.env.mono());
        let start = move |request: RedisRequest, slot: Option<Slot>| {
            self.0.replica.pacer().note_request(at);
            let (local, arrival) = (self.0.cluster.own_dc(), Arrival { at, trace: None });
            let params = RequestParams {
                local,
                deadline,
                arrival,
                expected,
                expiry_bound: ExpiryBound::Exact,
            };
            self.start(request, operations, params).map(move |result| {
                self.release(slot, client, result.as_ref().err());
                if let (Some(mut memory), Ok(replies)) = (memory, &result) {
                    // This only updates the estimate. From here on, the gateway's own budget applies.
                    memory.settle(replies.iter().map(Reply::size).sum());
                }
                result
            })
        };
        match self.0.admit(&self.0.cluster.view(), client, &requirements, &request.key, at) {
            Ok(slot) => Either::Left(start(request, slot)),
            Err(obstacle) => Either::Right(Box::pin(async move {
                let key: &[u8] = &request.key;
                let slot =
                    self.wait_or_refuse(obstacle, client, &requirements, key, deadline).await?;
                start(request, slot).await
            })),
        }
    }

    /// Ends an admitted request.
    pub(super) fn release(&self, slot: Option<Slot>, client: &Identity, failure: Option<&Failure>) {
        if let Some(slot) = slot {
            let now = || self.0.env.mono();
            self.0.accounts.release(slot, &client.role, failure, now);
        }
    }
}
