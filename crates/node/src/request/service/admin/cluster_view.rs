//! Answers a client's request for the cluster view: the topology and the keyspaces that it may see.

use atoll_protocol::codec;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::difference::KnownTopology;
use atoll_protocol::topology::{DocumentError, Topology};
use atoll_protocol::wire::{ClusterView, Failure, Reply, ViewUpdate};
use bytes::Bytes;

use super::AdminService;
use crate::cluster::state::{Audience, DocumentForm, Documents};
use crate::deps::Deps;
use crate::request::grants::{hidden_from, hides_keyspaces, right_to};
use crate::request::service::ServiceParts;
use crate::request::service::reply::ReplyTo;

impl AdminService {
    pub(super) fn send_cluster(&self, reply_to: ReplyTo) {
        let (parts, client, known) =
            (self.parts.clone(), reply_to.client().clone(), reply_to.known());
        self.tasks.spawn("cluster-view", async move {
            let (Deps { env, cluster, .. }, parts) = (&parts.deps, parts.clone());
            let job = move |documents: &Documents| answer(&parts, documents, &client, known);
            match cluster.with_documents(env, Audience::Client, job).await {
                Ok((reply, payload)) => reply_to.send(&reply, payload),
                Err(error) => reply_to.fail(Failure::Internal { detail: error.to_string() }),
            }
        });
    }
}

fn answer(
    parts: &ServiceParts,
    documents: &Documents,
    client: &Identity,
    known: Option<KnownTopology>,
) -> Result<(Reply, Bytes), DocumentError> {
    let (view, answered_by) = (parts.deps.cluster.view(), parts.facts.node.clone());
    let topology = &*view.topology;
    let keyspaces = if parts.hides_all_keyspaces(topology, client) {
        view.in_use.only(|_| false)
    } else if hides_keyspaces(topology, client) {
        view.in_use.only(|keyspace| right_to(topology, keyspace.id, client).is_some())
    } else {
        view.in_use.clone()
    };
    let form = routing_form(topology, parts.deps.cluster.own());
    let document = || documents.for_client(topology, form, known, &hidden_from(client));
    let Some(known) = known else {
        // The reply message already lists the nodes that hold data, so that form needs no payload.
        let payload = if form == DocumentForm::Holders { Bytes::new() } else { document()? };
        let view = ClusterView { topology: topology.holders_only(), keyspaces, answered_by };
        return Ok((Reply::Cluster(view), payload));
    };
    let keyspaces = Some(keyspaces).filter(|keyspaces| keyspaces.digest() != known.keyspaces);
    let update = ViewUpdate::new(answered_by, keyspaces, document()?);
    Ok((Reply::Topology, codec::encode_payload(&update)?))
}

/// Chooses the form of the topology that clients route by. The list of nodes with data determines key ownership only until data
/// has moved, or nodes or datacenters were added.
fn routing_form(topology: &Topology, own: NodeIndex) -> DocumentForm {
    let is_as_founded = !topology.has_moved()
        // A node without data must still appear in the topology that its own gateways get.
        && topology.holders().any(|node| node == own)
        && topology.holders().all(|node| topology.member(node).added.is_none())
        && topology.dc_indices().all(|dc| topology.holders_in(dc).next().is_some());
    if is_as_founded { DocumentForm::Holders } else { DocumentForm::Client }
}
