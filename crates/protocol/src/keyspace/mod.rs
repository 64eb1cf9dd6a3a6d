//! Keyspaces: named sets of keys with replication factors, conflict mode, default TTL and size limit.
//!
//! A client asks for a definition; the node derives its id (`identity.rs`), adds a timestamp and checks it ([`KeyspaceMap::check`]).
//!
//! - From cluster version 8 the voters decide it, and it is part of the topology (`topology/definitions`).
//! - Before that, [`KeyspaceMap::insert_new`] adds it to a map beside the topology (`map.rs`), without a majority. Nodes exchange
//!   these maps when their digests differ, and [`KeyspaceMap::merge`] them.
//!
//! [`KeyspaceMap::with_decided`] combines both.
//!
//! Invariants
//! - A definition is never changed or removed. Equal definitions are the same keyspace. If merged definitions of one name conflict,
//!   the lowest (created, id) wins the name on every node, and each also gets a unique alias. A decided one always keeps its name.
//! - The `default` keyspace has id 1 and time 0, so no other definition of that name can displace it.
//!
//! Mutable state is part of the topology (`topology/keyspaces`, `topology/factors`). Clients and requests see [definitions with
//! that state applied](KeyspaceMap::as_changed).
//!
//! Units: `created` is a hybrid timestamp in microseconds; sizes are bytes.

use std::fmt;
use std::str::FromStr;

use crate::collections::tree_of;
use crate::ids::{DcIndex, Name};
use crate::limits::RECORD_BYTES_MAX_DEFAULT;
use crate::topology::digest::Canonical;
use crate::topology::{KeyspaceSettings, Topology};
use crate::units::is_word;

mod check;
mod expected;
mod predecessors;
mod map;
mod identity;
#[cfg(test)]
mod tests;

pub use crate::ids::DEFAULT_KEYSPACE_ID;
pub use crate::topology::definitions::{Conflict, Keyspace};
pub use expected::ExpectedKeyspace;
pub use map::{KeyspaceChange, KeyspaceExists, KeyspaceMap};

/// The name of the keyspace that every cluster starts with.
pub const DEFAULT_KEYSPACE_NAME: &str = "default";

/// The default limit on the size of key plus value, in bytes.
#[expect(clippy::cast_possible_truncation, reason = "the assertion below")]
pub const DEFAULT_RECORD_BYTES_MAX: u32 = RECORD_BYTES_MAX_DEFAULT as u32;

const _: () = assert!(DEFAULT_RECORD_BYTES_MAX as usize == RECORD_BYTES_MAX_DEFAULT);

/// An error in parsing a [`Conflict`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a conflict mode: write `siblings` or `lww`")]
pub struct ConflictError {
    /// The text as it was given.
    pub text: String,
}

impl Keyspace {
    /// The `default` keyspace: siblings, no TTL, each datacenter's own replication factor.
    ///
    /// # Panics
    /// Never: `default` is a legal name.
    pub fn default_for(topology: &Topology) -> Self {
        let name = Name::new(DEFAULT_KEYSPACE_NAME);
        let replicas = |dc: &crate::topology::Dc| (dc.name.clone(), dc.replication_factor);
        Self {
            id: DEFAULT_KEYSPACE_ID,
            name: name.expect("a constant that the tests check"),
            created: 0,
            replication_factor: tree_of(topology.dcs().iter().map(replicas)),
            conflict: Conflict::Siblings,
            ttl: None,
            record_bytes_max: DEFAULT_RECORD_BYTES_MAX,
        }
    }

    /// The conflict mode as users name it: `siblings`, `lww` or `serial`. [`Self::conflict`] of a serial keyspace is `lww`.
    pub fn conflict_name(&self) -> &'static str {
        if self.id.is_serial() { "serial" } else { self.conflict.as_str() }
    }

    /// Replicas in one datacenter; 0 where there are none.
    pub fn replicas_in(&self, topology: &Topology, dc: DcIndex) -> u8 {
        self.pairs(topology).find(|(table_dc, _)| *table_dc == dc).map_or(0, |(_, factor)| factor)
    }

    /// The current (datacenter, replication factor) pairs of the keyspace. Empty if it was erased.
    pub fn pairs(&self, topology: &Topology) -> impl Iterator<Item = (DcIndex, u8)> {
        let changed = topology.factors_of(self.id);
        let defined = self.replication_factor.iter().filter(move |_| changed.is_none());
        let pair = |(dc, replicas): (&Name, &u8)| Some((topology.dc_by_name(dc)?.0, *replicas));
        let defined = defined.filter(|(_, replicas)| **replicas > 0).filter_map(pair);
        let changed = changed.into_iter().flatten().map(|(dc, factor)| (*dc, *factor));
        let is_erased = topology.is_erased(self.id);
        changed.chain(defined).filter(move |_| !is_erased)
    }

    /// The target replication factors of a change in progress; empty without one.
    pub fn next_pairs(&self, topology: &Topology) -> impl Iterator<Item = (DcIndex, u8)> {
        let next = topology.next_factors(self.id);
        next.into_iter().flat_map(|next| &next.factors).map(|(dc, factor)| (*dc, *factor))
    }

    /// The definition, with the current name, settings and replication factors.
    pub fn as_changed(&self, topology: &Topology) -> Self {
        let name = |(dc, factor)| Some((topology.dc(dc)?.name.clone(), factor));
        let replication_factor = match topology.factors_of(self.id) {
            None => self.replication_factor.clone(),
            Some(_) => tree_of(self.pairs(topology).filter_map(name)),
        };
        Self {
            name: topology.name_of(self.id).unwrap_or(&self.name).clone(),
            replication_factor,
            ttl: topology.ttl_of(self.id, self.ttl),
            record_bytes_max: topology.record_bytes_max_of(self.id, self.record_bytes_max),
            ..self.clone()
        }
    }

    /// The current settings. Those other than the TTL and the size limit are available only in a node's topology, not a client's.
    #[doc(hidden)]
    pub fn settings(&self, topology: &Topology) -> KeyspaceSettings {
        KeyspaceSettings {
            ttl: Some(topology.ttl_of(self.id, self.ttl)),
            record_bytes_max: Some(topology.record_bytes_max_of(self.id, self.record_bytes_max)),
            residency: topology.residency_of(self.id).cloned(),
            ..topology
                .extended_settings(self.id)
                .map(KeyspaceSettings::extended)
                .unwrap_or_default()
        }
    }

    /// Whether this definition wins a name conflict with `other`. The lower (created, id) wins. The remaining fields break ties,
    /// so that nodes agree even if an id was reused.
    fn precedes(&self, other: &Self) -> bool {
        debug_assert_eq!(self.name, other.name, "only definitions of one name compete");
        let rank = |k: &Self| (k.created, k.id, k.conflict, k.ttl, k.record_bytes_max);
        (rank(self), &self.replication_factor) < (rank(other), &other.replication_factor)
    }

    fn digest_into(&self, canonical: &mut Canonical) {
        canonical.number(self.id.0).text(self.name.as_str()).number(self.created);
        self.digest_settings_into(canonical);
    }

    fn digest_settings_into(&self, canonical: &mut Canonical) {
        canonical.number(self.replication_factor.len() as u64);
        for (dc, replicas) in &self.replication_factor {
            canonical.text(dc.as_str()).number(u64::from(*replicas));
        }
        canonical.text(self.conflict.as_str());
        canonical.maybe_number(self.ttl.map(|ttl| ttl.as_secs()));
        canonical.number(self.ttl.map_or(0, |ttl| u64::from(ttl.subsec_nanos())));
        canonical.number(u64::from(self.record_bytes_max));
    }
}

impl Conflict {
    /// The mode's name: `siblings` or `lww`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Siblings => "siblings",
            Self::Lww => "lww",
        }
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Conflict {
    type Err = ConflictError;
    fn from_str(text: &str) -> Result<Self, ConflictError> {
        match text {
            text if is_word(text, "siblings") => Ok(Self::Siblings),
            text if is_word(text, "lww") || is_word(text, "last-write-wins") => Ok(Self::Lww),
            _ => Err(ConflictError { text: text.chars().take(64).collect() }),
        }
    }
}
