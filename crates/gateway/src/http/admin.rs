//! Serves the admin routes that the program has added.
//!
//! Invariant: a handler runs to its end even if the caller disconnects, so that a change of several steps is not left half done.

use std::sync::Arc;

use atoll_node::runtime::tasks::Tasks;
use atoll_node::telemetry::audit::Action;
use atoll_protocol::identity::Role;
use axum::Router;
use axum::extract::{Request, State};
use axum::routing::{MethodFilter, on};
use tokio::sync::{Semaphore, oneshot};

use super::api::{Api, Peer, Received};
use super::body;
use super::params::{Options, Param};
use super::preconditions::refuse_request_id;
use super::problem::{Code, Problem};
use super::reply::{JSON, Reply};
use crate::console::{Call, Input, Route, RouteError};
use crate::per_client::PerClient;

/// A change of a thousand nodes, at 64 bytes each.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Concurrent calls of one route, most of which query every node. Further calls wait, within the memory budget.
const CALLS_MAX: usize = 2;

#[derive(Clone)]
struct Served {
    route: Route,
    calls: Arc<Semaphore>,
    /// One call per client name waits for `calls`, so that clients take turns.
    turns: Arc<PerClient<Semaphore>>,
    tasks: Tasks,
}

pub(super) fn router(routes: &[Route], tasks: &Tasks) -> Router<Arc<Api>> {
    routes.iter().fold(Router::new(), |router, route| {
        let method = MethodFilter::try_from(route.method.clone()).expect("a standard method");
        let served = Served {
            route: route.clone(),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            turns: Arc::new(PerClient::default()),
            tasks: tasks.clone(),
        };
        let handler = move |State(api): State<Arc<Api>>, request: Request| async move {
            let mut request = api.receive(request);
            let result = served.answer(&api, &mut request).await;
            api.respond(served.route.name, request, result).await
        };
        router.route(route.path, on(method, handler))
    })
}

impl Served {
    async fn answer(&self, api: &Api, request: &mut Received) -> Result<Reply, Problem> {
        let Received { head, body, started, .. } = request;
        let route = &self.route;
        let peer = Peer::of(head);
        api.origins.check(head)?;
        let role = api.authenticate(head, *started).await?;
        if route.needs_admin && !matches!(role, Role::Admin { .. }) {
            let caller = api.logins.audited(&peer.caller, Some(&role));
            api.logins.audit.refuse(
                &caller,
                Action::new("admin.request").on(route.path),
                "needs an admin",
            );
            return Err(Problem::new(
                Code::Denied,
                "this needs an admin; log in with `atoll console`, or use an admin certificate",
            ));
        }
        if !route.method.is_safe() {
            refuse_request_id(&head.headers, "omit the header")?;
        }
        let query = head.uri.query().unwrap_or_default();
        let (params, checked_query, body_bytes_max): (&[Param], _, _) = match route.input {
            Input::Nothing => (&[], query, 0),
            Input::Key => (&[Param::Key], query, 0),
            Input::Query(_) => (&[], "", 0),
            Input::Json(_) => (&[], query, BODY_BYTES_MAX),
        };
        let key = Options::parse(params, checked_query, &head.headers)?.key.unwrap_or_default();
        let mut segments = route.path.split('/').zip(head.uri.path().split('/'));
        let keyspace =
            segments.find(|(pattern, _)| *pattern == "{keyspace}").unwrap_or_default().1.to_owned();
        let mut memory = api.reserve(&role)?;
        let body = body::read(body, body_bytes_max, &mut memory).await?;
        let _executing = peer.slot.execute();
        let client = if route.method.is_safe() {
            api.logins.client(role.clone()).await?
        } else {
            tracing::info!(%role, route = route.path, "admin request");
            api.logins.dedicated_client(&peer.caller, role.clone()).await?
        };
        let json =
            self.run(Call { client, role, keyspace, key, body, query: query.to_owned() }).await?;
        // The result of a change is never dropped.
        memory
            .grow(json.len())
            .or_else(|full| if route.method.is_safe() { Err(full) } else { Ok(()) })?;
        Ok(Reply::ok(JSON, memory.attach(json.into())))
    }

    async fn run(&self, call: Call) -> Result<Vec<u8>, Problem> {
        let turn = self.turns.get_or_insert(&call.role, || Semaphore::new(1)).acquire_owned().await;
        let permit = self.calls.clone().acquire_owned().await;
        drop(turn);
        let (handler, (sender, result)) = ((self.route.handler)(call), oneshot::channel());
        self.tasks.spawn_until_stopped("admin-route", async move {
            // The caller may have disconnected.
            let _ = sender.send(handler.await);
            drop(permit);
        });
        let stopping = "the node is stopping; use another node";
        match result.await {
            Ok(result) => Ok(result?),
            Err(_) if self.route.method.is_safe() => Err(Problem::new(Code::Unavailable, stopping)),
            Err(_) => Err(RouteError::Incomplete(stopping.to_owned()).into()),
        }
    }
}
