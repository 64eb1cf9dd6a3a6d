//! Keyspaces and cluster status, as far as the caller may see them.

use std::collections::BTreeMap;

use atoll_client::admin::{Grouping, NodeReport, NodeState, Severity};
use atoll_client::{Client, Error, Invalid, KeyspaceDefinition, Name};
use atoll_node::server::node::GatewayHost;
use atoll_protocol::identity::Role;
use schemars::JsonSchema;
use serde::Serialize;

use super::problem::Problem;
use super::reply::Reply;

/// The keyspaces that the caller may use.
#[derive(Serialize, JsonSchema)]
pub(super) struct Keyspaces {
    keyspaces: Vec<Keyspace>,
}

/// The settings of a keyspace.
#[derive(Serialize, JsonSchema)]
pub(super) struct Keyspace {
    name: String,
    /// How concurrent writes are handled: `siblings` or `lww`.
    conflict: &'static str,
    /// Replicas by datacenter.
    replication_factor: BTreeMap<String, u8>,
    /// The default TTL; null if values do not expire.
    ttl_seconds: Option<f64>,
    /// The most bytes of key and value together.
    record_bytes_max: u32,
    /// How keys are grouped, such as `before /`; null if they are not.
    grouping: Option<String>,
    /// Whether the caller has the right to write.
    writable: bool,
}

/// The cluster as the answering node sees it.
#[derive(Serialize, JsonSchema)]
pub(super) struct Status {
    cluster: String,
    /// The datacenter that LOCAL means at this gateway.
    dc: String,
    /// All nodes are up and connected to each other, and none is degraded.
    healthy: bool,
    nodes: Vec<Node>,
}

/// One node.
#[derive(Serialize, JsonSchema)]
struct Node {
    name: String,
    dc: String,
    rack: String,
    /// Whether it has answered.
    up: bool,
    /// Its release; null if it is down.
    version: Option<String>,
    /// The nodes that it has no connection to.
    disconnected_from: Vec<String>,
    conditions: Vec<Condition>,
}

/// A problem that a node reports.
#[derive(Serialize, JsonSchema)]
struct Condition {
    /// A stable name, such as `disk-full`.
    code: String,
    /// False for a notice.
    degraded: bool,
    detail: String,
}

pub(super) async fn keyspaces(
    host: &GatewayHost,
    client: &Client,
    role: &Role,
) -> Result<Reply, Problem> {
    Ok(Reply::json(&Keyspaces { keyspaces: visible_keyspaces(host, client, role).await? }))
}

pub(super) async fn keyspace(
    host: &GatewayHost,
    client: &Client,
    role: &Role,
    name: &str,
) -> Result<Reply, Problem> {
    let name = Name::new(name).map_err(|error| Problem::invalid(error.to_string()))?;
    let found = visible_keyspaces(host, client, role)
        .await?
        .into_iter()
        .find(|of| of.name == name.as_str());
    Ok(Reply::json(&found.ok_or(Error::Invalid(Invalid::UnknownKeyspace { name }))?))
}

pub(super) async fn status(client: &Client, cluster: Name) -> Result<Reply, Problem> {
    let (reports, conditions) = tokio::try_join!(client.status(), client.conditions())?;
    let mut conditions: BTreeMap<_, _> =
        conditions.into_iter().filter_map(|of| Some((of.node, of.told.ok()?))).collect();
    let node = |NodeReport { node, dc, rack, state, .. }| {
        let (version, peers) = match state {
            NodeState::Up(status) => (Some(status.version), status.peers),
            NodeState::Down { .. } => (None, Vec::new()),
        };
        let conditions = conditions.remove(&node).into_iter().flatten();
        Node {
            name: node.to_string(),
            dc: dc.to_string(),
            rack: rack.to_string(),
            up: version.is_some(),
            version,
            disconnected_from: peers
                .iter()
                .filter(|peer| peer.rtt.is_none())
                .map(|peer| peer.node.to_string())
                .collect(),
            conditions: conditions
                .map(|of| Condition {
                    code: of.code,
                    degraded: of.severity == Severity::Degraded,
                    detail: of.detail,
                })
                .collect(),
        }
    };
    let nodes: Vec<Node> = reports.into_iter().map(node).collect();
    let healthy = nodes.iter().all(|node| {
        node.up
            && node.disconnected_from.is_empty()
            && node.conditions.iter().all(|of| !of.degraded)
    });
    Ok(Reply::json(&Status {
        cluster: cluster.to_string(),
        dc: client.dc().to_string(),
        healthy,
        nodes,
    }))
}

async fn visible_keyspaces(
    host: &GatewayHost,
    client: &Client,
    role: &Role,
) -> Result<Vec<Keyspace>, Error> {
    let describe = |of: KeyspaceDefinition| Keyspace {
        name: of.name.to_string(),
        conflict: of.conflict_name(),
        replication_factor: of
            .replication_factor
            .iter()
            .map(|(dc, factor)| (dc.to_string(), *factor))
            .collect(),
        ttl_seconds: of.ttl.map(|ttl| ttl.as_secs_f64()),
        record_bytes_max: of.record_bytes_max,
        grouping: of
            .id
            .grouping()
            .ok()
            .filter(|rule| *rule != Grouping::WholeKey)
            .map(|rule| rule.to_string()),
        writable: host.may_write(role, of.id),
    };
    let in_use =
        client.keyspace_reports().await?.into_iter().filter(|of| of.dropped_until.is_none());
    Ok(in_use.map(|report| describe(report.definition)).collect())
}
