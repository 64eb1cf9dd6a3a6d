//! Counts the wait of a request for the gateway against its timeout, and refuses it if too little remains.
//!
//! Refusals compete with the admitted requests for CPU time. So the [queue](super::queue) comes before routing and login, and its
//! response is prepared. Reports, feeds and the console never wait in it.

use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use atoll_protocol::limits::{
    KEY_TIMEOUT_DEFAULT, SCAN_TIMEOUT_DEFAULT, TRANSACTION_TIMEOUT_DEFAULT,
};
use atoll_protocol::topology::Right;
use axum::body::HttpBody;
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use hyper::Version;
use hyper::header::{CONNECTION, EXPECT, HeaderValue};
use hyper::http::request::Parts;

use super::api::{Api, Peer};
use super::body;
use super::endpoints::{ENDPOINTS, Endpoint, Operation};
use super::params::{Options, Param, percent_decode};
use super::problem::{Code, Problem};
use super::queue::{Budget, flood_patience};
use super::reply::Reply;
use super::screen::{Head, Judge};

static REFUSAL: LazyLock<Reply> = LazyLock::new(|| refusal().into());
static ENCODED_REFUSAL: LazyLock<Bytes> = LazyLock::new(|| REFUSAL.encode());

/// How long a request had waited when it left the queue; an extension of such a request.
#[derive(Clone, Copy)]
struct Queued(Duration);

fn refusal() -> Problem {
    let detail = "not started: the request has waited too long for the gateway, whose CPU is saturated; retry later";
    Problem::new(Code::Overloaded, detail)
}

/// `None` for an operation that is exempt.
fn default_timeout(operation: Operation) -> Option<Duration> {
    match operation {
        Operation::Changes
        | Operation::Indexes
        | Operation::Keyspaces
        | Operation::Keyspace
        | Operation::Status => None,
        Operation::Scan | Operation::Query => Some(SCAN_TIMEOUT_DEFAULT),
        Operation::Batch => Some(TRANSACTION_TIMEOUT_DEFAULT),
        _ => Some(KEY_TIMEOUT_DEFAULT),
    }
}

/// The operation on a keyspace that a request asks for, and its timeout; `None` if it is exempt or invalid.
fn classify(Head { method, target, timeout }: &Head<'_>) -> Option<(Operation, Duration)> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let (_, rest) = path.strip_prefix("/v1/keyspaces/")?.split_once('/')?;
    let route = rest.split_once('/').map_or(rest, |(route, _)| route);
    let method = if *method == "HEAD" { "GET" } else { method };
    let is_meant = |endpoint: &&Endpoint| {
        let own = endpoint.path.strip_prefix("/v1/keyspaces/{keyspace}/");
        own.is_some_and(|own| own.strip_suffix("/{index}").unwrap_or(own) == route)
            && endpoint.operation.method() == method
    };
    let operation = ENDPOINTS.iter().find(is_meant)?.operation;
    let default = default_timeout(operation)?;
    let in_query = query.split('&').find_map(|pair| pair.strip_prefix("timeout="));
    let in_query = in_query.map(percent_decode).transpose().ok()?;
    let Some(text) = in_query.as_deref().or(*timeout) else {
        return Some((operation, default));
    };
    let mut options = Options::default();
    options.set(Param::Timeout, text).ok()?;
    Some((operation, options.timeout?))
}

/// Decides which requests of an HTTP/1.1 connection are refused before hyper reads them.
pub(super) struct EarlyRefusals<'a> {
    api: &'a Api,
    peer: &'a Peer,
    /// How long the next request would be queued; `None` while nothing is refused.
    wait: Option<Duration>,
}

impl<'a> EarlyRefusals<'a> {
    pub(super) fn new(api: &'a Api, peer: &'a Peer) -> Self {
        Self { api, peer, wait: None }
    }
}

impl Judge for EarlyRefusals<'_> {
    fn prepare(&mut self) {
        let wait = self.api.queue.flood_wait(|| self.peer.slot.owner());
        self.wait = wait;
        self.peer.arrival.skip_measuring.store(wait.is_some(), Relaxed);
    }

    fn refusal(&mut self, head: &Head<'_>) -> Option<Bytes> {
        let wait = self.wait?;
        let (operation, _) =
            classify(head).filter(|(_, timeout)| flood_patience(*timeout) < wait)?;
        // The connection is not idle.
        drop(self.peer.slot.execute());
        self.api.queue.on_refused();
        self.api.count_refusal(operation);
        self.api.meter.record(operation.name(), REFUSAL.result, Duration::ZERO);
        Some(ENCODED_REFUSAL.clone())
    }
}

impl Api {
    /// Waits until `request` may start, for which this round has had no room.
    ///
    /// # Errors
    /// The response to a request that is refused.
    pub(super) async fn await_turn(
        &self,
        peer: &Peer,
        request: &mut Request,
    ) -> Result<(), Response> {
        let head = Head {
            method: request.method().as_str(),
            target: request.uri().path_and_query().map_or("", |target| target.as_str()),
            timeout: request.headers().get("atoll-timeout").map(HeaderValue::as_bytes),
        };
        let Some((operation, timeout)) = classify(&head) else { return Ok(()) };
        let (env, arrived) = (self.host.env(), peer.arrival.time());
        // A connection with a queued request is not idle.
        let _executing = peer.slot.execute();
        if self.queue.wait(peer.slot.owner(), Budget { arrived, timeout }).await {
            request.extensions_mut().insert(Queued(env.mono().since(arrived)));
            return Ok(());
        }
        self.count_refusal(operation);
        let mut reply = REFUSAL.clone();
        let is_read = request.body().is_end_stream()
            || !request.headers().contains_key(EXPECT) && body::discard(request.body_mut()).await;
        if !is_read && request.version() < Version::HTTP_2 {
            reply = reply.with(CONNECTION, "close".to_owned());
        }
        let now = env.mono();
        peer.arrival.note(now);
        self.meter.record(operation.name(), reply.result, now.since(arrived));
        Err(reply.into_response())
    }

    /// Shortens the timeout in `options` by the time for which the request has waited to be accepted, read and started.
    pub(super) fn charge_wait(
        &self,
        operation: Operation,
        options: &mut Options,
        head: &Parts,
    ) -> Result<(), Problem> {
        let queued = head.extensions.get().map_or(Duration::ZERO, |Queued(waited)| *waited);
        let waited = Peer::of(head).arrival.waited(self.host.env().mono()).max(queued);
        let Some(default) = default_timeout(operation).filter(|_| !waited.is_zero()) else {
            return Ok(());
        };
        let timeout = options.timeout.unwrap_or(default);
        let left = timeout.saturating_sub(waited);
        if left < timeout / 8 {
            self.count_refusal(operation);
            return Err(refusal());
        }
        // The timeout of a batch applies to each of its operations.
        if operation != Operation::Batch {
            options.timeout = Some(left);
        }
        Ok(())
    }

    fn count_refusal(&self, operation: Operation) {
        self.host.count_expired(if operation.is_read() { Right::Read } else { Right::Write });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_read_is_queued() {
        for (method, query) in [("GET", "2s"), ("HEAD", "2s"), ("GET", "%32s")] {
            let target = &format!("/v1/keyspaces/carts/keys/ada?timeout={query}");
            let found = classify(&Head { method, target, timeout: None });
            assert_eq!(found, Some((Operation::Get, Duration::from_secs(2))), "{method} {query}");
        }
    }
}
