//! Which partitions have the replicas that a level needs: from the placement and the nodes that are up.
//!
//! Pure. A datacenter's partition lacks a LOCAL_QUORUM if any keyspace that has replicas there has less than a majority
//! of them up.
//!
//! Invariants
//! - A node counts as down if no report finds it up.

use std::collections::BTreeSet;

use atoll_client::{ClusterView, NodeReport};
use atoll_node::cluster::state::count_lacking;
use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::topology::Placement;
use atoll_protocol::wire::NodeState;

use super::links;
use crate::cli::output::span;

/// The cluster's health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Health {
    /// By datacenter, in the topology's order.
    pub(super) dcs: Vec<DcHealth>,
    /// The problems, a line each.
    pub(super) problems: Vec<String>,
    /// Whether nodes that are up do not reach each other.
    has_cut_links: bool,
}

/// The health of one datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DcHealth {
    /// Its name.
    pub(super) dc: Name,
    /// Nodes that are up.
    pub(super) up: usize,
    /// All its nodes.
    pub(super) nodes: usize,
    /// Replicas that the default keyspace has here.
    pub(super) replication_factor: u8,
    /// Partitions of the cluster.
    pub(super) partitions: u32,
    /// Partitions where some keyspace has no majority of its replicas up.
    pub(super) without_quorum: u32,
    /// Partitions where some keyspace has a replica down.
    pub(super) without_all: u32,
}

impl Health {
    /// Computes it from the cluster and the reports of its nodes.
    pub(super) fn of(view: &ClusterView, reports: &[NodeReport]) -> Self {
        let topology = &view.topology;
        let pairs = view.keyspaces.pairs(topology);
        let placement = Placement::compute(topology, pairs.iter().copied());
        let up: BTreeSet<&Name> = reports
            .iter()
            .filter(|report| matches!(report.state, NodeState::Up(_)))
            .map(|report| &report.node)
            .collect();
        let is_up =
            |index: NodeIndex| topology.node(index).is_some_and(|node| up.contains(&node.name));
        let default = view.keyspaces.iter().find(|it| it.name.as_str() == DEFAULT_KEYSPACE_NAME);
        // One without nodes is to come, or has gone.
        let dcs = topology.dc_indices().zip(topology.dcs());
        let dcs = dcs.filter(|(index, _)| topology.nodes_in(*index).next().is_some());
        let dcs = dcs.map(|(index, dc)| {
            let factors = pairs.iter().filter(|(of, _)| *of == index);
            let tables = factors.filter_map(|&(of, factor)| placement.table(of, factor));
            let (without_quorum, without_all) = count_lacking(tables, topology.partitions(), is_up);
            DcHealth {
                dc: dc.name.clone(),
                up: topology.nodes_in(index).filter(|&node| is_up(node)).count(),
                nodes: topology.nodes_in(index).count(),
                replication_factor: default.map_or(0, |it| it.replicas_in(topology, index)),
                partitions: topology.partitions().count(),
                without_quorum,
                without_all,
            }
        });
        let dcs: Vec<DcHealth> = dcs.collect();
        let nodes = topology.holders().filter_map(|index| topology.node(index));
        let down = nodes.filter(|node| !up.contains(&node.name));
        let dc_name = |dc: DcIndex| topology.dc(dc).map_or("?", |dc| dc.name.as_str());
        let mut problems: Vec<String> = down
            .map(|node| {
                let report = reports.iter().find(|report| report.node == node.name);
                let why = report.map_or_else(String::new, why_down);
                format!("node {} of {} is down{why}", node.name, dc_name(node.dc))
            })
            .collect();
        let cut = links::cut(reports);
        let has_cut_links = !cut.is_empty();
        problems.extend(cut);
        // Keyspaces with the same replication factor have the same placement, and so the same problems.
        problems.extend(pairs.iter().filter_map(|&(dc, factor)| {
            let table = placement.table(dc, factor)?;
            let (lacking, _) = count_lacking(std::iter::once(table), topology.partitions(), is_up);
            let all = topology.partitions().count();
            let dc = dc_name(dc);
            (lacking > 0).then(|| {
                format!("{lacking} of {all} partitions have no LOCAL_QUORUM in {dc} for keyspaces with rf {factor}")
            })
        }));
        Self { dcs, problems, has_cut_links }
    }

    /// The verdict in one line.
    pub(super) fn verdict(&self) -> String {
        if self.problems.is_empty() {
            return "OK".to_owned();
        }
        let down: usize = self.dcs.iter().map(|dc| dc.nodes - dc.up).sum();
        let nodes = if down == 1 { "node" } else { "nodes" };
        let lost = self.dcs.iter().filter(|dc| dc.without_quorum > 0);
        let lost: Vec<&str> = lost.map(|dc| dc.dc.as_str()).collect();
        let quorum = if lost.is_empty() && self.has_cut_links {
            "links are cut".to_owned()
        } else if lost.is_empty() {
            "quorum intact everywhere".to_owned()
        } else {
            format!("quorum lost in {}", lost.join(" "))
        };
        format!("DEGRADED ({down} {nodes} down, {quorum})")
    }
}

/// What is known of a node that is down.
fn why_down(report: &NodeReport) -> String {
    match &report.state {
        NodeState::Down { silent_for: Some(silent), reason } => {
            format!(", silent for {}: {reason}", span(*silent))
        }
        NodeState::Down { silent_for: None, reason } => format!(": {reason}"),
        NodeState::Up(_) => String::new(),
    }
}

impl DcHealth {
    /// `ok`, or how many partitions still have what `lacking` ones lack.
    pub(super) fn share(&self, lacking: u32) -> String {
        let have = self.partitions - lacking;
        match lacking {
            0 => "ok".to_owned(),
            _ => format!("{have}/{} partitions", self.partitions),
        }
    }
}
