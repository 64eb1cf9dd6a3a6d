//! All keyspaces of the cluster as one node knows them; a join-semilattice.
//!
//! Published as a snapshot beside the topology; requests look keyspaces up by name or id.
//!
//! 1. `insert_new` adds a locally created definition, unless its name or id is taken.
//! 2. `merge` keeps the earlier definition of each name. If the two have different ids, both are also registered under their
//!    unique aliases (`identity.rs`), so that data written to either stays reachable.
//!
//! Invariants
//! - `merge` is commutative, associative and idempotent. It takes the minimum per name in a total order, and the aliases that it
//!   adds do not depend on the merge order. That is why the winner also gets an alias: it may lose to a third definition, and
//!   names are never removed.
//! - The index by id depends only on the definitions. If several names share an id, it holds the lowest name.
//!
//! Nodes of commit `3dc9da8` take the same minimum per name but add no aliases. They store and forward aliases as ordinary
//! keyspaces, so a mixed cluster converges. However, such a node discards a losing definition, which is lost unless another node
//! has seen it. Peers therefore fetch its map before sending theirs (`crates/node/src/request/service/keyspace_sync.rs`).
//!
//! `KEYSPACES_MAX` is enforced only on creation, because a merge that dropped definitions would not be a join. Both sides of a
//! network partition can therefore each add up to the limit. The frame size bounds a decoded map.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Keyspace;
use crate::collections::{VecMap, VecSet};
use crate::ids::{DcIndex, KeyspaceId, Name};
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::Topology;
use crate::topology::digest::Canonical;

/// The keyspaces that a node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Arc<Keyspace>>", into = "Vec<Arc<Keyspace>>")]
pub struct KeyspaceMap {
    by_name: VecMap<Name, Arc<Keyspace>>,
    by_id: VecMap<KeyspaceId, Arc<Keyspace>>,
}

/// The effect of a merge on one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyspaceChange {
    /// The name was unknown here.
    Added {
        /// Its definition.
        keyspace: Arc<Keyspace>,
    },
    /// The same keyspace was created earlier elsewhere; nothing else about it is new.
    Backdated {
        /// Its definition.
        keyspace: Arc<Keyspace>,
    },
    /// Another definition has won the name. The local one remains under its alias ([`Keyspace::own_name`]), and the client that
    /// created it should be notified.
    Replaced {
        /// The previous definition.
        lost: Arc<Keyspace>,
        /// The winning definition.
        stands: Arc<Keyspace>,
    },
}

/// The name or the id is taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("keyspace `{}` exists already (id {:016x})", existing.name, existing.id.0)]
pub struct KeyspaceExists {
    /// The existing definition.
    pub existing: Arc<Keyspace>,
}

impl KeyspaceMap {
    /// The map of a new cluster: `default` alone.
    pub fn new(topology: &Topology) -> Self {
        Self::from(vec![Arc::new(Keyspace::default_for(topology))])
    }

    /// Adds a locally created definition, which the caller has validated.
    ///
    /// # Errors
    /// [`KeyspaceExists`] when the name is taken, or the id; nothing changes.
    pub fn insert_new(&mut self, keyspace: Keyspace) -> Result<(), KeyspaceExists> {
        let taken = self.by_name(&keyspace.name).or_else(|| self.by_id(keyspace.id));
        if let Some(existing) = taken {
            return Err(KeyspaceExists { existing: Arc::clone(existing) });
        }
        self.put(Arc::new(keyspace));
        Ok(())
    }

    /// Merges a peer's map into this one, and returns the changes in name order.
    pub fn merge(&mut self, peer: &Self) -> Vec<KeyspaceChange> {
        let before = self.by_name.clone();
        peer.iter().for_each(|theirs| self.join(theirs));
        self.backdate_own_names();
        let keeps = |theirs: &Arc<Keyspace>| self.by_name.contains_key(&theirs.name);
        debug_assert!(peer.iter().all(keeps), "a merge forgets no name");
        let is_new = |keyspace: &&Arc<Keyspace>| before.get(&keyspace.name) != Some(keyspace);
        let change = |stands: &Arc<Keyspace>| {
            let stands = Arc::clone(stands);
            match before.get(&stands.name).map(Arc::clone) {
                None => KeyspaceChange::Added { keyspace: stands },
                Some(lost) if lost.id == stands.id => {
                    KeyspaceChange::Backdated { keyspace: stands }
                }
                Some(lost) => KeyspaceChange::Replaced { lost, stands },
            }
        };
        self.iter().filter(is_new).map(change).collect()
    }

    /// These definitions, and those that the voters have decided in `topology`. If a node has created a name before it learned of
    /// cluster version 8, and the voters have decided the same name, its definition is left with its alias.
    #[doc(hidden)]
    #[must_use]
    pub fn with_decided(&self, topology: &Topology) -> Self {
        let mut all = self.clone();
        for decided in topology.definitions() {
            if let Some(rival) = self.by_name(&decided.name).filter(|rival| rival.id != decided.id)
            {
                all.join(&Arc::new(rival.under_own_name()));
            }
            all.put(Arc::clone(decided));
        }
        all
    }

    /// The keyspace called `name`.
    pub fn by_name(&self, name: &Name) -> Option<&Arc<Keyspace>> {
        self.by_name.get(name)
    }

    /// The keyspace with this id.
    pub fn by_id(&self, id: KeyspaceId) -> Option<&Arc<Keyspace>> {
        self.by_id.get(&id)
    }

    /// All keyspaces in name order. One whose name was defined twice is there under both of its names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Keyspace>> {
        self.by_name.values()
    }

    /// Pairs of unrelated keyspaces with one id, which share their data. Ids of grouped and serial keyspaces have only 22 bits of
    /// hash, and nodes that cannot reach each other do not see the collision.
    pub fn collisions(&self) -> impl Iterator<Item = (&Name, &Name)> {
        let is_alias = |keyspace: &Keyspace| {
            self.iter().any(|other| other.id == keyspace.id && other.own_name() == keyspace.name)
        };
        self.iter().filter_map(move |second| {
            let first = self.by_id(second.id).filter(|first| first.name != second.name)?;
            (!is_alias(first) && !is_alias(second)).then_some((&first.name, &second.name))
        })
    }

    /// How many names there are.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// True before the first definition.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// The (datacenter, replication factor) pairs that the placement needs a table for.
    pub fn pairs(&self, topology: &Topology) -> BTreeSet<(DcIndex, u8)> {
        let pairs = |keyspace: &'_ Arc<Keyspace>| -> Vec<_> {
            keyspace.pairs(topology).chain(keyspace.next_pairs(topology)).collect()
        };
        self.iter().flat_map(pairs).collect()
    }

    /// The keyspaces in use, with their current names, settings and replication factors.
    #[must_use]
    pub fn as_changed(&self, topology: &Topology) -> Self {
        if !topology.has_changed_factors()
            && !topology.has_changed_keyspaces()
            && !topology.has_residency()
        {
            return self.clone();
        }
        let in_use = self.iter().filter(|keyspace| topology.is_in_use(keyspace.id));
        let all = in_use.map(|keyspace| {
            let changed = keyspace.as_changed(topology);
            // A node that did not know the name's residency rule has created this rival.
            let is_rival = topology.is_reserved(&changed.name, changed.id);
            Arc::new(if is_rival { changed.under_own_name() } else { changed })
        });
        Self::from(all.collect::<Vec<_>>())
    }

    /// The keyspaces for which `is_shown` returns true.
    #[must_use]
    pub fn only(&self, is_shown: impl Fn(&Keyspace) -> bool) -> Self {
        let shown = self.iter().filter(|keyspace| is_shown(keyspace)).cloned();
        Self::from(shown.collect::<Vec<_>>())
    }

    /// Hash of all definitions; equal maps have equal digests on every node.
    pub fn digest(&self) -> u64 {
        let mut canonical = Canonical::new();
        canonical.number(self.len() as u64);
        for keyspace in self.iter() {
            keyspace.digest_into(&mut canonical);
        }
        canonical.finish()
    }

    /// Merges one definition. On a name conflict the earlier definition wins. If their ids differ, both are also inserted under
    /// their aliases, which may conflict in turn.
    fn join(&mut self, keyspace: &Arc<Keyspace>) {
        let mut waiting = vec![Arc::clone(keyspace)];
        let mut visited = VecSet::new();
        while let Some(keyspace) = waiting.pop() {
            let Some(known) = self.by_name(&keyspace.name).map(Arc::clone) else {
                self.put(keyspace);
                continue;
            };
            // Each (name, id) pair is visited once, so the loop terminates for any choice of names.
            if known == keyspace || !visited.insert((keyspace.name.clone(), keyspace.id)) {
                continue;
            }
            let is_first = keyspace.precedes(&known) != seeded_bug(Mutant::KeyspaceNewestWins);
            let (stands, other) = if is_first { (keyspace, known) } else { (known, keyspace) };
            if stands.id != other.id && !seeded_bug(Mutant::LostKeyspaceForgotten) {
                waiting.extend([&stands, &other].map(|both| Arc::new(both.under_own_name())));
            }
            self.put(stands);
        }
    }

    /// Lowers the creation time of each alias to that of its original entry.
    fn backdate_own_names(&mut self) {
        let own_names = self.iter().map(|keyspace| keyspace.under_own_name());
        let earlier = own_names.filter(|own| {
            let known = self.by_name(&own.name);
            known.is_some_and(|known| known.id == own.id && own.precedes(known))
        });
        let earlier: Vec<Keyspace> = earlier.collect();
        earlier.into_iter().for_each(|own| self.put(Arc::new(own)));
    }

    /// Sets the definition of a name and updates the index by id.
    fn put(&mut self, keyspace: Arc<Keyspace>) {
        let id = keyspace.id;
        let lost = self.by_name.insert(keyspace.name.clone(), Arc::clone(&keyspace));
        if let Some(lost) = lost.filter(|lost| lost.id != id) {
            match self.by_name.values().find(|known| known.id == lost.id) {
                Some(least) => self.by_id.insert(lost.id, Arc::clone(least)),
                None => self.by_id.remove(&lost.id),
            };
        }
        let least = self.by_id.get(&id).is_none_or(|known| keyspace.name <= known.name);
        if least {
            self.by_id.insert(id, keyspace);
        }
        debug_assert!(self.by_id.len() <= self.by_name.len(), "every id belongs to a name");
    }
}

impl From<Vec<Arc<Keyspace>>> for KeyspaceMap {
    /// Definitions in any order; different ones for one name are joined.
    fn from(keyspaces: Vec<Arc<Keyspace>>) -> Self {
        let mut map = Self::default();
        keyspaces.iter().for_each(|keyspace| map.join(keyspace));
        map.backdate_own_names();
        map
    }
}

impl From<KeyspaceMap> for Vec<Arc<Keyspace>> {
    fn from(map: KeyspaceMap) -> Self {
        map.by_name.into_values().collect()
    }
}
