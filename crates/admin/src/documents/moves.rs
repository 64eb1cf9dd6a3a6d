//! The data transfers in progress, by pair of nodes.

use std::collections::{BTreeMap, BTreeSet};

use atoll_client::admin::Topology;
use atoll_client::{Client, Error, Name, on_blocking_thread};
use atoll_protocol::ids::DcIndex;
use schemars::JsonSchema;
use serde::Serialize;

use crate::operator::MoveBacklog;

/// The partitions that are changing owners.
#[derive(Default, Serialize, JsonSchema)]
pub struct Moves {
    remaining: usize,
    paused: bool,
    obstacle: Option<String>,
    transfers: Vec<Transfer>,
}

#[derive(Serialize, JsonSchema)]
struct Transfer {
    #[schemars(with = "String")]
    dc: Name,
    #[schemars(with = "String")]
    from: Name,
    #[schemars(with = "String")]
    to: Name,
    copying: u32,
    switching: u32,
}

/// Fetches the current moves.
pub async fn fetch(client: &Client) -> Result<Moves, Error> {
    let topology = client.topology().await?;
    let paused = topology.is_paused();
    if topology.moves().len() + topology.factor_changes().count() == 0 {
        return Ok(Moves { paused, ..Moves::default() });
    }
    let backlog = MoveBacklog::of(client, &topology).await;
    let factors = client.cluster().await?.keyspaces.pairs(&topology);
    let transfers = on_blocking_thread(move || transfers(&topology, &factors)).await;
    Ok(Moves { remaining: backlog.partitions, paused, obstacle: backlog.obstacle, transfers })
}

fn transfers(topology: &Topology, factors: &BTreeSet<(DcIndex, u8)>) -> Vec<Transfer> {
    let mut counts = BTreeMap::<_, (u32, u32)>::new();
    for (place, state) in topology.moves() {
        let here = factors.iter().filter(|(dc, _)| *dc == place.0);
        for handover in
            BTreeSet::from_iter(here.flat_map(|(_, factor)| topology.handovers(place, *factor)))
        {
            let (copying, switching) = counts.entry(handover).or_default();
            *(if state.joint().is_some() { switching } else { copying }) += 1;
        }
    }
    let transfers = counts.into_iter().filter_map(|(handover, (copying, switching))| {
        let from = topology.node(handover.from)?;
        let to = topology.node(handover.to)?;
        Some(Transfer {
            dc: topology.dc(to.dc)?.name.clone(),
            from: from.name.clone(),
            to: to.name.clone(),
            copying,
            switching,
        })
    });
    transfers.collect()
}
