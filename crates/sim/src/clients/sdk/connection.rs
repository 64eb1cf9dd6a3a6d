//! A connection of the simulated SDK, shared by concurrent requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use atoll_node::cluster::net::Link;
use atoll_node::runtime::env::Env;
use atoll_protocol::admission::Outcome;
use atoll_protocol::dispatch::{AttemptError, Condition, LinkGates, NodeHealth, Pass, budget_for};
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Epoch;
use atoll_protocol::wire::{self, Envelope, Extended, Extensions, NOTICE, Reply, Request};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::DEADLINE;
use crate::check::releases::SDK_REQUEST_IDS;

pub(super) struct Connection {
    env: Env,
    link: Arc<dyn Link>,
    pub(super) health: Mutex<NodeHealth>,
    gates: Mutex<LinkGates>,
    pending: Mutex<BTreeMap<u64, oneshot::Sender<Frame>>>,
    requests: AtomicU64,
    is_stopping: AtomicBool,
}

/// A request in flight. Dropping it ends the request, also when a hedge has won.
struct InFlight<'a> {
    connection: &'a Connection,
    id: u64,
    pass: Option<Pass>,
}

impl InFlight<'_> {
    fn finish(&mut self, outcome: Outcome) {
        if let Some(pass) = self.pass.take() {
            self.connection.gates.lock().finish(pass, outcome, self.connection.env.mono());
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.finish(Outcome::Dropped);
        self.connection.pending.lock().remove(&self.id);
    }
}

impl Connection {
    pub(super) fn start(env: &Env, link: Arc<dyn Link>) -> Arc<Self> {
        let health = Mutex::new(NodeHealth::new(env.mono()));
        let this = Arc::new(Self {
            env: env.clone(),
            link,
            health,
            gates: Mutex::default(),
            pending: Mutex::default(),
            requests: AtomicU64::new(SDK_REQUEST_IDS),
            is_stopping: AtomicBool::new(false),
        });
        env.spawn("sdk-reader", Box::pin(this.clone().read_replies()));
        this
    }

    pub(super) fn is_usable(&self) -> bool {
        !self.link.is_closed() && !self.is_stopping.load(Ordering::Relaxed)
    }

    pub(super) fn condition(&self) -> Condition {
        let up =
            Condition::Up { rtt: self.link.rtt(), inflight: self.pending.lock().len(), burst: 0 };
        self.health.lock().degraded(self.env.mono()).unwrap_or(up)
    }

    /// Sends a request, unless client-side admission control (`gates`) refuses it. The node's health is updated if the request
    /// times out or the node reports that it is impaired.
    pub(super) async fn call(
        &self,
        request: &Request,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<(Extended<Reply>, Bytes), AttemptError<'static>> {
        let (bytes, now) = (payload.len(), self.env.mono());
        let pass = match self.gates.lock().admit(request, &Extensions::NONE, bytes, now, DEADLINE) {
            Ok(pass) => pass,
            Err(refusal) => return Ok((Reply::Failed(refusal).into(), Bytes::new())),
        };
        let id = self.requests.fetch_add(1, Ordering::Relaxed);
        let mut in_flight = InFlight { connection: self, id, pass };
        let envelope = Envelope {
            request: id,
            epoch: Epoch(1),
            budget: Some(budget_for(timeout, self.link.rtt())),
        };
        let mut request = Extended::<&Request>::from(request);
        request.extensions.accepts_extensions = true;
        request.extensions.shed = pass.and_then(|pass| pass.shed);
        let frame = request.to_frame(payload, envelope).expect("requests are short");
        if !self.is_usable() || self.link.send(frame).is_err() {
            return Err(AttemptError::NotSent);
        }
        let (sender, receiver) = oneshot::channel();
        self.pending.lock().insert(id, sender);
        let Some(received) = self.env.until(self.env.mono().after(timeout), receiver).await else {
            in_flight.finish(Outcome::TimedOut);
            return Err(AttemptError::TimedOut(self.health.lock().on_timeout(self.env.mono())));
        };
        let frame = received.map_err(|_| AttemptError::Lost)?;
        in_flight.finish(Outcome::Served);
        let reply = wire::from_extended_frame::<Reply>(&frame).expect("nodes send valid replies");
        if reply.extensions.is_impaired {
            self.health.lock().on_impaired();
        }
        Ok((reply, frame.payload))
    }

    async fn read_replies(self: Arc<Self>) {
        while let Some(frame) = self.link.recv().await {
            self.health.lock().on_heard(self.env.mono());
            self.is_stopping.fetch_or(frame.request == NOTICE, Ordering::Relaxed);
            if let Some(waiting) = self.pending.lock().remove(&frame.request) {
                drop(waiting.send(frame));
            }
        }
        self.pending.lock().clear();
    }
}
