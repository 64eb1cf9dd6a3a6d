//! Joins a node to a running cluster. The SDK fetches the topology here, so that the node does not depend on it.

use atoll_client::{Client, CredentialPaths, Error, Topology};
use atoll_node::runtime::env::Env;
use atoll_node::server::config::Config;
use atoll_node::server::node::{self, StartError};

/// Waits until the node has been added to the cluster, and stores the topology in its data directory.
///
/// # Errors
/// As [`node::join`].
pub async fn join(env: &Env, config: &Config) -> Result<(), StartError> {
    node::join(env, config, fetch_topology).await
}

async fn fetch_topology(
    seeds: Vec<String>,
    credentials: CredentialPaths,
) -> Result<Topology, Error> {
    let client = Client::builder().seeds(seeds).credentials(credentials).connect().await?;
    let topology = client.topology().await;
    client.close().await;
    topology
}
