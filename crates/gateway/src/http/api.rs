//! What all routes share: authentication, memory budgets and metrics.

use std::sync::{Arc, OnceLock};

use atoll_node::request::service::{ConsoleCredential, ConsoleLogin};
use atoll_node::server::config::{GatewayConfig, GatewayProtocol};
use atoll_node::server::node::GatewayHost;
use atoll_node::telemetry::protocols::GatewayMeter;
use atoll_protocol::identity::Role;
use atoll_protocol::time::MonoTime;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONNECTION, EXPECT};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Version};

use super::body;
use super::hang_up::HangUp;
use super::origin::Origins;
use super::problem::{Code, Problem};
use super::reply::Reply;
use super::session_tokens::SessionTokens;
use super::sessions::{self, SESSION_PREFIX};
use crate::arrival::Arrival;
use crate::connections::Slot;
use crate::login::{Caller, LoginError, Logins};
use crate::memory::{Budget, Exhausted, Reservation};
use crate::tls::Tls;

/// Memory for the bodies of authenticated requests and their responses.
const BUFFER_BYTES: usize = 128 << 20;

/// Memory for refusals and public files. It is separate, so that anonymous clients cannot use up the other one.
const PUBLIC_BUFFER_BYTES: usize = 8 << 20;

/// Memory of a request without its bodies: task, headers and stream state.
const REQUEST_BYTES: usize = 4 << 10;

/// The connection that a request came on; an extension of every request.
pub(super) struct Peer {
    pub(super) caller: Caller,
    pub(super) slot: Arc<Slot>,
    pub(super) hang_up: HangUp,
    pub(super) arrival: Arc<Arrival>,
}

impl Peer {
    pub(super) fn of(head: &Parts) -> &Self {
        head.extensions.get::<Arc<Self>>().expect("the connection adds it")
    }
}

/// A request whose headers have arrived.
pub(super) struct Received {
    pub(super) head: Parts,
    pub(super) body: Body,
    pub(super) started: MonoTime,
    /// Whether a part of its body may be unread.
    pub(super) has_body: bool,
}

pub(super) struct Api {
    pub(super) host: GatewayHost,
    pub(super) logins: Logins,
    pub(super) origins: Origins,
    pub(super) tokens: SessionTokens,
    /// Set once the node stops: when its connections close, and its batches start no further operation.
    pub(super) closes_at: OnceLock<MonoTime>,
    buffers: Budget,
    public_buffers: Budget,
    pub(super) meter: Arc<GatewayMeter>,
}

impl Api {
    pub(super) fn new(
        config: &GatewayConfig,
        host: GatewayHost,
        meter: Arc<GatewayMeter>,
        tls: Option<Arc<Tls>>,
    ) -> Self {
        Self {
            logins: Logins::new(host.clone(), GatewayProtocol::Http),
            origins: Origins::new(config, host.clone(), tls),
            tokens: SessionTokens { header_bytes_max: config.session_bytes_max },
            buffers: Budget::new(BUFFER_BYTES),
            closes_at: OnceLock::new(),
            public_buffers: Budget::new(PUBLIC_BUFFER_BYTES),
            host,
            meter,
        }
    }

    /// The caller's role, by its console session, password or certificate.
    pub(super) async fn authenticate(&self, head: &Parts, now: MonoTime) -> Result<Role, Problem> {
        let peer = Peer::of(head);
        let role = match bearer_token(&head.headers)? {
            Some(token) if token.starts_with(SESSION_PREFIX.as_bytes()) => {
                self.origins.check(head)?;
                Box::pin(self.session(peer, token)).await?.role
            }
            password => self.logins.authenticate(&peer.caller, password, now)?,
        };
        peer.slot.assign(&role)?;
        Ok(role)
    }

    /// The session of `token`, if the password or certificate that it came from is still valid.
    pub(super) async fn session(&self, peer: &Peer, token: &[u8]) -> Result<ConsoleLogin, Problem> {
        let login = sessions::find(&self.host, token).await?;
        login.filter(|login| self.owner_of(&login.credential).as_ref() == Some(&login.role)).ok_or_else(|| {
            self.logins.record_failure(&peer.caller, "invalid console session");
            let detail = "the console session has ended, or the node that opened it is down; run `atoll console`, or log in with a password";
            Problem::new(Code::Unauthenticated, detail)
        })
    }

    /// `None` if `credential` is revoked or expired.
    pub(super) fn owner_of(&self, credential: &ConsoleCredential) -> Option<Role> {
        match credential {
            ConsoleCredential::Password(hash) => {
                self.host.password_owner(hash).map(|name| Role::Client { name })
            }
            ConsoleCredential::Certificate(chain) => self
                .logins
                .check_chain(&chain.iter().map(|der| der.as_slice().into()).collect::<Vec<_>>())
                .ok(),
            _ => None,
        }
    }

    /// The memory for a request of `client`, without its bodies.
    pub(super) fn reserve(&self, client: &Role) -> Result<Reservation, Exhausted> {
        self.buffers.share(Some(client)).reserve(REQUEST_BYTES)
    }

    /// A response that needs no login. All such responses share their `content`.
    pub(super) fn public(
        &self,
        head: &Parts,
        content_type: &'static str,
        content: Bytes,
    ) -> Result<Reply, Problem> {
        Ok(Reply::ok(content_type, self.reserve_public(head)?.attach(content)))
    }

    /// Answers a request with `result`, and records it in the metrics as `operation`.
    pub(super) async fn respond(
        &self,
        operation: &'static str,
        mut request: Received,
        result: Result<Reply, Problem>,
    ) -> Response {
        let reply: Reply = match result {
            Ok(reply) => reply,
            Err(problem) => Box::pin(self.refusal(problem, &mut request)).await,
        };
        let now = self.host.env().mono();
        Peer::of(&request.head).arrival.note(now);
        self.meter.record(operation, reply.result, now.since(request.started));
        reply.into_response()
    }

    pub(super) fn receive(&self, request: Request) -> Received {
        let (head, body) = request.into_parts();
        Received { head, has_body: !body.is_end_stream(), body, started: self.host.env().mono() }
    }

    /// The response for `problem`. If the client has too many unread refusals, it has only headers.
    async fn refusal(&self, problem: Problem, request: &mut Received) -> Reply {
        let mut reply = Reply::from(problem);
        let memory = self.reserve_public(&request.head);
        if request.has_body && request.head.version < Version::HTTP_2 {
            // The body may be unread, so the connection cannot be reused.
            reply = reply.with(CONNECTION, "close".to_owned());
        } else if request.has_body && memory.is_ok() && !request.head.headers.contains_key(EXPECT) {
            body::discard(&mut request.body).await;
        }
        reply.body = memory.map(|memory| memory.attach(reply.body)).unwrap_or_default();
        reply
    }

    fn reserve_public(&self, head: &Parts) -> Result<Reservation, Exhausted> {
        self.public_buffers.share(Peer::of(head).slot.owner().as_ref()).reserve(REQUEST_BYTES)
    }
}

pub(super) fn bearer_token(headers: &HeaderMap) -> Result<Option<&[u8]>, LoginError> {
    const SCHEME: &[u8] = b"Bearer ";
    let Some(value) = headers.get(AUTHORIZATION) else { return Ok(None) };
    match value.as_bytes().split_at_checked(SCHEME.len()) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case(SCHEME) => {
            Ok(Some(token.trim_ascii()))
        }
        _ => Err(LoginError::NoCredentials),
    }
}
