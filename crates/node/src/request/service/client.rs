//! Requests of clients: where each goes, and the checks of gets and puts.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::change::Change;
use atoll_protocol::directory::ServingState;
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{DcIndex, Epoch, NodeIndex};
use atoll_protocol::limits::Limit;
use atoll_protocol::put::Liveness;
use atoll_protocol::record::CellBody;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Grouping;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wire::{
    self, Acknowledged, Class, Failure, Feature, Features, GetRequest, Invalid, PutBody,
    PutRequest, QuorumKind, Reply, Request,
};
use bytes::Bytes;

use super::Service;
use super::admit::authorize;
use super::check::{check_context, check_key, check_session, check_size};
use super::grants::check_grants;
use super::reply::ReplyTo;
use super::topology::Form;
use crate::cluster::net::ClientLink;
use crate::request::coordinator::{Answer, Get, Put, Target, overloaded};
use crate::store::replica::Expiry;
use crate::telemetry::Arrival;
use crate::telemetry::request_latency::RequestKind;

/// Who sent a put. One that was forwarded is forwarded again only if the owners have changed since: each time by a later epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Client,
    Peer {
        /// The epoch by which this node was chosen.
        planned: Epoch,
    },
}

/// What a get or put is done by, beside what it says itself.
#[derive(Clone, Copy)]
pub(super) struct RequestParams {
    /// The datacenter that `LOCAL` means.
    pub(super) local: DcIndex,
    /// When the client stops waiting.
    pub(super) deadline: MonoTime,
    pub(super) arrival: Arrival,
}

impl Service {
    /// Begins gets and puts where their frame arrives; everything else gets a task of its own.
    pub(super) fn serve_client(&self, client: &Arc<ClientLink>, frame: Frame) {
        let (place, admitted) = client.enter(frame.payload.len());
        let reply_to = ReplyTo::new(place, frame.request, self.clone());
        if let Err(limit) = admitted {
            return reply_to.fail(overloaded(limit));
        }
        let request = match wire::from_frame::<Request>(&frame) {
            Ok(request) => request,
            Err(error) => {
                let invalid = Invalid::Message { detail: error.to_string() };
                return reply_to.fail(invalid.into());
            }
        };
        if let Err(failure) = authorize(client.link().identity(), &request) {
            tracing::warn!(client = %client.link().identity(), %failure, "request denied");
            return reply_to.fail(failure);
        }
        if self.is_draining() {
            return self.refuse_late(reply_to);
        }
        let params = self.params_of(&frame);
        let request = (request, frame.payload);
        let class = request.0.access().class;
        let is_data = class == Class::Data;
        if is_data && let Some(refused) = self.beyond_cap(&request.0, params.arrival.at) {
            return reply_to.fail(refused);
        }
        let is_on_hold = class != Class::Discovery && self.parts.directory.is_on_hold();
        if !is_on_hold
            && (!is_data || self.parts.deps.replica.standing() != ServingState::Undecided)
        {
            return self.execute(request, params, reply_to);
        }
        let service = self.clone();
        self.parts.deps.tasks.spawn("early-request", async move {
            match is_on_hold {
                true => service.parts.deps.replica.decided(params.deadline).await,
                false => service.reports.wait_for_peers(params.deadline).await,
            }
            service.execute(request, params, reply_to);
        });
    }

    /// Why a get or put is refused that came at `at`, if this node is to carry out only so many in a second.
    fn beyond_cap(&self, request: &Request, at: MonoTime) -> Option<Failure> {
        if self.parts.scaling.admits(at) {
            return None;
        }
        let refused = overloaded(Limit::OperationsInflight);
        let asked = match request {
            Request::Put(put) | Request::TracedPut(_, put) => RequestKind::Put(put.level),
            Request::Get(get) | Request::TracedGet(_, get) | Request::Touch(get, _) => {
                RequestKind::Get(get.level)
            }
            _ => return None,
        };
        self.took(asked, at, Some(&refused));
        Some(refused)
    }

    fn execute(
        &self,
        (request, payload): (Request, Bytes),
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        let deadline = params.deadline;
        let view = self.parts.deps.cluster.view();
        let checked = self
            .check_membership(&view, &request)
            .and_then(|()| check_grants(&view, reply_to.client(), &request));
        if let Err(failure) = checked {
            return reply_to.fail(failure);
        }
        match request {
            Request::Get(get) => self.get(get, None, params, reply_to),
            Request::TracedGet(trace, get) => self.get(get, None, params.traced(trace), reply_to),
            Request::Touch(get, ttl) => self.touch(get, ttl, params, reply_to),
            Request::Put(put) => self.put_for((put, payload), params, reply_to),
            Request::TracedPut(trace, put) => {
                self.put_for((put, payload), params.traced(trace), reply_to)
            }
            Request::Scan(scan) => self.scan(scan, params, reply_to),
            Request::Features => reply_to.send(&Reply::Features(Features::OWN), Bytes::new()),
            Request::Cluster => self.send_cluster(reply_to),
            Request::Topology => self.edit_topology(Vec::new(), Form::Nodes, deadline, reply_to),
            Request::ChangeTopology(edits) => {
                self.edit_topology(edits, Form::Nodes, deadline, reply_to)
            }
            Request::EditTopology(edits) => {
                self.edit_topology(edits, Form::WithoutScaling, deadline, reply_to)
            }
            Request::EditTopologyWithScaling(edits) => {
                self.edit_topology(edits, Form::WithScaling, deadline, reply_to)
            }
            Request::Change(change) => self.change(change, Form::Report, deadline, reply_to),
            Request::ReplaceVoters { lost } => self.replace_voters(lost, deadline, reply_to),
            request @ (Request::Status
            | Request::Repair(_)
            | Request::Hints(_)
            | Request::Tombstones
            | Request::Conditions
            | Request::Activity
            | Request::Listeners
            | Request::Revocations { .. }
            | Request::Scaling
            | Request::Storage) => self.report(request, deadline, reply_to),
            Request::Keyspaces => self.send_keyspace_reports(reply_to),
            Request::ChangeKeyspace { keyspace, edit } => {
                let change = Change::Keyspace { keyspace, edits: vec![edit], factors: Vec::new() };
                self.change(change, Form::Keyspace, deadline, reply_to);
            }
            Request::DropKeyspace { keyspace, keep } => {
                self.change(
                    Change::DropKeyspace { keyspace, keep },
                    Form::Keyspace,
                    deadline,
                    reply_to,
                );
            }
            Request::Explain { keyspace, key } => self.explain((keyspace, key), deadline, reply_to),
            Request::CreateKeyspace(request) => {
                self.create(request, Grouping::WholeKey, (deadline, reply_to));
            }
            Request::CreateGroupedKeyspace(request, grouping) => {
                self.create(request, grouping, (deadline, reply_to));
            }
            Request::Fault(command) => self.fault(&command, reply_to),
        }
    }

    /// Counts how long a request of a client took that began at `begun`.
    pub(super) fn took(&self, asked: RequestKind, begun: MonoTime, failure: Option<&Failure>) {
        self.parts.scaling.durations().record(
            asked,
            self.parts.deps.env.mono().since(begun),
            failure,
        );
    }

    /// Has the values of a key live longer.
    fn touch(&self, get: GetRequest, ttl: Duration, params: RequestParams, reply_to: ReplyTo) {
        if let Err(failure) = self.check_versions(Feature::Keyspaces) {
            return reply_to.fail(failure);
        }
        self.get(get, Some(ttl), params, reply_to);
    }

    /// Checks a get, then has the coordinator run it. With `ttl` the values that it finds live so long at least.
    fn get(
        &self,
        get: GetRequest,
        ttl: Option<Duration>,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        let RequestParams { local, deadline, arrival } = params;
        let target = check_key(&get.key)
            .and_then(|()| Target::locate(&self.parts.deps.cluster, &get.keyspace, get.key))
            .and_then(|target| {
                let at_least = check_session(&target, get.at_least.as_ref())?;
                Ok((target, at_least))
            });
        let (target, at_least) = match target {
            Ok(checked) => checked,
            Err(invalid) => return reply_to.fail(invalid.into()),
        };
        let token = target.stored.binding();
        let deadline = deadline.min(arrival.at.after(self.parts.purge.get_max()));
        let get = Get { target, level: get.level, local, at_least, ttl, deadline, arrival };
        let (asked, service) = (RequestKind::Get(get.level), self.clone());
        self.parts.coordinator.get(get, move |result| {
            service.took(asked, arrival.at, result.as_ref().err());
            match result {
                Ok(found) => reply_to.found(&found, token),
                Err(failure) => reply_to.fail(failure),
            }
        });
    }

    /// Begins the put of a client.
    fn put_for(&self, put: (PutRequest, Bytes), params: RequestParams, reply_to: ReplyTo) {
        if matches!(put.0.body, PutBody::ValueUntil(_))
            && let Err(failure) = self.check_versions(Feature::Keyspaces)
        {
            return reply_to.fail(failure);
        }
        let answer = reply_to.into_put_answer(put.0.level, params.arrival.at);
        self.put(put, params, Origin::Client, answer);
    }

    /// Checks a put, then begins it here or at a replica.
    pub(super) fn put(
        &self,
        (put, value): (PutRequest, Bytes),
        params: RequestParams,
        origin: Origin,
        answer: Answer<Acknowledged>,
    ) {
        let target = check_key(&put.key)
            .and_then(|()| Target::locate(&self.parts.deps.cluster, &put.keyspace, put.key.clone()))
            .and_then(|target| {
                // The limit may have been lowered since the key was written.
                if put.body != PutBody::Tombstone {
                    check_size(&target.keyspace, &target.key, &value)?;
                }
                let context = check_context(&target, put.context.as_ref())?;
                let at_least = check_session(&target, put.at_least.as_ref())?;
                Ok((target, context, at_least))
            });
        let (target, context, at_least) = match target {
            Ok(checked) => checked,
            Err(invalid) => return answer(Err(invalid.into())),
        };
        let own = self.parts.deps.cluster.own();
        let is_replica = target.replicas.is_complete(own);
        let is_passed_on = origin == Origin::Client && self.has_better_coordinator(&target);
        if !is_replica || is_passed_on {
            let may_forward = match origin {
                Origin::Client => true,
                Origin::Peer { planned } => target.planned() > planned,
            };
            return match may_forward {
                true => {
                    let service = self.clone();
                    self.parts.deps.tasks.spawn("forward-put", async move {
                        service.forward(target, (put, value), params, answer).await;
                    });
                }
                false => answer(Err(Failure::Internal {
                    detail: "a put was forwarded to a node that does not replicate its key"
                        .to_owned(),
                })),
            };
        }
        let RequestParams { local, deadline, arrival } = params;
        let (level, quorum) = (put.level, put.quorum);
        if quorum == QuorumKind::Strict
            && let Err(failure) = self.parts.coordinator.has_room(&target, level, local)
        {
            return answer(Err(failure));
        }
        let after = put.ttl.or(target.keyspace.ttl).map(Expiry::After);
        let (body, expiry) = match put.body {
            PutBody::Value => (CellBody::Value(value), after),
            PutBody::ValueUntil(at) => (CellBody::Value(value), Some(Expiry::At(at))),
            PutBody::Tombstone => (CellBody::Tombstone, None),
        };
        let put = Put {
            target,
            level,
            local,
            quorum,
            body,
            context,
            at_least,
            expiry,
            deadline,
            arrival,
        };
        self.parts.coordinator.put(put, answer);
    }

    /// Whether this node's disk takes no writes, and another replica of the key lives.
    fn has_better_coordinator(&self, target: &Target) -> bool {
        let peers = &self.parts.deps.peers;
        let lives = |(node, _): &(NodeIndex, DcIndex)| peers.liveness(*node) == Liveness::Alive;
        self.parts.deps.replica.is_refusing() && target.replicas.nodes.iter().any(lives)
    }
}

impl RequestParams {
    /// The same as a part of a trace.
    fn traced(mut self, trace: TraceContext) -> Self {
        self.arrival.trace = Some(trace).filter(|trace| trace.is_sampled());
        self
    }
}
