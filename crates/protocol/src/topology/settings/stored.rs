//! How a topology stores the *extended* keyspace settings: all except the TTL and the record size limit.
//!
//! Invariants
//! - Defaults are not stored. Without other values, a topology has the digest and the document of releases without extensions.
//! - Settings are encoded in name order, so the digest does not depend on which other settings a release has.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::{IndexDefinitions, KeyspaceSettings, Reads};
use crate::codec::CodecError;
use crate::collections::VecMap;
use crate::ids::{Epoch, KeyspaceId};
use crate::limits::INDEX_DEFINITIONS_BYTES_MAX;
use crate::topology::digest::Canonical;
use crate::topology::{Edit, InternalEdit, Refusal, Topology};

/// The settings other than the TTL and the record size limit, for each keyspace that has any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::topology) struct StoredSettings(VecMap<KeyspaceId, KeyspaceSettings>);

impl StoredSettings {
    pub(in crate::topology) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::topology) fn describe(&self, canonical: &mut Canonical) {
        if !self.is_empty() {
            canonical.text(&self.encode());
        }
    }

    pub(in crate::topology) fn encode(&self) -> String {
        let sorted: VecMap<_, _> =
            self.0.iter().map(|(id, settings)| (id, settings.members())).collect();
        serde_json::to_string(&sorted).expect("its keys are numbers and strings")
    }

    pub(in crate::topology) fn decode(json: &[u8]) -> Result<Self, CodecError> {
        let malformed = |detail| CodecError::Malformed { detail };
        let stored =
            Self(serde_json::from_slice(json).map_err(|error| malformed(error.to_string()))?);
        let checked = stored.0.values().try_for_each(KeyspaceSettings::check_extended);
        checked.map(|()| stored).map_err(|refusal| malformed(refusal.to_string()))
    }
}

impl Edit {
    /// The edit for those `settings` other than the TTL, the record size limit and the residency rule, if there are any.
    #[doc(hidden)]
    pub fn for_extended_settings(
        keyspace: KeyspaceId,
        settings: &KeyspaceSettings,
    ) -> Option<Self> {
        let stored = KeyspaceSettings { residency: None, ..settings.extended() };
        let members = Some(stored.members()).filter(|members| !members.is_empty())?;
        let json = Value::from_iter(members).to_string();
        Some(Self::Internal(InternalEdit::Settings { keyspace, json }))
    }
}

impl KeyspaceSettings {
    /// Whether these are the settings of a merged keyspace.
    #[doc(hidden)]
    pub fn is_merged(&self) -> bool {
        self.data_types == Some(true)
    }
}

impl Topology {
    /// A keyspace's non-default settings, except the TTL and the record size limit. A client's topology has none.
    #[doc(hidden)]
    pub fn extended_settings(&self, keyspace: KeyspaceId) -> Option<&KeyspaceSettings> {
        self.settings.0.get(&keyspace)
    }

    /// Whether a keyspace was created with the kind `merged`.
    #[doc(hidden)]
    pub fn is_merged(&self, keyspace: KeyspaceId) -> bool {
        self.extended_settings(keyspace).is_some_and(KeyspaceSettings::is_merged)
    }

    /// Whether holders may answer the linearizable gets of a keyspace alone.
    #[doc(hidden)]
    pub fn has_local_reads(&self, keyspace: KeyspaceId) -> bool {
        keyspace.is_serial()
            && self.extended_settings(keyspace).is_some_and(|its| its.reads == Some(Reads::Local))
    }

    /// Whether a keyspace has local reads, or had them in an earlier epoch.
    #[doc(hidden)]
    pub fn ever_had_local_reads(&self, keyspace: KeyspaceId) -> bool {
        keyspace.is_serial()
            && self.extended_settings(keyspace).is_some_and(|its| its.had_local_reads.is_some())
    }

    /// The keyspaces that have or ever had local reads.
    #[doc(hidden)]
    pub fn keyspaces_with_leases(&self) -> impl Iterator<Item = KeyspaceId> {
        self.settings.0.iter().filter_map(|(id, settings)| settings.had_local_reads.map(|_| *id))
    }

    /// The indexes of all keyspaces that have any, including dropped keyspaces.
    #[doc(hidden)]
    pub fn indexes(&self) -> impl Iterator<Item = (KeyspaceId, &IndexDefinitions)> {
        self.settings.0.iter().filter_map(|(id, settings)| Some((*id, settings.indexes.as_ref()?)))
    }

    /// The storage quota of a keyspace in bytes.
    #[doc(hidden)]
    pub fn quota(&self, keyspace: KeyspaceId) -> Option<u64> {
        self.extended_settings(keyspace)?.quota_bytes
    }

    /// All storage quotas, including those of dropped keyspaces.
    #[doc(hidden)]
    pub fn quotas(&self) -> impl Iterator<Item = (KeyspaceId, u64)> {
        self.settings.0.iter().filter_map(|(id, settings)| Some((*id, settings.quota_bytes?)))
    }

    /// The current `keep_deletions` of a keyspace.
    #[doc(hidden)]
    pub fn keep_deletions(&self, keyspace: KeyspaceId) -> Duration {
        self.extended_settings(keyspace)
            .and_then(|settings| settings.keep_deletions)
            .unwrap_or_default()
    }

    /// A lower bound for the values to which `keep_deletions` was lowered after the epoch `since`; `None` if it was not lowered.
    #[doc(hidden)]
    pub fn keep_deletions_lowered(&self, keyspace: KeyspaceId, since: Epoch) -> Option<Duration> {
        let (epoch, lowest) = self.extended_settings(keyspace)?.keep_deletions_lowered?;
        (epoch > since).then_some(lowest)
    }

    pub(in crate::topology) fn change_settings(
        &mut self,
        keyspace: KeyspaceId,
        json: &str,
    ) -> Result<(), Refusal> {
        if self.is_erased(keyspace) {
            return Err(Refusal::new(
                "the data of the keyspace was erased",
                "create a new keyspace",
            ));
        }
        let mut members =
            self.extended_settings(keyspace).map(KeyspaceSettings::members).unwrap_or_default();
        members.extend(parse(json)?.extended().members());
        let defaults = KeyspaceSettings::extended_defaults().members();
        members.retain(|name, value| defaults.get(name) != Some(value));
        let mut changed = parse(&Value::from_iter(members).to_string())?;
        changed.check_extended()?;
        if self.is_merged(keyspace) && changed.data_types.is_none() {
            return Err(Refusal::new(
                "a merged keyspace cannot change its kind",
                "create a new keyspace",
            ));
        }
        changed.check_indexes_fit(keyspace)?;
        let others = self.indexes().filter(|(id, _)| *id != keyspace).map(|(_, indexes)| indexes);
        let size = |indexes| serde_json::to_string(indexes).map_or(0, |json| json.len());
        if others.chain(&changed.indexes).map(size).sum::<usize>() > INDEX_DEFINITIONS_BYTES_MAX {
            return Err(Refusal::new(
                format!(
                    "the definitions of all indexes would exceed {INDEX_DEFINITIONS_BYTES_MAX} bytes"
                ),
                "drop unused indexes, or erase dropped keyspaces",
            ));
        }
        let keep = changed.keep_deletions.unwrap_or_default();
        if keep < self.keep_deletions(keyspace) {
            let lowest =
                changed.keep_deletions_lowered.map_or(keep, |(_, lowest)| keep.min(lowest));
            changed.keep_deletions_lowered = Some((self.epoch(), lowest));
        }
        if changed.reads == Some(Reads::Local) {
            changed.had_local_reads = Some(true);
        }
        assert!(changed.released_edits().is_empty(), "each setting is stored in one place");
        self.remove_settings(keyspace);
        if !changed.is_empty() {
            Arc::make_mut(&mut self.settings).0.insert(keyspace, changed);
        }
        Ok(())
    }

    pub(in crate::topology) fn remove_settings(&mut self, keyspace: KeyspaceId) {
        Arc::make_mut(&mut self.settings).0.remove(&keyspace);
    }
}

fn parse(json: &str) -> Result<KeyspaceSettings, Refusal> {
    serde_json::from_slice(json.as_bytes()).map_err(|error| {
        Refusal::new(format!("invalid keyspace settings: {error}"), "correct them")
    })
}
