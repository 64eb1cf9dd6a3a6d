//! The busiest clients, keyspaces and keys of the cluster.

use std::collections::BTreeMap;

use atoll_client::{Client, Error};
use atoll_protocol::wire::NodeReply;
use atoll_protocol::wire::methods::{GetResidency, GetTraffic, KeyTraffic, Traffic};
use schemars::JsonSchema;
use serde::Serialize;

use super::access::policy;
use super::audit::NodeProblem;

/// Request rates of the last 10 to 20 seconds, summed over all nodes, busiest first.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct TopDocument {
    /// By client name.
    pub clients: Vec<TopClient>,
    /// By keyspace.
    pub keyspaces: Vec<TopKeyspace>,
    /// By key, estimated from a sample.
    pub keys: Vec<TopKey>,
    /// The nodes that are not included.
    pub problems: Vec<NodeProblem>,
}

/// The requests of one client.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct TopClient {
    /// The client name, or `admin/NAME`.
    pub name: String,
    /// Admitted reads.
    pub reads_per_second: f64,
    /// Admitted writes.
    pub writes_per_second: f64,
    /// Requests without permission, or above the client's rate limit or share.
    pub refused_per_second: f64,
    /// Admitted requests that failed.
    pub failed_per_second: f64,
    /// Reads and writes in flight.
    pub in_flight: u64,
    /// Its limit in requests per second at each node.
    pub rate_limit: Option<u32>,
}

/// The requests for one keyspace.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct TopKeyspace {
    /// Its name.
    pub name: String,
    /// Admitted reads.
    pub reads_per_second: f64,
    /// Admitted writes.
    pub writes_per_second: f64,
    /// The datacenters of its residency rule, if it has one. Requests to nodes elsewhere do not count for its keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_counted_in: Option<Vec<String>>,
}

/// The requests for one key.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct TopKey {
    /// Its keyspace.
    pub keyspace: String,
    /// The key as escaped text, shortened to 200 bytes.
    pub key: String,
    /// Reads and writes.
    pub requests_per_second: f64,
}

#[derive(Default)]
struct Sums {
    clients: BTreeMap<String, TopClient>,
    keyspaces: BTreeMap<String, TopKeyspace>,
    keys: BTreeMap<(String, String), TopKey>,
}

/// Reports at most `limit` rows of each kind. Needs an admin certificate.
///
/// # Errors
/// Those of any read. A node that does not reply is a problem in the document instead.
pub async fn fetch(client: &Client, limit: usize) -> Result<TopDocument, Error> {
    let mut sums = Sums::default();
    let mut problems: Vec<NodeProblem> = Vec::new();
    for NodeReply { node, result, .. } in client.call(&GetTraffic::default()).await? {
        match result {
            Ok(traffic) => sums.add(traffic),
            Err(detail) => problems.push(NodeProblem { node: node.to_string(), detail }),
        }
    }
    for (name, limit) in policy(client).await?.rate_limits {
        sums.clients.entry(name.into()).and_modify(|row| row.rate_limit = Some(limit.get()));
    }
    for rule in client.call(&GetResidency::default()).await?.iter().filter(|rule| rule.is_current())
    {
        if let Some(row) = sums.keyspaces.get_mut(rule.keyspace.as_str()) {
            row.keys_counted_in = Some(rule.datacenters.iter().map(ToString::to_string).collect());
        }
    }
    Ok(TopDocument {
        clients: busiest(sums.clients, limit, |client| {
            client.reads_per_second + client.writes_per_second + client.refused_per_second
        }),
        keyspaces: busiest(sums.keyspaces, limit, |keyspace| {
            keyspace.reads_per_second + keyspace.writes_per_second
        }),
        keys: busiest(sums.keys, limit, |key| key.requests_per_second),
        problems,
    })
}

impl Sums {
    fn add(&mut self, traffic: Traffic) {
        let rate = |count: u64| count as f64 / traffic.period.as_secs_f64().max(1.0);
        for (name, counts) in traffic.clients {
            let row: &mut TopClient = self.clients.entry(name.clone()).or_default();
            row.name = name;
            row.reads_per_second += rate(counts.reads);
            row.writes_per_second += rate(counts.writes);
            row.refused_per_second += rate(counts.refused());
            row.failed_per_second += rate(counts.failed);
            row.in_flight += counts.in_flight;
        }
        for (name, counts) in traffic.keyspaces {
            let row: &mut TopKeyspace = self.keyspaces.entry(name.clone()).or_default();
            row.name = name;
            row.reads_per_second += rate(counts.reads);
            row.writes_per_second += rate(counts.writes);
        }
        for KeyTraffic { keyspace, key, requests, .. } in traffic.keys {
            let row: &mut TopKey = self.keys.entry((keyspace.clone(), key.clone())).or_default();
            row.keyspace = keyspace;
            row.key = key;
            row.requests_per_second += rate(requests);
        }
    }
}

fn busiest<K, T>(rows: BTreeMap<K, T>, limit: usize, rate: fn(&T) -> f64) -> Vec<T> {
    let mut rows: Vec<T> = rows.into_values().collect();
    rows.sort_by(|a, b| rate(b).total_cmp(&rate(a)));
    rows.truncate(limit);
    rows
}
