//! Derives a keyspace's id and unique alias from its definition.
//!
//! 1. [`Keyspace::derive_id`] hashes name and settings, so that equal definitions are one keyspace wherever they are
//!    created, also while nodes cannot reach each other. The time of creation is not part of it.
//! 2. [`Keyspace::own_name`] is an alias that keeps a keyspace reachable if its name has conflicting definitions:
//!    `carts.8f3a12c4` is the definition of `carts` whose id begins with `8f3a12c4`.
//!
//! Invariants
//! - A derived id is never that of the `default` keyspace.
//! - An alias is a valid name, and differs from the name that it is derived from.

use super::{DEFAULT_KEYSPACE_ID, Keyspace};
use crate::ids::{KeyspaceId, Name};
use crate::limits::NAME_BYTES_MAX;
use crate::token::Grouping;
use crate::topology::digest::Canonical;

/// A constant that is hashed into every derived keyspace id. Changing it would change all of them.
const GENERATION: u64 = 0;

/// The length of an alias's suffix: a dot and eight hexadecimal digits.
const SUFFIX_BYTES: usize = 9;

const _: () = assert!(SUFFIX_BYTES < NAME_BYTES_MAX);

impl Keyspace {
    /// Derives the id from the name and the settings, so that equal definitions have equal ids.
    pub fn derive_id(&self) -> KeyspaceId {
        self.derive_grouped_id(Grouping::WholeKey)
    }

    /// Like `derive_id`, but also encodes `grouping` in the id.
    pub fn derive_grouped_id(&self, grouping: Grouping) -> KeyspaceId {
        let mut canonical = Canonical::new();
        canonical.text("keyspace").number(GENERATION).text(self.name.as_str());
        self.digest_settings_into(&mut canonical);
        let hash = canonical.finish().max(DEFAULT_KEYSPACE_ID.0 + 1);
        let id = KeyspaceId::of_hash(hash, grouping);
        debug_assert_ne!(id, DEFAULT_KEYSPACE_ID, "that one exists from birth");
        id
    }

    /// The unique alias of this definition: its name, followed by the upper half of its id.
    ///
    /// # Panics
    /// Never: a prefix of a valid name is still valid with the suffix appended.
    pub fn own_name(&self) -> Name {
        let name = self.name.as_str();
        let digits = |number: u64| format!(".{:08x}", number >> 32);
        let mut suffix = digits(self.id.0);
        if name.ends_with(&suffix) {
            // The alias itself was taken by another keyspace. Hash again to get a suffix that is hard to guess.
            let mut canonical = Canonical::new();
            suffix = digits(canonical.text(name).number(self.id.0).finish());
        }
        debug_assert_eq!(suffix.len(), SUFFIX_BYTES, "the suffix has a fixed length");
        let stem = name.get(..NAME_BYTES_MAX - SUFFIX_BYTES).unwrap_or(name);
        Name::new(&format!("{stem}{suffix}")).expect("a legal name with digits behind it")
    }

    /// Returns a copy with `number` appended to the name, and an id derived from the new name. Used when the name of a dropped
    /// keyspace is reused.
    ///
    /// # Panics
    /// Never: as [`own_name`](Self::own_name).
    #[must_use]
    pub fn numbered(&self, number: u16, grouping: Grouping) -> Self {
        let (name, suffix) = (self.name.as_str(), format!(".{number}"));
        let stem = name.get(..NAME_BYTES_MAX - suffix.len()).unwrap_or(name);
        let name =
            Name::new(&format!("{stem}{suffix}")).expect("a legal name with digits behind it");
        let mut numbered = Self { name, ..self.clone() };
        numbered.id = numbered.derive_grouped_id(grouping);
        if self.id.is_serial() {
            numbered.id = numbered.id.to_serial();
        }
        numbered
    }

    /// Returns a copy renamed to its unique alias.
    #[must_use]
    pub fn under_own_name(&self) -> Self {
        Self { name: self.own_name(), ..self.clone() }
    }
}
