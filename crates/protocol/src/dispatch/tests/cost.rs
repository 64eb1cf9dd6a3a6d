//! How many lookups the choice of a node takes in a large cluster.

use std::cell::Cell;
use std::time::Duration;

use crate::dispatch::{Access, Condition, Dispatch, Nodes, Preference, Reach};
use crate::ids::{DcIndex, NodeIndex};
use crate::topology::{Topology, TopologyFile};

/// 300 nodes in each of two datacenters, of which only one is up.
struct Counted {
    topology: Topology,
    up: NodeIndex,
    lookups: Cell<usize>,
}

impl Nodes for Counted {
    fn topology(&self) -> &Topology {
        &self.topology
    }

    fn own_dc(&self) -> Option<DcIndex> {
        Some(DcIndex(0))
    }

    fn replicas(&self, _: DcIndex) -> &[NodeIndex] {
        self.lookups.set(self.lookups.get() + 1);
        &[NodeIndex(0), NodeIndex(1), NodeIndex(2)]
    }

    fn knows_keyspace(&self) -> bool {
        true
    }

    fn reach(&self) -> Reach {
        Reach::AllDcs
    }

    fn preference(&self) -> Preference {
        Preference::Balanced
    }

    fn condition(&self, node: NodeIndex) -> Condition {
        self.lookups.set(self.lookups.get() + 1);
        let up = Condition::Up { rtt: Duration::from_millis(1), inflight: 0, burst: 0 };
        if node == self.up { up } else { Condition::Down }
    }

    fn connect(&self, _: NodeIndex) {}

    fn neighbours(&self) -> Vec<NodeIndex> {
        vec![NodeIndex(8), NodeIndex(9)]
    }
}

#[test]
fn all_nodes_are_searched_only_without_a_replica_or_neighbour() {
    let node = |n| format!("{{ id = 'n{n}', dc = 'd{}', rack = 'a', address = 'n{n}:1' }},", n % 2);
    let nodes = String::from_iter((0..600).map(node));
    let file =
        format!("cluster = 'c'\ndc = [{{ name = 'd0' }}, {{ name = 'd1' }}]\nnode = [{nodes}]");
    let topology = TopologyFile::read(&file).unwrap();
    for (up, lookups) in [(1, 4), (9, 6), (599, 608)] {
        let nodes =
            Counted { topology: topology.clone(), up: NodeIndex(up), lookups: Cell::new(0) };
        let mut dispatch = Dispatch::new(Access::Read, Duration::MAX, Duration::MAX, 3);
        assert_eq!(dispatch.choose(&nodes, 0), Some(nodes.up));
        assert_eq!(nodes.lookups.get(), lookups);
    }
}
