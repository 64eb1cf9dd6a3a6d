//! The client policy: whether new keyspaces are open, and the rate limits of clients.
//!
//! The default access applies to every keyspace that the topology has no entry for. A new keyspace is therefore closed from the
//! moment that it exists, without a vote.
//!
//! Invariants
//! - Changing the default changes the access to no existing keyspace.
//! - Defaults are never stored, so a cluster without a policy keeps the digest and the document of older releases.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::{Refusal, Topology};
use crate::codec::CodecError;
use crate::ids::{KeyspaceId, Name};
use crate::limits::RATE_LIMITS_MAX;

/// Who may use a new keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum DefaultAccess {
    /// Every client, until the first grant.
    #[default]
    Open,
    /// Only admins, and clients that get a grant.
    Closed,
}

/// The policy section. Its JSON is part of the digest, so a new member must be omitted while it has its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Policy {
    default_access: DefaultAccess,
    rate_limits: BTreeMap<Name, NonZeroU32>,
}

impl DefaultAccess {
    /// Its name in files and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Closed => "closed",
        }
    }
}

impl Policy {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn describe(&self, canonical: &mut Canonical) {
        if !self.is_empty() {
            canonical.text(&self.encode());
        }
    }

    /// Adds the default access to a digest. It covers only what a topology file can set, so that founding nodes notice when their
    /// files differ.
    pub(super) fn describe_default_access(&self, canonical: &mut Canonical) {
        if self.default_access != DefaultAccess::default() {
            canonical.text(self.default_access.name());
        }
    }

    pub(super) fn encode(&self) -> String {
        assert!(!self.is_empty(), "an empty section is omitted");
        serde_json::to_string(self).expect("its keys are strings")
    }

    pub(super) fn decode(json: &[u8]) -> Result<Self, CodecError> {
        serde_json::from_slice(json)
            .map_err(|error| CodecError::Malformed { detail: error.to_string() })
    }
}

impl Topology {
    /// Who may use a new keyspace. A client's topology always says `Open`.
    #[doc(hidden)]
    pub fn default_access(&self) -> DefaultAccess {
        self.policy.default_access
    }

    /// The requests per second that each node accepts, by client name. A client's topology has none.
    #[doc(hidden)]
    pub fn rate_limits(&self) -> &BTreeMap<Name, NonZeroU32> {
        &self.policy.rate_limits
    }

    pub(super) fn set_default_access(
        &mut self,
        access: DefaultAccess,
        existing: &BTreeSet<KeyspaceId>,
    ) {
        if access == self.default_access() {
            return;
        }
        let before: Self = self.clone();
        existing.iter().for_each(|keyspace| self.pin_access(*keyspace));
        Arc::make_mut(&mut self.policy).default_access = access;
        assert!(
            existing.iter().all(|id| self.grants_of(*id) == before.grants_of(*id)),
            "existing keyspaces keep their access"
        );
    }

    pub(super) fn set_rate_limit(
        &mut self,
        client: Name,
        limit: Option<NonZeroU32>,
    ) -> Result<(), Refusal> {
        let limits: &mut BTreeMap<Name, NonZeroU32> =
            &mut Arc::make_mut(&mut self.policy).rate_limits;
        assert!(limits.len() <= RATE_LIMITS_MAX, "decoding and earlier edits have checked it");
        match limit {
            Some(limit) => limits.insert(client, limit),
            None => limits.remove(&client),
        };
        if limits.len() > RATE_LIMITS_MAX {
            return Err(Refusal::new(
                format!("a cluster has at most {RATE_LIMITS_MAX} rate limits"),
                "remove one with `atoll client limit NAME unlimited`",
            ));
        }
        Ok(())
    }
}
