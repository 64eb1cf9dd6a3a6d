//! The steps of every request: route, authenticate, parse, receive, execute, and account for the response.

use std::sync::{Arc, LazyLock};

use atoll_client::{Client, Name};
use atoll_node::runtime::tasks::Tasks;
use atoll_protocol::identity::Role;
use atoll_protocol::limits::TRANSACTION_TIMEOUT_DEFAULT;
use atoll_protocol::types::Kind;

use axum::Router;
use axum::body::HttpBody;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::{MethodFilter, get, on};
use bytes::Bytes;
use hyper::http::request::Parts;

use super::api::{Api, Peer, Received};
use super::endpoints::{ENDPOINTS, Endpoint, Operation};
use super::params::{Atomicity, Options, Param, percent_decode};
use super::problem::{Code, Problem};
use super::reply::{JSON, Reply};
use super::{
    admin, batch, body, changes, cluster, console, json, keys, openapi, preconditions, query, scan,
};
use crate::console::WebConsole;
use crate::memory::Reservation;

pub(super) fn router(api: Arc<Api>, web: &WebConsole, tasks: &Tasks) -> Router {
    let routes = web.routes.clone();
    let document =
        Arc::new(LazyLock::new(move || Bytes::from(json::encode(&openapi::document(&routes)))));
    let serve_document = move |State(api): State<Arc<Api>>, request: Request| async move {
        let request = api.receive(request);
        let result = api.public(&request.head, JSON, Bytes::clone(&document));
        api.respond("openapi", request, result).await
    };
    let mut router = Router::new()
        .route("/v1/openapi.json", get(serve_document))
        .merge(console::router(web))
        .merge(admin::router(&web.routes, tasks));
    for endpoint in ENDPOINTS {
        let method =
            MethodFilter::try_from(endpoint.operation.method()).expect("a standard method");
        let handler =
            move |State(api): State<Arc<Api>>, request: Request| api.serve(endpoint, request);
        // A key may contain slashes.
        router = router.route(&endpoint.path.replace("{key}", "{*key}"), on(method, handler));
    }
    let refuse = |code, detail: &'static str| {
        move |State(api): State<Arc<Api>>, request: Request| async move {
            if let Some(redirect) = console::redirect_from_root(&request) {
                return redirect;
            }
            api.respond("other", api.receive(request), Err(Problem::new(code, detail))).await
        }
    };
    router
        .fallback(refuse(Code::RouteNotFound, "no such route; keys are at /v1/keyspaces/KEYSPACE/keys/KEY, and /v1/openapi.json lists all routes"))
        .method_not_allowed_fallback(refuse(Code::MethodNotAllowed, "this route has no such method; the Allow header lists those it has"))
        .with_state(api)
}

/// An authenticated caller, and a client with its rights.
struct Login<'a> {
    peer: &'a Peer,
    client: Client,
    role: Role,
}

impl Api {
    async fn serve(self: Arc<Self>, endpoint: Endpoint, request: Request) -> Response {
        let mut request = self.receive(request);
        let result = self.answer(endpoint, &mut request).await;
        self.respond(endpoint.operation.name(), request, result).await
    }

    async fn answer(&self, endpoint: Endpoint, request: &mut Received) -> Result<Reply, Problem> {
        let Received { head, body, started, has_body } = request;
        let peer = Peer::of(head);
        let role = self.authenticate(head, *started).await?;
        let (keyspace, mut options) = parse(endpoint, head)?;
        let operation = endpoint.operation;
        options.once = preconditions::request_id(operation, &head.headers)?;
        // If this node does not know the keyspace yet, its replicas honour or refuse the ID.
        let kind = || self.host.kind(&role, &Name::new(keyspace).ok()?);
        if operation == Operation::Add && options.once.is_some() && kind() == Some(Kind::Serial) {
            options.atomicity = Atomicity::Transaction;
            options.timeout.get_or_insert(TRANSACTION_TIMEOUT_DEFAULT);
        }
        let mut memory = self.reserve(&role)?;
        let body = if body.is_end_stream() {
            Bytes::new()
        } else {
            Box::pin(body::read(body, operation.body_bytes_max(), &mut memory)).await?
        };
        *has_body = false;
        self.charge_wait(operation, &mut options, head)?;
        let _executing = peer.slot.execute();
        let login = Login { peer, client: self.logins.client(role.clone()).await?, role };
        let mut reply =
            self.execute(operation, &login, keyspace, &mut options, body, &mut memory).await?;
        if operation == Operation::Changes {
            // The credential may have been revoked during the wait.
            Box::pin(self.authenticate(head, self.host.env().mono())).await?;
        }
        // Only writes that return a value can lose their result: a batch has reserved its own, an edit's resembles its body, and the others are short.
        if !matches!(
            operation,
            Operation::Add
                | Operation::Edit
                | Operation::Batch
                | Operation::Put
                | Operation::Delete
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
        Login { peer, client, role }: &Login<'_>,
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
            | Operation::Lookup
            | Operation::Add
            | Operation::Edit
            | Operation::Patch => {
                keys::serve(&self.tokens, client, keyspace, operation, options, body).await
            }
            Operation::Batch => {
                Box::pin(batch::serve(self, client, keyspace, options, &body, memory)).await
            }
            Operation::Scan => Box::pin(scan::serve(client.keyspace(keyspace), options)).await,
            Operation::Query => {
                Box::pin(query::serve(client.keyspace(keyspace), options, &body)).await
            }
            Operation::Indexes => Box::pin(query::list(client, keyspace)).await,
            Operation::Changes => {
                Box::pin(changes::serve(client.keyspace(keyspace), options, &body, &peer.hang_up))
                    .await
            }
            Operation::Keyspaces => Box::pin(cluster::keyspaces(&self.host, client, role)).await,
            Operation::Keyspace => {
                Box::pin(cluster::keyspace(&self.host, client, role, keyspace)).await
            }
            Operation::Status => Box::pin(cluster::status(&self.host, client, role)).await,
        }
    }
}

/// The keyspace, which is empty if the path has none, and the parameters. axum's extractors would refuse keys that are not UTF-8.
fn parse(endpoint: Endpoint, head: &Parts) -> Result<(&str, Options), Problem> {
    let mut segments = head.uri.path().splitn(6, '/');
    let (keyspace, last) = (segments.nth(3), segments.nth(1));
    keyspace
        .map(Name::new)
        .transpose()
        .map_err(|error| Problem::invalid(format!("keyspace: {error}")))?;
    let mut options =
        Options::parse(endpoint.params(), head.uri.query().unwrap_or_default(), &head.headers)?;
    options.condition = preconditions::condition(endpoint.operation, &head.headers)?;
    match last.map(percent_decode).transpose()? {
        Some(key) if endpoint.has_key_in_path() => options.set(Param::Key, &key)?,
        Some(index) => options.scan.index = String::from_utf8_lossy(&index).into_owned(),
        None => {}
    }
    if !head.method.is_safe() {
        body::check_write_headers(&head.headers)?;
    }
    Ok((keyspace.unwrap_or_default(), options))
}
