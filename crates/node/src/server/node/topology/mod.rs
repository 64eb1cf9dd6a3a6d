//! Which topology a node starts with: the one in its data directory, or else that of its file.
//!
//! The file is used only to found a cluster. Afterwards `atoll topology` makes changes and the file is ignored, except for a
//! warning at startup if it differs, and for whether it has `default_access`.

use std::path::Path;

use atoll_protocol::ids::{DcIndex, Epoch, Name, NodeIndex};
use atoll_protocol::topology::{Addresses, Node, Topology, TopologyFile};

use super::data::META;
use super::error::StartError;
use crate::deps::Closing;
use crate::server::config::Config;
use crate::store::meta::{Meta, MetaError};

#[cfg(test)]
mod tests;

/// The topology for the node that `config` describes, and when its file asks to close new keyspaces.
pub(super) fn choose(config: &Config) -> Result<(Topology, Closing), StartError> {
    let stored = stored(config)?;
    let path = &config.topology;
    let file = parse_file(path);
    let closing = closing_by(path, file.as_ref().ok());
    let first = file.and_then(|file| check_file(path, &file));
    let Some(stored) = stored else { return Ok((first?, closing)) };
    // The file may no longer exist.
    let differing = first.ok().map_or_else(Vec::new, |first| differing(&first, &stored));
    if !differing.is_empty() {
        tracing::warn!(
            "{} differs from the cluster's topology, which counts, in {}; `atoll topology` changes the cluster",
            path.display(),
            differing.join(", ")
        );
    }
    Ok((stored, closing))
}

/// When the node closes new keyspaces, given what [`choose`] found in its file. Call this before the first incarnation begins: it
/// marks a founder's new directory.
pub(super) fn closing(
    by_file: Closing,
    meta: &Meta,
    topology: &Topology,
) -> Result<Closing, MetaError> {
    if by_file == Closing::Never {
        return Ok(by_file);
    }
    // The data of early releases has no directory record either, and then the file may be unreadable.
    let is_first_start = topology.epoch() == Epoch(1) && meta.directory()?.is_none();
    if is_first_start && by_file == Closing::AtFinalization {
        meta.store_starts_closed()?;
    }
    Ok(if meta.starts_closed()? { Closing::AtFounding } else { by_file })
}

/// What the topology file at `path` asks for. `file` is `None` if it could not be read or parsed.
fn closing_by(path: &Path, file: Option<&TopologyFile>) -> Closing {
    match file {
        Some(file) if file.default_access.is_some() => Closing::Never,
        None if !matches!(path.try_exists(), Ok(false)) => Closing::Unknown,
        _ => Closing::AtFinalization,
    }
}

/// The nodes of `file` that differ in `cluster` or are missing from it. Nodes added since the founding are ignored.
fn differing(file: &Topology, cluster: &Topology) -> Vec<String> {
    let describe = |topology: &Topology, node: &Node| {
        let dc = topology.dc(node.dc).map(|dc| dc.name.clone());
        let local =
            topology.node_by_name(&node.name).and_then(|(index, _)| topology.local_address(index));
        (dc, node.rack.clone(), node.address.clone(), local.map(str::to_owned), node.capacity)
    };
    let is_same = |node: &&Node| {
        let same = cluster.node_by_name(&node.name);
        same.is_some_and(|(_, same)| describe(cluster, same) == describe(file, node))
    };
    file.nodes().iter().filter(|node| !is_same(node)).map(|node| node.name.to_string()).collect()
}

/// The topology in the data directory, if there is one and no node is running on it.
///
/// # Errors
/// The directory's metadata cannot be read.
pub fn stored(config: &Config) -> Result<Option<Topology>, StartError> {
    let path = config.data_dir.join(META);
    if !path.exists() {
        return Ok(None);
    }
    match Meta::open(&path) {
        Ok(meta) => Ok(meta.topology()?),
        // Opening the data directory reports the lock conflict later.
        Err(MetaError::InUse { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Reads and checks a topology file, in which every node must have an address.
///
/// # Errors
/// [`StartError::TopologyUnreadable`], or [`StartError::Topology`] with every problem.
pub fn load_topology(path: &Path) -> Result<Topology, StartError> {
    check_file(path, &parse_file(path)?)
}

fn parse_file(path: &Path) -> Result<TopologyFile, StartError> {
    let shown = path.display().to_string();
    let text = atoll_quic::read_config_file(path).map_err(|error| {
        StartError::TopologyUnreadable { path: shown.clone(), detail: error.to_string() }
    })?;
    TopologyFile::parse(&text).map_err(|problems| StartError::Topology { path: shown, problems })
}

fn check_file(path: &Path, file: &TopologyFile) -> Result<Topology, StartError> {
    file.check(Addresses::Required)
        .map_err(|problems| StartError::Topology { path: path.display().to_string(), problems })
}

/// The node that `config` describes, in `topology`.
pub(super) fn find_own(
    config: &Config,
    topology: &Topology,
) -> Result<(NodeIndex, DcIndex), StartError> {
    let not_member =
        |detail| StartError::NotMember { path: config.topology.display().to_string(), detail };
    let Some((index, node)) = topology.node_by_name(&config.node) else {
        return Err(not_member(match topology.was_removed(&config.node) {
            Some(epoch) => format!(
                "node {} was removed from the cluster in epoch {epoch}; to have it back, empty its data directory and add it \
                 again with `atoll topology add`",
                config.node
            ),
            None => format!(
                "node {} is not in it; add it, or correct node.id. A node that joins a running cluster has `join = true`",
                config.node
            ),
        }));
    };
    let dc = topology.dc(node.dc).map(|dc| &dc.name);
    if dc != Some(&config.dc) || node.rack != config.rack {
        let found = dc.map_or("?", Name::as_str);
        return Err(not_member(format!(
            "node {} is in dc {found}, rack {} there, and in dc {}, rack {} in the configuration; correct one of them",
            config.node, node.rack, config.dc, config.rack
        )));
    }
    Ok((index, node.dc))
}
