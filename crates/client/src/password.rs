//! Generates and hashes gateway passwords.

use std::fmt;

use atoll_protocol::topology::PasswordHash;

/// Marks the text as an Atoll password for people and secret scanners.
const PREFIX: &str = "atoll_";

/// A gateway password. The `Debug` output omits the secret.
#[derive(Clone)]
pub struct Password(String);

impl Password {
    /// Generates a password with 256 random bits. It needs no quoting in URLs or shells.
    pub fn generate() -> Self {
        Self(format!("{PREFIX}{}", hex::encode(atoll_quic::random_secret())))
    }

    /// Returns the hash that the cluster stores for the password `text`.
    pub fn hash_of(text: &[u8]) -> PasswordHash {
        PasswordHash(atoll_quic::fingerprint(text))
    }

    /// Returns the hash of this password.
    pub fn hash(&self) -> PasswordHash {
        Self::hash_of(self.0.as_bytes())
    }

    /// Returns the password in plain text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<String> for Password {
    /// Wraps a previously [generated](Self::generate) password. Do not use a human-chosen password:
    /// the hash is too fast to resist guessing.
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Password({})", self.hash().id())
    }
}
