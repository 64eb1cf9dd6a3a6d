//! Dispatches the named calls of clients and peers to their handlers in `methods.rs`.
//!
//! A call is decoded before admission, because its authorization rule may depend on its parameters.
//!
//! Invariant: a peer can call only a [`PeerMethod`], and a client only a [`Method`].

use std::sync::Arc;

use atoll_protocol::identity::Identity;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{
    Access, Call, Class, Effect, Failure, Method, NodeMethod, NodeReply, PeerReply, Reply,
    cut_reason, from_json, to_json,
};
use bytes::Bytes;
use futures_util::future::join;
use serde::de::DeserializeOwned;

use super::methods::METHODS;
use super::topology::rejected;
use super::{AdminService, late, unknown};
use crate::cluster::net::{OnNode, PeerMethod};
use crate::control::topology::ChangeError;
use crate::request::pubsub::PubSub;
use crate::request::reports::{NodeAnswer, Reports};
use crate::request::service::reply::ReplyTo;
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

    /// Removes from a node's result what the caller may not see.
    fn restrict(_context: &Context, _report: &mut Self::Report) {}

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
type ServePeer = fn(PeerCall<'_>) -> BoxFuture<'_, Result<(PeerReply, Bytes), Failure>>;

/// A peer's call, and what its handler needs.
pub(in crate::request::service) struct PeerCall<'a> {
    pub(crate) reports: &'a Reports,
    pub(crate) pubsub: &'a Arc<PubSub>,
    pub(crate) from: NodeIndex,
    pub(crate) call: Call,
    pub(crate) payload: Bytes,
    pub(crate) planned: Epoch,
    pub(crate) deadline: MonoTime,
}

/// The route of a [`PeerMethod`]. The body is async, and may fail with `?`.
macro_rules! from_peer {
    (|$params:tt: $method:ty, $call:ident| $body:expr) => {
        Route::peer(<$method as PeerMethod>::NAME, |$call| {
            Box::pin(async move {
                let $params: $method = call_params(&$call.call)?;
                Ok(<$method>::encode_reply($body))
            })
        })
    };
}
pub(super) use from_peer;

/// An entry of the method table.
pub(super) struct Route {
    name: &'static str,
    /// `None` if clients cannot call the method.
    decode: Option<Decode>,
    /// `None` if peers cannot call it.
    serve_peer: Option<ServePeer>,
}

impl Route {
    pub(super) const fn new<M: Handler>() -> Self {
        let decode: Decode = |call| Ok(Box::new(call_params::<M>(call)?));
        Self { name: M::NAME, decode: Some(decode), serve_peer: None }
    }

    pub(super) const fn peer(name: &'static str, serve: ServePeer) -> Self {
        Self { name, decode: None, serve_peer: Some(serve) }
    }

    pub(super) const fn on_every_node<M: NodeHandler>() -> Self {
        let part = from_peer!(|part: OnNode<M>, call| {
            part.0.handle_locally(call.reports, call.deadline).await
        });
        Self { serve_peer: part.serve_peer, ..Self::new::<M>() }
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
    route(call).and_then(|route| route.decode).ok_or_else(|| no_method(call))?(call)
}

impl PeerCall<'_> {
    /// Executes the call, which the peer has authorized.
    pub(in crate::request::service) async fn serve(self) -> (PeerReply, Bytes) {
        let served = match route(&self.call).and_then(|route| route.serve_peer) {
            Some(serve) => serve(self).await,
            None => Err(no_method(&self.call)),
        };
        served.unwrap_or_else(|failure| (PeerReply::Failed(failure), Bytes::new()))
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
        let (peers, part) = (&reports.peers, &OnNode(self.clone()));
        let deadline = reports.gather_deadline(context.deadline);
        let own = self.handle_locally(reports, deadline);
        let answers = reports
            .ask_each(own, |node| async move { Ok(peers.invoke(node, part, deadline).await?) });
        let (answers, removed) = join(answers, self.removed_nodes(reports, deadline)).await;
        let mut replies: Vec<_> = answers
            .into_iter()
            .map(|NodeAnswer { node, dc, told }| NodeReply::new(node, dc, told))
            .chain(removed)
            .collect();
        for report in replies.iter_mut().flat_map(|reply| &mut reply.result) {
            Self::restrict(context, report);
        }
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
pub(in crate::request::service) fn call_params<M: DeserializeOwned>(
    call: &Call,
) -> Result<M, Failure> {
    from_json(&call.params).map_err(|error| Failure::unsupported(cut_reason(error.to_string())))
}

fn no_method(call: &Call) -> Failure {
    let method = cut_reason(call.method.escape_debug().to_string());
    Failure::unsupported(format!(
        "this release has no method `{method}`; check the name, or upgrade the node"
    ))
}
