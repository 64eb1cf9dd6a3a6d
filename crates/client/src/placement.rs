//! The placement tables that a client routes by.
//!
//! A table that the topology does not record must be computed, which takes up to seconds in a large datacenter. A short-lived
//! client is faster without it: any node forwards its requests. So a large table is computed in the background, once it is in demand.
//!
//! Invariants
//! - No table is computed on a runtime thread.
//! - A table is not computed again while the nodes of its datacenter stay the same.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::placement::Candidate;
use atoll_protocol::token::{Partition, Partitions};
use atoll_protocol::topology::{Placement, Topology};

use crate::runtime;

/// The largest table that is computed at once, in nodes × partitions: 32 nodes with 4,096 partitions.
const EAGER_CELLS_MAX: usize = 1 << 17;

/// The lookups after which a larger table is computed. A request makes one to four.
pub(crate) const MISSES_MAX: u32 = 64;

/// The tables in use, by datacenter and replication factor.
#[derive(Debug)]
pub(crate) struct Tables {
    topology: Arc<Topology>,
    tables: BTreeMap<(DcIndex, u8), Arc<Table>>,
}

#[derive(Debug, Default)]
struct Table {
    /// What it is computed from; `None` if the topology records it.
    input: Option<(Partitions, Vec<Candidate>)>,
    placement: OnceLock<Placement>,
    misses: AtomicU32,
}

impl Tables {
    /// The tables of `keyspaces`. Run this on a blocking thread.
    pub(crate) fn new(
        topology: Arc<Topology>,
        keyspaces: &KeyspaceMap,
        previous: Option<&Self>,
    ) -> Self {
        let table = |(dc, factor): (DcIndex, u8)| {
            let is_computed = !Placement::is_recorded(&topology, dc, factor);
            let input = is_computed.then(|| (topology.partitions(), topology.candidates(dc)));
            let known = previous.and_then(|known| known.tables.get(&(dc, factor)));
            if let Some(known) = known.filter(|known| is_computed && known.input == input) {
                return Arc::clone(known);
            }
            let cells =
                input.as_ref().map_or(0, |(rows, nodes)| rows.count() as usize * nodes.len());
            let table = Table { input, ..Table::default() };
            if cells <= EAGER_CELLS_MAX {
                table.fill(&topology, dc, factor);
            }
            Arc::new(table)
        };
        let tables =
            keyspaces.pairs(&topology).into_iter().map(|pair| (pair, table(pair))).collect();
        Self { topology, tables }
    }

    /// The replicas of `partition` in `dc`; none while they are not known.
    pub(crate) fn replicas(&self, partition: Partition, dc: DcIndex, factor: u8) -> &[NodeIndex] {
        let Some(table) = self.tables.get(&(dc, factor)) else { return &[] };
        if let Some(placement) = table.placement.get() {
            return placement.replicas(partition, dc, factor).unwrap_or_default();
        }
        if table.misses.fetch_add(1, Ordering::Relaxed) == MISSES_MAX {
            let (table, topology) = (Arc::clone(table), Arc::clone(&self.topology));
            runtime::spawn(runtime::compute(move || table.fill(&topology, dc, factor)));
        }
        &[]
    }
}

impl Table {
    fn fill(&self, topology: &Topology, dc: DcIndex, factor: u8) {
        self.placement.get_or_init(|| Placement::compute(topology, [(dc, factor)]));
    }
}
