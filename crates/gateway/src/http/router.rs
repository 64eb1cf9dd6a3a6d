//! The steps of every request: route, authenticate, parse, receive, execute, and account for the response.

use std::sync::{Arc, LazyLock};

use atoll_client::{Client, Name};
use atoll_node::server::node::GatewayHost;
use atoll_node::telemetry::protocols::GatewayMeter;
use atoll_protocol::time::MonoTime;
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::{MethodFilter, get, on};
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONNECTION};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Version};

use super::endpoints::{ENDPOINTS, Endpoint, Operation};
use super::params::{Options, Param, percent_decode};
use super::problem::{Code, Problem};
use super::reply::{JSON, Reply};
use super::{batch, body, cluster, json, keys, openapi, preconditions, scan};
use crate::connections::Slot;
use crate::login::{Caller, LoginError, Logins};
use crate::memory::{Budget, Exhausted, Reservation};

/// Memory for the bodies of authenticated requests and their responses.
const BUFFER_BYTES: usize = 128 << 20;

/// Memory for refusals and the OpenAPI document. It is separate, so that anonymous clients cannot use up the other one.
const PUBLIC_BUFFER_BYTES: usize = 8 << 20;

/// Memory of a request without its bodies: task, headers and stream state.
const REQUEST_BYTES: usize = 4 << 10;

/// The connection that a request came on; an extension of every request.
pub(super) struct Peer {
    pub(super) caller: Caller,
    pub(super) slot: Arc<Slot>,
}

struct Api {
    host: GatewayHost,
    meter: Arc<GatewayMeter>,
    logins: Logins,
    buffers: Arc<Budget>,
    public_buffers: Arc<Budget>,
}

pub(super) fn router(host: GatewayHost, meter: Arc<GatewayMeter>) -> Router {
    let (buffers, public_buffers) = (Budget::new(BUFFER_BYTES), Budget::new(PUBLIC_BUFFER_BYTES));
    let api = Api { logins: Logins::new(host.clone()), host, meter, buffers, public_buffers };
    let mut router = Router::new().route("/v1/openapi.json", get(serve_document));
    for endpoint in ENDPOINTS {
        let method =
            MethodFilter::try_from(endpoint.operation.method()).expect("a standard method");
        let handler =
            move |State(api): State<Arc<Api>>, request: Request| api.serve(endpoint, request);
        // A key may contain slashes.
        router = router.route(&endpoint.path.replace("{key}", "{*key}"), on(method, handler));
    }
    let refuse = |code, detail: &'static str| {
        move |State(api): State<Arc<Api>>, request: Request| {
            let reply = api.refusal(Problem::new(code, detail), has_http1_body(&request));
            std::future::ready(api.finish("other", api.host.env().mono(), reply))
        }
    };
    router
        .fallback(refuse(Code::RouteNotFound, "no such route; keys are at /v1/keyspaces/KEYSPACE/keys/KEY, and /v1/openapi.json lists all routes"))
        .method_not_allowed_fallback(refuse(Code::MethodNotAllowed, "this route has no such method; the Allow header lists those it has"))
        .with_state(Arc::new(api))
}

async fn serve_document(State(api): State<Arc<Api>>) -> Response {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| json::encode(&openapi::document()).into());
    let started = api.host.env().mono();
    let reply = match api.public_buffers.reserve(REQUEST_BYTES) {
        Ok(memory) => Reply::ok(JSON, memory.attach(DOCUMENT.clone())),
        Err(Exhausted) => api.refusal(Exhausted.into(), None),
    };
    api.finish("openapi", started, reply)
}

/// Marks an HTTP/1 request with a body. If it is refused, the body may be unread, and the connection cannot be reused.
#[derive(Clone, Copy)]
struct Http1Body;

fn has_http1_body(request: &Request) -> Option<Http1Body> {
    (request.version() < Version::HTTP_2 && !request.body().is_end_stream()).then_some(Http1Body)
}

impl Api {
    async fn serve(self: Arc<Self>, endpoint: Endpoint, request: Request) -> Response {
        let (started, unread) = (self.host.env().mono(), has_http1_body(&request));
        let (head, body) = request.into_parts();
        let result = self.answer(endpoint, &head, body, started).await;
        let reply = result.unwrap_or_else(|problem| self.refusal(problem, unread));
        self.finish(endpoint.operation.name(), started, reply)
    }

    async fn answer(
        &self,
        endpoint: Endpoint,
        head: &Parts,
        body: Body,
        now: MonoTime,
    ) -> Result<Reply, Problem> {
        let peer = head.extensions.get::<Arc<Peer>>().expect("the connection adds it");
        let role = self.logins.authenticate(&peer.caller, bearer_token(&head.headers)?, now)?;
        peer.slot.authenticated();
        let (keyspace, mut options) = parse(endpoint, head)?;
        let (operation, mut memory) = (endpoint.operation, self.buffers.reserve(REQUEST_BYTES)?);
        let body = match body.is_end_stream() {
            true => Bytes::new(),
            false => Box::pin(body::read(body, operation.body_bytes_max(), &mut memory)).await?,
        };
        let _executing = peer.slot.execute();
        let client = self.logins.client(role).await?;
        let mut reply =
            self.execute(operation, &client, keyspace, &mut options, body, &mut memory).await?;
        // The result of a write is never dropped: a batch has reserved its own, and the others are short.
        if !matches!(
            operation,
            Operation::Add | Operation::Batch | Operation::Put | Operation::Delete
        ) {
            memory.grow(reply.body.len()).map_err(|full| Problem::from(full).after(operation))?;
        }
        reply.body = memory.attach(reply.body);
        Ok(reply)
    }

    /// The rarer operations are boxed, to keep the future of a get small.
    async fn execute(
        &self,
        operation: Operation,
        client: &Client,
        keyspace: &str,
        options: &mut Options,
        body: Bytes,
        memory: &mut Reservation,
    ) -> Result<Reply, Problem> {
        match operation {
            Operation::Get
            | Operation::Put
            | Operation::Delete
            | Operation::Touch
            | Operation::Add => Ok(keys::serve(client, keyspace, operation, options, body).await),
            Operation::Batch => {
                Box::pin(batch::serve(self.host.env(), client, keyspace, options, &body, memory))
                    .await
            }
            Operation::Scan => Box::pin(scan::serve(client.keyspace(keyspace), options)).await,
            Operation::Keyspaces => Box::pin(cluster::keyspaces(client)).await,
            Operation::Keyspace => Box::pin(cluster::keyspace(client, keyspace)).await,
            Operation::Status => Box::pin(cluster::status(client, self.host.cluster())).await,
        }
    }

    /// The response for `problem`. If too many refusals are still unread, it has only headers.
    fn refusal(&self, problem: Problem, unread: Option<Http1Body>) -> Reply {
        let mut reply = Reply::from(problem).with(CONNECTION, unread.map(|_| "close".to_owned()));
        let memory = self.public_buffers.reserve(REQUEST_BYTES);
        reply.body = memory.map(|memory| memory.attach(reply.body)).unwrap_or_default();
        reply
    }

    fn finish(&self, operation: &'static str, started: MonoTime, reply: Reply) -> Response {
        self.meter.record(operation, reply.result, self.host.env().mono().since(started));
        reply.into_response()
    }
}

fn bearer_token(headers: &HeaderMap) -> Result<Option<&[u8]>, LoginError> {
    const SCHEME: &[u8] = b"Bearer ";
    let Some(value) = headers.get(AUTHORIZATION) else { return Ok(None) };
    match value.as_bytes().split_at_checked(SCHEME.len()) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case(SCHEME) => {
            Ok(Some(token.trim_ascii()))
        }
        _ => Err(LoginError::NoCredentials),
    }
}

/// The keyspace, which is empty if the path has none, and the parameters. axum's extractors would refuse keys that are not UTF-8.
fn parse(endpoint: Endpoint, head: &Parts) -> Result<(&str, Options), Problem> {
    let mut segments = head.uri.path().splitn(6, '/');
    let (keyspace, key) = (segments.nth(3), segments.nth(1));
    keyspace
        .map(Name::new)
        .transpose()
        .map_err(|error| Problem::invalid(format!("keyspace: {error}")))?;
    let mut options =
        Options::parse(endpoint.params(), head.uri.query().unwrap_or_default(), &head.headers)?;
    options.condition = preconditions::condition(endpoint.operation, &head.headers)?;
    if let Some(key) = key {
        options.set(Param::Key, &percent_decode(key)?)?;
    }
    if !head.method.is_safe() {
        body::check_write_headers(&head.headers)?;
    }
    Ok((keyspace.unwrap_or_default(), options))
}
