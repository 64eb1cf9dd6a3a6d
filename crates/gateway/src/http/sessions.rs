//! The tokens of console sessions: `session.NODE.SECRET`, where `NODE` is the index of the node that keeps the session.

use atoll_client::admin::Password;
use atoll_node::request::service::{ConsoleCredential, ConsoleLogin};
use atoll_node::server::node::GatewayHost;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::NodeIndex;

use super::problem::{Code, Problem};

/// Distinguishes session tokens from passwords.
pub(super) const SESSION_PREFIX: &str = "session.";

/// Opens a session on this node, and returns its token.
pub(super) fn open(host: &GatewayHost, role: Role, credential: ConsoleCredential) -> String {
    let (_, NodeIndex(own)) = host.topology();
    let token = format!("{SESSION_PREFIX}{own}.{}", Password::generate().as_str());
    host.console_logins().open(Password::hash_of(token.as_bytes()), role, credential);
    token
}

pub(super) async fn find(
    host: &GatewayHost,
    token: &[u8],
) -> Result<Option<ConsoleLogin>, Problem> {
    let Some(node) = node_of(token) else { return Ok(None) };
    host.console_logins().find(node, Password::hash_of(token)).await.map_err(unavailable)
}

pub(super) async fn close(host: &GatewayHost, token: &[u8]) -> Result<(), Problem> {
    let Some(node) = node_of(token) else { return Ok(()) };
    host.console_logins().close(node, Password::hash_of(token)).await.map_err(unavailable)
}

/// Uses up a login link.
pub(super) async fn redeem(
    host: &GatewayHost,
    link: &[u8],
) -> Result<Option<ConsoleCredential>, Problem> {
    host.console_logins().redeem(Password::hash_of(link)).await.map_err(unavailable)
}

fn node_of(token: &[u8]) -> Option<NodeIndex> {
    let (index, _) = str::from_utf8(token).ok()?.strip_prefix(SESSION_PREFIX)?.split_once('.')?;
    index.parse().ok().map(NodeIndex)
}

fn unavailable(reason: String) -> Problem {
    Problem::new(
        Code::Unavailable,
        format!("cannot reach the node that has this console login: {reason}; retry"),
    )
}
