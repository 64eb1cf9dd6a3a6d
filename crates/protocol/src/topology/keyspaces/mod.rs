//! The mutable state of keyspaces: changed settings, grants and drops.
//!
//! Keyspace definitions are immutable (`definitions`, `keyspace`). Mutable state is part of the topology, so a node
//! that was offline cannot reintroduce stale state: its epoch is older.
//!
//! 1. In use: clients reach a keyspace by its name.
//! 2. Dropped: its name no longer resolves. Its data is retained until a set time, and it can be restored until then.
//! 3. Erased: it has no replicas any more, so that every node drops its records (`crates/node/src/control/rebalance/cleanup.rs`).
//!
//! Invariants
//! - The `default` keyspace is never dropped.
//! - After its first grant, a keyspace stays closed until it is explicitly opened. Revoking the last grant does not open it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::edit::Refusal;
use super::{ClusterVersion, DefaultAccess, Topology};
use crate::codec;
use crate::collections::VecMap;
use crate::ids::{DEFAULT_KEYSPACE_ID, Epoch, KeyspaceId, Name};
use crate::limits::{GRANTS_MAX, RECORD_BYTES_MAX_CEILING};
use crate::time::WallTime;

/// What a client may do with a keyspace. Each right includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Right {
    /// Gets and scans.
    Read,
    /// Puts and deletions.
    Write,
    /// Changes of the keyspace itself.
    Administer,
}

impl Right {
    /// The name used in commands and reports.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Administer => "administer",
        }
    }
}

/// A change of one keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyspaceEdit {
    /// Sets the default TTL; `None` for no expiry. Stored values keep their expiry time.
    Ttl(Option<Duration>),
    /// Sets the maximum size of key plus value in bytes. Larger stored records remain readable.
    RecordBytesMax(u32),
    /// Grants a client access. After the first grant, clients without one are denied.
    Grant(Name, Right),
    /// Revokes a client's grant.
    Revoke(Name),
    /// Opens the keyspace to all clients, as before the first grant.
    Open,
    /// Drops the keyspace. Its data is retained until this time.
    Drop(WallTime),
    /// Restores a dropped keyspace under this name.
    Name(Name),
    /// Permanently deletes the data of a dropped keyspace.
    Erase,
}

impl KeyspaceEdit {
    /// The edits that make a keyspace require grants, without changing its existing grants. They grant access to a placeholder
    /// client and revoke it again, which works in every release.
    #[doc(hidden)]
    pub fn closing() -> [Self; 2] {
        let placeholder: Name = Name::new("atoll.placeholder-for-closing").expect("a legal name");
        [Self::Grant(placeholder.clone(), Right::Read), Self::Revoke(placeholder)]
    }
}

/// Whether a keyspace is in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    #[default]
    InUse,
    Dropped {
        /// The epoch in which it was dropped.
        since: Epoch,
        /// The time until which its data is retained.
        until: WallTime,
    },
    Erased,
}

/// A default TTL that overrides that of the definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Lifetime {
    Unlimited,
    Limited(Duration),
}

/// The overrides of one keyspace. Where a field is `None`, the definition applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Changed {
    stage: Stage,
    name: Option<Name>,
    ttl: Option<Lifetime>,
    record_bytes_max: Option<u32>,
    /// Grants by client name; `None` if the keyspace is open to all clients.
    grants: Option<BTreeMap<Name, Right>>,
}

/// The overrides of all keyspaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyspaceChanges(VecMap<KeyspaceId, Changed>);

/// A dropped keyspace whose data is still retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dropped {
    /// The epoch in which it was dropped.
    pub since: Epoch,
    /// The time until which its data is retained.
    pub until: WallTime,
}

impl Topology {
    /// Adds the keyspace changes to a digest. Adds nothing if there are none, so that the digest matches that of older releases.
    pub(super) fn describe_keyspaces(&self, canonical: &mut Canonical) {
        if !self.keyspaces.0.is_empty() {
            // The encoding is a stable format. Ignoring an error is safe: state that is too large to encode cannot be stored
            // either.
            canonical.bytes(&codec::encode(&*self.keyspaces).unwrap_or_default());
        }
    }

    /// Whether any keyspace was changed after its creation.
    pub fn has_changed_keyspaces(&self) -> bool {
        !self.keyspaces.0.is_empty()
    }

    /// Whether both topologies have the same decided keyspaces, keyspace changes, settings and residency rules.
    pub fn has_same_keyspaces(&self, other: &Self) -> bool {
        self.keyspaces == other.keyspaces
            && self.definitions == other.definitions
            && self.settings == other.settings
            && self.residency == other.residency
    }

    fn changed(&self, keyspace: KeyspaceId) -> Option<&Changed> {
        self.keyspaces.0.get(&keyspace)
    }

    /// Whether a keyspace is neither dropped nor erased.
    pub fn is_in_use(&self, keyspace: KeyspaceId) -> bool {
        self.changed(keyspace).is_none_or(|changed| changed.stage == Stage::InUse)
    }

    /// Whether a keyspace was dropped after the epoch `planned`. Replicas refuse such requests: the name may mean another keyspace
    /// now, and a write would be acknowledged that no client can read.
    pub fn is_dropped_since(&self, keyspace: KeyspaceId, planned: Epoch) -> bool {
        self.changed(keyspace).is_some_and(|changed| match changed.stage {
            Stage::InUse => false,
            Stage::Dropped { since, .. } => planned < since,
            Stage::Erased => true,
        })
    }

    /// Whether the data of a keyspace was permanently deleted.
    pub fn is_erased(&self, keyspace: KeyspaceId) -> bool {
        self.changed(keyspace).is_some_and(|changed| changed.stage == Stage::Erased)
    }

    /// Whether any keyspace has been erased.
    pub fn has_erased(&self) -> bool {
        self.keyspaces.0.values().any(|changed| changed.stage == Stage::Erased)
    }

    /// Keyspaces that were dropped and can be restored.
    pub fn dropped_keyspaces(&self) -> impl Iterator<Item = (KeyspaceId, Dropped)> {
        self.keyspaces.0.iter().filter_map(|(id, changed)| match changed.stage {
            Stage::Dropped { since, until } => Some((*id, Dropped { since, until })),
            Stage::InUse | Stage::Erased => None,
        })
    }

    /// The name that overrides the one in the keyspace's definition, if any. A dropped keyspace keeps its last name, and so
    /// does one that was erased at cluster version 8 or later.
    pub fn name_of(&self, keyspace: KeyspaceId) -> Option<&Name> {
        self.changed(keyspace)?.name.as_ref()
    }

    /// The default TTL of a keyspace; `defined` if that was not changed.
    pub fn ttl_of(&self, keyspace: KeyspaceId, defined: Option<Duration>) -> Option<Duration> {
        match self.changed(keyspace).and_then(|changed| changed.ttl) {
            None => defined,
            Some(Lifetime::Unlimited) => None,
            Some(Lifetime::Limited(ttl)) => Some(ttl),
        }
    }

    /// The maximum size of key plus value in a keyspace; `defined` if that was not changed.
    pub fn record_bytes_max_of(&self, keyspace: KeyspaceId, defined: u32) -> u32 {
        self.changed(keyspace).and_then(|changed| changed.record_bytes_max).unwrap_or(defined)
    }

    /// Whether any keyspace is closed to some clients.
    pub fn has_grants(&self) -> bool {
        self.default_access() == DefaultAccess::Closed
            || self.keyspaces.0.values().any(|changed| changed.grants.is_some())
    }

    /// The grants of a keyspace; `None` if it is open to all clients.
    pub fn grants_of(&self, keyspace: KeyspaceId) -> Option<&BTreeMap<Name, Right>> {
        static NO_GRANTS: BTreeMap<Name, Right> = BTreeMap::new();
        match self.changed(keyspace) {
            Some(changed) => changed.grants.as_ref(),
            None => (self.default_access() == DefaultAccess::Closed).then_some(&NO_GRANTS),
        }
    }

    /// Makes the access to a keyspace independent of the cluster's default.
    pub(super) fn pin_access(&mut self, keyspace: KeyspaceId) {
        if self.changed(keyspace).is_none() {
            let grants: Option<BTreeMap<Name, Right>> = self.grants_of(keyspace).cloned();
            assert!(grants.as_ref().is_none_or(BTreeMap::is_empty), "a default names no client");
            Arc::make_mut(&mut self.keyspaces)
                .0
                .insert(keyspace, Changed { grants, ..Changed::default() });
        }
    }

    /// Changes one keyspace.
    pub(super) fn change_keyspace(
        &mut self,
        keyspace: KeyspaceId,
        edit: &KeyspaceEdit,
    ) -> Result<(), Refusal> {
        self.pin_access(keyspace);
        let was_closed = self.grants_of(keyspace).is_some();
        let mut changed = self.changed(keyspace).cloned().unwrap_or_default();
        let was_erased = changed.stage == Stage::Erased;
        changed.apply((keyspace, edit), self.epoch)?;
        assert!(
            !was_closed
                || changed.grants.is_some()
                || matches!(edit, KeyspaceEdit::Open | KeyspaceEdit::Erase),
            "no other change opens a keyspace"
        );
        assert!(!was_erased || changed.stage == Stage::Erased, "an erased keyspace stays so");
        assert!(
            keyspace != DEFAULT_KEYSPACE_ID || changed.stage == Stage::InUse,
            "the default keyspace stays"
        );
        if let KeyspaceEdit::Name(name) = edit {
            self.take_name(keyspace, name)?;
        }
        // The change may wait for a lost datacenter, and no other one can replace it.
        if changed.stage == Stage::Erased && self.residency_of(keyspace).is_some() {
            self.cancel_factor_change(keyspace);
        }
        if changed.stage == Stage::Erased && self.next_factors(keyspace).is_some() {
            let fix = "repeat this once that has ended";
            return Err(Refusal::new("the replicas of the keyspace are being changed", fix));
        }
        if changed.stage == Stage::Erased {
            self.remove_settings(keyspace);
            // A later residency rule of the name also covers what is left of this keyspace in files.
            if self.cluster_version() >= ClusterVersion::V8 {
                changed.name = self.name_of(keyspace).cloned();
            }
        }
        if self.changed(keyspace) != Some(&changed) {
            Arc::make_mut(&mut self.keyspaces).0.insert(keyspace, changed);
        }
        if self.keyspaces.grants() > GRANTS_MAX {
            let found = format!("all keyspaces together have at most {GRANTS_MAX} grants");
            return Err(Refusal::new(found, "have clients share the name in their certificates"));
        }
        Ok(())
    }

    /// Whether all keyspace changes are valid.
    pub(super) fn has_legal_keyspaces(&self) -> bool {
        let is_legal = |(id, changed): (&KeyspaceId, &Changed)| {
            let is_kept = *id != DEFAULT_KEYSPACE_ID || changed.stage == Stage::InUse;
            let ttl = changed.ttl != Some(Lifetime::Limited(Duration::ZERO));
            is_kept && ttl && changed.record_bytes_max != Some(0)
        };
        self.keyspaces.grants() <= GRANTS_MAX && self.keyspaces.0.iter().all(is_legal)
    }
}

impl KeyspaceChanges {
    fn grants(&self) -> usize {
        self.0.values().filter_map(|changed| changed.grants.as_ref()).map(BTreeMap::len).sum()
    }
}

impl Changed {
    fn apply(
        &mut self,
        (keyspace, edit): (KeyspaceId, &KeyspaceEdit),
        epoch: Epoch,
    ) -> Result<(), Refusal> {
        if self.stage == Stage::Erased && *edit != KeyspaceEdit::Erase {
            let fix = "create a new keyspace";
            return Err(Refusal::new("the data of the keyspace was erased", fix));
        }
        match edit {
            KeyspaceEdit::Ttl(None) => self.ttl = Some(Lifetime::Unlimited),
            KeyspaceEdit::Ttl(Some(Duration::ZERO)) => {
                let fix = "write `none` for no expiry";
                return Err(Refusal::new("with a lifetime of 0 values would never be seen", fix));
            }
            KeyspaceEdit::Ttl(Some(ttl)) => self.ttl = Some(Lifetime::Limited(*ttl)),
            KeyspaceEdit::RecordBytesMax(bytes) => {
                if *bytes == 0 || *bytes as usize > RECORD_BYTES_MAX_CEILING {
                    let fix = format!("write 1 to {RECORD_BYTES_MAX_CEILING}");
                    return Err(Refusal::new(format!("a limit of {bytes} bytes"), fix));
                }
                self.record_bytes_max = Some(*bytes);
            }
            KeyspaceEdit::Grant(client, right) => {
                self.grants.get_or_insert_default().insert(client.clone(), *right);
            }
            KeyspaceEdit::Revoke(client) => {
                let Some(grants) = &mut self.grants else {
                    let fix =
                        "give grants to the clients that may use it; that keeps all others out";
                    return Err(Refusal::new("the keyspace is open to every client", fix));
                };
                grants.remove(client);
            }
            KeyspaceEdit::Open => self.grants = None,
            KeyspaceEdit::Drop(until) => {
                if keyspace == DEFAULT_KEYSPACE_ID {
                    let fix = "delete its keys: atoll delete --prefix ''";
                    return Err(Refusal::new("the `default` keyspace cannot be dropped", fix));
                }
                let since = match self.stage {
                    Stage::Dropped { since, .. } => since,
                    Stage::InUse | Stage::Erased => epoch,
                };
                self.stage = Stage::Dropped { since, until: *until };
            }
            KeyspaceEdit::Name(name) => {
                self.name = Some(name.clone());
                self.stage = Stage::InUse;
            }
            KeyspaceEdit::Erase => match self.stage {
                Stage::InUse => {
                    return Err(Refusal::new("the keyspace is in use", "drop it first"));
                }
                // Clear everything else, so that an erased keyspace's grants stop counting against the limit on grants.
                Stage::Dropped { .. } | Stage::Erased => {
                    *self = Self { stage: Stage::Erased, ..Self::default() };
                }
            },
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
