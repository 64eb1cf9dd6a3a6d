//! The document of `atoll status`.

use atoll_client::admin::NodeReport;
use atoll_protocol::ids::Name;
use atoll_protocol::wire::ADMIN_LISTENER;
use atoll_protocol::wire::{NodeState, NodeStatus, SuspicionState};
use serde::Serialize;

use super::{DcLocalReads, DcReplicas, Status};
use crate::operator::PendingFactors;
use crate::report::{ClusterProblem, DcReplication, ProblemSeverity};
use crate::text::{micros, millis};

/// The document.
#[derive(Serialize)]
struct StatusJson<'a> {
    cluster: &'a str,
    epoch: u64,
    health: &'static str,
    problems: Vec<String>,
    problem_details: &'a [ClusterProblem],
    dcs: &'a [DcReplicas],
    replication: Vec<DcReplication>,
    nodes: Vec<NodeJson<'a>>,
    conditions: Vec<ConditionJson<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    factor_changes: &'a [PendingFactors],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    residency: Vec<ResidencyJson<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    local_reads: &'a [DcLocalReads],
}

#[derive(Serialize)]
struct ResidencyJson<'a> {
    keyspace: &'a Name,
    datacenters: &'a atoll_protocol::topology::Datacenters,
    state: &'static str,
    unclean_nodes: &'a [Name],
}

#[derive(Serialize)]
struct NodeJson<'a> {
    node: &'a str,
    dc: &'a str,
    rack: &'a str,
    address: &'a str,
    /// Where its admin port is; absent in nodes of a version without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    admin: Option<&'a str>,
    /// The URL of its HTTP gateway, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    http: Option<String>,
    owns_per_mille: u16,
    #[serde(flatten)]
    state: StateJson<'a>,
}

#[derive(Serialize)]
#[serde(tag = "state", rename_all = "lowercase")]
enum StateJson<'a> {
    Up(UpJson<'a>),
    Down { silent_for_ms: Option<u64>, reason: &'a str, still_heard: bool },
}

#[derive(Serialize)]
struct UpJson<'a> {
    version: &'a str,
    commit: Option<&'a String>,
    pid: u32,
    uptime_ms: u64,
    epoch: u64,
    incarnation: String,
    data_bytes: u64,
    tables: u32,
    clients: u32,
    peers: Vec<PeerJson<'a>>,
    /// The number of members that `peers` leaves out.
    peers_omitted: usize,
    suspicions: Vec<SuspicionJson<'a>>,
    operations: u32,
    puts: u64,
    gets: u64,
    missed: u64,
    repaired: u64,
    lww_dropped: u64,
    speculation: SpeculationJson,
}

#[derive(Serialize)]
struct SpeculationJson {
    sent: u64,
    replaced: u64,
    won: u64,
    refused: u64,
}

#[derive(Serialize)]
struct PeerJson<'a> {
    node: &'a str,
    rtt_us: Option<u64>,
    since_ms: u64,
    silent_for_ms: Option<u64>,
    sent_packets: Option<u64>,
    lost_packets: Option<u64>,
    sent_bytes: Option<u64>,
    received_bytes: Option<u64>,
}

#[derive(Serialize)]
struct SuspicionJson<'a> {
    node: &'a str,
    /// `convicted` is a node that is down: the word of the first release.
    state: &'static str,
    health: &'static str,
    since_ms: u64,
    observers: Vec<&'a str>,
}

#[derive(Serialize)]
struct ConditionJson<'a> {
    node: &'a Name,
    code: &'a str,
    severity: ProblemSeverity,
    detail: &'a str,
    since_ms: u64,
}

impl Status {
    /// The JSON document.
    pub fn document(&self) -> impl Serialize {
        let problems = self.degraded();
        let conditions = self.report.nodes.iter().flat_map(|node| {
            node.conditions.iter().map(|condition| ConditionJson {
                node: &node.name,
                code: &condition.code,
                severity: condition.severity.into(),
                detail: &condition.detail,
                since_ms: millis(condition.since),
            })
        });
        StatusJson {
            cluster: self.report.topology.cluster().as_str(),
            epoch: self.report.topology.epoch().0,
            health: if problems.is_empty() { "ok" } else { "degraded" },
            problems,
            problem_details: &self.problems,
            dcs: &self.dcs,
            replication: self.report.replication(),
            nodes: self.answers.statuses.iter().map(|report| node(report, self)).collect(),
            conditions: conditions.collect(),
            factor_changes: &self.factor_changes,
            local_reads: &self.local_reads,
            residency: self
                .report
                .residency()
                .iter()
                .map(|rule| ResidencyJson {
                    keyspace: &rule.keyspace,
                    datacenters: &rule.datacenters,
                    state: rule.state.name(),
                    unclean_nodes: &rule.unclean_nodes,
                })
                .collect(),
        }
    }
}

fn node<'a>(report: &'a NodeReport, cluster: &'a Status) -> NodeJson<'a> {
    let sockets = || cluster.listeners.get(&report.node).into_iter().flatten();
    let state = match &report.state {
        NodeState::Up(status) => StateJson::Up(up(
            status,
            cluster.answers.commits.get(&report.node),
            cluster.answers.statuses.len(),
        )),
        NodeState::Down { silent_for, reason } => StateJson::Down {
            silent_for_ms: silent_for.map(millis),
            reason,
            still_heard: cluster.is_heard(&report.node),
        },
    };
    NodeJson {
        node: report.node.as_str(),
        dc: report.dc.as_str(),
        rack: report.rack.as_str(),
        address: &report.address,
        admin: sockets()
            .find(|socket| socket.name == ADMIN_LISTENER)
            .map(|socket| socket.address.as_str()),
        http: sockets().find_map(|socket| socket.http_url()),
        owns_per_mille: report.owns_per_mille,
        state,
    }
}

fn up<'a>(status: &'a NodeStatus, commit: Option<&'a String>, members: usize) -> UpJson<'a> {
    let peers = status.peers.iter().map(|peer| PeerJson {
        node: peer.node.as_str(),
        rtt_us: peer.rtt.map(micros),
        since_ms: millis(peer.since),
        silent_for_ms: peer.path.map(|path| millis(path.silent_for)),
        sent_packets: peer.path.map(|path| path.sent_packets),
        lost_packets: peer.path.map(|path| path.lost_packets),
        sent_bytes: peer.path.map(|path| path.sent_bytes),
        received_bytes: peer.path.map(|path| path.received_bytes),
    });
    let suspicions = status.suspicions.iter().map(|suspicion| SuspicionJson {
        node: suspicion.node.as_str(),
        state: match suspicion.state {
            SuspicionState::Suspect => "suspect",
            SuspicionState::Convicted => "convicted",
        },
        health: match suspicion.state {
            SuspicionState::Suspect => "suspect",
            SuspicionState::Convicted => "down",
        },
        since_ms: millis(suspicion.since),
        observers: suspicion.observers.iter().map(Name::as_str).collect(),
    });
    UpJson {
        version: &status.version,
        commit,
        pid: status.pid,
        uptime_ms: millis(status.uptime),
        epoch: status.epoch.0,
        incarnation: status.incarnation.to_string(),
        data_bytes: status.data_bytes,
        tables: status.tables,
        clients: status.clients,
        peers: peers.collect(),
        peers_omitted: members.saturating_sub(1 + status.peers.len()),
        suspicions: suspicions.collect(),
        operations: status.operations,
        puts: status.puts,
        gets: status.gets,
        missed: status.missed,
        repaired: status.repaired,
        lww_dropped: status.lww_dropped,
        speculation: SpeculationJson {
            sent: status.speculation.sent,
            replaced: status.speculation.replaced,
            won: status.speculation.won,
            refused: status.speculation.refused,
        },
    }
}
