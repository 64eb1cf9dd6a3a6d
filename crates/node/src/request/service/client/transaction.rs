//! The transactions of clients and of Redis connections.

use std::sync::Arc;

use atoll_protocol::admission::Priority;
use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{ClusterVersion, Right};
use atoll_protocol::transaction::{
    AcrossReply, Cause, Program, Results, RunTransaction, Transaction, TransactionReply,
};
use atoll_protocol::types::{self, RequestId};
use atoll_protocol::wire::{Failure, Invalid, Reply, to_json};
use bytes::Bytes;

use super::ClientService;
use super::admission::{Requirements, kind_of};
use super::load::KeyRequest;
use super::redis::{OpenDatabase, RedisService};
use super::transaction_call::{TransactionCall, uses_of};
use crate::request::accounts::Slot;
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::request::service::transaction::{run, run_across};
use crate::telemetry::request_latency::RequestKind;

/// The shortest run between regions: a transaction takes as long as two or three writes.
const REMOTE_RUN_MIN: usize = 3;

/// The same within a datacenter, where CPU time counts: a transaction needs two rounds for each key instead of one.
const LOCAL_RUN_MIN: usize = 32;

impl ClientService {
    pub(super) fn transaction(
        self: &Arc<Self>,
        call: TransactionCall,
        payload: Bytes,
        params: RequestParams,
        mut reply_to: ReplyTo,
    ) {
        let service = self.clone();
        self.tasks.spawn("transaction-request", async move {
            let result =
                Box::pin(service.answer_transaction(&call, payload, params, &mut reply_to)).await;
            reply_to.record_latency(
                RequestKind::Transaction(call.right()),
                params.arrival.at,
                result.as_ref().err(),
            );
            match result {
                Ok((reply, results)) => reply_to.send(&Reply::Call(reply), results),
                Err(failure) => reply_to.fail(failure),
            }
        });
    }

    /// Returns the JSON result and the payload of the reply.
    async fn answer_transaction(
        &self,
        call: &TransactionCall,
        payload: Bytes,
        params: RequestParams,
        reply_to: &mut ReplyTo,
    ) -> Result<(String, Bytes), Failure> {
        let reports = &self.reports;
        match call {
            TransactionCall::Single(single @ RunTransaction { keyspace, .. }) => {
                let transaction = &Arc::new(Transaction::decode(single, payload)?);
                self.sample_keys(&transaction.program, |_| Some(keyspace), params.arrival.at);
                let start = |measurement| async move {
                    let (id, results) =
                        run(reports, keyspace, transaction.clone(), params, measurement).await?;
                    Ok((to_json(&TransactionReply::new(id)), results))
                };
                self.run_program(&transaction.program, keyspace, params, reply_to, start).await
            }
            TransactionCall::Across(across) => {
                let (payload, uses) = (&payload, uses_of(across));
                let program = decode_payload(payload).map_err(|error| Invalid::Message {
                    detail: format!("the transaction cannot be decoded: {error}"),
                })?;
                let keyspace_of = |index: usize| {
                    Some(&across.keyspaces.get(usize::from(*across.places.get(index)?))?.0)
                };
                self.sample_keys(&program, keyspace_of, params.arrival.at);
                let widest = self.widest_use(&self.cluster.view(), &uses);
                let (keyspace, _) = widest.expect("an admitted call has keyspaces");
                let start = |measurement| async move {
                    let (ids, results) =
                        run_across(reports, across, payload.clone(), params, measurement).await?;
                    Ok((to_json(&AcrossReply::new(ids)), results))
                };
                self.run_program(&program, keyspace, params, reply_to, start).await
            }
        }
    }

    /// Counts the keys of an admitted `program` for `atoll top`. `keyspace_of` gets the index of a key.
    fn sample_keys<'a>(
        &self,
        program: &Program,
        keyspace_of: impl Fn(usize) -> Option<&'a Name>,
        at: MonoTime,
    ) {
        let (view, keys) = (self.cluster.view(), program.keys());
        // A run lists each key once, so its commands count for all keys in equal parts.
        let count = match program {
            Program::Run(run) => run.commands().checked_div(keys.len()).unwrap_or(1),
            _ => 1,
        };
        let sampled = keys.iter().enumerate().filter_map(|(index, (key, ..))| {
            let keyspace = keyspace_of(index)?;
            (view.keyspace(keyspace).is_some() && !self.is_abroad(&view, keyspace))
                .then_some((keyspace, &key[..]))
        });
        self.accounts.sample(sampled, u32::try_from(count).unwrap_or(u32::MAX), at);
    }

    /// Runs a client's `program` with `start`. An atomic read first reserves the memory of a page of `keyspace`.
    async fn run_program<F: Future<Output = Result<(String, Results), Failure>>>(
        &self,
        program: &Program,
        keyspace: &Name,
        params: RequestParams,
        reply_to: &mut ReplyTo,
        start: impl Fn(Option<Slot>) -> F,
    ) -> Result<(String, Bytes), Failure> {
        if let Program::Commands(_) | Program::Run(_) = program {
            let detail = "Redis commands need a Redis gateway".to_owned();
            return Err(Invalid::Message { detail }.into());
        }
        let measurement =
            parking_lot::Mutex::new(reply_to.slot.as_mut().map(Slot::take_measurement));
        let run = || async {
            let measurement = measurement.lock().take();
            let (reply, results) = start(measurement).await?;
            let results = encode_payload(&results)
                .map_err(|error| Failure::Internal { detail: error.to_string() })?;
            Ok((reply, results))
        };
        if program.right() != Right::Read {
            return run().await;
        }
        self.read_page(keyspace, Level::Quorum, params.deadline, reply_to, run, |(_, results)| {
            results.len()
        })
        .await
    }
}

impl RedisService {
    /// Whether the database can run commands over several keys atomically.
    pub fn has_transactions(&self, open: &OpenDatabase) -> bool {
        open.keyspace.id.is_serial()
            && self.0.cluster.view().topology.cluster_version() >= ClusterVersion::V7
    }

    /// The most commands of one run of `client`. They count against its rate limit at once, so a quarter of a second's worth.
    pub fn run_commands_max(&self, client: &Identity) -> usize {
        let Role::Client { name } = &client.role else { return usize::MAX };
        let limit = self.0.cluster.view().topology.rate_limits().get(name).copied();
        limit.map_or(usize::MAX, |limit| limit.get() as usize / 4)
    }

    /// How many requests a [run](Program::Run) must replace to be worth its cost; `None` if the database has no runs.
    pub fn run_requests_min(&self, open: &OpenDatabase) -> Option<usize> {
        let cluster = &self.0.cluster;
        let (view, factors) = (cluster.view(), &open.keyspace.replication_factor);
        if !open.keyspace.id.is_serial() || view.topology.cluster_version() < ClusterVersion::V8 {
            return None;
        }
        let own = view.topology.dc(cluster.own_dc()).and_then(|dc| factors.get(&dc.name));
        let all: usize = factors.values().copied().map(usize::from).sum();
        let has_local_majority = own.is_some_and(|own| 2 * usize::from(*own) > all);
        Some(if has_local_majority { LOCAL_RUN_MIN } else { REMOTE_RUN_MIN })
    }

    /// Runs the commands in `program` as one transaction, and returns their replies as `EXEC` does.
    ///
    /// # Errors
    /// As for an atomic batch.
    pub async fn transact(
        &self,
        client: &Identity,
        open: &OpenDatabase,
        program: Program,
        deadline: MonoTime,
    ) -> Result<types::Reply, Failure> {
        let (service, env) = (&self.0, &self.0.env);
        let id = RequestId::from_parts(
            env.wall(),
            u128::from(env.random_u64()) << 64 | u128::from(env.random_u64()),
        );
        let transaction = Arc::new(Transaction::new(id, program)?);
        let (name, right) = (&open.keyspace.name, transaction.program.right());
        let kind = kind_of(right, Level::Quorum);
        let mut requirements = Requirements::data(name, right, Some(kind));
        let (level, bytes) = (Some(Level::Quorum), transaction.payload.len());
        requirements.count = match &transaction.program {
            Program::Run(run) => run.commands(),
            program => program.len(),
        };
        requirements.keys =
            Some(KeyRequest { level, bytes, deadline, priority: Priority::Normal, is_step: false });
        let (params, mut slot) = self.admit(client, &requirements, &[], deadline).await?;
        let measurement = slot.as_mut().map(Slot::take_measurement);
        service.replica.pacer().note_request(params.arrival.at);
        service.sample_keys(&transaction.program, |_| Some(name), params.arrival.at);
        let params =
            RequestParams { expected: Some(ExpectedKeyspace::of(&open.keyspace)), ..params };
        let result = run(&service.reports, name, transaction, params, measurement).await;
        service.parts.record_latency(
            RequestKind::Transaction(right),
            params.arrival.at,
            result.as_ref().err(),
        );
        self.release(slot, client, result.as_ref().err());
        match result?.1 {
            Results::Replied(mut reply) => {
                service.pubsub.publish_for_scripts(open.keyspace.id, &mut reply);
                Ok(reply)
            }
            Results::Aborted(_, Cause::Refused(failure)) => Err(failure),
            _ => Err(Failure::Internal { detail: "the commands have no reply".to_owned() }),
        }
    }
}
