//! The dropped and erased keyspaces that a name's residency rule must cover, because their records stay in files.
//!
//! 1. A dropped keyspace can be restored, so it keeps its replicas. The rule waits until it is erased.
//! 2. An erased one adopts the rule ([`KeyspaceMap::due_expunges`]), which makes the nodes outside it rewrite their files.
//!
//! Invariant: a rule holds only if no file outside it can contain a keyspace whose last name was the rule's.

use std::collections::BTreeSet;

use super::{Keyspace, KeyspaceMap};
use crate::ids::{KeyspaceId, Name};
use crate::limits::NAME_BYTES_MAX;
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::{ClusterVersion, Edit, RESTORING, ResidencyEdit, RuleChange, Topology};

impl KeyspaceMap {
    /// The dropped and erased keyspaces whose last name was `name`.
    #[doc(hidden)]
    pub fn predecessors(&self, name: &Name, topology: &Topology) -> BTreeSet<KeyspaceId> {
        let was_called = |keyspace: &Keyspace| match topology.name_of(keyspace.id) {
            Some(last) => last == name,
            None if topology.is_erased(keyspace.id) => may_stand_for(&keyspace.name, name),
            None => keyspace.name == *name,
        };
        self.iter()
            .filter(|keyspace| !topology.is_in_use(keyspace.id) && was_called(keyspace))
            .filter(|_| !seeded_bug(Mutant::PredecessorStaysAbroad))
            .map(|keyspace| keyspace.id)
            .collect()
    }

    /// The edits that extend the rule of each name to its erased keyspaces.
    #[doc(hidden)]
    pub fn due_expunges(&self, topology: &Topology) -> Vec<Edit> {
        let mut edits = Vec::new();
        if topology.cluster_version() < ClusterVersion::V8 {
            return edits;
        }
        for (name, _, rule) in topology.ruled_names() {
            for id in self.predecessors(name, topology) {
                let obeys = topology.residency_of(id).is_some_and(|own| own.is_subset(rule));
                if topology.is_erased(id) && !obeys {
                    let change = RuleChange::new(id, name.clone(), rule.clone());
                    edits.push(ResidencyEdit::Expunge(change).into());
                }
            }
        }
        edits
    }
}

/// Whether a keyspace that was `defined` under one name may have been called `name`. An erasure before cluster version 8 did not
/// record that, so this accepts the suffixes of a reused name, an alias and a restore. A wrong match only costs a rewrite.
fn may_stand_for(defined: &Name, name: &Name) -> bool {
    let (defined, name) = (defined.as_str(), name.as_str());
    let is_stem =
        |stem: &str| stem == name || (defined.len() == NAME_BYTES_MAX && name.starts_with(stem));
    let is_suffix = |suffix: &str| {
        suffix.starts_with(RESTORING)
            || suffix.chars().all(|character| character == '.' || character.is_ascii_hexdigit())
    };
    let mut splits = defined.match_indices('.').map(|(at, _)| defined.split_at(at));
    defined == name || splits.any(|(stem, suffix)| is_stem(stem) && is_suffix(suffix))
}
