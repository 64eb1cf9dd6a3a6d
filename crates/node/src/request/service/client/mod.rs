//! The entry for every client request: limits, authorization and draining, and then puts.

mod bulk;
mod batch;
mod channels;
mod flush;
mod statistics;
mod transaction;
mod transaction_call;
mod redis_request;
mod redis;
mod edit;
mod feed;
mod records;
mod query;
mod scan;
mod change;
mod get;
mod refusals;
mod decode;
mod admission;
mod load;
mod removed;
mod stopping;

use std::sync::Arc;

use atoll_protocol::frame::Frame;
use atoll_protocol::wire::methods::RecordsUse;
use atoll_protocol::wire::{PutRequest, Reply};
use bytes::Bytes;

use super::ServiceParts;
use super::admin::AdminService;
use super::params::RequestParams;
use super::put::{Origin, PutRouter};
use super::reply::{ReplyContext, ReplyTo};
use crate::cluster::net::{ClientLink, Peers};
use crate::cluster::state::Cluster;
use crate::deps::Deps;
use crate::request::accounts::Accounts;
use crate::request::changes::KeyChanges;
use crate::request::coordinator::{Coordinator, overloaded};
use crate::request::feed::QuorumChecks;
use crate::request::pubsub::PubSub;
use crate::request::reports::Reports;
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::store::replica::Replica;
use crate::telemetry::audit::AuditLog;
use crate::telemetry::counters::{Counter, Counters};
use crate::telemetry::request_latency::RequestKind;

use admission::NotAdmitted;
use change::ClientChange;
use decode::{ClientRequest, Operation, Traffic, decode};
use get::KeyRead;
use load::KeyRequest;

use stopping::Stopping;

pub use channels::Subscriber;
pub use redis::{OpenDatabase, RedisService};
pub use statistics::NodeStatistics;

/// Serves clients.
pub(super) struct ClientService {
    env: Env,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    replica: Replica,
    tasks: Tasks,
    counters: Counters,
    coordinator: Coordinator,
    key_changes: KeyChanges,
    audit: AuditLog,
    parts: Arc<ServiceParts>,
    reports: Arc<Reports>,
    accounts: Arc<Accounts>,
    admin: Arc<AdminService>,
    puts: Arc<PutRouter>,
    replies: Arc<ReplyContext>,
    pubsub: Arc<PubSub>,
    stopping: Stopping,
    feed_checks: Arc<QuorumChecks>,
    /// Held by the bulk request that is being started.
    bulk_turn: tokio::sync::Mutex<()>,
}

impl ClientService {
    pub(super) fn new(admin: Arc<AdminService>, puts: Arc<PutRouter>, pubsub: Arc<PubSub>) -> Self {
        let (parts, reports) = (admin.parts.clone(), admin.reports.clone());
        let Deps { env, cluster, peers, replica, tasks, counters, .. } = parts.deps.clone();
        let (stopping, feed_checks, bulk_turn) = Default::default();
        Self {
            env,
            cluster,
            peers,
            replica,
            tasks,
            counters,
            coordinator: parts.coordinator.clone(),
            key_changes: parts.key_changes.clone(),
            audit: reports.audit.clone(),
            accounts: reports.accounts.clone(),
            replies: Arc::new(ReplyContext {
                parts: parts.clone(),
                reports: reports.clone(),
                keyspaces: admin.keyspaces.clone(),
            }),
            parts,
            reports,
            admin,
            puts,
            pubsub,
            stopping,
            feed_checks,
            bulk_turn,
        }
    }

    /// Starts gets and puts on the task that received the frame, and spawns a task for other requests.
    pub(super) fn serve_client(self: &Arc<Self>, client: &Arc<ClientLink>, frame: Frame) {
        let (permit, admitted) = client.enter(frame.payload.len());
        let mut reply_to = ReplyTo::new(permit, frame.request, self.replies.clone());
        if let Err(limit) = admitted {
            return reply_to.fail(overloaded(limit));
        }
        let view = self.cluster.view();
        let ClientRequest {
            operation,
            mut requirements,
            trace,
            expected,
            expiry_bound,
            priority,
            is_step,
            traffic,
            shed,
        } = match decode(&frame, &view, self.cluster.own_dc(), &mut reply_to) {
            Ok(request) => request,
            Err(failure) => return reply_to.fail(failure),
        };
        let params = RequestParams {
            expected,
            expiry_bound,
            ..RequestParams::new(&self.parts.deps, &frame, trace)
        };
        requirements.keys = operation
            .key_request(&view, frame.payload.len(), params.deadline, priority)
            .map(|keys| KeyRequest { is_step, ..keys });
        if let Some(shed) = shed {
            self.replica.counters().add(Counter::ShedByClients, shed.get().into());
        }
        let refusal = match self.admit(
            &view,
            reply_to.client(),
            &requirements,
            operation.key(),
            params.arrival.at,
        ) {
            Ok(slot) => {
                reply_to.slot = slot;
                return self.begin(traffic, operation, frame.payload, params, reply_to);
            }
            Err(NotAdmitted::Stopping) => return self.refuse_late(reply_to),
            Err(obstacle) => self.refusal(obstacle, params.arrival.at),
        };
        if let Some(failure) = refusal {
            return self.refuse(&operation, &requirements, failure, params.deadline, reply_to);
        }
        let service = self.clone();
        self.tasks.spawn("early-request", async move {
            match service
                .admit_after_start(
                    reply_to.client(),
                    &requirements,
                    operation.key(),
                    params.deadline,
                )
                .await
            {
                Ok(slot) => {
                    reply_to.slot = slot;
                    service.begin(traffic, operation, frame.payload, params, reply_to);
                }
                Err(failure) => {
                    service.refuse(&operation, &requirements, failure, params.deadline, reply_to)
                }
            }
        });
    }

    /// Starts an admitted request.
    #[inline]
    fn begin(
        self: &Arc<Self>,
        traffic: Traffic,
        operation: Operation,
        payload: Bytes,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        let (pacer, now) = (self.replica.pacer(), params.arrival.at);
        match traffic {
            Traffic::Application => pacer.note_request(now),
            Traffic::Bulk if pacer.has_clients(now) => {
                return self.clone().execute_paced(operation, payload, params, reply_to);
            }
            Traffic::Bulk | Traffic::Other => {}
        }
        self.execute(operation, payload, params, reply_to);
    }

    fn execute(
        self: &Arc<Self>,
        operation: Operation,
        payload: Bytes,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        match operation {
            Operation::Get { get, form, touch } => {
                self.get(KeyRead { get, touch, form, params }, reply_to)
            }
            Operation::Put(put) => self.put_for(put, payload, params, reply_to),
            Operation::Contexts(batch) => self.contexts(batch, params, reply_to).for_each(drop),
            Operation::Puts(batch) => {
                self.put_batch(batch, payload, params, reply_to).for_each(drop)
            }
            Operation::Serial(serial, session) => self.change(
                ClientChange { request: serial, value: payload, params, session },
                reply_to,
            ),
            Operation::Scan(scan, form, order) => self.scan(scan, form, order, params, reply_to),
            Operation::Query(query) => self.query(query, params, reply_to),
            Operation::Records(records, form) => {
                self.records(records, form, &RecordsUse::decode(&payload), params, reply_to)
            }
            Operation::Transaction(call) => self.transaction(*call, payload, params, reply_to),
            Operation::Feed(feed) => self.feed(feed, params, reply_to),
            Operation::CancelFeed(cancel) => feed::cancel(cancel, reply_to),
            Operation::Redis(request, session) => {
                self.operations_from_frame(request, &payload, params, session, reply_to)
            }
            Operation::Admin(request) => self.admin.execute(*request, params.deadline, reply_to),
        }
    }

    /// Begins the put of a client.
    fn put_for(&self, put: PutRequest, value: Bytes, params: RequestParams, mut reply_to: ReplyTo) {
        let (asked, begun) = (RequestKind::Put(put.level), params.arrival.at);
        self.puts.put(put, value, params, Origin::Client, move |result| {
            reply_to.record_latency(asked, begun, result.as_ref().err());
            match result {
                Ok(acknowledged) => reply_to.send(&Reply::Put(acknowledged), Bytes::new()),
                Err(failure) => reply_to.fail(failure),
            }
        });
    }
}
