//! How a client sends a request and waits for its answer.

use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::net::Link;
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Epoch;
use atoll_protocol::trace::{TraceContext, TraceId};
use atoll_protocol::wire::{self, Envelope, Extended, Extensions, GetRequest, Reply, Request};
use bytes::Bytes;

use super::Client;
use crate::exec::ProcessId;

/// How long a client waits beyond the request's deadline.
const GRACE: Duration = Duration::from_millis(200);

/// The share of requests, per 1 000, that a client sends to a node other than its usual one.
const WANDER_PER_MILLE: u32 = 200;

/// Sends a request, and waits for the reply with the same request ID.
pub(crate) async fn exchange_frame(link: &dyn Link, request: Frame) -> Option<(Reply, Bytes)> {
    let id = request.request;
    link.send(request).ok()?;
    loop {
        let frame = link.recv().await?;
        if frame.request == id {
            return Some((wire::from_frame::<Reply>(&frame).ok()?, frame.payload));
        }
    }
}

impl Client {
    /// Chooses the node for the next request: usually the connected node, sometimes another.
    pub(super) async fn choose_node(&mut self) -> usize {
        // Session clients switch nodes more often, because only a switch tests the session guarantees.
        let wander = if self.session.is_some() { 2 * WANDER_PER_MILLE } else { WANDER_PER_MILLE };
        let is_open = self.link.as_ref().is_some_and(|(_, link)| !link.is_closed());
        if is_open
            && !self.prng.per_mille(wander)
            && let Some((node, _)) = &self.link
        {
            return *node;
        }
        self.prng.index(self.nodes.len())
    }

    async fn connect(&mut self, node: usize) -> Option<Arc<dyn Link>> {
        if let Some((to, link)) = &self.link
            && *to == node
            && !link.is_closed()
        {
            return Some(link.clone());
        }
        let patience = self.env.mono().after(self.connect_patience);
        let link = self.env.until(patience, self.dial.dial(ProcessId(node))).await??;
        self.link = Some((node, link.clone()));
        Some(link)
    }

    /// Sends gets of other keys, which the node reads in one batch with `get`. Their replies are ignored.
    fn send_other_gets(&mut self, link: &dyn Link, get: &GetRequest) {
        for _ in 0..self.prng.between(1, self.pipelined_gets.into()) {
            let other =
                self.prng.pick(&self.recorder.state().history.keys).map(|known| known.key.clone());
            let Some(key) = other else { return };
            self.requests += 1;
            let envelope =
                Envelope { request: self.requests, epoch: Epoch(1), budget: Some(self.deadline) };
            let request = Request::Get(GetRequest { key, at_least: None, ..get.clone() });
            _ = wire::to_frame(&request, Bytes::new(), envelope).map(|frame| link.send(frame));
        }
    }

    /// Sends a request and waits for the reply; `None` if sending fails or no reply arrives.
    pub(super) async fn ask(
        &mut self,
        node: usize,
        request: &Request,
        payload: Bytes,
    ) -> Option<(Reply, Bytes)> {
        self.ask_with(node, request, Extensions::NONE, payload).await
    }

    /// Like `ask`, with `extensions`.
    pub(super) async fn ask_with(
        &mut self,
        node: usize,
        request: &Request,
        extensions: Extensions,
        payload: Bytes,
    ) -> Option<(Reply, Bytes)> {
        let link = self.connect(node).await?;
        if let Request::Get(get) = request
            && self.pipelined_gets > 0
        {
            self.send_other_gets(&*link, get);
        }
        self.requests += 1;
        let trace = TraceContext::begin(TraceId(self.requests.into()));
        let is_traced = self.is_traced && matches!(request, Request::Get(_) | Request::Put(_));
        let envelope =
            Envelope { request: self.requests, epoch: Epoch(1), budget: Some(self.deadline) };
        let patience = self.env.mono().after(self.deadline + GRACE);
        let mut request: Extended<&Request> = Extended::from(request);
        request.extensions = extensions;
        request.extensions.trace = is_traced.then_some(trace);
        let frame: Frame = request.to_frame(payload, envelope).ok()?;
        let answered = self.env.until(patience, exchange_frame(&*link, frame));
        let answered = answered.await.flatten();
        if answered.is_none() && self.prng.per_mille(700) {
            self.link = None;
        }
        answered
    }
}
