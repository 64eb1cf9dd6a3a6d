//! The file by which a founder remembers, outside its data directory, that its cluster exists.
//!
//! It has the effect of `ATOLL_CLUSTER_EXISTS`. Without either, founders that have all lost their data directories take their
//! cluster for a new one, and a sole founder has no other to ask. Only a rebuild deletes the file.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use atoll_node::server::node::Node;
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::topology::Topology;
use clap::ValueEnum;

use super::exit::Error;
use super::{files, source};

/// The directory beside the configuration. In the package, it is the only part of `/etc/atoll` that the node can write.
const DIR: &str = "state";

const TEXT: &str = "The cluster of this node exists. With an empty data directory, the node waits for it instead of founding another.\n";

/// When a founder records its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum RecordWhen {
    /// Once the cluster has formed
    Formed,
    /// Once it has a node that the topology file does not list
    Grown,
}

/// The file of one node, which may not exist.
pub(super) struct ClusterRecord {
    pub(super) path: PathBuf,
}

impl ClusterRecord {
    /// The record of `node`, whose configuration is in `config_dir`.
    pub(super) fn of(config_dir: &Path, node: &Name) -> Self {
        Self { path: config_dir.join(DIR).join(format!("{node}.cluster-exists")) }
    }

    /// Writes the record as soon as the cluster of `node` has reached `when`. The node keeps running if that fails.
    pub(super) async fn write_when(&self, node: &Node, when: RecordWhen) {
        let is_due = |topology: &Topology| match when {
            RecordWhen::Formed => topology.epoch() > Epoch(1),
            RecordWhen::Grown => topology.has_grown(),
        };
        node.wait_for_topology(is_due).await;
        let dir = files::parent(&self.path);
        let written = files::create_dir(dir)
            .and_then(|()| files::sync_parent(dir))
            .and_then(|()| files::write_if_missing(&self.path, TEXT));
        match written {
            Ok(()) => {
                tracing::info!(path = %self.path.display(), "recorded that the cluster exists")
            }
            Err(error) => {
                tracing::warn!(
                    path = %self.path.display(),
                    error = source::cause(&error),
                    "cannot record that the cluster exists; set ATOLL_CLUSTER_EXISTS=true for this node"
                )
            }
        }
    }

    /// A warning for a machine that is being set up, if it still has the record of an earlier installation.
    pub(super) fn leftover_warning(&self) -> Option<String> {
        self.path.exists().then(|| {
            format!(
                "warning: {} is left from an earlier installation, so an empty node waits for that cluster. To found a new \
                 cluster, delete the file",
                self.path.display()
            )
        })
    }

    /// Lets the node found a cluster again.
    pub(super) fn remove(&self) -> Result<(), Error> {
        match fs::remove_file(&self.path) {
            Ok(()) => files::sync_parent(&self.path),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(files::failed("remove", &self.path)(error)),
        }
    }
}
