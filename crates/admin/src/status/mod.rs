//! Everything that `atoll status` shows: the cluster report, with details on each node and datacenter.

mod document;
mod lines;
mod local_reads;
mod replicas;

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_client::admin::{ClusterView, ListenerStatus, NodeState, Topology};
use atoll_client::{Client, Error, Name};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::report::ClusterAvailability;
use atoll_protocol::topology::Placement;
use atoll_protocol::wire::large::is_large;
use atoll_protocol::wire::methods::{
    GetNetwork, GetResidency, GetUpgrade, ResidencyReport, UpgradeStatus,
};
use futures_util::future::join_all;

use crate::operator::{PendingFactors, pending_factors};
use crate::report::{
    Answers, ClusterProblem, ClusterReport, Liveness, ProblemGroup, access_by_index, cut_off_nodes,
};
pub use local_reads::{DcLocalReads, Holder};
pub use replicas::DcReplicas;

/// Timeout for querying another datacenter directly: a handshake and three requests across an ocean.
const DIRECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The most datacenters of a large cluster that are queried directly. Each query goes to all nodes again.
const DIRECT_QUERIES_MAX: usize = 2;

/// A residency rule and its state, such as `eu (holds)`.
pub fn describe_residency(rule: &ResidencyReport) -> String {
    let (datacenters, state) =
        (atoll_protocol::topology::describe_datacenters(&rule.datacenters), rule.state.name());
    if rule.unclean_nodes.is_empty() {
        return format!("{datacenters} ({state})");
    }
    let remedy = rule.remedy.as_ref().map(|remedy| format!("; {remedy}")).unwrap_or_default();
    format!(
        "{datacenters} ({state}; not yet removed from {}{remedy})",
        crate::text::listed(&rule.unclean_nodes)
    )
}

/// The detailed status of a cluster.
pub struct Status {
    /// The report that its health is judged by.
    pub report: ClusterReport,
    /// The source of the report.
    pub answers: Answers,
    /// Replica counts by datacenter.
    pub dcs: Vec<DcReplicas>,
    /// Replication factor changes in progress.
    pub factor_changes: Vec<PendingFactors>,
    /// By keyspace and datacenter; empty if no keyspace has local reads.
    pub local_reads: Vec<DcLocalReads>,
    problems: Vec<ClusterProblem>,
    listeners: BTreeMap<Name, Vec<ListenerStatus>>,
}

impl Status {
    /// Queries all nodes. A datacenter that looks down is also queried through `connect`, because only the link to it may be cut.
    pub async fn fetch(
        client: &Client,
        connect: impl AsyncFn(&Name) -> Option<Client>,
    ) -> Result<Self, Error> {
        let mut view = client.cluster().await?;
        // The view may omit nodes without data.
        let topology = client.topology().await?;
        // The view may come from a node that is behind, or was removed.
        if view.topology.epoch() < topology.epoch() {
            view.topology = topology.clone();
        }
        let (get_network, get_upgrade) = (GetNetwork::default(), GetUpgrade::default());
        let get_residency = GetResidency::default();
        // A connection allows eight queries at once, and one that has been answered may still count. So these two, which the node
        // answers alone, come first, and local reads last.
        let (residency, settings) =
            tokio::join!(client.call(&get_residency), client.keyspace_settings());
        let (answers, listeners, network, upgrade) = tokio::join!(
            Answers::fetch(client),
            client.listeners(),
            client.call(&get_network),
            client.call(&get_upgrade)
        );
        let answers = answers?;
        let (listeners, settings) = (listeners?, settings?);
        let mut status = Self::new(&view, &topology, answers);
        let (local_reads, direct) = tokio::join!(
            local_reads::fetch(client, &settings),
            status.query_unreachable_dcs(connect)
        );
        if !direct.is_empty() {
            direct.into_iter().for_each(|answers| status.answers.merge(answers));
            status = Self::new(&view, &topology, status.answers);
        }
        status.local_reads = local_reads?;
        status.report.network = network?;
        status.set_residency(residency?);
        status.set_upgrade(upgrade?);
        status.listeners = listeners
            .into_iter()
            .filter_map(|report| Some((report.node, report.told.ok()?)))
            .collect();
        status.factor_changes = pending_factors(client, &topology).await;
        Ok(status)
    }

    /// Evaluates `answers` for the members of `topology` and the keyspaces of `view`.
    pub fn new(view: &ClusterView, topology: &Topology, answers: Answers) -> Self {
        let states = answers.states();
        let states = view.topology.nodes().iter().map(|node| states.get(&node.name));
        let up: Vec<_> = states.map(|state| matches!(state, Some(NodeState::Up(_)))).collect();
        let is_up = |node: NodeIndex| up.get(usize::from(node.0)) == Some(&true);
        let nodes = answers.nodes(topology);
        let cut_off = cut_off_nodes(&nodes, &view.answered_by);
        let mut running: Vec<_> = nodes.iter().collect();
        running.retain(|node| node.liveness != Liveness::Down || cut_off.contains(&node.name));
        let access = access_by_index(&view.topology, &running);
        let placement = Placement::compute(&view.topology, view.keyspaces.pairs(&view.topology));
        let in_use = view.keyspaces.as_changed(&view.topology);
        let report = ClusterReport::new(
            topology.clone().into(),
            view.answered_by.clone(),
            nodes,
            |is_cut| ClusterAvailability::new(&view.topology, &placement, &in_use, &access, is_cut),
        );
        Self {
            problems: report.problems(),
            dcs: replicas::count(view, &report, &is_up, &access),
            report,
            answers,
            factor_changes: Vec::new(),
            local_reads: Vec::new(),
            listeners: BTreeMap::new(),
        }
    }

    /// Adds the cluster version, which a client's topology lacks.
    pub fn set_upgrade(&mut self, upgrade: UpgradeStatus) {
        self.report.upgrade = Some(upgrade);
        self.problems = self.report.problems();
    }

    fn set_residency(&mut self, mut rules: Vec<ResidencyReport>) {
        rules.retain(ResidencyReport::is_current);
        self.report.residency = rules;
        self.problems = self.report.problems();
    }

    /// The problems combined by code, the worst first.
    pub fn problem_groups(&self) -> Vec<ProblemGroup> {
        self.report.group_problems(&self.problems)
    }

    /// Whether `node` has not answered, but is still connected to some other node.
    pub fn is_heard(&self, node: &Name) -> bool {
        self.report.cut_off.contains(node)
            || self
                .report
                .nodes
                .iter()
                .any(|member| member.name == *node && member.liveness == Liveness::Silent)
    }

    async fn query_unreachable_dcs(
        &self,
        connect: impl AsyncFn(&Name) -> Option<Client>,
    ) -> Vec<Answers> {
        let observer = self.report.nodes.iter().find(|node| node.name == self.report.observer);
        let remote = self.dcs.iter().filter(|dc| observer.is_none_or(|node| node.dc != dc.dc));
        let mut unreachable: Vec<_> =
            remote.filter(|dc| dc.without_quorum > 0 || dc.up * 2 < dc.nodes).collect();
        if is_large(self.report.nodes.len()) {
            unreachable.sort_by_key(|dc| dc.up * 1_000 / dc.nodes);
            unreachable.truncate(DIRECT_QUERIES_MAX);
        }
        let query = async |dc: &Name| {
            let client = connect(dc).await?;
            let answers = Answers::fetch(&client).await;
            client.close().await;
            answers.ok()
        };
        let queries =
            unreachable.into_iter().map(|dc| tokio::time::timeout(DIRECT_TIMEOUT, query(&dc.dc)));
        join_all(queries).await.into_iter().flatten().flatten().collect()
    }
}
