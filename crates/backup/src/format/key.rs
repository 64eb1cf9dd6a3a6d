//! The key file, and the keys that are derived from it.

use aws_lc_rs::aead::{AES_256_GCM, LessSafeKey, UnboundKey};
use aws_lc_rs::hmac;

/// The length of a key, and of a salt.
pub(super) const KEY_BYTES: usize = 32;

/// The encryption key of a repository.
#[derive(Clone)]
pub struct Key(hmac::Key);

impl Key {
    /// The content of a new key file: 64 random hexadecimal digits and a newline.
    pub fn generate() -> String {
        hex::encode(random()) + "\n"
    }

    /// Reads a key file. White space and a byte order mark are ignored.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.trim_start_matches('\u{feff}').replace(char::is_whitespace, "");
        let bytes = hex::decode(digits).ok().filter(|bytes| bytes.len() == KEY_BYTES)?;
        Some(Self(hmac::Key::new(hmac::HMAC_SHA256, &bytes)))
    }

    /// A public fingerprint, which tells a wrong key from a damaged object.
    pub fn id(&self) -> u64 {
        let tag = hmac::sign(&self.0, b"atoll backup key id");
        tag.as_ref().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }

    /// The key of the one object that has this salt.
    pub(super) fn for_object(&self, salt: &[u8]) -> LessSafeKey {
        let derived = hmac::sign(&self.0, &[b"atoll backup object", salt].concat());
        LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, derived.as_ref())
                .expect("SHA-256 has the length of the key"),
        )
    }
}

pub(super) fn random() -> [u8; KEY_BYTES] {
    let mut bytes = [0; KEY_BYTES];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    bytes
}
