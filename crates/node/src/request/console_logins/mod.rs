//! The links and sessions of the web console, as every node can use them.
//!
//! Each is kept in the memory of one node. The others ask that node on every use and cache nothing, so a link works once in the whole
//! cluster, and a logout applies everywhere at once.
//!
//! Invariant: only hashes of tokens are kept and sent.

mod sessions;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::identity::Role;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::PasswordHash;
use atoll_protocol::wire::{Effect, Method, NodeMethod, NodeReply, Rule};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::console_links::ConsoleLinks;
use super::parts::ServiceParts;
use crate::cluster::net::OnNode;

use sessions::Sessions;
pub use sessions::{ConsoleCredential, ConsoleLogin};

/// The timeout of a lookup on another node: several round trips between continents.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of concurrent session lookups on other nodes. Callers are not authenticated yet, so further lookups fail
/// instead of waiting.
const SESSION_LOOKUPS_MAX: usize = 256;

/// The lookup limit for login links, whose lookups query all nodes.
const LINK_LOOKUPS_MAX: usize = 8;

const TOO_MANY_LOOKUPS: &str = "too many lookups are in progress";

/// The console logins of the cluster. Errors say why another node could not be asked.
pub struct ConsoleLogins {
    parts: Arc<ServiceParts>,
    pub(super) links: Arc<ConsoleLinks>,
    sessions: Sessions,
    session_lookups: Semaphore,
    link_lookups: Semaphore,
}

/// A request to the node that stores a login link or session, identified by the hash of its token.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum UseToken {
    RedeemLink(PasswordHash),
    FindSession(PasswordHash),
    CloseSession(PasswordHash),
}

/// The result of looking up a token on one node.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Found {
    link: Option<ConsoleCredential>,
    session: Option<ConsoleLogin>,
}

impl Method for UseToken {
    const NAME: &'static str = "console.token";
    const EFFECT: Effect = Effect::Command;
    type Reply = Vec<NodeReply<Found>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("looking up console logins")
    }
}

impl NodeMethod for UseToken {
    type Report = Found;
}

impl ConsoleLogins {
    pub(super) fn new(parts: Arc<ServiceParts>) -> Self {
        Self {
            parts,
            links: Arc::default(),
            sessions: Sessions::default(),
            session_lookups: Semaphore::new(SESSION_LOOKUPS_MAX),
            link_lookups: Semaphore::new(LINK_LOOKUPS_MAX),
        }
    }

    /// Opens a session on this node.
    pub fn open(&self, token: PasswordHash, role: Role, credential: ConsoleCredential) {
        self.sessions.open(token, role, credential, self.parts.deps.env.mono());
    }

    /// The session that `node` keeps; `None` if it has ended, or the node is not connected. The caller must check its credential.
    ///
    /// # Errors
    /// The node does not answer.
    pub async fn find(
        &self,
        node: NodeIndex,
        token: PasswordHash,
    ) -> Result<Option<ConsoleLogin>, String> {
        if node != self.parts.deps.cluster.own() && !self.can_ask(node) {
            return Ok(None);
        }
        Ok(self.use_session(node, UseToken::FindSession(token)).await?.session)
    }

    /// Ends a session that `node` keeps.
    ///
    /// # Errors
    /// The node does not answer.
    pub async fn close(&self, node: NodeIndex, token: PasswordHash) -> Result<(), String> {
        self.use_session(node, UseToken::CloseSession(token)).await.map(drop)
    }

    /// Uses up a link on whichever connected node has it. The caller must check the credential.
    ///
    /// # Errors
    /// The link was not found, and a node does not answer.
    pub async fn redeem(&self, token: PasswordHash) -> Result<Option<ConsoleCredential>, String> {
        let request = UseToken::RedeemLink(token);
        if let Some(link) = self.serve(request).link {
            return Ok(Some(link));
        }
        let _permit = self.link_lookups.try_acquire().map_err(|_| TOO_MANY_LOOKUPS)?;
        let view = self.parts.deps.cluster.view();
        let peers = view.topology.node_indices().filter(|node| self.can_ask(*node));
        let mut answers: FuturesUnordered<_> = peers.map(|node| self.ask(node, request)).collect();
        let mut result = Ok(None);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(Found { link: None, .. }) => {}
                Ok(found) => return Ok(found.link),
                Err(reason) => result = Err(reason),
            }
        }
        result
    }

    /// Executes `request` on this node.
    pub(super) fn serve(&self, request: UseToken) -> Found {
        let now = self.parts.deps.env.mono();
        let mut found = Found::default();
        match request {
            UseToken::RedeemLink(token) => {
                found.link =
                    self.links.redeem(&token, now).as_deref().map(ConsoleCredential::of_chain);
            }
            UseToken::FindSession(token) => found.session = self.sessions.find(&token, now),
            UseToken::CloseSession(token) => self.sessions.close(&token),
        }
        found
    }

    async fn use_session(&self, node: NodeIndex, request: UseToken) -> Result<Found, String> {
        if node == self.parts.deps.cluster.own() {
            return Ok(self.serve(request));
        }
        if !self.can_ask(node) {
            return Err("it is not connected".to_owned());
        }
        let _permit = self.session_lookups.try_acquire().map_err(|_| TOO_MANY_LOOKUPS)?;
        self.ask(node, request).await
    }

    /// Whether `node` is connected . The index may come from an unverified token.
    fn can_ask(&self, node: NodeIndex) -> bool {
        let deps = &self.parts.deps;
        deps.cluster.view().topology.node(node).is_some() && deps.peers.newest_link(node).is_some()
    }

    async fn ask(&self, node: NodeIndex, request: UseToken) -> Result<Found, String> {
        let deadline = self.parts.deps.env.mono().after(LOOKUP_TIMEOUT);
        Ok(self.parts.deps.peers.invoke(node, &OnNode(request), deadline).await?)
    }
}
