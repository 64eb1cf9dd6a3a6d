//! Decodes a client's frame into the internal form of its request.
//!
//! Wire format 1 has several variants for most operations. This is the only module of the node that distinguishes them.

use std::num::NonZeroU32;
use std::time::Duration;

use atoll_protocol::admission::Priority;
use atoll_protocol::change::Change;
use atoll_protocol::codec::{self, CodecError};
use atoll_protocol::feed::{CancelFeed, ReadFeed};
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{DcIndex, Epoch, NodeIndex};
use atoll_protocol::index::Query;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::Order;
use atoll_protocol::serial::{Action, Precondition, write_level};
use atoll_protocol::sharing::Step;
use atoll_protocol::time::{ExpiryBound, MonoTime};
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::Edit;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::transaction::{RunAcross, RunTransaction};
use atoll_protocol::types::Kind;
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{
    self, Access, BatchRequest, BatchedPut, Class, Failure, GetRequest, KeyspaceRequest, Method,
    PutRequest, RecordsRequest, RedisRequest, Request, ScanRequest, SerialRequest, TypedRead,
};
use bytes::Bytes;

use super::admission::{Requirements, kind_of};
use super::load::KeyRequest;
use super::transaction_call::TransactionCall;
use crate::cluster::state::View;
use crate::request::changes::Preparation;
use crate::request::reports::Report;
use crate::request::service::admin::{AdminRequest, Form, call_params, decode_call};
use crate::request::service::reply::ReplyTo;
use crate::request::service::values::ValueForm;
use crate::telemetry::request_latency::RequestKind;

const RETIRED: &str = "this request is no longer supported; upgrade the client";

/// A decoded request.
pub(super) struct ClientRequest {
    pub(super) operation: Operation,
    pub(super) requirements: Requirements,
    /// The trace context, if the request is sampled.
    pub(super) trace: Option<TraceContext>,
    pub(super) expected: Option<ExpectedKeyspace>,
    pub(super) expiry_bound: ExpiryBound,
    pub(super) priority: Priority,
    pub(super) is_step: bool,
    pub(super) traffic: Traffic,
    /// How many requests for this node the SDK has shed itself since it sent the previous one.
    pub(super) shed: Option<NonZeroU32>,
}

/// What a request means for the pacer.
#[derive(Clone, Copy)]
pub(super) enum Traffic {
    /// Background work yields to it.
    Application,
    /// It yields to applications.
    Bulk,
    /// Neither.
    Other,
}

/// The operation that a client requests.
pub(super) enum Operation {
    /// With `touch`, the get also extends the TTL of the values.
    Get {
        get: GetRequest,
        form: ValueForm,
        touch: Option<Duration>,
    },
    Put(PutRequest),
    Contexts(BatchRequest<Bytes>),
    Puts(BatchRequest<BatchedPut>),
    /// A change, with the session of an addition.
    Serial(SerialRequest, Option<Preparation>),
    Scan(ScanRequest, ValueForm, Order),
    Query(Box<Query>),
    Records(RecordsRequest, ValueForm),
    Transaction(Box<TransactionCall>),
    Feed(Box<ReadFeed>),
    CancelFeed(CancelFeed),
    /// Redis operations, or an edit with its session.
    Redis(RedisRequest, Option<Preparation>),
    Admin(Box<AdminRequest>),
}

/// Decodes `frame`, and notes in `reply_to` whether the client accepts extensions.
pub(super) fn decode(
    frame: &Frame,
    view: &View,
    own_dc: DcIndex,
    reply_to: &mut ReplyTo,
) -> Result<ClientRequest, Failure> {
    let malformed = |error: CodecError| Failure::unsupported(error.to_string());
    let mut request = wire::from_extended_frame::<Request>(frame).map_err(malformed)?;
    reply_to.accepts_extensions = request.extensions.accepts_extensions;
    if request.extensions.accepts_large_reply {
        reply_to.space = wire::large::ReplySpace::Payload;
    }
    reply_to.known_topology = request.extensions.known_topology.take();
    let is_change = matches!(request.message, Request::Change(_));
    let expected = request.extensions.expected_epoch.take_if(|_| is_change);
    let session = request.extensions.session.take().map(Preparation::Session);
    if matches!(request.message, Request::Typed(TypedRead::Get(_)))
        && std::mem::take(&mut request.extensions.is_lookup)
    {
        reply_to.part = Some(codec::decode_payload(&frame.payload).map_err(malformed)?);
    }
    let order: Order = match request.message {
        Request::Scan(_) | Request::Typed(TypedRead::Scan(_)) => {
            std::mem::take(&mut request.extensions.order)
        }
        _ => Order::Forward,
    };
    let request = request.refuse_critical().map_err(malformed)?;
    let mut requirements = Requirements::from(request.message.access());
    let mut operation = convert(request.message, expected, order, session)?;
    operation.widen_level(view, own_dc);
    if let Operation::Transaction(call) = &operation {
        requirements = call.requirements()?;
    }
    requirements.kind = operation.kind(view);
    requirements.count = operation.count();
    requirements.step = operation.step();
    let requirements = operation.requirements_of_call(view, own_dc).unwrap_or(requirements);
    let is_renewal = request.extensions.is_renewal
        && matches!(operation, Operation::Serial(..) | Operation::Get { .. });
    let traffic: Traffic = match operation {
        Operation::Contexts(_) | Operation::Puts(_) => Traffic::Bulk,
        Operation::Transaction(_) | Operation::Query(_) => Traffic::Application,
        _ if operation.key().is_empty() => Traffic::Other,
        _ if request.extensions.is_bulk && !is_renewal => Traffic::Bulk,
        _ => Traffic::Application,
    };
    Ok(ClientRequest {
        traffic,
        priority: if is_renewal { Priority::Exempt } else { Priority::Normal },
        is_step: request.extensions.is_step,
        shed: request.extensions.shed,
        operation,
        requirements,
        trace: request.extensions.trace.filter(|trace| trace.is_sampled()),
        expected: request.extensions.expected_keyspace,
        expiry_bound: request.extensions.expiry_bound,
    })
}

impl Operation {
    /// Its key; empty unless it has exactly one.
    pub(super) fn key(&self) -> &[u8] {
        match self {
            Self::Get { get, .. } => &get.key,
            Self::Put(put) => &put.key,
            Self::Serial(serial, _) => &serial.key,
            Self::Redis(redis, _) => &redis.key,
            Self::Contexts(_)
            | Self::Puts(_)
            | Self::Scan(..)
            | Self::Query(_)
            | Self::Records(..)
            | Self::Feed(_)
            | Self::CancelFeed(_)
            | Self::Transaction(_)
            | Self::Admin(_) => &[],
        }
    }

    /// What a named call needs, which its parameters decide; `None` for transactions and other requests.
    fn requirements_of_call(&self, view: &View, dc: DcIndex) -> Option<Requirements> {
        Some(match self {
            Self::Admin(admin) => {
                let AdminRequest::Call(call) = &**admin else { return None };
                call.access().into()
            }
            Self::Feed(feed) => Access { rule: feed.rule(), class: Class::Data }.into(),
            Self::Query(query) => {
                let mut requirements: Requirements =
                    Access { rule: query.rule(), class: Class::Data }.into();
                requirements.count = nodes_for(view, dc, query);
                requirements
            }
            // Cancelling a feed frees resources, so it gets the `Discovery` class, which is exempt from client limits.
            Self::CancelFeed(cancel) => {
                Access { rule: cancel.rule(), class: Class::Discovery }.into()
            }
            _ => return None,
        })
    }

    /// Applies [`View::level_from`]. A backup's records are exempt, because it reports the level at which it has read them. The level
    /// of a feed also depends on its cursor.
    fn widen_level(&mut self, view: &View, dc: DcIndex) {
        let (keyspace, level) = match self {
            Self::Get { get: GetRequest { keyspace, level, .. }, .. }
            | Self::Put(PutRequest { keyspace, level, .. })
            | Self::Contexts(BatchRequest { keyspace, level, .. })
            | Self::Puts(BatchRequest { keyspace, level, .. })
            | Self::Serial(SerialRequest { keyspace, level, .. }, _)
            | Self::Scan(ScanRequest { keyspace, level, .. }, ..)
            | Self::Redis(RedisRequest { keyspace, level: Some(level), .. }, _) => {
                (&*keyspace, level)
            }
            Self::Query(query) => (&query.keyspace, &mut query.level),
            Self::Redis(..)
            | Self::Records(..)
            | Self::Transaction(_)
            | Self::Feed(_)
            | Self::CancelFeed(_)
            | Self::Admin(_) => return,
        };
        *level = view.level_from(dc, keyspace, *level);
    }

    /// Describes the operation for admission control, if that applies to it.
    pub(super) fn key_request(
        &self,
        view: &View,
        bytes: usize,
        deadline: MonoTime,
        priority: Priority,
    ) -> Option<KeyRequest> {
        let level: Option<Level> = match self {
            Self::Get { get, .. } => Some(get.level),
            Self::Put(put) => Some(put.level),
            Self::Contexts(batch) => Some(batch.level),
            Self::Puts(batch) => Some(batch.level),
            Self::Serial(serial, _) => Some(level_of_change(view, serial)),
            Self::Redis(redis, _) => redis.level,
            Self::Transaction(_) => Some(Level::Quorum),
            Self::Scan(..)
            | Self::Query(_)
            | Self::Records(..)
            | Self::Feed(_)
            | Self::CancelFeed(_)
            | Self::Admin(_) => return None,
        };
        Some(KeyRequest { level, bytes, deadline, priority, is_step: false })
    }

    /// Classifies the operation as the read or the write of a read-modify-write, or neither. This is inferred from the request,
    /// so that rate limits also recognize older SDKs and applications that send their own get and put.
    fn step(&self) -> Step {
        match self {
            Self::Get { touch: None, .. } | Self::Contexts(_) => Step::Read,
            Self::Put(put) if put.context.is_some() => Step::Overwrite,
            Self::Puts(batch) if batch.items.iter().all(|put| put.context.is_some()) => {
                Step::Overwrite
            }
            Self::Serial(serial, _) if serial.change.condition != Precondition::Always => {
                Step::Overwrite
            }
            _ => Step::Other,
        }
    }

    fn count(&self) -> usize {
        match self {
            Self::Contexts(batch) => batch.items.len(),
            Self::Puts(batch) => batch.items.len(),
            Self::Transaction(call) => call.count(),
            _ => 1,
        }
    }

    fn kind(&self, view: &View) -> Option<RequestKind> {
        match self {
            Self::Get { get, .. } => Some(RequestKind::Get(get.level)),
            Self::Put(put) => Some(RequestKind::Put(put.level)),
            Self::Serial(serial, _) => Some(RequestKind::Put(level_of_change(view, serial))),
            Self::Transaction(call) => Some(kind_of(call.right(), Level::Quorum)),
            Self::Redis(redis, _) => {
                Some(kind_of(redis.right, redis.level.unwrap_or(Level::Quorum)))
            }
            Self::Contexts(_)
            | Self::Puts(_)
            | Self::Scan(..)
            | Self::Query(_)
            | Self::Records(..)
            | Self::Feed(_)
            | Self::CancelFeed(_)
            | Self::Admin(_) => None,
        }
    }
}

/// The requests that a query counts as: one for a group, and otherwise one for each node that it may ask.
fn nodes_for(view: &View, dc: DcIndex, query: &Query) -> usize {
    if query.bounds.group.is_some() {
        return 1;
    }
    let counts = |node: &NodeIndex| {
        !query.level.is_local() || view.topology.node(*node).is_some_and(|it| it.dc == dc)
    };
    view.topology.node_indices().filter(counts).count()
}

/// The level at which `request` runs. An addition or a patch needs no majority outside a serial keyspace.
pub(super) fn level_of_change(view: &View, request: &SerialRequest) -> Level {
    let kind = || view.keyspace(&request.keyspace).map(|keyspace| view.kind(keyspace));
    let is_edit = match request.change.action {
        Action::Add(_) => kind() == Some(Kind::Merged),
        Action::Patch(_) => kind() == Some(Kind::Siblings),
        _ => false,
    };
    if is_edit { request.level } else { write_level(request.level) }
}

fn convert(
    request: Request,
    expected: Option<Epoch>,
    order: Order,
    session: Option<Preparation>,
) -> Result<Operation, Failure> {
    let read = |get, form, touch| Operation::Get { get, form, touch };
    let report = |report| admin(AdminRequest::Report(report));
    let change = |change, form| admin(AdminRequest::Change { change, expected, form });
    Ok(match request {
        Request::Get(get) => read(get, ValueForm::Bytes, None),
        Request::Typed(TypedRead::Get(get)) => read(get, ValueForm::Tagged, None),
        Request::Touch(get, ttl) => read(get, ValueForm::Bytes, Some(ttl)),
        Request::Put(put) => Operation::Put(put),
        Request::Contexts(batch) => Operation::Contexts(batch),
        Request::Puts(batch) => Operation::Puts(batch),
        Request::Serial(serial) => Operation::Serial(serial, session),
        Request::Scan(scan) => Operation::Scan(scan, ValueForm::Bytes, order),
        Request::Typed(TypedRead::Scan(scan)) => Operation::Scan(scan, ValueForm::Tagged, order),
        Request::Records(read) => Operation::Records(read, ValueForm::Plain),
        Request::Typed(TypedRead::Records(read)) => Operation::Records(read, ValueForm::Tagged),
        Request::Redis(redis) => Operation::Redis(redis, session),

        Request::Status => report(Report::Status),
        Request::Storage => report(Report::Storage),
        Request::Repair(command) => report(Report::Repair(command)),
        Request::Hints(command) => report(Report::Hints(command)),
        Request::Tombstones => report(Report::Tombstones),
        Request::Conditions => report(Report::Conditions),
        Request::Activity => report(Report::Activity),
        Request::Listeners => report(Report::Listeners),
        Request::Scaling => report(Report::Scaling),
        Request::Revocations { lists } => report(Report::Revocations { lists }),

        Request::EditTopologyWithScaling(edits) => admin(read_or_edit_topology(edits)),
        Request::RetiredTracedGet
        | Request::RetiredTracedPut
        | Request::RetiredTopology
        | Request::RetiredChangeTopology
        | Request::RetiredEditTopology => return Err(Failure::unsupported(RETIRED)),
        Request::Change(command) => change(command, Form::Report),
        Request::ChangeKeyspace { keyspace, edit } => {
            let edits = vec![edit];
            change(Change::Keyspace { keyspace, edits, factors: Vec::new() }, Form::Keyspace)
        }
        Request::DropKeyspace { keyspace, keep } => {
            change(Change::DropKeyspace { keyspace, keep }, Form::Keyspace)
        }
        Request::CreateKeyspace(new) => admin(AdminRequest::Create(new.into())),
        Request::CreateGroupedKeyspace(new, by) => admin(AdminRequest::Create(grouped(new, by))),
        Request::CreateSerialKeyspace(new, by) => admin(AdminRequest::Create(serial(new, by))),

        Request::Features => admin(AdminRequest::Features),
        Request::Cluster => admin(AdminRequest::Cluster),
        Request::Keyspaces => admin(AdminRequest::Keyspaces),
        Request::Passwords => admin(AdminRequest::Passwords),
        Request::Databases => admin(AdminRequest::Databases),
        Request::Catalog { keyspace, level } => admin(AdminRequest::Catalog { keyspace, level }),
        Request::Explain { keyspace, key } => admin(AdminRequest::Explain { keyspace, key }),
        Request::ReplaceVoters { lost } => admin(AdminRequest::ReplaceVoters { lost }),
        Request::Fault(command) => admin(AdminRequest::Fault(command)),
        Request::ConsoleLink(token) => admin(AdminRequest::ConsoleLink(token)),
        Request::Call(call) => convert_call(&call)?,
    })
}

fn read_or_edit_topology(edits: Vec<Edit>) -> AdminRequest {
    if edits.is_empty() {
        return AdminRequest::Topology;
    }
    AdminRequest::Change { change: Change::Edits(edits), expected: None, form: Form::WithScaling }
}

fn convert_call(call: &wire::Call) -> Result<Operation, Failure> {
    Ok(if call.method == ReadFeed::NAME {
        Operation::Feed(Box::new(call_params(call)?))
    } else if call.method == RunTransaction::NAME {
        Operation::Transaction(Box::new(TransactionCall::Single(call_params(call)?)))
    } else if call.method == RunAcross::NAME {
        Operation::Transaction(Box::new(TransactionCall::Across(call_params(call)?)))
    } else if call.method == Query::NAME {
        Operation::Query(Box::new(call_params(call)?))
    } else if call.method == CancelFeed::NAME {
        Operation::CancelFeed(call_params(call)?)
    } else {
        admin(AdminRequest::Call(decode_call(call)?))
    })
}

fn admin(request: AdminRequest) -> Operation {
    Operation::Admin(Box::new(request))
}

fn grouped(request: KeyspaceRequest, grouping: Grouping) -> CreateKeyspace {
    let mut create = CreateKeyspace::from(request);
    create.grouping = grouping;
    create
}

fn serial(request: KeyspaceRequest, grouping: Grouping) -> CreateKeyspace {
    let mut create = grouped(request, grouping);
    create.serial = true;
    create
}
