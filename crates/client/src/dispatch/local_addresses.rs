//! Fetches the local addresses of the nodes in the client's datacenter, once per epoch.
//!
//! A client whose seeds include the topology address of such a node can evidently use those addresses, and skips the request.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::methods::GetNetwork;
use atoll_protocol::wire::{Call, Request};

use super::attempt;
use super::{Dispatcher, Job};
use crate::error::Operation;
use crate::link::{Link, LocalAddresses};
use crate::profile::Profile;
use crate::runtime;

/// The limit for each of two round trips, which may cross an ocean. After a failure, the next refresh tries again.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

impl Dispatcher {
    /// Updates the dialer's local addresses over `seed`, or else over any open link.
    pub(super) async fn refresh_local_addresses(&self, seed: Option<Arc<Link>>) {
        let snapshot = self.snapshot();
        let topology = snapshot.topology();
        let Some((known, dc)) = self.dialer.local_addresses().zip(snapshot.own_dc()) else {
            return;
        };
        let is_seed = |node: NodeIndex| {
            let address = topology.node(node).and_then(|node| node.address.as_ref());
            address.is_some_and(|address| self.seeds.contains(address))
        };
        if known.load().epoch >= Some(snapshot.epoch()) || topology.nodes_in(dc).any(is_seed) {
            return;
        }
        let usable = |node| snapshot.peer(node)?.usable_link(runtime::now());
        let Some(link) = seed.or_else(|| topology.node_indices().find_map(usable)) else { return };
        let verdict = tokio::time::timeout(ROUND_TRIP_MAX, link.verify(snapshot.claim())).await;
        if !matches!(verdict, Ok(Ok(Ok(())))) {
            return;
        }
        let request = Request::Call(Call::new(&GetNetwork::default()));
        let job = Job::control(request, Operation::Read, &Profile::new());
        let now = runtime::now();
        if let Ok(answer) = attempt::once(&link, &job, snapshot.epoch(), now + ROUND_TRIP_MAX).await
            && let Ok(network) = answer.result_of::<GetNetwork>()
        {
            let mut by_node = network.local_addresses;
            by_node.retain(|name, _| {
                topology.node_by_name(name).is_some_and(|(_, node)| node.dc == dc)
            });
            let epoch = Some(network.epoch.min(snapshot.epoch()));
            known.store(Arc::new(LocalAddresses { epoch, by_node }));
        }
    }
}
