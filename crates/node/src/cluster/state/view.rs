//! A consistent snapshot of the cluster: topology, keyspaces and partition placement.
//!
//! Whatever takes a walk over nodes, keyspaces or partitions is computed once, when the view is built.
//!
//! Invariants
//! - Every keyspace of a view has its placement tables in the same view.
//! - Clients see a keyspace only once its tables are open. Its definition can arrive before that topology does.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::collections::{VecMap, VecSet};
use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, Name, NodeIndex};
use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace, KeyspaceMap};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::quorum::Level;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{ClusterVersion, Placement, TableId, Topology};
use atoll_protocol::types::Kind;
use atoll_protocol::wire::{Gossip, PeerNotice};
use bytes::Bytes;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

use crate::mutants::{Mutant, seeded_bug};

/// A consistent snapshot of the cluster.
#[derive(Debug)]
pub struct View {
    /// The topology.
    pub topology: Arc<Topology>,
    /// The original definitions of all keyspaces ever created. Stored keys refer to these.
    pub keyspaces: KeyspaceMap,
    /// The definitions that no vote has decided: `default`, and those from before cluster version 8. Nodes store and exchange
    /// only these beside the topology.
    pub(crate) gossiped: KeyspaceMap,
    /// The keyspaces visible to clients, with their current settings.
    pub in_use: KeyspaceMap,
    pub(super) placement: Placement,
    groups: VecMap<KeyspaceId, PlacementGroup>,
    sets_digest: u64,
    /// How often the placement groups have changed since this process started.
    regroupings: u64,
    /// The first epoch in which this node had the current placement.
    placed_in: Epoch,
    stable_since: Epoch,
    /// The placement tables (datacenter and replication factor) of each keyspace. Omits IDs that conflicting definitions share.
    tables: VecMap<KeyspaceId, Vec<TableId>>,
    /// The keyspaces that lack replicas in some datacenter.
    regional: VecSet<KeyspaceId>,
    tables_in_use: BTreeSet<TableId>,
    /// The placement tables whose owners are known to be current. Keyspaces that use any other table are hidden from clients.
    tables_served: BTreeSet<TableId>,
    /// The number of partitions that each node replicates in the default keyspace, by node index.
    loads: Arc<[u32]>,
    keyspaces_digest: u64,
    gossiped_digest: u64,
    encoded: EncodedTopology,
    /// For queries of a whole keyspace, at a level that counts one datacenter or all: the partitions with the same replicas.
    pub(crate) replica_sets: Mutex<VecMap<(KeyspaceId, Option<DcIndex>), ReplicaSets>>,
}

/// For each set of replicas, the first and last partition of each run of adjacent ones that it has.
pub(crate) type ReplicaSets = Arc<[Vec<(Partition, Partition)>]>;

#[derive(Clone, Debug)]
struct EncodedTopology {
    document: Bytes,
    digest: u64,
    founding_digest: u64,
}

impl EncodedTopology {
    fn of(topology: &Topology) -> Self {
        Self {
            document: topology.to_document().expect("a topology is stored before it is used"),
            digest: topology.digest(),
            founding_digest: topology.founding_digest(),
        }
    }
}

impl View {
    /// Builds the view of `topology` and the `gossiped` definitions. Cost: computes every placement.
    pub(crate) fn new(topology: Arc<Topology>, gossiped: KeyspaceMap) -> Self {
        Self::build(topology, gossiped, None)
    }

    /// Builds the next view, sharing the unchanged parts.
    pub(super) fn followed_by(&self, topology: Arc<Topology>, gossiped: KeyspaceMap) -> Self {
        Self::build(topology, gossiped, Some(self))
    }

    fn build(topology: Arc<Topology>, gossiped: KeyspaceMap, before: Option<&Self>) -> Self {
        let keyspaces = gossiped.with_decided(&topology);
        let tables_in_use = keyspaces.pairs(&topology);
        let carried = before.map(|view| view.placement.carried_over(&view.topology, &topology));
        let mut placement = carried.unwrap_or_default();
        tables_in_use.iter().for_each(|&(dc, factor)| placement.extend(&topology, dc, factor));
        let sets_of = |keyspace: &Arc<Keyspace>| {
            let (now, next) = (keyspace.pairs(&topology), keyspace.next_pairs(&topology));
            (keyspace.id, PlacementGroup::of_change(now, next))
        };
        let groups: VecMap<_, _> = keyspaces.iter().map(sets_of).collect();
        let all = groups.iter().flat_map(|(id, group)| [id.0, group.0]);
        let bytes: Vec<u8> = all.flat_map(u64::to_le_bytes).collect();
        let keyspaces_digest = keyspaces.digest();
        let encoded = match before.filter(|view| Arc::ptr_eq(&view.topology, &topology)) {
            Some(view) => view.encoded.clone(),
            None => EncodedTopology::of(&topology),
        };
        let placed = before.filter(|view| view.topology.has_same_placement(&topology));
        // A placement table that is closed to new keyspaces is served only if the previous view served it. If it did not, this
        // node may have confirmed that the table is unused, and it may since have been dropped and reopened with other owners.
        let is_served = |table: &TableId| {
            let was_served = before.is_some_and(|view| view.tables_served.contains(table));
            topology.is_open(*table) || (was_served && topology.is_agreed(*table))
        };
        let mut view = Self {
            in_use: keyspaces.as_changed(&topology),
            sets_digest: xxh3_64(&bytes) ^ keyspaces_digest,
            regroupings: before
                .map_or(0, |view| view.regroupings + u64::from(view.groups != groups)),
            placed_in: placed.map_or(topology.epoch(), |view| view.placed_in),
            stable_since: placed
                .filter(|view| topology.epoch().0 <= view.topology.epoch().0.saturating_add(1))
                .map_or(topology.epoch(), |view| view.stable_since),
            regional: keyspaces
                .iter()
                .filter(|keyspace| {
                    topology
                        .dc_indices()
                        .any(|dc| presence(keyspace, &topology, dc) != Presence::Present)
                })
                .map(|keyspace| keyspace.id)
                .collect(),
            tables: tables_by_id(&keyspaces, &topology),
            loads: Arc::default(),
            tables_served: tables_in_use.iter().copied().filter(is_served).collect(),
            tables_in_use,
            keyspaces_digest,
            gossiped_digest: gossiped.digest(),
            gossiped,
            encoded,
            replica_sets: Mutex::default(),
            topology,
            keyspaces,
            placement,
            groups,
        };
        let default = &DEFAULT_KEYSPACE_ID;
        let same = placed.filter(|before| before.tables.get(default) == view.tables.get(default));
        view.loads = same.map_or_else(|| view.count_loads(), |before| before.loads.clone());
        if view.awaits_tables() {
            view.in_use = view.in_use.only(|keyspace| view.has_tables_of(keyspace));
        }
        view
    }

    fn has_tables_of(&self, keyspace: &Keyspace) -> bool {
        keyspace.pairs(&self.topology).all(|table| self.tables_served.contains(&table))
    }

    /// Whether some keyspace is hidden from clients because the topology that opens its placement tables has not arrived. This
    /// view may then have the wrong owners for that keyspace.
    pub(crate) fn awaits_tables(&self) -> bool {
        self.tables_served != self.tables_in_use && !seeded_bug(Mutant::KeyspaceBeforeItsTable)
    }

    /// The placement tables of all keyspaces that are not erased, including those of pending replication factor changes.
    pub(crate) fn tables_in_use(&self) -> &BTreeSet<TableId> {
        &self.tables_in_use
    }

    /// [`Keyspace::pairs`], without resolving datacenter names.
    pub(super) fn tables_of(&self, keyspace: &Keyspace) -> Cow<'_, [TableId]> {
        let cached = self.tables.get(&keyspace.id);
        cached.map_or_else(|| keyspace.pairs(&self.topology).collect(), Cow::from)
    }

    /// The replication factor of `keyspace` in `dc`.
    pub(super) fn factor_in(&self, keyspace: &Keyspace, dc: DcIndex) -> u8 {
        self.tables_of(keyspace).iter().find(|table| table.0 == dc).map_or(0, |table| table.1)
    }

    /// The whole topology, encoded.
    pub(crate) fn document(&self) -> &Bytes {
        &self.encoded.document
    }

    /// The cached [`Topology::digest`] of this view's topology.
    pub fn topology_digest(&self) -> u64 {
        self.encoded.digest
    }

    /// The cached [`Topology::founding_digest`] of this view's topology.
    pub fn founding_digest(&self) -> u64 {
        self.encoded.founding_digest
    }

    /// The digest of [`Self::keyspaces`].
    pub fn keyspaces_digest(&self) -> u64 {
        self.keyspaces_digest
    }

    /// The digest of the definitions that nodes exchange.
    pub(crate) fn gossiped_digest(&self) -> u64 {
        self.gossiped_digest
    }

    /// Looks up a client-visible keyspace by name.
    pub fn keyspace(&self, name: &Name) -> Option<&Arc<Keyspace>> {
        self.in_use.by_name(name)
    }

    /// The keyspace `id` with its current settings, if transactions can end in it: it is in use or, from cluster version 8 on, dropped.
    pub(crate) fn retained_keyspace(&self, id: KeyspaceId) -> Option<Arc<Keyspace>> {
        let topology = &self.topology;
        if topology.is_in_use(id) {
            return self.in_use.by_id(id).cloned();
        }
        let is_retained = !topology.is_erased(id)
            && topology.cluster_version() >= ClusterVersion::V8
            && !seeded_bug(Mutant::StepsStopAtDrop);
        let keyspace =
            self.keyspaces.by_id(id).filter(|found| is_retained && self.has_tables_of(found))?;
        Some(Arc::new(keyspace.as_changed(topology)))
    }

    /// How `keyspace` treats concurrent writes.
    pub fn kind(&self, keyspace: &Keyspace) -> Kind {
        Kind::of(keyspace, self.topology.extended_settings(keyspace.id))
    }

    /// The keyspace that was dropped last under that name, and can be restored.
    pub fn dropped_keyspace(&self, name: &Name) -> Option<KeyspaceId> {
        let dropped = self.topology.dropped_keyspaces();
        let dropped =
            dropped.filter_map(|(id, dropped)| Some((self.keyspaces.by_id(id)?, dropped)));
        let called = dropped.filter(|(keyspace, _)| {
            self.topology.name_of(keyspace.id).unwrap_or(&keyspace.name) == name
        });
        called.max_by_key(|(_, dropped)| dropped.since).map(|(keyspace, _)| keyspace.id)
    }

    /// Whether logs and traces may identify the keys of `keyspace`. A residency rule forbids that on every node.
    pub(crate) fn may_log_keys(&self, keyspace: KeyspaceId) -> bool {
        self.topology.residency_of(keyspace).is_none()
    }

    /// The level at which a request from `dc` runs. A local level becomes cluster-wide where the keyspace has no replica at all.
    ///
    /// While `dc` gets its first replicas or loses its last, other requests run at either level. Only `EACH_QUORUM` meets both.
    pub(crate) fn level_from(&self, dc: DcIndex, keyspace: &Name, level: Level) -> Level {
        if self.regional.is_empty() || !level.is_local() || seeded_bug(Mutant::LocalLevelNotWidened)
        {
            return level;
        }
        let regional = self.keyspace(keyspace).filter(|found| self.regional.contains(&found.id));
        match regional.map(|found| (presence(found, &self.topology, dc), found.id.is_serial())) {
            None | Some((Presence::Present, _)) => level,
            Some((Presence::Changing, false)) => Level::EachQuorum,
            Some(_) if level == Level::LocalOne => Level::One,
            Some(_) => Level::Quorum,
        }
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

    /// A version of the placement. Two views with the same version place all keyspaces on the same nodes.
    pub(crate) fn placement_version(&self) -> (Epoch, u64) {
        (self.placed_in, self.sets_digest)
    }

    /// The epoch since which this node has seen every topology, and all had the current placement.
    pub(crate) fn stable_since(&self) -> Epoch {
        self.stable_since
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
        let (topology, keyspaces) = (self.founding_digest(), self.gossiped_digest);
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
        let owned = self.loads.get(usize::from(node.0)).copied().unwrap_or(0);
        u16::try_from(owned * 1_000 / self.topology.partitions().count()).unwrap_or(u16::MAX)
    }

    fn count_loads(&self) -> Arc<[u32]> {
        let mut loads = vec![0; self.topology.nodes().len()];
        let tables = self.tables.get(&DEFAULT_KEYSPACE_ID).into_iter().flatten();
        for table in tables.filter_map(|&(dc, factor)| self.placement.table(dc, factor)) {
            for node in table.partitions().iter().flat_map(|partition| table.row(partition)) {
                if let Some(load) = loads.get_mut(usize::from(node.0)) {
                    *load += 1;
                }
            }
        }
        loads.into()
    }
}

fn tables_by_id(keyspaces: &KeyspaceMap, topology: &Topology) -> VecMap<KeyspaceId, Vec<TableId>> {
    let mut tables: VecMap<_, Vec<_>> = keyspaces
        .iter()
        .map(|keyspace| (keyspace.id, keyspace.pairs(topology).collect()))
        .collect();
    for keyspace in keyspaces.iter() {
        if keyspaces
            .by_id(keyspace.id)
            .is_some_and(|first| first.replication_factor != keyspace.replication_factor)
        {
            tables.remove(&keyspace.id);
        }
    }
    tables
}

/// Whether a keyspace has replicas in a datacenter.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Present,
    Absent,
    /// The factors are joint, and only one of the two replica sets has any there.
    Changing,
}

fn presence(keyspace: &Keyspace, topology: &Topology, dc: DcIndex) -> Presence {
    let is_present = keyspace.replicas_in(topology, dc) > 0;
    let next = topology.next_factors(keyspace.id).filter(|next| next.joint.is_some());
    match next.map_or(is_present, |next| next.factors.contains_key(&dc)) {
        will_be if will_be != is_present => Presence::Changing,
        true => Presence::Present,
        false => Presence::Absent,
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::DirectoryId;
    use atoll_protocol::topology::{
        Addresses, DirectoryVersion, Edit, SectionEdit, TableEdit, TopologyFile,
    };

    use super::*;

    #[test]
    fn a_local_level_meets_both_replica_sets_while_a_datacenter_loses_its_last_replicas() {
        let text = include_str!("../../../../../topology/two-dcs.toml");
        let first = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let Keyspace { id, name, .. } = Keyspace::default_for(&first);
        let factors = first.dcs().iter().map(|dc| dc.name.clone()).zip([1, 0]).collect();
        let copying = first.after(&[Edit::Replicate { keyspace: id, factors }]).unwrap();
        let joint = copying.after(&[Edit::JoinKeyspace(id)]).unwrap();
        let settled = joint.after(&[Edit::SettleKeyspace(id, joint.epoch())]).unwrap();
        for (topology, abroad) in
            [(copying, Level::LocalQuorum), (joint, Level::EachQuorum), (settled, Level::Quorum)]
        {
            let view = View::new(topology.into(), KeyspaceMap::new(&first));
            let levels = [0, 1].map(|dc| view.level_from(DcIndex(dc), &name, Level::LocalQuorum));
            assert_eq!(levels, [Level::LocalQuorum, abroad]);
        }
    }

    #[test]
    fn a_keyspace_that_arrives_before_its_table_is_open_is_hidden() {
        let text = include_str!("../../../../../topology/single-dc.toml");
        let first = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
        let directories =
            Edit::Directories(first.node_indices().map(|node| (node, directory)).collect());
        let founded = first
            .after(&[directories, SectionEdit::Finalize { version: ClusterVersion::V3 }.to_edit()])
            .unwrap();
        let edit = |topology: &Topology, edit| {
            Arc::new(topology.after(&[SectionEdit::Tables(edit).to_edit()]).unwrap())
        };
        let open = edit(&founded, TableEdit::Open([(DcIndex(0), 4)].into()));
        let closed = edit(&open, TableEdit::Close([(DcIndex(0), 4)].into()));
        let mut wide = Keyspace {
            id: KeyspaceId(9),
            name: "wide".parse().unwrap(),
            ..Keyspace::default_for(&first)
        };
        wide.replication_factor.values_mut().for_each(|factor| *factor = 4);
        let mut keyspaces = KeyspaceMap::new(&first);
        keyspaces.insert_new(wide).unwrap();

        let mut view = View::new(closed.clone(), KeyspaceMap::new(&first));
        for (topology, visible) in
            [(closed.clone(), 1), (open, 2), (closed, 2), (founded.into(), 1)]
        {
            view = view.followed_by(topology, keyspaces.clone());
            assert_eq!(view.in_use.len(), visible, "epoch {}", view.topology.epoch());
        }
    }
}
