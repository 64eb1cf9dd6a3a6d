//! A consistent snapshot of the cluster: topology, keyspaces and partition placement.
//!
//! Invariant: every keyspace of a view has its placement tables in the same view.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, Name, NodeIndex};
use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace, KeyspaceMap};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::topology::{Placement, Topology};
use atoll_protocol::wire::{Gossip, PeerNotice};
use xxhash_rust::xxh3::xxh3_64;

/// A consistent snapshot of the cluster.
#[derive(Debug)]
pub struct View {
    /// The topology.
    pub topology: Arc<Topology>,
    /// The original definitions of all keyspaces ever created. Stored keys refer to these.
    pub keyspaces: KeyspaceMap,
    /// The keyspaces visible to clients, with their current settings.
    pub in_use: KeyspaceMap,
    pub(super) placement: Placement,
    groups: BTreeMap<KeyspaceId, PlacementGroup>,
    sets_digest: u64,
    /// How often the placement groups have changed since this process started.
    regroupings: u64,
}

impl View {
    /// Builds the view of `keyspaces` on `topology`. Cost: computes every placement.
    pub(crate) fn new(topology: Arc<Topology>, keyspaces: KeyspaceMap) -> Self {
        let placement = Placement::compute(&topology, keyspaces.pairs(&topology));
        let sets_of = |keyspace: &Arc<Keyspace>| {
            let (now, next) = (keyspace.pairs(&topology), keyspace.next_pairs(&topology));
            (keyspace.id, PlacementGroup::of_change(now, next))
        };
        let groups: BTreeMap<_, _> = keyspaces.iter().map(sets_of).collect();
        let all = groups.iter().flat_map(|(id, group)| [id.0, group.0]);
        let bytes: Vec<u8> = all.flat_map(u64::to_le_bytes).collect();
        let sets_digest = xxh3_64(&bytes) ^ keyspaces.digest();
        let in_use = keyspaces.as_changed(&topology);
        Self { topology, keyspaces, in_use, placement, groups, sets_digest, regroupings: 0 }
    }

    /// The view that follows this one. Cost: computes every placement.
    pub(super) fn followed_by(&self, topology: Arc<Topology>, keyspaces: KeyspaceMap) -> Self {
        let next = Self::new(topology, keyspaces);
        Self { regroupings: self.regroupings + u64::from(next.groups != self.groups), ..next }
    }

    /// The same keyspaces on another topology. Cost: computes every placement if ownership may have changed.
    pub(super) fn with_topology(&self, topology: Arc<Topology>) -> Self {
        if topology.has_moved() || topology.founding_digest() != self.topology.founding_digest() {
            return self.followed_by(topology, self.keyspaces.clone());
        }
        Self {
            in_use: match topology.has_same_keyspaces(&self.topology) {
                true => self.in_use.clone(),
                false => self.keyspaces.as_changed(&topology),
            },
            topology,
            keyspaces: self.keyspaces.clone(),
            placement: self.placement.clone(),
            groups: self.groups.clone(),
            sets_digest: self.sets_digest,
            regroupings: self.regroupings,
        }
    }

    /// Looks up a client-visible keyspace by name.
    pub fn keyspace(&self, name: &Name) -> Option<&Arc<Keyspace>> {
        self.in_use.by_name(name)
    }

    /// The keyspace that was dropped last under that name, and can be restored.
    pub fn dropped_keyspace(&self, name: &Name) -> Option<KeyspaceId> {
        let dropped = self.topology.dropped_keyspaces();
        let dropped = dropped.filter_map(|(id, of)| Some((self.keyspaces.by_id(id)?, of)));
        let called = dropped.filter(|(keyspace, _)| {
            self.topology.name_of(keyspace.id).unwrap_or(&keyspace.name) == name
        });
        called.max_by_key(|(_, dropped)| dropped.since).map(|(keyspace, _)| keyspace.id)
    }

    /// The placement group of `keyspace`: an ID shared by all keyspaces with the same replicas.
    pub fn replica_sets(&self, keyspace: &Keyspace) -> PlacementGroup {
        self.groups.get(&keyspace.id).copied().unwrap_or(PlacementGroup(0))
    }

    /// The placement group for a keyspace ID; `None` if there is no such keyspace.
    pub fn replica_sets_by_id(&self, keyspace: KeyspaceId) -> Option<PlacementGroup> {
        self.groups.get(&keyspace).copied()
    }

    /// Hash of the keyspaces and their replica sets: what a Merkle tree covers depends on both.
    pub fn sets_digest(&self) -> u64 {
        self.sets_digest
    }

    /// Equal for two views that place all keyspaces on the same nodes.
    pub(crate) fn placement_version(&self) -> (Epoch, u64) {
        (self.topology.epoch(), self.sets_digest)
    }

    /// Grows whenever a keyspace changes its placement group. Unlike [`Self::sets_digest`], it never returns to an earlier value.
    pub fn regroupings(&self) -> u64 {
        self.regroupings
    }

    /// The keyspaces of each placement group.
    pub fn keyspaces_by_sets(&self) -> BTreeMap<PlacementGroup, Vec<&Arc<Keyspace>>> {
        let mut by_sets = BTreeMap::<_, Vec<_>>::new();
        for keyspace in self.keyspaces.iter() {
            by_sets.entry(self.replica_sets(keyspace)).or_default().push(keyspace);
        }
        by_sets
    }

    /// One representative keyspace for each placement group.
    pub fn representatives(&self) -> impl Iterator<Item = (PlacementGroup, &Arc<Keyspace>)> {
        let by_sets = self.keyspaces_by_sets().into_iter();
        by_sets.filter_map(|(group, keyspaces)| Some((group, *keyspaces.first()?)))
    }

    /// The keyspaces of a placement group.
    pub fn keyspaces_of(&self, group: PlacementGroup) -> Vec<KeyspaceId> {
        let of = self.keyspaces.iter().filter(|keyspace| self.replica_sets(keyspace) == group);
        of.map(|keyspace| keyspace.id).collect()
    }

    /// Builds a gossip message: the topology and keyspace digests, the boot ID and the silence report.
    pub fn gossip(&self, boot: u64, silent: Vec<NodeIndex>) -> PeerNotice {
        let (topology, keyspaces) = (self.topology.founding_digest(), self.keyspaces.digest());
        PeerNotice::Gossip(Gossip { boot, topology, keyspaces, silent })
    }

    /// Name of a node, for messages.
    pub fn node_name(&self, node: NodeIndex) -> Option<&Name> {
        self.topology.node(node).map(|node| &node.name)
    }

    /// The name of a node for the log, or its number if this view lacks it.
    pub(crate) fn label(&self, node: NodeIndex) -> String {
        self.node_name(node).map_or_else(|| node.to_string(), ToString::to_string)
    }

    /// Name of a datacenter, for messages.
    pub fn dc_name(&self, dc: DcIndex) -> Option<&Name> {
        self.topology.dc(dc).map(|dc| &dc.name)
    }

    /// Share of its datacenter's partitions that `node` replicates in the default keyspace, in thousandths.
    pub fn owns_per_mille(&self, node: NodeIndex) -> u16 {
        let Some(keyspace) = self.keyspaces.by_id(DEFAULT_KEYSPACE_ID) else {
            return 0;
        };
        let partitions = self.topology.partitions();
        let owned = partitions
            .iter()
            .filter(|&partition| {
                self.replicas(keyspace, partition).nodes.iter().any(|(owner, _)| *owner == node)
            })
            .count();
        u16::try_from(owned * 1_000 / partitions.count() as usize).unwrap_or(u16::MAX)
    }
}
