//! What all routes share: authentication, memory budgets and metrics.

use std::sync::Arc;

use atoll_node::server::config::GatewayConfig;
use atoll_node::server::node::GatewayHost;
use atoll_node::telemetry::protocols::GatewayMeter;
use atoll_protocol::identity::Role;
use atoll_protocol::time::MonoTime;
use axum::body::HttpBody;
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONNECTION};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Version};

use super::origin::Origins;
use super::problem::{Code, Problem};
use super::reply::Reply;
use super::sessions::{Credential, SESSION_PREFIX, Session, Sessions};
use crate::connections::Slot;
use crate::login::{Caller, LoginError, Logins};
use crate::memory::{Budget, Exhausted};

/// Memory for the bodies of authenticated requests and their responses.
const BUFFER_BYTES: usize = 128 << 20;

/// Memory for refusals and public files. It is separate, so that anonymous clients cannot use up the other one.
const PUBLIC_BUFFER_BYTES: usize = 8 << 20;

/// Memory of a request without its bodies: task, headers and stream state.
pub(super) const REQUEST_BYTES: usize = 4 << 10;

/// The connection that a request came on; an extension of every request.
pub(super) struct Peer {
    pub(super) caller: Caller,
    pub(super) slot: Arc<Slot>,
}

impl Peer {
    pub(super) fn of(head: &Parts) -> &Self {
        head.extensions.get::<Arc<Self>>().expect("the connection adds it")
    }
}

pub(super) struct Api {
    pub(super) host: GatewayHost,
    pub(super) logins: Logins,
    pub(super) origins: Origins,
    pub(super) sessions: Sessions,
    pub(super) buffers: Arc<Budget>,
    public_buffers: Arc<Budget>,
    meter: Arc<GatewayMeter>,
}

impl Api {
    pub(super) fn new(config: &GatewayConfig, host: GatewayHost, meter: Arc<GatewayMeter>) -> Self {
        Self {
            logins: Logins::new(host.clone()),
            origins: Origins::new(config, host.clone()),
            sessions: Sessions::default(),
            buffers: Budget::new(BUFFER_BYTES),
            public_buffers: Budget::new(PUBLIC_BUFFER_BYTES),
            host,
            meter,
        }
    }

    /// The caller's role, by its console session, password or certificate.
    pub(super) fn authenticate(&self, head: &Parts, now: MonoTime) -> Result<Role, Problem> {
        let peer = Peer::of(head);
        let role = match bearer_token(&head.headers)? {
            Some(token) if token.starts_with(SESSION_PREFIX.as_bytes()) => {
                self.origins.check(head)?;
                self.session(token, now)?.role.clone()
            }
            password => self.logins.authenticate(&peer.caller, password, now)?,
        };
        peer.slot.authenticated();
        Ok(role)
    }

    /// The session of `token`, if the password or certificate that it came from is still valid.
    pub(super) fn session(&self, token: &[u8], now: MonoTime) -> Result<Arc<Session>, Problem> {
        let session = self.sessions.find(token, now).filter(|session| {
            let role = match &session.credential {
                Credential::Password(hash) => {
                    self.host.password_owner(hash).map(|name| Role::Client { name })
                }
                Credential::Certificate(admin) => self.logins.authenticate(admin, None, now).ok(),
            };
            role.as_ref() == Some(&session.role)
        });
        let detail = "the console session has ended, or belongs to another node; run `atoll console`, or log in with a password";
        session.ok_or_else(|| Problem::new(Code::Unauthenticated, detail))
    }

    /// A response that needs no login. All such responses share their `content`.
    pub(super) fn public(&self, content_type: &'static str, content: Bytes) -> Reply {
        match self.public_buffers.reserve(REQUEST_BYTES) {
            Ok(memory) => Reply::ok(content_type, memory.attach(content)),
            Err(Exhausted) => self.refusal(Exhausted.into(), None),
        }
    }

    /// The response for `problem`. If too many refusals are still unread, it has only headers.
    pub(super) fn refusal(&self, problem: Problem, unread: Option<Http1Body>) -> Reply {
        let mut reply = Reply::from(problem).with(CONNECTION, unread.map(|_| "close".to_owned()));
        let memory = self.public_buffers.reserve(REQUEST_BYTES);
        reply.body = memory.map(|memory| memory.attach(reply.body)).unwrap_or_default();
        reply
    }

    pub(super) fn finish(
        &self,
        operation: &'static str,
        started: MonoTime,
        reply: Reply,
    ) -> Response {
        self.meter.record(operation, reply.result, self.host.env().mono().since(started));
        reply.into_response()
    }
}

/// Marks an HTTP/1 request with a body. If it is refused, the body may be unread, and the connection cannot be reused.
#[derive(Clone, Copy)]
pub(super) struct Http1Body;

pub(super) fn has_http1_body(request: &Request) -> Option<Http1Body> {
    (request.version() < Version::HTTP_2 && !request.body().is_end_stream()).then_some(Http1Body)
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
