//! The peer links that each node has admitted, which means that their handshake has succeeded at that end.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use atoll_node::cluster::net::Link;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::NodeIndex;

use super::Recorder;
use crate::exec::ProcessId;
use crate::net::Net;

/// By node and by the process at the other end. The references are weak, because dropping a link closes it.
pub(super) type AdmittedLinks = BTreeMap<(NodeIndex, ProcessId), Vec<Weak<dyn Link>>>;

impl Recorder {
    pub(super) fn note_admitted(&self, node: NodeIndex, link: &Arc<dyn Link>) {
        let Some(peer) = Net::process_at(&link.remote()) else { return };
        let state = &mut *self.state();
        let links = state.links.entry((node, peer)).or_default();
        links.retain(|link| link.strong_count() > 0);
        links.push(Arc::downgrade(link));
    }

    /// Whether `node` has an admitted link to `peer` that is open at its own end.
    pub(crate) fn has_link(&self, node: NodeIndex, peer: ProcessId) -> bool {
        let links = self.state().links.get(&(node, peer)).cloned().unwrap_or_default();
        links.iter().filter_map(Weak::upgrade).any(|link| !link.is_closed())
    }

    /// The number of processes with `identity` to which `node` has an open link. A clone is a second one.
    pub(super) fn count_processes(&self, node: NodeIndex, identity: &Identity) -> usize {
        let is_open = |link: Arc<dyn Link>| link.identity() == identity && !link.is_closed();
        let state = self.state();
        let peers = state.links.range((node, ProcessId(0))..=(node, ProcessId(usize::MAX)));
        peers.filter(|(_, links)| links.iter().filter_map(Weak::upgrade).any(is_open)).count()
    }
}
