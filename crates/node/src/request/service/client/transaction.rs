//! The transactions of clients and of Redis connections.

use std::sync::Arc;

use atoll_protocol::admission::Priority;
use atoll_protocol::codec::encode_payload;
use atoll_protocol::identity::Identity;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::Commands;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, Right};
use atoll_protocol::transaction::{
    Cause, Program, Results, RunTransaction, Transaction, TransactionReply,
};
use atoll_protocol::types::{self, RequestId};
use atoll_protocol::wire::{Failure, Invalid, Reply, to_json};
use bytes::Bytes;

use super::ClientService;
use super::admission::{Requirements, kind_of};
use super::load::KeyRequest;
use super::redis::{OpenDatabase, RedisService};
use crate::request::accounts::Slot;
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::request::service::transaction::run;

impl ClientService {
    pub(super) fn transaction(
        self: &Arc<Self>,
        call: RunTransaction,
        payload: Bytes,
        params: RequestParams,
        mut reply_to: ReplyTo,
    ) {
        let service = self.clone();
        self.parts.deps.tasks.spawn("transaction-request", async move {
            let result =
                Box::pin(service.answer_transaction(&call, payload, params, &mut reply_to)).await;
            reply_to.record_latency(
                kind_of(call.right, Level::Quorum),
                params.arrival.at,
                result.as_ref().err(),
            );
            match result {
                Ok((reply, results)) => reply_to.send(&Reply::Call(to_json(&reply)), results),
                Err(failure) => reply_to.fail(failure),
            }
        });
    }

    async fn answer_transaction(
        &self,
        call: &RunTransaction,
        payload: Bytes,
        params: RequestParams,
        reply_to: &mut ReplyTo,
    ) -> Result<(TransactionReply, Bytes), Failure> {
        let transaction = Arc::new(Transaction::decode(call, payload)?);
        if let Program::Commands(_) = transaction.program {
            return Err(Invalid::Message {
                detail: "Redis commands need a Redis gateway".to_owned(),
            }
            .into());
        }
        let measurement =
            parking_lot::Mutex::new(reply_to.slot.as_mut().map(Slot::take_measurement));
        let run = || async {
            let measurement = measurement.lock().take();
            let (keyspace, results) =
                run(&self.admin.reports, &call.keyspace, transaction.clone(), params, measurement)
                    .await?;
            let results = encode_payload(&results)
                .map_err(|error| Failure::Internal { detail: error.to_string() })?;
            Ok((TransactionReply::new(keyspace), results))
        };
        if transaction.program.right() != Right::Read {
            return run().await;
        }
        self.read_page(
            &call.keyspace,
            Level::Quorum,
            params.deadline,
            reply_to,
            run,
            |(_, results)| results.len(),
        )
        .await
    }
}

impl RedisService {
    /// Whether the database can run commands over several keys atomically.
    pub fn has_transactions(&self, open: &OpenDatabase) -> bool {
        open.keyspace.id.is_serial()
            && self.0.parts.deps.cluster.view().topology.cluster_version() >= ClusterVersion::V7
    }

    /// Runs `commands` as one transaction, and returns the reply of `EXEC`.
    ///
    /// # Errors
    /// As for an atomic batch.
    pub async fn transact(
        &self,
        client: &Identity,
        open: &OpenDatabase,
        commands: Commands,
        deadline: MonoTime,
    ) -> Result<types::Reply, Failure> {
        let (service, env) = (&self.0, &self.0.parts.deps.env);
        let id = RequestId::from_parts(
            env.wall(),
            u128::from(env.random_u64()) << 64 | u128::from(env.random_u64()),
        );
        let transaction = Arc::new(Transaction::new(id, Program::Commands(Box::new(commands)))?);
        let (name, right) = (&open.keyspace.name, transaction.program.right());
        let kind = kind_of(right, Level::Quorum);
        let mut requirements = Requirements::data(name, right, Some(kind));
        let (level, bytes) = (Some(Level::Quorum), transaction.payload.len());
        requirements.count = transaction.program.len();
        requirements.keys =
            Some(KeyRequest { level, bytes, deadline, priority: Priority::Normal, is_step: false });
        let (params, mut slot) = self.admit(client, &requirements, &[], deadline).await?;
        let measurement = slot.as_mut().map(Slot::take_measurement);
        service.parts.deps.replica.pacer().note_request(params.arrival.at);
        let params =
            RequestParams { expected: Some(ExpectedKeyspace::of(&open.keyspace)), ..params };
        let result = run(&service.admin.reports, name, transaction, params, measurement).await;
        service.parts.record_latency(kind, params.arrival.at, result.as_ref().err());
        self.release(slot, client, result.as_ref().err());
        match result?.1 {
            Results::Replied(reply) => Ok(reply),
            Results::Aborted(_, Cause::Refused(failure)) => Err(failure),
            _ => Err(Failure::Internal { detail: "the commands have no reply".to_owned() }),
        }
    }
}
