//! Dispatches administrative calls to their handlers in `methods.rs`.
//!
//! A call is decoded before admission, because its authorization rule may depend on its parameters.
//!
//! Invariant: a peer can call only a [`NodeMethod`], a [`ShortReport`] or [`PollSizes`], and the call is not forwarded further.

use std::sync::Arc;

use atoll_protocol::identity::Identity;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{
    Access, Call, Class, Effect, Failure, Method, NodeMethod, NodeReply, PeerReply, PeerRequest,
    Reply, cut_reason, from_json, to_json,
};
use futures_util::future::join;

use super::methods::METHODS;
use super::topology::rejected;
use super::{AdminService, late, unknown};
use crate::control::topology::ChangeError;
use crate::request::reports::{NodeAnswer, Reports, ShortReport};
use crate::request::service::reply::ReplyTo;
use crate::request::sizes::PollSizes;
use crate::runtime::env::BoxFuture;

/// The context passed to a handler.
pub(in crate::request::service) struct Context {
    pub(super) admin: Arc<AdminService>,
    pub(super) caller: Identity,
    pub(super) deadline: MonoTime,
}

/// Executes a method on the node that received the call.
pub(super) trait Handler: Method {
    fn handle(
        &self,
        context: &Context,
    ) -> impl Future<Output = Result<Self::Reply, ChangeError>> + Send;
}

/// Executes this node's part of a method that runs on every node.
pub(super) trait NodeHandler: NodeMethod + Clone {
    fn handle_locally(
        &self,
        reports: &Reports,
        deadline: MonoTime,
    ) -> impl Future<Output = Self::Report> + Send;

    /// Entries for nodes that are no longer members, which the coordinator adds to the reply.
    fn removed_nodes(
        &self,
        _reports: &Reports,
        _deadline: MonoTime,
    ) -> impl Future<Output = Vec<NodeReply<Self::Report>>> + Send {
        async { Vec::new() }
    }

    /// Merges the results of a large cluster, so that they fit one message. Runs on a blocking thread.
    fn merge(&self, _reports: &Reports, _replies: &mut [NodeReply<Self::Report>]) {}
}

/// A decoded call of any method.
pub(in crate::request::service) trait ClientCall: Send + Sync {
    fn access(&self) -> Access<'_>;
    fn effect(&self) -> Effect;
    fn encode(&self) -> Call;
    fn run<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<String, ChangeError>>;
}

type Decode = fn(&Call) -> Result<Box<dyn ClientCall>, Failure>;
type ServePeer =
    for<'a> fn(&'a Reports, &'a Call, MonoTime) -> BoxFuture<'a, Result<String, Failure>>;

/// An entry of the method table.
pub(super) struct Route {
    name: &'static str,
    decode: Decode,
    serve_peer: Option<ServePeer>,
}

impl Route {
    pub(super) const fn new<M: Handler>() -> Self {
        Self {
            name: M::NAME,
            decode: |call| Ok(Box::new(call_params::<M>(call)?)),
            serve_peer: None,
        }
    }

    pub(super) const fn on_every_node<M: NodeHandler>() -> Self {
        let serve: ServePeer = |reports, call, deadline| {
            Box::pin(async move {
                Ok(to_json(&call_params::<M>(call)?.handle_locally(reports, deadline).await))
            })
        };
        Self { serve_peer: Some(serve), ..Self::new::<M>() }
    }
}

impl AdminService {
    pub(super) fn call(
        self: &Arc<Self>,
        call: Box<dyn ClientCall>,
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        let context = Context { admin: self.clone(), caller: reply_to.client().clone(), deadline };
        let is_command = call.effect() != Effect::Report;
        let reply = async move { call.run(&context).await.map_or_else(rejected, Reply::Call) };
        reply_to.ask_all(reply, deadline, if is_command { unknown() } else { late() });
    }
}

/// Finds the method of a client's call, and decodes its parameters.
pub(in crate::request::service) fn decode_call(
    call: &Call,
) -> Result<Box<dyn ClientCall>, Failure> {
    (route(call).ok_or_else(|| no_method(call))?.decode)(call)
}

/// Executes a call that a peer has authorized.
pub(in crate::request::service) async fn serve_peer_call(
    reports: &Reports,
    call: &Call,
    deadline: MonoTime,
) -> PeerReply {
    if call.method == ShortReport::NAME {
        return match call_params(call) {
            Ok(report) => reports.own_short(report).await,
            Err(failure) => PeerReply::Failed(failure),
        };
    }
    if call.method == PollSizes::NAME {
        return match call_params(call) {
            Ok(poll) => {
                PeerReply::Call(to_json(&Box::pin(reports.sizes.exchange.serve(poll)).await))
            }
            Err(failure) => PeerReply::Failed(failure),
        };
    }
    match route(call).and_then(|route| route.serve_peer) {
        Some(serve) => {
            serve(reports, call, deadline).await.map_or_else(PeerReply::Failed, PeerReply::Call)
        }
        None => PeerReply::Failed(no_method(call)),
    }
}

impl<M: Handler> ClientCall for M {
    fn access(&self) -> Access<'_> {
        Access { rule: self.rule(), class: Class::Control }
    }

    fn effect(&self) -> Effect {
        M::EFFECT
    }

    fn encode(&self) -> Call {
        Call::new(self)
    }

    fn run<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<String, ChangeError>> {
        Box::pin(async { Ok(to_json(&self.handle(context).await?)) })
    }
}

impl<M: NodeHandler> Handler for M {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let reports = &context.admin.reports;
        let request = PeerRequest::Call(Call::new(self));
        let deadline = reports.gather_deadline(context.deadline);
        let own = self.handle_locally(reports, deadline);
        let read = |reply| match reply {
            PeerReply::Call(json) => from_json(&json).ok(),
            _ => None,
        };
        let answers = reports.everyone(&request, deadline, own, read);
        let (answers, removed) = join(answers, self.removed_nodes(reports, deadline)).await;
        let mut replies: Vec<_> = answers
            .into_iter()
            .map(|NodeAnswer { node, dc, told }| NodeReply::new(node, dc, told))
            .chain(removed)
            .collect();
        if !reports.is_large() {
            return Ok(replies);
        }
        let (method, shared) = (self.clone(), reports.clone());
        let merge = move || {
            method.merge(&shared, &mut replies);
            replies
        };
        Ok(reports.compute(merge).await)
    }
}

fn route(call: &Call) -> Option<&'static Route> {
    METHODS.iter().find(|route| route.name == call.method)
}

/// Decodes the parameters of a call of `M`.
pub(in crate::request::service) fn call_params<M: Method>(call: &Call) -> Result<M, Failure> {
    from_json(&call.params).map_err(|error| Failure::unsupported(cut_reason(error.to_string())))
}

fn no_method(call: &Call) -> Failure {
    let method = cut_reason(call.method.escape_debug().to_string());
    Failure::unsupported(format!(
        "this release has no method `{method}`; check the name, or upgrade the node"
    ))
}
