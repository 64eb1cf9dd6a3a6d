//! Requests of clients that are about the cluster and its keyspaces, not about the values of keys.

use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{
    ClusterView, Failure, FaultCommand, Invalid, KeyspaceRequest, Reply, Request,
};
use bytes::Bytes;

use super::Service;
use super::grants::{hides_keyspaces, right_to, visible_to, without_names};
use super::reply::ReplyTo;

impl Service {
    /// Sends the cluster. Once data has moved, or nodes or datacenters have come, the shorter form does not tell who has a key: then
    /// the whole topology comes behind it.
    pub(super) fn send_cluster(&self, reply_to: ReplyTo) {
        let (view, client) = (self.parts.deps.cluster.view(), reply_to.client());
        let reply = Reply::Cluster(ClusterView {
            topology: view.topology.as_ref().clone(),
            keyspaces: match hides_keyspaces(&view.topology, client) {
                true => view.in_use.only(|of| right_to(&view.topology, of.id, client).is_some()),
                false => view.in_use.clone(),
            },
            answered_by: self.parts.facts.node.clone(),
        });
        let is_enough = |topology: &Topology| {
            let is_founder = |node| topology.member(node).added.is_none();
            let has_nodes = |dc| topology.holders_in(dc).next().is_some();
            !topology.has_moved()
                && topology.holders().all(is_founder)
                && topology.dc_indices().all(has_nodes)
        };
        let topology = Some(&view.topology).filter(|topology| !is_enough(topology));
        // Without it a client asks a node that forwards.
        let document =
            topology.and_then(|topology| visible_to(topology, client).to_client_document().ok());
        reply_to.send(&reply, document.unwrap_or_default());
    }

    pub(super) fn send_keyspace_reports(&self, reply_to: ReplyTo) {
        let reply = self.keyspaces_for(reply_to.client());
        reply_to.send(&reply, Bytes::new());
    }

    /// Asks all nodes for the report that `request` names.
    pub(super) fn report(&self, request: Request, deadline: MonoTime, reply_to: ReplyTo) {
        let hides_names =
            hides_keyspaces(&self.parts.deps.cluster.view().topology, reply_to.client());
        let ask = move |service: Service| async move {
            let mut reply = service.reports.gather(request, deadline).await;
            if hides_names && let Reply::Conditions(reports) = &mut reply {
                without_names(reports);
            }
            reply
        };
        reply_to.ask_all(ask, deadline, late());
    }

    pub(super) fn explain(
        &self,
        (keyspace, key): (Name, Bytes),
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        let ask = move |service: Service| async move {
            service.reports.explain(&keyspace, key, deadline).await.unwrap_or_else(Reply::Failed)
        };
        reply_to.ask_all(ask, deadline, late());
    }

    pub(super) fn create(
        &self,
        request: KeyspaceRequest,
        grouping: Grouping,
        (deadline, reply_to): (MonoTime, ReplyTo),
    ) {
        let ask = move |service: Service| async move {
            let created = service.create_keyspace(request, grouping, deadline).await;
            created.unwrap_or_else(Reply::Failed)
        };
        reply_to.ask_all(ask, deadline, unknown());
    }

    pub(super) fn fault(&self, command: &FaultCommand, reply_to: ReplyTo) {
        tracing::warn!(client = %reply_to.client(), ?command, "fault command");
        let reply = match self.parts.faults.command(command) {
            Ok(lines) => Reply::Faults(lines),
            Err(detail) => Reply::Failed(Invalid::Fault { detail }.into()),
        };
        reply_to.send(&reply, Bytes::new());
    }
}

/// The failure of a question to all nodes whose deadline has passed.
fn late() -> Failure {
    Failure::Deadline { level: Level::One, dc: None, needed: 1, answered: 0 }
}

/// The same of one that changes something.
fn unknown() -> Failure {
    Failure::Unknown { level: Level::One, dc: None, needed: 1, acked: 0 }
}
