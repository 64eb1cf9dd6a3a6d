//! Keeps the link emulator's peers in sync with the topology. Only for nodes started with `--wan` or `--allow-faults`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::tree_of;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::topology::Topology;
use atoll_quic::LinkEmulator;

use super::start::{NodeOptions, Wan};
use crate::cluster::net::{EmulatedLinks, EmulatedPeer, FaultPolicy};
use crate::deps::Deps;
use crate::runtime::join::join_all;

const NO_EMULATION: (FaultPolicy, Wan) = (FaultPolicy::Refused, Wan::Real);

/// The links of node `own`.
pub(super) async fn links(
    topology: &Topology,
    own: NodeIndex,
    options: NodeOptions,
    emulator: Arc<LinkEmulator>,
) -> EmulatedLinks {
    let peers = if (options.faults, options.wan) == NO_EMULATION {
        BTreeMap::new()
    } else {
        peers(topology, own, options.wan).await
    };
    EmulatedLinks::new(options.faults, emulator, peers)
}

/// Updates `links` whenever the topology changes.
pub(super) fn follow_topology(deps: &Deps, links: Arc<EmulatedLinks>, options: NodeOptions) {
    if (options.faults, options.wan) == NO_EMULATION {
        return;
    }
    let cluster = deps.cluster.clone();
    deps.tasks.spawn_until_stopped("link-emulation", async move {
        loop {
            let topology = cluster.view().topology.clone();
            links.set_peers(peers(&topology, cluster.own(), options.wan).await);
            cluster.later_epoch(topology.epoch()).await;
        }
    });
}

async fn peers(topology: &Topology, own: NodeIndex, wan: Wan) -> BTreeMap<Name, EmulatedPeer> {
    let others = topology.node_indices().filter(|&index| index != own);
    let peers = others.map(async |index| {
        let node = topology.node(index)?;
        let address = topology.address_from(topology.node(own)?.dc, index)?;
        let addresses = tokio::net::lookup_host(address).await.ok()?.collect();
        let wan_delay = match wan {
            Wan::Emulated => topology.rtt(topology.node(own)?.dc, node.dc) / 2,
            Wan::Real => Duration::ZERO,
        };
        Some((node.name.clone(), EmulatedPeer { addresses, wan_delay }))
    });
    tree_of(join_all(peers).await.into_iter().flatten())
}
