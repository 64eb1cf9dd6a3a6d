//! Joins a node to a running cluster. The SDK fetches the topology here, so that the node does not depend on it.

use atoll_client::admin::Topology;
use atoll_client::{Client, CredentialPaths, Error};
use atoll_node::runtime::env::Env;
use atoll_node::server::config::{Config, NetworkConfig};
use atoll_node::server::node::{self, StartError};

/// Waits until the node has been added to the cluster, and stores the topology in its data directory.
///
/// # Errors
/// As [`node::join`].
pub(crate) async fn join(
    env: &Env,
    config: &Config,
    network: NetworkConfig,
) -> Result<(), StartError> {
    node::join(env, config, |seeds, credentials| fetch_topology(seeds, credentials, network)).await
}

async fn fetch_topology(
    seeds: Vec<String>,
    credentials: CredentialPaths,
    network: NetworkConfig,
) -> Result<Topology, Error> {
    let client = Client::builder()
        .seeds(seeds)
        .credentials(credentials)
        .segmentation_offload(network.offload())
        .connect()
        .await?;
    let topology = client.topology().await;
    client.close().await;
    topology
}
