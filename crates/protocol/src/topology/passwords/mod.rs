//! Gateway passwords. The topology holds their hashes, so a node that was offline cannot bring a revoked one back.
//!
//! A password stands for the client certificate of the same name, and never for an admin. It has 256 random bits, so a plain SHA-256
//! needs neither a salt nor stretching.
//!
//! Invariants
//! - A name has at most [`PASSWORDS_PER_NAME`] passwords, and a hash has one name.
//! - No document for clients or operators contains a hash. Admins get them for backups.

#[cfg(test)]
mod tests;

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::{Edit, InternalEdit, Refusal, Topology};
use crate::collections::{VecMap, sort};
use crate::ids::Name;
use crate::limits::{PASSWORDS_MAX, PASSWORDS_PER_NAME};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;

/// The SHA-256 of a password. `Debug` shows only its ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PasswordHash(pub [u8; 32]);

/// Distinguishes the passwords of one name: the first four bytes of the hash, written in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PasswordId(pub u32);

/// A password's metadata, as shown to operators.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PasswordReport {
    /// The client name that grants refer to.
    pub name: Name,
    /// When it was created, by the operator's clock.
    pub created: WallTime,
    /// Its ID.
    pub id: PasswordId,
}

/// A password as a backup stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPassword {
    /// The client name.
    pub name: Name,
    /// The hash.
    pub hash: PasswordHash,
    /// When it was created.
    pub created: WallTime,
}

/// A change of passwords. Repeating it changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PasswordEdit {
    /// Adds a password.
    Create {
        /// The client name.
        name: Name,
        /// The hash; the password itself never reaches the cluster's storage.
        hash: PasswordHash,
        /// The time to show in lists.
        created: WallTime,
    },
    /// Removes passwords.
    Revoke {
        /// The client name.
        name: Name,
        /// The password's ID; `None` selects all passwords of that name.
        id: Option<PasswordId>,
    },
}

/// The name and creation time of each password.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Passwords(VecMap<PasswordHash, (Name, WallTime)>);

impl PasswordHash {
    /// The ID of the password.
    pub fn id(&self) -> PasswordId {
        let [a, b, c, d, ..] = self.0;
        PasswordId(u32::from_be_bytes([a, b, c, d]))
    }
}

impl Edit {
    /// Whether the edit changes passwords.
    pub fn changes_passwords(&self) -> bool {
        matches!(self, Self::Internal(InternalEdit::Password(_)))
    }
}

impl Passwords {
    /// Adds the passwords to a digest. A topology without any keeps the digest that earlier releases compute.
    pub(super) fn describe(&self, canonical: &mut Canonical) {
        for (hash, (name, created)) in &self.0 {
            canonical.bytes(&hash.0).text(name.as_str()).number(created.as_micros());
        }
    }
}

impl Topology {
    /// Whether any password exists.
    pub fn has_passwords(&self) -> bool {
        !self.passwords.0.is_empty()
    }

    /// The client name of the password with this hash.
    pub fn password_owner(&self, hash: &PasswordHash) -> Option<&Name> {
        self.passwords.0.get(hash).map(|(name, _)| name)
    }

    /// All passwords, sorted by name and then by creation time.
    pub fn passwords(&self) -> Vec<PasswordReport> {
        let report = |(hash, (name, created)): (&PasswordHash, &(Name, WallTime))| PasswordReport {
            name: name.clone(),
            created: *created,
            id: hash.id(),
        };
        let mut reports: Vec<PasswordReport> = self.passwords.0.iter().map(report).collect();
        sort::ascending(&mut reports);
        reports
    }

    /// All passwords with their hashes.
    pub fn stored_passwords(&self) -> Vec<StoredPassword> {
        let stored = |(hash, (name, created)): (&PasswordHash, &(Name, WallTime))| StoredPassword {
            name: name.clone(),
            hash: *hash,
            created: *created,
        };
        self.passwords.0.iter().map(stored).collect()
    }

    /// The IDs of the passwords of `name`, the oldest first.
    pub fn passwords_of(&self, name: &Name) -> Vec<PasswordId> {
        let own = self.passwords.0.iter().filter(|(_, (client, _))| client == name);
        let mut own: Vec<_> = own.map(|(hash, (_, created))| (*created, hash.id())).collect();
        sort::ascending(&mut own);
        own.into_iter().map(|(_, id)| id).collect()
    }

    pub(super) fn change_passwords(&mut self, edit: &PasswordEdit) -> Result<(), Refusal> {
        match edit {
            PasswordEdit::Create { name, hash, .. } if self.password_owner(hash) == Some(name) => {}
            PasswordEdit::Create { name, hash, created } => {
                self.check_new_password(name, hash)?;
                let replaced =
                    Arc::make_mut(&mut self.passwords).0.insert(*hash, (name.clone(), *created));
                assert!(replaced.is_none(), "a password never changes its name");
            }
            PasswordEdit::Revoke { name, id } => {
                let id = id.filter(|_| !seeded_bug(Mutant::RevokeTakesBoth));
                let passwords = &mut Arc::make_mut(&mut self.passwords).0;
                let before = passwords.len();
                passwords.retain(|hash, (client, _)| {
                    client != name || id.is_some_and(|id| id != hash.id())
                });
                assert!(before - passwords.len() <= PASSWORDS_PER_NAME, "other names keep theirs");
            }
        }
        debug_assert!(self.has_legal_passwords(), "edits keep the limits");
        Ok(())
    }

    fn check_new_password(&self, name: &Name, hash: &PasswordHash) -> Result<(), Refusal> {
        let existing = self.passwords_of(name);
        if self.password_owner(hash).is_some() || existing.contains(&hash.id()) {
            return Err(Refusal::new("this password or its ID is in use", "create another one"));
        }
        if let Some(oldest) = existing.first().filter(|_| existing.len() >= PASSWORDS_PER_NAME) {
            return Err(Refusal::new(
                format!("`{name}` already has {PASSWORDS_PER_NAME} passwords"),
                format!(
                    "revoke one first, such as the older: atoll password revoke {name} --id {oldest}"
                ),
            ));
        }
        if self.passwords.0.len() >= PASSWORDS_MAX {
            let found = format!("a cluster has at most {PASSWORDS_MAX} passwords");
            return Err(Refusal::new(found, "revoke unused ones"));
        }
        Ok(())
    }

    /// Whether the limits hold.
    pub(super) fn has_legal_passwords(&self) -> bool {
        let all = self.passwords();
        let mut by_name = all.chunk_by(|left, right| left.name == right.name);
        all.len() <= PASSWORDS_MAX && by_name.all(|same| same.len() <= PASSWORDS_PER_NAME)
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PasswordHash({})", self.id())
    }
}

impl fmt::Display for PasswordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl FromStr for PasswordId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u32::from_str_radix(text, 16).map(Self)
    }
}
