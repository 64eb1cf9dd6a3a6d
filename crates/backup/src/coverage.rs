//! Which datacenters the scan of a backup has covered.
//!
//! A write at `LOCAL_QUORUM` may be in only one datacenter, so a backup scans at `EACH_QUORUM`. While a datacenter lacks its quorum,
//! the keyspaces with replicas there are read at `QUORUM`.
//!
//! Invariant: a keyspace is read below `EACH_QUORUM` only if it is serial, or if one of its datacenters is named as uncovered.

use std::collections::BTreeSet;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::wire::methods::{Build, GetBuild};
use atoll_protocol::wire::{Failure, NodeReply};
use parking_lot::Mutex;

use crate::cluster::{Cluster, SendError};
use crate::mutants::{Mutant, seeded_bug};

/// The datacenters that have failed during one backup. They are not asked again, so the backup waits for each only once.
#[derive(Default)]
pub(crate) struct Coverage(Mutex<BTreeSet<Name>>);

impl Coverage {
    /// Whether the next read of `keyspace` is at `EACH_QUORUM`. A serial keyspace has no writes at `LOCAL_QUORUM`.
    pub(crate) fn needs_each_quorum(&self, keyspace: &Keyspace) -> bool {
        let uncovered = self.0.lock();
        !keyspace.id.is_serial()
            && !datacenters(keyspace).any(|dc| uncovered.contains(dc))
            && !seeded_bug(Mutant::BackupSkipsDatacenter)
    }

    /// Notes that a read of `keyspace` at `EACH_QUORUM` has failed. Returns whether one at `QUORUM` may succeed.
    ///
    /// The datacenter in `error` is no evidence, because the SDK may have ended at a node on the other side of a partition.
    pub(crate) async fn fall_back(
        &self,
        cluster: &Cluster,
        keyspace: &Keyspace,
        error: &SendError,
    ) -> bool {
        let lacks_replicas = matches!(
            error,
            SendError::Transient(_)
                | SendError::Failed(
                    Failure::Unavailable { .. }
                        | Failure::Deadline { .. }
                        | Failure::Storage { .. }
                )
        );
        // In a single datacenter, both levels need the same replicas.
        if !lacks_replicas || datacenters(keyspace).count() < 2 {
            return false;
        }
        let nodes = cluster.call(&GetBuild::default()).await.unwrap_or_default();
        self.0.lock().extend(without_quorum(keyspace, &nodes));
        true
    }

    pub(crate) fn uncovered(&self) -> BTreeSet<Name> {
        self.0.lock().clone()
    }
}

fn datacenters(keyspace: &Keyspace) -> impl Iterator<Item = &Name> {
    keyspace.replication_factor.iter().filter(|(_, factor)| **factor > 0).map(|(dc, _)| dc)
}

/// The datacenters in which so many `nodes` are silent that `keyspace` can lack its quorum. It is all of them if that explains
/// nothing, or if the node that asked the others is itself in a minority.
fn without_quorum(keyspace: &Keyspace, nodes: &[NodeReply<Build>]) -> Vec<Name> {
    let silent = || nodes.iter().filter(|node| node.result.is_err());
    let lacking = keyspace.replication_factor.iter().filter(|(dc, factor)| {
        **factor > 0 && 2 * silent().filter(|node| node.dc == **dc).count() >= usize::from(**factor)
    });
    let lacking: Vec<Name> = lacking.map(|(dc, _)| dc.clone()).collect();
    if lacking.is_empty() || 2 * silent().count() >= nodes.len() {
        return datacenters(keyspace).cloned().collect();
    }
    lacking
}
