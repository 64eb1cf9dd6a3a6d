//! Admits and starts a gateway's request for one key.
//!
//! Pipelines keep thousands of requests in flight, so the size of their futures decides how much fits in the CPU's cache. A request
//! therefore starts synchronously, and only one that has to wait keeps its arguments.

use atoll_protocol::identity::Identity;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::redis::Operation;
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::Reply;
use atoll_protocol::wire::{Failure, RedisRequest};
use futures_util::FutureExt;
use futures_util::future::Either;

use super::redis::{OpenDatabase, RedisService, requirements_of};
use crate::request::accounts::Slot;
use crate::request::service::params::RequestParams;
use crate::runtime::read_memory::{ReadKind, ReadQueue, Reservation};
use crate::telemetry::Arrival;

impl RedisService {
    /// Like [`execute_in`](Self::execute_in), for a connection to the database `open`. Reads first wait for memory.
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
        let (parts, expected) = (&self.0.parts, Some(ExpectedKeyspace::of(&open.keyspace)));
        let is_read = operations.iter().any(Operation::may_return_value);
        let RedisRequest { level, right, .. } = request;
        let begin =
            move |memory| self.begin(client, expected, request, operations, deadline, memory);
        if !is_read {
            return Either::Left(begin(None));
        }
        let reader = parts.coordinator.read_memory().client(&client.role);
        let view = parts.deps.cluster.view();
        let default = || self.0.default_level(&view, &open.keyspace, open.database, right);
        let level = level.unwrap_or_else(default);
        let kind = self.0.read_at(ReadKind::key(&open.keyspace), &view, &open.keyspace, level);
        match reader.try_reserve(kind) {
            Some(memory) => Either::Left(begin(Some(memory))),
            None => Either::Right(Box::pin(async move {
                begin(Some(reader.reserve_in(connection, &parts.deps.env, kind, deadline).await?))
                    .await
            })),
        }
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
        let deps = &self.0.parts.deps;
        let (requirements, at) =
            (requirements_of(&request, &operations, deadline), deps.env.mono());
        let start = move |request: RedisRequest, slot: Option<Slot>| {
            deps.replica.pacer().note_request(at);
            let (local, arrival) = (deps.cluster.own_dc(), Arrival { at, trace: None });
            let params = RequestParams { local, deadline, arrival, expected };
            self.start(request, operations, params).map(move |result| {
                self.release(slot, client, result.as_ref().err());
                if let (Some(mut memory), Ok(replies)) = (memory, &result) {
                    // This only updates the estimate. From here on, the gateway's own budget applies.
                    memory.settle(replies.iter().map(Reply::size).sum());
                }
                result
            })
        };
        match self.0.admit(&deps.cluster.view(), client, &requirements, &request.key, at) {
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
            let now = || self.0.parts.deps.env.mono();
            self.0.admin.reports.accounts.release(slot, &client.role, failure, now);
        }
    }
}
