//! The web console's files, and its login.

use std::future::ready;
use std::sync::Arc;

use atoll_client::admin::Password;
use atoll_protocol::identity::Role;
use atoll_protocol::time::MonoTime;
use axum::Router;
use axum::extract::{Request, State};
use axum::response::{Redirect, Response};
use axum::routing::get;
use bytes::Bytes;
use hyper::Method;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderName, REFERRER_POLICY};
use hyper::http::request::Parts;
use schemars::JsonSchema;
use serde::Serialize;

use super::api::{Api, Peer, REQUEST_BYTES, bearer_token, has_http1_body};
use super::problem::{Code, Problem};
use super::reply::Reply;
use super::sessions::Credential;
use crate::console::{LINK_PREFIX, WebConsole};
use crate::login::LoginError;

pub(super) const SESSION_PATH: &str = "/v1/console/session";

const INDEX_PATH: &str = "/console/";

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// A login to the web console.
#[derive(Serialize, JsonSchema)]
pub(super) struct ConsoleSession {
    /// The bearer token for further requests to this node. Only a login returns it.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    /// The name of the admin certificate, or of the client.
    name: String,
    admin: bool,
    expires_in_seconds: u64,
    #[serde(flatten)]
    server: Server,
}

#[derive(Serialize, JsonSchema)]
struct Server {
    cluster: String,
    node: String,
    dc: String,
    /// Whether the routes under `/v1/dev` exist.
    dev: bool,
}

pub(super) fn router(web: &WebConsole) -> Router<Arc<Api>> {
    let shared = Arc::new(web.clone());
    let session = move |State(api): State<Arc<Api>>, request: Request| {
        ready(respond(&api, "console_session", request, |head| session(&api, &shared, head)))
    };
    let mut router = Router::new()
        .route(SESSION_PATH, get(session.clone()).post(session.clone()).delete(session))
        .route("/console", get(|| ready(Redirect::temporary(INDEX_PATH))));
    for &(path, content_type, content) in web.files {
        let handler = move |State(api): State<Arc<Api>>, request: Request| {
            ready(respond(&api, "console_file", request, |head| {
                file(&api, head, content_type, content)
            }))
        };
        router = router.route(path, get(handler));
    }
    router
}

fn respond(
    api: &Api,
    name: &'static str,
    request: Request,
    answer: impl FnOnce(&Parts) -> Result<Reply, Problem>,
) -> Response {
    let (started, unread) = (api.host.env().mono(), has_http1_body(&request));
    let reply =
        answer(&request.into_parts().0).unwrap_or_else(|problem| api.refusal(problem, unread));
    api.finish(name, started, reply)
}

fn file(
    api: &Api,
    head: &Parts,
    content_type: &'static str,
    content: &'static [u8],
) -> Result<Reply, Problem> {
    // Other sites may link to the page, which has no data.
    let is_navigation = head.headers.get("sec-fetch-dest").is_some_and(|dest| dest == "document");
    if is_navigation && head.uri.path() == INDEX_PATH {
        api.origins.check_host(head)?;
    } else {
        api.origins.check(head)?;
    }
    Ok(api
        .public(content_type, Bytes::from_static(content))
        .with(CONTENT_SECURITY_POLICY, POLICY.to_owned())
        .with(REFERRER_POLICY, "same-origin".to_owned())
        .with(HeaderName::from_static("cross-origin-resource-policy"), "same-origin".to_owned()))
}

/// Opens, shows or closes a session.
fn session(api: &Api, web: &WebConsole, head: &Parts) -> Result<Reply, Problem> {
    api.origins.check(head)?;
    let (peer, now) = (Peer::of(head), api.host.env().mono());
    let secret = bearer_token(&head.headers)?.ok_or(LoginError::NoCredentials)?;
    let memory = api.buffers.reserve(REQUEST_BYTES)?;
    let token =
        (head.method == Method::POST).then(|| log_in(api, peer, secret, now)).transpose()?;
    let session = api.session(token.as_ref().map_or(secret, String::as_bytes), now)?;
    peer.slot.authenticated();
    if head.method == Method::DELETE {
        api.sessions.close(&session);
        return Ok(Reply::no_content());
    }
    let (Role::Admin { name } | Role::Client { name } | Role::Node { node: name, .. }) =
        &session.role;
    let (topology, own) = api.host.topology();
    let own = topology.node(own);
    let mut reply = Reply::json(&ConsoleSession {
        token,
        name: name.to_string(),
        admin: matches!(session.role, Role::Admin { .. }),
        expires_in_seconds: session.expires.since(now).as_secs(),
        server: Server {
            cluster: topology.cluster().to_string(),
            node: own.map(|node| node.name.to_string()).unwrap_or_default(),
            dc: own
                .and_then(|node| topology.dc(node.dc))
                .map(|dc| dc.name.to_string())
                .unwrap_or_default(),
            dev: web.is_dev,
        },
    });
    reply.body = memory.attach(reply.body);
    Ok(reply)
}

/// Exchanges a link or a password for a session token. A session token is not accepted, so that a session cannot extend itself.
fn log_in(api: &Api, peer: &Peer, secret: &[u8], now: MonoTime) -> Result<String, Problem> {
    let hash = Password::hash_of(secret);
    let (role, credential) = if secret.starts_with(LINK_PREFIX.as_bytes()) {
        let detail = "the login link was already used, has expired, or is for another node; `atoll console` creates a new one";
        let chain = api
            .host
            .redeem_console_link(&hash)
            .ok_or_else(|| Problem::new(Code::Unauthenticated, detail))?;
        let admin = peer.caller.with_chain(chain);
        (api.logins.authenticate(&admin, None, now)?, Credential::Certificate(admin))
    } else {
        (api.logins.authenticate(&peer.caller, Some(secret), now)?, Credential::Password(hash))
    };
    tracing::info!(?role, "console login");
    Ok(api.sessions.open(role, credential, now))
}
