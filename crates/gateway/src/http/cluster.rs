//! Keyspaces and cluster status, as far as the caller may see them.

use std::collections::BTreeMap;

use atoll_admin::report::{Answers, ClusterProblem, DcReplication, Liveness, NodeHealth};
use atoll_client::admin::{Grouping, Severity};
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
#[expect(clippy::struct_excessive_bools, reason = "they are independent JSON members")]
pub(super) struct Keyspace {
    name: String,
    /// How concurrent writes are handled: `siblings` or `lww`.
    conflict: &'static str,
    /// Whether counters, maps and sets merge across datacenters.
    data_types: bool,
    /// Where a serial keyspace answers linearizable gets: `quorum` or `local`; null for the other kinds.
    reads: Option<&'static str>,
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
    /// The storage quota; null if there is none.
    quota_bytes: Option<u64>,
    /// Null until the keyspace has been measured.
    size: Option<KeyspaceSize>,
}

/// The estimated size of one copy. Only live data counts toward the quota.
#[derive(Serialize, JsonSchema)]
struct KeyspaceSize {
    /// Live keys with their values and version metadata, before compression.
    bytes: u64,
    /// The number of live keys.
    keys: u64,
    /// The bytes of deleted or expired records that are not purged yet.
    dead_bytes: u64,
    /// The number of deleted or expired keys that are not purged yet.
    dead_keys: u64,
    /// Whether the quota refuses writes that add data.
    is_full: bool,
}

/// The cluster as the answering node sees it.
#[derive(Serialize, JsonSchema)]
pub(super) struct Status {
    cluster: String,
    /// The datacenter that LOCAL means at this gateway.
    dc: String,
    /// No problem has the severity `degraded`.
    healthy: bool,
    /// The worst first.
    problems: Vec<ClusterProblem>,
    nodes: Vec<Node>,
    /// One entry per ordered pair of datacenters.
    replication: Vec<DcReplication>,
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
    /// The commit of its build; null if unknown.
    commit: Option<String>,
    /// The nodes that it has no connection to. A large cluster lists only some, and omits those that are down.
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
        .find(|keyspace| keyspace.name == name.as_str());
    Ok(Reply::json(&found.ok_or(Error::Invalid(Invalid::UnknownKeyspace { name }))?))
}

pub(super) async fn status(
    host: &GatewayHost,
    client: &Client,
    role: &Role,
) -> Result<Reply, Problem> {
    let answers = Answers::fetch(client).await?;
    let (shared, role, dc) = (host.clone(), role.clone(), client.dc().to_string());
    Ok(host.env().blocking(move || Reply::json(&evaluate(&shared, &answers, &role, dc))).await)
}

/// Visits every partition, so it must not run on a request thread.
fn evaluate(host: &GatewayHost, answers: &Answers, role: &Role, dc: String) -> Status {
    let mut report = crate::report::build(host, |topology| answers.nodes(topology));
    crate::report::redact(&mut report, host, role);
    let problems = report.problems();
    let node = |node: &NodeHealth| Node {
        name: node.name.to_string(),
        dc: node.dc.to_string(),
        rack: node.rack.to_string(),
        up: node.liveness == Liveness::Up,
        version: node.version.clone(),
        commit: node.commit.clone(),
        disconnected_from: node.disconnected_from().iter().map(Name::to_string).collect(),
        conditions: node
            .conditions
            .iter()
            .map(|condition| Condition {
                code: condition.code.clone(),
                degraded: condition.severity == Severity::Degraded,
                detail: condition.detail.clone(),
            })
            .collect(),
    };
    Status {
        cluster: report.topology.cluster().to_string(),
        dc,
        healthy: !problems.iter().any(ClusterProblem::is_degraded),
        problems,
        nodes: report.nodes.iter().map(node).collect(),
        replication: report.replication(),
    }
}

async fn visible_keyspaces(
    host: &GatewayHost,
    client: &Client,
    role: &Role,
) -> Result<Vec<Keyspace>, Error> {
    // The definitions are useful without sizes.
    let sizes = client.keyspace_sizes().await.unwrap_or_default();
    let (topology, _) = host.topology();
    let describe = |definition: KeyspaceDefinition| Keyspace {
        name: definition.name.to_string(),
        conflict: definition.conflict_name(),
        data_types: topology.is_merged(definition.id),
        reads: definition.id.is_serial().then(|| {
            let settings = topology.extended_settings(definition.id);
            settings.and_then(|settings| settings.reads).unwrap_or_default().name()
        }),
        replication_factor: definition
            .replication_factor
            .iter()
            .map(|(dc, factor)| (dc.to_string(), *factor))
            .collect(),
        ttl_seconds: definition.ttl.map(|ttl| ttl.as_secs_f64()),
        record_bytes_max: definition.record_bytes_max,
        grouping: definition
            .id
            .grouping()
            .ok()
            .filter(|rule| *rule != Grouping::WholeKey)
            .map(|rule| rule.to_string()),
        writable: host.may_write(role, definition.id),
        quota_bytes: topology.quota(definition.id),
        size: sizes.get(&definition.id).map(|size| KeyspaceSize {
            bytes: size.bytes,
            keys: size.keys,
            dead_bytes: size.dead_bytes,
            dead_keys: size.dead_keys,
            is_full: size.is_full,
        }),
    };
    let in_use = client
        .keyspace_reports()
        .await?
        .into_iter()
        .filter(|report| report.dropped_until.is_none());
    Ok(in_use.map(|report| describe(report.definition)).collect())
}
