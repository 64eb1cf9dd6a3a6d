//! The entry for every client request: limits, authorization and draining, and then gets, puts and scans.

mod batch;
mod redis;
mod records;
mod scan;
mod removed;
mod stopping;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::frame::Frame;
use atoll_protocol::limits::Limit;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, write_level};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    self, Class, Failure, Feature, GetRequest, Invalid, PutBody, PutRequest, Reply, Request,
    SerialRequest, TypedRead,
};
use bytes::Bytes;

use super::ServiceParts;
use super::admin::AdminService;
use super::admit::authorize;
use super::check::{check_key, check_session};
use super::grants::check_grants;
use super::params::RequestParams;
use super::put::{Origin, PutRouter};
use super::reply::{ReplyContext, ReplyTo};
use super::values::ValueForm;
use crate::cluster::net::ClientLink;
use crate::request::coordinator::{Get, Target, overloaded};
use crate::telemetry::request_latency::RequestKind;

use records::BusyUntil;
use stopping::Stopping;

pub use redis::{OpenDatabase, RedisService};

/// Serves clients.
pub(super) struct ClientService {
    parts: Arc<ServiceParts>,
    admin: Arc<AdminService>,
    puts: Arc<PutRouter>,
    replies: Arc<ReplyContext>,
    stopping: Stopping,
    busy: BusyUntil,
}

impl ClientService {
    pub(super) fn new(
        parts: Arc<ServiceParts>,
        admin: Arc<AdminService>,
        puts: Arc<PutRouter>,
        replies: Arc<ReplyContext>,
    ) -> Self {
        Self {
            parts,
            admin,
            puts,
            replies,
            stopping: Stopping::default(),
            busy: BusyUntil::default(),
        }
    }

    /// Begins gets and puts where their frame arrives; everything else gets a task of its own.
    pub(super) fn serve_client(self: &Arc<Self>, client: &Arc<ClientLink>, frame: Frame) {
        let (permit, admitted) = client.enter(frame.payload.len());
        let reply_to = ReplyTo::new(permit, frame.request, self.replies.clone());
        if let Err(limit) = admitted {
            return reply_to.fail(overloaded(limit));
        }
        let (request, trace) = match wire::from_frame::<Request>(&frame) {
            Ok(request) => request.split_trace(),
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
        let trace = trace.filter(|trace| trace.is_sampled());
        let params = RequestParams::new(&self.parts.deps, &frame, trace);
        let class = request.access().class;
        let is_data = class == Class::Data;
        if is_data && let Some(refused) = self.beyond_cap(&request, params.arrival.at) {
            return reply_to.fail(refused);
        }
        let is_on_hold = class != Class::Discovery && self.parts.directory.is_on_hold();
        if !is_on_hold
            && (!is_data || self.parts.deps.replica.standing() != ServingState::Undecided)
        {
            return self.execute(request, frame.payload, params, reply_to);
        }
        let service = self.clone();
        self.parts.deps.tasks.spawn("early-request", async move {
            match is_on_hold {
                true => service.parts.deps.replica.decided(params.deadline).await,
                false => service.parts.wait_for_peers(params.deadline).await,
            }
            service.execute(request, frame.payload, params, reply_to);
        });
    }

    fn check_cap(&self, at: MonoTime) -> Result<(), Failure> {
        if self.parts.scaling.admits(at) {
            Ok(())
        } else {
            Err(overloaded(Limit::OperationsInflight))
        }
    }

    /// Why a get or put is refused that came at `at`, if this node is to carry out only so many in a second.
    fn beyond_cap(&self, request: &Request, at: MonoTime) -> Option<Failure> {
        let refused = self.check_cap(at).err()?;
        let asked = match request {
            Request::Put(put) => RequestKind::Put(put.level),
            Request::Serial(serial) => RequestKind::Put(write_level(serial.level)),
            Request::Get(get) | Request::Touch(get, _) => RequestKind::Get(get.level),
            Request::Redis(redis) => {
                redis::kind_of(redis.right, redis.level.unwrap_or(Level::Quorum))
            }
            _ => return None,
        };
        self.parts.record_latency(asked, at, Some(&refused));
        Some(refused)
    }

    fn execute(
        self: &Arc<Self>,
        request: Request,
        payload: Bytes,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        let view = self.parts.deps.cluster.view();
        let checked = self
            .check_membership(&view, &request)
            .and_then(|()| check_grants(&view, reply_to.client(), &request));
        if let Err(failure) = checked {
            return reply_to.fail(failure);
        }
        match request {
            Request::Get(get) => self.get(get, None, ValueForm::Bytes, params, reply_to),
            Request::Touch(get, ttl) => self.touch(get, ttl, params, reply_to),
            Request::Put(put) => self.put_for(put, payload, params, reply_to),
            Request::Contexts(batch) => self.contexts(batch, params, reply_to),
            Request::Puts(batch) => self.put_batch(batch, payload, params, reply_to),
            Request::Serial(serial) => self.change(serial, payload, params, reply_to),
            Request::Scan(scan) => self.scan(scan, ValueForm::Bytes, params, reply_to),
            Request::Records(records) => self.records(records, ValueForm::Plain, params, reply_to),
            Request::Typed(TypedRead::Get(get)) => {
                self.get(get, None, ValueForm::Tagged, params, reply_to)
            }
            Request::Typed(TypedRead::Scan(scan)) => {
                self.scan(scan, ValueForm::Tagged, params, reply_to)
            }
            Request::Typed(TypedRead::Records(records)) => {
                self.records(records, ValueForm::Tagged, params, reply_to)
            }
            Request::Redis(redis) => self.redis_from_frame(redis, &payload, params, reply_to),
            request => self.admin.execute(request, params.deadline, reply_to),
        }
    }

    /// Has the values of a key live longer.
    fn touch(
        self: &Arc<Self>,
        get: GetRequest,
        ttl: Duration,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        if let Err(failure) = self.parts.check_versions(Feature::Keyspaces) {
            return reply_to.fail(failure);
        }
        self.get(get, Some(ttl), ValueForm::Bytes, params, reply_to);
    }

    /// Checks a get, then has the coordinator run it. With `ttl` the values that it finds live so long at least.
    fn get(
        self: &Arc<Self>,
        get: GetRequest,
        ttl: Option<Duration>,
        form: ValueForm,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        let RequestParams { local, deadline, arrival } = params;
        self.busy.extend(arrival.at);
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
        let key = target.stored.clone();
        let deadline = deadline.min(arrival.at.after(self.parts.purge.get_max()));
        let get = Get { target, level: get.level, local, at_least, ttl, deadline, arrival };
        let (asked, service) = (RequestKind::Get(get.level), self.clone());
        let (is_serial, is_decided) = (get.target.keyspace.id.is_serial(), get.is_linearizable());
        self.parts.coordinator.get(get, move |result| {
            service.parts.record_latency(asked, arrival.at, result.as_ref().err());
            match result {
                Ok(found) if is_serial => {
                    // This node's clock must not hide a value that was decided to be live.
                    let now = if is_decided {
                        WallTime::default()
                    } else {
                        service.parts.deps.env.wall()
                    };
                    reply_to.found_at(
                        &found,
                        &Context::serial(key.binding(), found.record.timestamp_max()),
                        now,
                        &key,
                        form,
                    );
                }
                Ok(found) => reply_to.found(&found, &key, form),
                Err(failure) => reply_to.fail(failure),
            }
        });
    }

    /// Begins a conditional write or an addition.
    fn change(
        &self,
        request: SerialRequest,
        value: Bytes,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        if let Action::PutTyped(..) = request.change.action
            && let Err(failure) = self.parts.check_versions(Feature::Redis)
        {
            return reply_to.fail(failure);
        }
        self.busy.extend(params.arrival.at);
        let (asked, parts) = (RequestKind::Put(write_level(request.level)), self.parts.clone());
        self.puts.change(
            request,
            value,
            params,
            None,
            Box::new(move |result| {
                parts.record_latency(asked, params.arrival.at, result.as_ref().err());
                match result {
                    Ok(decided) => reply_to.send(&Reply::Serial(decided.reply), Bytes::new()),
                    Err(failure) => reply_to.fail(failure),
                }
            }),
        );
    }

    /// Checks that all nodes can store such a value.
    fn check_body(&self, body: PutBody) -> Result<(), Failure> {
        match body {
            PutBody::Value | PutBody::Tombstone => Ok(()),
            PutBody::ValueUntil(_) => self.parts.check_versions(Feature::Keyspaces),
            PutBody::Typed(..) => self.parts.check_versions(Feature::Redis),
        }
    }

    /// Begins the put of a client.
    fn put_for(&self, put: PutRequest, value: Bytes, params: RequestParams, reply_to: ReplyTo) {
        if let Err(failure) = self.check_body(put.body) {
            return reply_to.fail(failure);
        }
        self.busy.extend(params.arrival.at);
        let answer = reply_to.into_put_answer(put.level, params.arrival.at);
        self.puts.put(put, value, params, Origin::Client, answer);
    }
}
