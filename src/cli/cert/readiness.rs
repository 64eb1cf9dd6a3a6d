//! Checks that the nodes are ready for a step of a CA rotation.
//!
//! Invariant: a node that does not answer is not ready.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_node::control::pki::issue::PemCertificate;
use atoll_protocol::wire::NodeReply;
use atoll_protocol::wire::methods::NodeCertificates;

use super::cluster::Cluster;
use crate::cli::exit::Error;
use crate::cli::output::{Console, escape};

/// A node loads installed files within 2 s. These retries wait twice as long.
const RETRIES: usize = 8;
const RETRY_DELAY: Duration = Duration::from_millis(500);

const FORCE: &str =
    "--force skips this check; nodes that miss a step lose contact with the cluster and with you";

/// What a step needs of every node.
pub(super) struct Requirement<'a> {
    /// The CA that it must trust.
    pub(super) trusted: &'a PemCertificate,
    /// The CA whose certificates it must no longer use.
    pub(super) retiring: Option<&'a PemCertificate>,
}

impl Requirement<'_> {
    /// Fails with the names of the nodes that are behind.
    pub(super) async fn check(
        &self,
        cluster: &Cluster,
        console: &mut Console,
    ) -> Result<(), Error> {
        let mut retries = 0..RETRIES;
        loop {
            let nodes = cluster.certificates().await.map_err(|reason| {
                let fix = if cluster.is_online() {
"check `atoll status` and `atoll upgrade status`"
} else {
"install the current files on the nodes and start them, or pass a --profile that reaches them"
};
                refusal(format!("cannot check the nodes: {reason}"), fix)
            })?;
            let behind: String = nodes
                .iter()
                .filter_map(|reply| Some(format!("\n{} {}", reply.node, self.obstacle(reply)?)))
                .collect();
            if behind.is_empty() {
                self.warn_of_clients(&nodes, console);
                return Ok(());
            }
            if retries.next().is_none() || nodes.iter().any(|reply| reply.result.is_err()) {
                return Err(refusal(
                    format!("not all nodes are ready for this step:{behind}"),
                    "install the current files on these nodes, start or remove those that are down, and repeat the command",
                ));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn obstacle(&self, reply: &NodeReply<NodeCertificates>) -> Option<String> {
        let loaded = match &reply.result {
            Ok(loaded) => loaded,
            Err(reason) => return Some(format!("cannot be checked: {}", escape(reason))),
        };
        let is_retiring = |issuer: &Option<String>| {
            self.retiring.is_some_and(|ca| issuer.as_ref() == Some(&ca.summary().subject))
        };
        let trusted = self.trusted.summary();
        if !loaded.trusted.contains(&trusted.fingerprint) {
            Some(format!("does not trust `{}`", escape(&trusted.subject)))
        } else if is_retiring(&loaded.issuer) {
            Some("still uses a node certificate of the old CA".to_owned())
        } else if loaded.gateway.as_ref().is_some_and(|gateway| is_retiring(&gateway.issuer)) {
            Some("still uses a gateway certificate of the old CA".to_owned())
        } else {
            None
        }
    }

    /// Not a refusal: a client that has its new files keeps its old connections.
    fn warn_of_clients(&self, nodes: &[NodeReply<NodeCertificates>], console: &mut Console) {
        let Some(ca) = self.retiring else { return };
        let clients: BTreeSet<&String> = nodes
            .iter()
            .filter_map(|reply| reply.result.as_ref().ok()?.clients.get(&ca.summary().subject))
            .flatten()
            .collect();
        for client in clients {
            console.talk(format!(
                "warning: {} is connected with a certificate of the old CA; give it its new files before you deploy this step",
                escape(client)
            ));
        }
    }
}

fn refusal(what: String, fix: &str) -> Error {
    Error::Usage { what, fixes: vec![fix.to_owned(), FORCE.to_owned()] }
}
