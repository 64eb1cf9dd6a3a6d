//! The optional parts that a topology uses. A release that lacks one of them cannot read its document.

use crate::scale::Scaling;
use crate::topology::{KeyspaceSettings, Topology};

/// A part of the document that was added after version 1.
pub(crate) enum Part<'a> {
    Owners,
    Scaling,
    Keyspaces,
    Intents,
    Passwords,
    Databases,
    Settings(&'a KeyspaceSettings),
    Network,
    Policy,
}

impl Topology {
    /// The parts in use that the cluster version does not imply.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        let parts = [
            self.has_moved().then_some(Part::Owners),
            (*self.scaling != Scaling::default()).then_some(Part::Scaling),
            self.has_changed_keyspaces().then_some(Part::Keyspaces),
            (!self.intents.is_empty()).then_some(Part::Intents),
            self.has_passwords().then_some(Part::Passwords),
            (!self.databases.is_empty()).then_some(Part::Databases),
            (!self.network.is_empty()).then_some(Part::Network),
            (!self.policy.is_empty()).then_some(Part::Policy),
        ];
        parts.into_iter().flatten().chain(self.settings.values().map(Part::Settings))
    }
}
