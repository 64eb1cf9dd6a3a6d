//! Residency rules: the datacenters that may store a keyspace.
//!
//! A rule is stored for its keyspace and for its name. The name keeps it after a drop, so that the next keyspace inherits it.
//!
//! Invariants
//! - No edit gives a keyspace replicas outside its rule, or gives it a name whose rule it does not obey.
//! - A rule holds only after every node outside its datacenters has reported that its files are clean.
//! - That includes the earlier keyspaces of its name (`keyspace/predecessors.rs`).
//!
//! Source: `docs/internals/decisions/0098-residency.md`.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::{ClusterVersion, Edit, Refusal, SectionEdit, Topology};
use crate::codec;
use crate::collections::VecMap;
use crate::ids::{DEFAULT_KEYSPACE_ID, DcIndex, Epoch, KeyspaceId, Name, NodeIndex};

/// Separates the final name of a keyspace from the marker of the restore that fills it.
pub(crate) const RESTORING: &str = ".restoring-";

/// The names of the datacenters that a rule permits.
pub type Datacenters = BTreeSet<Name>;

/// The residency section.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Residency {
    keyspaces: VecMap<KeyspaceId, Rule>,
    /// The rule of each name, and the keyspace that last had the name.
    names: VecMap<Name, (KeyspaceId, Datacenters)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Rule {
    datacenters: Datacenters,
    /// `None` once the rule holds.
    adoption: Option<Adoption>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Adoption {
    since: Epoch,
    /// The name that the keyspace had then. Another one may take it before the adoption ends.
    name: Name,
    clean: BTreeSet<NodeIndex>,
}

/// A change of the residency section.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum ResidencyEdit {
    /// Sets the rule of a keyspace that has stored nothing yet, and of its name. The rule holds at once.
    Create(RuleChange),
    /// Sets the rule of an existing keyspace and of its name.
    Adopt(RuleChange),
    /// Records that the files of a node contain nothing of these keyspaces.
    Cleaned {
        /// The node.
        node: NodeIndex,
        /// Each keyspace, with the epoch in which its adoption began.
        adoptions: Vec<(KeyspaceId, Epoch)>,
    },
    /// Narrows the rule of an erased keyspace to that of its last name, so that the nodes outside it clean their files.
    Expunge(RuleChange),
}

/// The new rule of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RuleChange {
    keyspace: KeyspaceId,
    name: Name,
    datacenters: Datacenters,
}

impl RuleChange {
    /// Confines `keyspace`, which is called `name`, to `datacenters`. An empty set lifts the rule.
    pub fn new(keyspace: KeyspaceId, name: Name, datacenters: Datacenters) -> Self {
        Self { keyspace, name, datacenters }
    }
}

impl From<ResidencyEdit> for Edit {
    fn from(edit: ResidencyEdit) -> Self {
        SectionEdit::Residency(edit).to_edit()
    }
}

impl Residency {
    pub(super) fn describe(&self, canonical: &mut Canonical) {
        if *self != Self::default() {
            canonical.bytes(&codec::encode_payload(self).unwrap_or_default());
        }
    }
}

/// Formats datacenters as `--residency` takes them.
#[doc(hidden)]
pub fn describe_datacenters(datacenters: &Datacenters) -> String {
    datacenters.iter().map(Name::as_str).collect::<Vec<_>>().join(",")
}

/// Checks that `factors` has no replica outside the rule.
///
/// # Errors
/// The first datacenter that the rule excludes.
#[doc(hidden)]
pub fn check_residency<'a>(
    rule: &Datacenters,
    factors: impl IntoIterator<Item = (&'a Name, u8)>,
) -> Result<(), Refusal> {
    let Some((dc, _)) = factors.into_iter().find(|(dc, factor)| *factor > 0 && !rule.contains(*dc))
    else {
        return Ok(());
    };
    let permitted = describe_datacenters(rule);
    Err(Refusal::new(
        format!(
            "the keyspace cannot have replicas in `{dc}`, because its residency rule permits only {permitted}"
        ),
        format!(
            "omit `{dc}`, or permit it with the keyspace's option --residency {permitted},{dc}"
        ),
    ))
}

/// A client's topology has no rules.
#[doc(hidden)]
impl Topology {
    /// Whether any keyspace or name has a rule.
    pub fn has_residency(&self) -> bool {
        !self.residency.keyspaces.is_empty() || !self.residency.names.is_empty()
    }

    /// The rule of a keyspace.
    pub fn residency_of(&self, keyspace: KeyspaceId) -> Option<&Datacenters> {
        self.residency.keyspaces.get(&keyspace).map(|rule| &rule.datacenters)
    }

    /// The rule that a keyspace called `name` must obey. The temporary name of a restore has that of the final name.
    pub fn residency_of_name(&self, name: &Name) -> Option<&Datacenters> {
        let last = name.as_str().rsplit_once(RESTORING).and_then(|(last, _)| Name::new(last).ok());
        self.residency.names.get(last.as_ref().unwrap_or(name)).map(|(_, datacenters)| datacenters)
    }

    /// Each name that has a rule, with the keyspace that last had the name.
    pub fn ruled_names(&self) -> impl Iterator<Item = (&Name, KeyspaceId, &Datacenters)> {
        self.residency.names.iter().map(|(name, (owner, datacenters))| (name, *owner, datacenters))
    }

    /// Whether a rule reserves `name` for another keyspace than this one.
    pub fn is_reserved(&self, name: &Name, keyspace: KeyspaceId) -> bool {
        self.residency.names.get(name).is_some_and(|(owner, _)| *owner != keyspace)
    }

    /// Whether the rule of `keyspace` keeps it out of `dc`.
    pub fn excludes(&self, keyspace: KeyspaceId, dc: DcIndex) -> bool {
        self.residency_of(keyspace)
            .is_some_and(|rule| self.dc(dc).is_none_or(|dc| !rule.contains(&dc.name)))
    }

    /// The keyspaces whose rule does not hold yet, with the epoch in which their adoption began.
    pub fn adoptions(&self) -> impl Iterator<Item = (KeyspaceId, Epoch)> {
        self.residency
            .keyspaces
            .iter()
            .filter_map(|(id, rule)| Some((*id, rule.adoption.as_ref()?.since)))
    }

    /// The nodes outside the rule of `keyspace` whose files may still contain it. The rule holds if there are none.
    pub fn unclean_nodes(&self, keyspace: KeyspaceId) -> impl Iterator<Item = NodeIndex> {
        let adoption =
            self.residency.keyspaces.get(&keyspace).and_then(|rule| rule.adoption.as_ref());
        adoption.into_iter().flat_map(move |adoption| {
            let abroad = self.present().filter(move |(_, node)| self.excludes(keyspace, node.dc));
            abroad.map(|(index, _)| index).filter(|index| !adoption.clean.contains(index))
        })
    }

    /// Like [`unclean_nodes`](Self::unclean_nodes) of `owner`, and of the earlier keyspaces called `name`.
    pub fn unclean_nodes_of_name(&self, name: &Name, owner: KeyspaceId) -> BTreeSet<NodeIndex> {
        let earlier = self.residency.keyspaces.iter().filter(|(_, rule)| {
            rule.adoption.as_ref().is_some_and(|adoption| adoption.name == *name)
        });
        earlier.map(|(id, _)| *id).chain([owner]).flat_map(|id| self.unclean_nodes(id)).collect()
    }

    /// Whether nodes of `dc` are removing a keyspace from their files. Their dictionaries must not be copied meanwhile.
    pub fn is_cleaning(&self, dc: DcIndex) -> bool {
        self.adoptions().any(|(keyspace, _)| self.excludes(keyspace, dc))
    }
}

impl Topology {
    pub(super) fn change_residency(&mut self, edit: ResidencyEdit) -> Result<(), Refusal> {
        match edit {
            ResidencyEdit::Create(change) => self.set_rule(change, None),
            ResidencyEdit::Adopt(change) => {
                let adoption = match self.residency.keyspaces.get(&change.keyspace) {
                    Some(rule) if rule.datacenters.is_subset(&change.datacenters) => {
                        rule.adoption.clone()
                    }
                    _ => Some(Adoption {
                        since: self.epoch,
                        name: change.name.clone(),
                        clean: BTreeSet::new(),
                    }),
                };
                self.set_rule(change, adoption)
            }
            ResidencyEdit::Expunge(change) => self.expunge(change),
            ResidencyEdit::Cleaned { node, adoptions } => {
                for (keyspace, since) in adoptions {
                    let rule = Arc::make_mut(&mut self.residency).keyspaces.get_mut(&keyspace);
                    if let Some(adoption) = rule.and_then(|rule| rule.adoption.as_mut())
                        && adoption.since == since
                    {
                        adoption.clean.insert(node);
                    }
                }
                Ok(())
            }
        }
    }

    fn expunge(&mut self, change: RuleChange) -> Result<(), Refusal> {
        let RuleChange { keyspace, name, mut datacenters } = change;
        self.require_version(ClusterVersion::V8, "removing an erased keyspace from all files")?;
        if !self.is_erased(keyspace) {
            return Err(Refusal::new("the keyspace is not erased", "erase it first"));
        }
        if let Some(earlier) = self.residency_of(keyspace) {
            if earlier.is_subset(&datacenters) {
                return Ok(());
            }
            // The result may be empty: an erased keyspace needs no datacenter.
            datacenters.retain(|dc| earlier.contains(dc));
        }
        let clean = self.node_indices().filter(|node| self.is_clean(keyspace, *node)).collect();
        let adoption = Some(Adoption { since: self.epoch, name, clean });
        let rule = Rule { datacenters, adoption };
        Arc::make_mut(&mut self.residency).keyspaces.insert(keyspace, rule);
        Ok(())
    }

    /// Whether the rule of `keyspace` guarantees that no file of `node` contains it.
    pub(crate) fn is_clean(&self, keyspace: KeyspaceId, node: NodeIndex) -> bool {
        self.residency.keyspaces.get(&keyspace).is_some_and(|rule| {
            self.node(node).is_some_and(|node| self.excludes(keyspace, node.dc))
                && rule.adoption.as_ref().is_none_or(|adoption| adoption.clean.contains(&node))
        })
    }

    fn set_rule(
        &mut self,
        RuleChange { keyspace, name, datacenters }: RuleChange,
        adoption: Option<Adoption>,
    ) -> Result<(), Refusal> {
        if datacenters.is_empty() {
            let residency = Arc::make_mut(&mut self.residency);
            residency.keyspaces.remove(&keyspace);
            residency.names.remove(&name);
            return Ok(());
        }
        if keyspace == DEFAULT_KEYSPACE_ID {
            return Err(Refusal::new(
                "the `default` keyspace cannot have a residency rule",
                "create another keyspace for this data",
            ));
        }
        if let Some(unknown) = datacenters.iter().find(|dc| self.dc_by_name(dc).is_none()) {
            return Err(self.unknown_dc(unknown));
        }
        Arc::make_mut(&mut self.residency)
            .keyspaces
            .insert(keyspace, Rule { datacenters, adoption });
        self.reserve(&name, keyspace);
        Ok(())
    }

    /// Checks that `keyspace` obeys the rule of its new `name`, and gives that name the keyspace's rule.
    pub(super) fn take_name(&mut self, keyspace: KeyspaceId, name: &Name) -> Result<(), Refusal> {
        if let Some(rule) = self.residency_of_name(name)
            && self.residency_of(keyspace).is_none_or(|own| !own.is_subset(rule))
        {
            let permitted = describe_datacenters(rule);
            return Err(Refusal::new(
                format!(
                    "the name `{name}` has the residency rule {permitted}, which this keyspace lacks"
                ),
                "restore it under another name with --as NAME",
            ));
        }
        self.reserve(name, keyspace);
        Ok(())
    }

    fn reserve(&mut self, name: &Name, keyspace: KeyspaceId) {
        if let Some(rule) =
            self.residency_of(keyspace).filter(|_| !name.as_str().contains(RESTORING)).cloned()
        {
            Arc::make_mut(&mut self.residency).names.insert(name.clone(), (keyspace, rule));
        }
    }

    /// Ends the adoptions that wait for no node.
    pub(super) fn end_adoptions(&mut self) {
        let ended: Vec<_> = self
            .adoptions()
            .filter(|(keyspace, _)| self.unclean_nodes(*keyspace).next().is_none())
            .collect();
        for (keyspace, _) in ended {
            if let Some(rule) = Arc::make_mut(&mut self.residency).keyspaces.get_mut(&keyspace) {
                rule.adoption = None;
            }
        }
    }
}
