//! Serves the admin routes that the program has added.
//!
//! Invariant: a handler runs to its end even if the caller disconnects, so that a change of several steps is not left half done.

use std::sync::Arc;

use atoll_node::runtime::tasks::Tasks;
use atoll_protocol::identity::Role;
use axum::Router;
use axum::extract::{Request, State};
use axum::routing::{MethodFilter, on};
use tokio::sync::{Semaphore, oneshot};

use super::api::{Api, Peer, REQUEST_BYTES, has_http1_body};
use super::body;
use super::params::{Options, Param};
use super::problem::{Code, Problem};
use super::reply::{JSON, Reply};
use crate::console::{Call, Input, Route, RouteError};

/// A change of a thousand nodes, at 64 bytes each.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Concurrent calls of one route, most of which query every node. Further calls wait, within the memory budget.
const CALLS_MAX: usize = 2;

#[derive(Clone)]
struct Served {
    route: Route,
    calls: Arc<Semaphore>,
    tasks: Tasks,
}

pub(super) fn router(routes: &[Route], tasks: &Tasks) -> Router<Arc<Api>> {
    routes.iter().fold(Router::new(), |router, route| {
        let method = MethodFilter::try_from(route.method.clone()).expect("a standard method");
        let served = Served {
            route: route.clone(),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            tasks: tasks.clone(),
        };
        let handler = move |State(api): State<Arc<Api>>, request: Request| async move {
            let (started, unread) = (api.host.env().mono(), has_http1_body(&request));
            let result = served.answer(&api, request).await;
            api.finish(
                served.route.name,
                started,
                result.unwrap_or_else(|problem| api.refusal(problem, unread)),
            )
        };
        router.route(route.path, on(method, handler))
    })
}

impl Served {
    async fn answer(&self, api: &Api, request: Request) -> Result<Reply, Problem> {
        let (route, (head, body)) = (&self.route, request.into_parts());
        api.origins.check(&head)?;
        let role = api.authenticate(&head, api.host.env().mono())?;
        if route.needs_admin && !matches!(role, Role::Admin { .. }) {
            return Err(Problem::new(
                Code::Denied,
                "this needs an admin; log in with `atoll console`, or use an admin certificate",
            ));
        }
        let (params, body_bytes_max): (&[Param], _) = match route.input {
            Input::Nothing => (&[], 0),
            Input::Key => (&[Param::Key], 0),
            Input::Json(_) => (&[], BODY_BYTES_MAX),
        };
        let key = Options::parse(params, head.uri.query().unwrap_or_default(), &head.headers)?
            .key
            .unwrap_or_default();
        let mut segments = route.path.split('/').zip(head.uri.path().split('/'));
        let keyspace =
            segments.find(|(pattern, _)| *pattern == "{keyspace}").unwrap_or_default().1.to_owned();
        let mut memory = api.buffers.reserve(REQUEST_BYTES)?;
        let body = body::read(body, body_bytes_max, &mut memory).await?;
        let _executing = Peer::of(&head).slot.execute();
        let client = api.logins.client(role.clone()).await?;
        if !route.method.is_safe() {
            tracing::info!(?role, route = route.path, "admin request");
        }
        let json = self.run(Call { client, role, keyspace, key, body }).await?;
        // The result of a change is never dropped.
        memory
            .grow(json.len())
            .or_else(|full| if route.method.is_safe() { Err(full) } else { Ok(()) })?;
        Ok(Reply::ok(JSON, memory.attach(json.into())))
    }

    async fn run(&self, call: Call) -> Result<Vec<u8>, Problem> {
        let permit = self.calls.clone().acquire_owned().await;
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
