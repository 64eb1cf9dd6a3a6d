//! Requests that come to a node that was removed from the cluster and still runs.
//!
//! Its topology stays that of its removal, so what it says of the cluster gets outdated. Profiles may still name it as a seed.

use atoll_protocol::wire::{Failure, Request};

use super::Service;
use super::client::is_for_data;
use crate::cluster::View;

impl Service {
    /// Has the client ask another node, if this one was removed.
    ///
    /// # Errors
    /// [`Failure::NotServing`] for all that a removed node cannot answer correctly.
    pub(super) fn check_membership(&self, view: &View, request: &Request) -> Result<(), Failure> {
        let deps = &self.parts.deps;
        let has_links = || view.topology.holders().any(|node| deps.peers.is_connected(node));
        let is_served = !deps.cluster.is_removed()
            // The answer leads the client to the members.
            || matches!(request, Request::Cluster | Request::Features)
            // Links stay for a few seconds, while clients learn of the change. Its topology must name the new owners.
            || (is_for_data(request) && has_links() && !view.topology.has(deps.cluster.own()));
        if is_served {
            return Ok(());
        }
        let (node, reason) = (self.parts.facts.node.clone(), "it was removed from the cluster");
        Err(Failure::NotServing { node, reason: reason.to_owned() })
    }
}
