//! Joins a running cluster by fetching and storing its topology. The node then starts normally.
//!
//! 1. A node with `join = true` and an empty data directory asks the nodes in its topology file.
//! 2. It logs a warning and retries until an operator adds it (`atoll topology add`).
//! 3. Then it stores the topology. Later starts find that, and ask no other node.
//!
//! A reinstalled founder that has learned of its removal joins in the same way, through the nodes of the topology that it stored.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::Topology;
use atoll_quic::CredentialPaths;
use atoll_storage::{Disk, RealDisk};

use super::data::{META, create_meta};
use super::error::StartError;
use super::start::{credential_paths, load_credentials, make_private_directory, owner};
use super::topology::{find_own, load_topology, stored};
use crate::runtime::env::Env;
use crate::server::config::Config;
use crate::store::meta::{FirstStart, Meta, RefusedPeers};

/// Pause before the cluster is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Stores the cluster's topology in the data directory. `fetch_topology` gets it from one of the given addresses. Returns at once
/// if the node founds a cluster, or has joined before.
///
/// # Errors
/// A [`StartError`] that retrying cannot fix.
///
/// # Cancellation
/// Nothing is stored until the node has been added.
pub async fn join<E: Display, F: Future<Output = Result<Topology, E>>>(
    env: &Env,
    config: &Config,
    fetch_topology: impl Fn(Vec<String>, CredentialPaths) -> F,
) -> Result<(), StartError> {
    let file = match stored(config)? {
        None if config.join => load_topology(&config.topology)?,
        Some(stored) if is_reinstalled(config, &stored)? => stored,
        _ => return Ok(()),
    };
    load_credentials(env.wall(), config, &file)?;
    let seeds = seeds(config, &file);
    let mut last_logged = String::new();
    let topology = loop {
        let news = match fetch_topology(seeds.clone(), credential_paths(config)).await {
            Ok(topology) if !config.join && runs_elsewhere(config, &topology) => {
                format!("node {} runs at another address; stop this one", config.node)
            }
            Ok(topology) if topology.node_by_name(&config.node).is_some() => break topology,
            Ok(topology) => format!(
                "the cluster (epoch {}) has no node {node} yet; add it: atoll topology add {}/{}/{node} HOST:PORT",
                topology.epoch(),
                config.dc,
                config.rack,
                node = config.node
            ),
            Err(error) => {
                format!("no node of {} tells the topology: {error}", config.topology.display())
            }
        };
        if news != last_logged {
            tracing::warn!("waiting to join: {news}");
            last_logged = news;
        }
        env.sleep(env.jitter(RETRY_DELAY)).await;
    };
    find_own(config, &topology)?;
    tracing::info!(epoch = %topology.epoch(), "joining");
    let meta = open_meta(config)?;
    meta.claim(&owner(config, &topology))?;
    Ok(meta.store_topology(&topology)?)
}

/// Declares that the cluster does not exist yet, so that this founder does not wait to be contacted by it. Does nothing if the
/// node joins. If it has been started before, it only stops waiting for peers that it has refused as too old.
///
/// # Errors
/// The data directory cannot be created.
pub fn declare_new_cluster(config: &Config) -> Result<(), StartError> {
    let has = |name| config.data_dir.join(name).exists();
    if config.join || has(META) || has("storage") {
        // The start reports metadata that cannot be opened.
        if has(META)
            && let Ok(meta) = Meta::open(&config.data_dir.join(META))
            && meta.refused_peers().is_ok_and(|peers| !peers.is_empty())
        {
            meta.store_refused_peers(&RefusedPeers::new())?;
        }
        return Ok(());
    }
    Ok(open_meta(config)?.store_first_start(FirstStart::NewCluster)?)
}

/// Whether this founder's name now belongs to a member on another machine.
fn runs_elsewhere(config: &Config, topology: &Topology) -> bool {
    let mut nodes = (0..).map(NodeIndex).zip(topology.nodes());
    let founder = nodes.find(|(_, node)| node.name == config.node);
    let both = founder.zip(topology.node_by_name(&config.node));
    both.is_some_and(|((former, _), (member, _))| !topology.may_return_as(former, member))
}

/// Whether the node is not a member of `stored`, and may join with its data directory.
fn is_reinstalled(config: &Config, stored: &Topology) -> Result<bool, StartError> {
    Ok(stored.node_by_name(&config.node).is_none()
        && stored.was_removed(&config.node).is_some()
        && open_meta(config)?.directory()?.is_some_and(|directory| directory.is_unused()))
}

/// The other nodes of `file`, by their local addresses within this node's datacenter.
fn seeds(config: &Config, file: &Topology) -> Vec<String> {
    let address = |index| {
        let node = file.node(index).filter(|node| node.name != config.node)?;
        match file.dc_by_name(&config.dc) {
            Some((dc, _)) => file.address_from(dc, index).map(str::to_owned),
            None => node.address.clone(),
        }
    };
    file.node_indices().filter_map(address).collect()
}

fn open_meta(config: &Config) -> Result<Meta, StartError> {
    make_private_directory(&config.data_dir)?;
    let path = config.data_dir.display().to_string();
    let unusable = |detail| StartError::DataDirectory { path: path.clone(), detail };
    let root: Arc<dyn Disk> = Arc::new(RealDisk::new(&config.data_dir));
    let open = |name: &str| Meta::open(&config.data_dir.join(name));
    create_meta(&*root, open, unusable)?;
    Ok(open(META)?)
}
