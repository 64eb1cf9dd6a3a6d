//! Builds the autoscaler's view of a datacenter.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{DcIndex, Name, NodeIndex};
use crate::scale::{DcScaling, Group, Kind, Server, Signals, Stage};
use crate::topology::Topology;

/// The assumed copy rate of a server under load if none was measured, in bytes per second: a quarter of 1 Gbit/s.
const COPY_RATE: u64 = 30_000_000;

impl Topology {
    /// Builds the autoscaler's input for `dc` from its scaling state and its nodes' signals. `replicas` is the highest
    /// replication factor of any keyspace there.
    pub fn scaling_group(
        &self,
        dc: DcIndex,
        agreed: &DcScaling,
        signals: &BTreeMap<NodeIndex, Signals>,
        replicas: usize,
    ) -> Group {
        let mut racks: BTreeMap<Name, Vec<Server>> = BTreeMap::new();
        let moves = self.moves().filter(|(place, _)| place.0 == dc);
        let waiting: BTreeSet<_> = moves.flat_map(|(place, _)| self.newcomers(place)).collect();
        for (index, node) in
            self.holders_in(dc).filter_map(|index| Some((index, self.node(index)?)))
        {
            if !node.holds_data() {
                continue;
            }
            let kind = match agreed.server_of(index) {
                None => Kind::Fixed,
                Some(_) if waiting.contains(&index) => Kind::Coming,
                Some(_) => Kind::Elastic,
            };
            let told = signals.get(&index);
            let told = told.map(|signals| (signals.load(agreed.rules.objective), signals.disk));
            let server = Server { name: node.name.clone(), kind, told };
            racks.entry(node.rack.clone()).or_default().push(server);
        }
        let mut leaving = false;
        for server in &agreed.servers {
            match server.stage {
                Stage::Ordered => {
                    let name = Name::new(&format!("request-{}", server.request)).ok();
                    let coming = |name| Server { name, kind: Kind::Coming, told: None };
                    racks.entry(server.rack.clone()).or_default().extend(name.map(coming));
                }
                // A server blocks scale-in only until it is drained. After that, it may still wait long to deliver hints to a
                // dead node.
                Stage::Leaving(node) => leaving |= self.holds_data(node),
                Stage::Joined(_) | Stage::Unwanted => {}
            }
        }
        assert!(racks.values().all(|servers| !servers.is_empty()), "a rack has a server");
        let rates: Vec<u64> =
            signals.values().map(|signals| signals.copy_rate).filter(|rate| *rate > 0).collect();
        let mean = rates.iter().sum::<u64>().checked_div(rates.len() as u64);
        let moves = !waiting.is_empty() || self.factor_changes().next().is_some();
        let is_drained = |index| self.node(index).is_some_and(|node| !node.holds_data());
        // Count the load of drained servers too, because clients keep sending them requests for a few seconds.
        let leaves = |index| self.holds_data(index) || agreed.server_of(index).is_some();
        let of_leaving = signals.iter().filter(|(index, _)| is_drained(**index) && leaves(**index));
        Group {
            load_of_leaving: of_leaving
                .map(|(_, signals)| signals.load(agreed.rules.objective))
                .sum(),
            racks,
            replicas,
            unrest: (moves || leaving).then(|| "data moves".to_owned()),
            data: signals.values().map(|signals| signals.data).sum(),
            copy_rate: mean.unwrap_or(COPY_RATE),
        }
    }
}
