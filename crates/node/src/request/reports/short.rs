//! The call by which the coordinator of a large cluster asks a peer for a report with bounded lists.

use std::collections::BTreeSet;

use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::large::{HINT_TARGETS_MAX, shorten_hints, shorten_status};
use atoll_protocol::wire::{HintsCommand, PeerReply, PeerRequest};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Reports;
use crate::cluster::net::PeerMethod;
use crate::cluster::state::View;

/// A request for a report with truncated lists. It is answered with the same
/// `PeerReply` variant as for the full report, not with JSON.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ShortReport {
    /// Requests the node's status. `down` lists the nodes that the coordinator cannot reach.
    Status {
        coordinator: Name,
        down: Vec<NodeIndex>,
    },
    Hints(HintsCommand),
}

impl PeerMethod for ShortReport {
    const NAME: &'static str = "node.short_report";
    type Reply = PeerReply;

    fn encode_reply(reply: PeerReply) -> (PeerReply, Bytes) {
        (reply, Bytes::new())
    }

    fn decode_reply(reply: PeerReply, _payload: Bytes) -> Option<PeerReply> {
        Some(reply)
    }
}

impl Reports {
    /// Asks `node` for the `short` report if there is one , or else for the `full` one.
    pub(super) async fn short_or_full(
        &self,
        node: NodeIndex,
        short: Option<&ShortReport>,
        full: &PeerRequest,
        deadline: MonoTime,
    ) -> Result<PeerReply, String> {
        let peers = &self.peers;
        match short {
            Some(short) => Ok(peers.invoke(node, short, deadline).await?),
            None => peers.invoke(node, full, deadline).read(Some).await,
        }
    }

    pub(crate) async fn own_short(&self, report: ShortReport) -> PeerReply {
        match report {
            ShortReport::Status { coordinator, down } => {
                let down = names(&self.cluster.view(), &down);
                let mut status = self.own_status();
                shorten_status(&mut status, &coordinator, &down);
                PeerReply::Status(status)
            }
            ShortReport::Hints(command) => {
                let mut status = self.parts.handoff.command(command).await;
                shorten_hints(&mut status, HINT_TARGETS_MAX);
                PeerReply::Hints(status)
            }
        }
    }
}

pub(super) fn names(view: &View, nodes: &[NodeIndex]) -> BTreeSet<Name> {
    nodes.iter().filter_map(|node| view.node_name(*node).cloned()).collect()
}
