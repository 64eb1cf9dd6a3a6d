//! A key's placement: the cluster snapshot that a request uses throughout.

use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, Epoch, Name, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::limits::DCS_MAX;
use atoll_protocol::quorum::{Level, QuorumSpec};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::IfAbsent;
use atoll_protocol::types::{Kind, Rules};
use atoll_protocol::wire::Invalid;
use bytes::Bytes;
use smallvec::SmallVec;

use crate::cluster::state::{Cluster, Replicas, View};
use crate::store::replica::StoredKey;

/// A key with its partition and replicas.
#[derive(Clone, Debug)]
pub struct Target {
    /// The cluster as the request sees it.
    pub view: Arc<View>,
    /// The keyspace.
    pub keyspace: Arc<Keyspace>,
    /// How it treats concurrent writes.
    pub kind: Kind,
    /// The user's key.
    pub key: Bytes,
    /// The key as it is stored.
    pub stored: StoredKey,
    /// Its partition.
    pub partition: Partition,
    /// Its replicas.
    pub replicas: Replicas,
}

impl Target {
    /// Locates `key` of the keyspace called `name`.
    ///
    /// # Errors
    /// [`Invalid::UnknownKeyspace`].
    pub fn locate(cluster: &Cluster, name: &Name, key: Bytes) -> Result<Self, Invalid> {
        let view = cluster.view();
        let Some(keyspace) = view.keyspace(name).cloned() else {
            return Err(Invalid::UnknownKeyspace { name: name.clone() });
        };
        Self::of_key(view, keyspace, key)
    }

    /// Locates `key` in a keyspace of `view`.
    pub(crate) fn of_key(
        view: Arc<View>,
        keyspace: Arc<Keyspace>,
        key: Bytes,
    ) -> Result<Self, Invalid> {
        if let Err(unknown) = keyspace.id.grouping() {
            return Err(Invalid::Keyspace { detail: unknown.to_string() });
        }
        let stored = StoredKey::new(keyspace.id, &key);
        Ok(Self::at((view, keyspace), key, stored))
    }

    /// Locates the position `stored` in a keyspace. `key` is empty if the position is not a key.
    pub(crate) fn at(
        (view, keyspace): (Arc<View>, Arc<Keyspace>),
        key: Bytes,
        stored: StoredKey,
    ) -> Self {
        let partition = stored.partition(view.topology.partitions());
        let replicas = view.replicas(&keyspace, partition);
        Self { kind: view.kind(&keyspace), view, keyspace, key, stored, partition, replicas }
    }

    /// The epoch that the request was planned in.
    pub fn planned(&self) -> Epoch {
        self.view.topology.epoch()
    }

    /// Whether holders may answer linearizable gets of the key alone.
    pub(super) fn has_local_reads(&self) -> bool {
        self.view.topology.has_local_reads(self.keyspace.id)
    }

    /// The holder of the key in `dc`, if the keyspace has local reads.
    pub(super) fn holder_in(&self, dc: DcIndex) -> Option<NodeIndex> {
        self.replicas.holders().find(|(_, its)| *its == dc).map(|(holder, _)| holder)
    }

    /// The rules for Redis operations and edits of the key.
    pub(crate) fn rules(&self, if_absent: IfAbsent) -> Rules {
        Rules::new(&self.keyspace, self.kind, if_absent, &self.key)
    }

    /// The fallback nodes of each datacenter, in the partition's preference order.
    pub fn fallbacks(&self) -> impl Iterator<Item = (NodeIndex, DcIndex)> {
        let topology = &self.view.topology;
        let primaries: Vec<NodeIndex> = self.replicas.nodes.iter().map(|(node, _)| *node).collect();
        topology.dc_indices().flat_map(move |dc| {
            let nodes = topology.eligible_fallbacks(dc, self.partition, &primaries);
            nodes.into_iter().map(move |node| (node, dc))
        })
    }
}

/// Whether `level` needs more replicas of `keyspace` than the datacenter `own` has.
pub(crate) fn needs_other_dcs(
    view: &View,
    keyspace: &Keyspace,
    level: Level,
    own: DcIndex,
) -> bool {
    if view.topology.dcs().len() == 1 || level.is_local() {
        return false;
    }
    let mut counts: SmallVec<u8, DCS_MAX> =
        std::iter::repeat_n(0, view.topology.dcs().len()).collect();
    for (dc, factor) in keyspace.pairs(&view.topology) {
        if let Some(count) = counts.get_mut(usize::from(dc.0)) {
            *count = factor;
        }
    }
    !QuorumSpec::new(level, &counts, own).is_ok_and(|spec| spec.is_satisfiable_in(own))
}
