//! Caches the topology lookups of puts, so that their cost does not grow with the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, Guard};
use atoll_protocol::ids::{DcIndex, KeyspaceId, NodeIndex};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Topology;
use parking_lot::RwLock;

/// The maximum number of cached lists of fallback nodes. With 1,024 nodes in a datacenter they take 16 MiB. A node needs only the
/// lists of its own partitions.
const ORDERS_MAX: usize = 8_192;

type Orders = BTreeMap<(DcIndex, Partition), Arc<[NodeIndex]>>;

/// The lookups for the topology that was used last.
#[derive(Default)]
pub(super) struct Lookups(ArcSwap<Cached>);

#[derive(Default)]
struct Cached {
    topology: Weak<Topology>,
    databases: BTreeSet<KeyspaceId>,
    orders: RwLock<Orders>,
}

impl Lookups {
    /// Whether `keyspace` is that of a Redis database.
    pub(super) fn is_database(&self, topology: &Arc<Topology>, keyspace: KeyspaceId) -> bool {
        self.of(topology).databases.contains(&keyspace)
    }

    /// All nodes with data in `dc`, in the fallback order of `partition`.
    pub(super) fn fallback_order(
        &self,
        topology: &Arc<Topology>,
        dc: DcIndex,
        partition: Partition,
    ) -> Arc<[NodeIndex]> {
        let cached = self.of(topology);
        if let Some(order) = cached.orders.read().get(&(dc, partition)) {
            return order.clone();
        }
        let order: Arc<[NodeIndex]> = topology.fallbacks(dc, partition, &[]).into();
        let mut orders = cached.orders.write();
        if orders.len() < ORDERS_MAX {
            orders.insert((dc, partition), order.clone());
        }
        order
    }

    fn of(&self, topology: &Arc<Topology>) -> Guard<Arc<Cached>> {
        let cached = self.0.load();
        if std::ptr::eq(cached.topology.as_ptr(), Arc::as_ptr(topology)) {
            return cached;
        }
        let cached = Arc::new(Cached {
            topology: Arc::downgrade(topology),
            databases: topology.databases().map(|database| database.keyspace).collect(),
            orders: RwLock::default(),
        });
        self.0.store(cached.clone());
        Guard::from_inner(cached)
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::topology::TopologyFile;

    use super::*;

    #[test]
    fn a_fallback_order_is_computed_once_per_topology() {
        let lookups = Lookups::default();
        for count in [20, 21] {
            let node = |n| format!("{{ id = 'n{n}', dc = 'eu', rack = 'a', address = 'n{n}:1' }},");
            let nodes = String::from_iter((0..count).map(node));
            let file = format!("cluster = 'c'\ndc = [{{ name = 'eu' }}]\nnode = [{nodes}]");
            let topology = Arc::new(TopologyFile::read(&file).unwrap());
            for partition in [0, 1].map(Partition) {
                let order = || lookups.fallback_order(&topology, DcIndex(0), partition);
                assert_eq!(order().to_vec(), topology.fallbacks(DcIndex(0), partition, &[]));
                assert!(Arc::ptr_eq(&order(), &order()));
            }
        }
    }
}
