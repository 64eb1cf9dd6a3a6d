//! The web console's files, and its login.

use std::future::ready;
use std::sync::Arc;

use atoll_client::admin::Password;
use atoll_node::request::service::ConsoleCredential;
use atoll_node::telemetry::audit::{Action, Outcome};
use atoll_protocol::identity::Role;
use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use bytes::Bytes;
use hyper::Method;
use hyper::header::{ACCEPT, CONTENT_SECURITY_POLICY, HeaderName, REFERRER_POLICY};
use hyper::http::request::Parts;
use schemars::JsonSchema;
use serde::Serialize;

use super::api::{Api, Peer, bearer_token};
use super::problem::{Code, Problem};
use super::reply::Reply;
use super::sessions;
use crate::console::{LINK_PREFIX, WebConsole};
use crate::login::LoginError;

pub(super) const SESSION_PATH: &str = "/v1/console/session";

const INDEX_PATH: &str = "/console/";

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// A login to the web console.
#[derive(Serialize, JsonSchema)]
pub(super) struct ConsoleSession {
    /// The bearer token for further requests to any node. Only a login returns it.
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
    let session = move |State(api): State<Arc<Api>>, request: Request| async move {
        let request = api.receive(request);
        let result = session(&api, &shared, &request.head).await;
        api.respond("console_session", request, result).await
    };
    let mut router = Router::new()
        .route(SESSION_PATH, get(session.clone()).post(session.clone()).delete(session))
        .route("/console", get(|| ready(Redirect::temporary(INDEX_PATH))));
    for &(path, content_type, content) in web.files {
        let handler = move |State(api): State<Arc<Api>>, request: Request| async move {
            let request = api.receive(request);
            let result = file(&api, &request.head, content_type, content);
            api.respond("console_file", request, result).await
        };
        router = router.route(path, get(handler));
    }
    router
}

/// Sends a browser from `/` to the console.
pub(super) fn redirect_from_root(request: &Request) -> Option<Response> {
    let wants_page = request.headers().get(ACCEPT)?.to_str().ok()?.contains("text/html");
    (wants_page && request.method() == Method::GET && request.uri().path() == "/")
        .then(|| Redirect::temporary(INDEX_PATH).into_response())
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
        .public(head, content_type, Bytes::from_static(content))?
        .with(CONTENT_SECURITY_POLICY, POLICY.to_owned())
        .with(REFERRER_POLICY, "same-origin".to_owned())
        .with(HeaderName::from_static("cross-origin-resource-policy"), "same-origin".to_owned()))
}

/// Opens, shows or closes a session.
async fn session(api: &Api, web: &WebConsole, head: &Parts) -> Result<Reply, Problem> {
    api.origins.check(head)?;
    let peer = Peer::of(head);
    let secret = bearer_token(&head.headers)?.ok_or(LoginError::NoCredentials)?;
    let token =
        if head.method == Method::POST { Some(log_in(api, peer, secret).await?) } else { None };
    let session = api.session(peer, token.as_ref().map_or(secret, String::as_bytes)).await?;
    peer.slot.assign(&session.role)?;
    let memory = api.reserve(&session.role)?;
    if head.method == Method::DELETE {
        sessions::close(&api.host, secret).await?;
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
        expires_in_seconds: session.expires_in.as_secs(),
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
async fn log_in(api: &Api, peer: &Peer, secret: &[u8]) -> Result<String, Problem> {
    let (role, credential) = if secret.starts_with(LINK_PREFIX.as_bytes()) {
        let credential = sessions::redeem(&api.host, secret).await?;
        credential.as_ref().and_then(|credential| api.owner_of(credential)).zip(credential).ok_or_else(|| {
            api.logins.record_failure(&peer.caller, "invalid console link");
            let detail = "the login link is used or expired, or its certificate is revoked; `atoll console` creates a new one";
            Problem::new(Code::Unauthenticated, detail)
        })?
    } else {
        let role = api.logins.authenticate(&peer.caller, Some(secret), api.host.env().mono())?;
        (role, ConsoleCredential::Password(Password::hash_of(secret)))
    };
    tracing::info!(%role, "console login");
    let caller = api.logins.audited(&peer.caller, Some(&role));
    api.logins.audit.record(&caller, Action::new("console.login"), Outcome::Ok).await;
    Ok(sessions::open(&api.host, role, credential))
}
