//! Stored keys: token, keyspace, key.
//!
//! ```text
//! offset size            all integers big-endian, so that bytes sort as numbers
//!      0    8 token      xxh3 of keyspace and key, or group; its top bits are the partition
//!      8    8 keyspace
//!     16    … key
//! ```
//!
//! Keys are sorted by token, so a partition or a Merkle leaf is one contiguous range. So is a key group, sorted by key.

use std::ops::Range;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::limits::KEY_BYTES_MAX;
use atoll_protocol::scan::{KeyFilter, after_prefix};
use atoll_protocol::token::{Grouping, Partition, Partitions, Token};
use atoll_storage::KeyTags;
use bytes::{Buf, Bytes};

use crate::mutants::{Mutant, seeded_bug};

/// Bytes before the user's key.
const HEAD_BYTES: usize = 8 + 8;

/// The key of the entry that ties the store to its data directory (`server/node/opening.rs`). It sorts before all stored keys, so
/// record scans never see it.
pub const BINDING: &[u8] = &[0];

/// A key as the engine stores it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredKey {
    token: Token,
    bytes: Bytes,
}

impl StoredKey {
    /// The stored form of `key` in `keyspace`.
    pub fn new(keyspace: KeyspaceId, key: &[u8]) -> Self {
        let token = Token::of(keyspace, key);
        let mut bytes: Vec<u8> = Vec::with_capacity(HEAD_BYTES + key.len());
        bytes.extend_from_slice([token.0, keyspace.0].map(u64::to_be_bytes).as_flattened());
        bytes.extend_from_slice(key);
        Self { token, bytes: bytes.into() }
    }

    /// Validates a stored key received from a peer; `None` if it is invalid.
    ///
    /// Cost: one hash over the key. Without it a peer could store a key under a token where no read would find it.
    pub fn parse(bytes: Bytes) -> Option<Self> {
        let (token, keyspace) = (Self::head(&bytes)?, Self::keyspace_in(&bytes)?);
        let key = bytes.get(HEAD_BYTES..)?;
        let is_key = (1..=KEY_BYTES_MAX).contains(&key.len());
        (is_key && Token::of(keyspace, key) == token).then_some(Self { token, bytes })
    }

    /// Token in the bytes of a stored key.
    pub fn head(mut bytes: &[u8]) -> Option<Token> {
        bytes.try_get_u64().ok().map(Token)
    }

    /// Keyspace in the bytes of a stored key.
    pub fn keyspace_in(bytes: &[u8]) -> Option<KeyspaceId> {
        bytes.get(8..)?.try_get_u64().ok().map(KeyspaceId)
    }

    /// Selects the stored keys of `keyspaces`, for a quarantine.
    pub(crate) fn tags(keyspaces: impl Iterator<Item = KeyspaceId>) -> KeyTags {
        KeyTags::new(8, keyspaces.map(|keyspace| keyspace.0))
    }

    /// Extracts the user key from an encoded stored key.
    pub fn key_in(bytes: &[u8]) -> Option<&[u8]> {
        bytes.get(HEAD_BYTES..)
    }

    /// A lower bound for all keys of `keyspace` with this token.
    pub fn before(token: Token, keyspace: KeyspaceId) -> Self {
        let bytes = [token.0.to_be_bytes(), keyspace.0.to_be_bytes()].concat().into();
        Self { token, bytes }
    }

    /// The range of stored keys that have this token and match `keys`.
    pub fn group_range((token, keyspace): (Token, KeyspaceId), keys: &KeyFilter) -> Range<Vec<u8>> {
        let head = Self::before(token, keyspace).bytes;
        let begin = [&head[..], keys.first()].concat();
        let mut end = after_prefix([&head[..], &keys.prefix].concat());
        if !keys.to.is_empty() {
            end = end.min([&head[..], &keys.to].concat());
        }
        begin..end
    }

    /// Converts an inclusive token range into a half-open range of stored keys.
    pub fn range((first, last): (Token, Token)) -> Range<Vec<u8>> {
        let end = match last.0.checked_add(1) {
            Some(next) => next.to_be_bytes().to_vec(),
            // The range includes the highest token, so use an end that sorts after every valid key.
            None => vec![u8::MAX; HEAD_BYTES + KEY_BYTES_MAX + 1],
        };
        first.0.to_be_bytes().to_vec()..end
    }

    /// The user key, without token and keyspace.
    pub fn user_key(&self) -> Bytes {
        self.bytes.slice(HEAD_BYTES.min(self.bytes.len())..)
    }

    /// The hash that binds a context to this key. Keys of a group share a token, but must not accept each other's contexts.
    pub fn binding(&self) -> u64 {
        let Some(keyspace) = Self::keyspace_in(&self.bytes) else { return self.token.0 };
        match keyspace.grouping() {
            Ok(Grouping::Before(_) | Grouping::First(_))
                if !seeded_bug(Mutant::ContextBoundToGroup) =>
            {
                Token::of_key(keyspace, Self::key_in(&self.bytes).unwrap_or_default()).0
            }
            _ => self.token.0,
        }
    }

    /// The key's token.
    pub fn token(&self) -> Token {
        self.token
    }

    /// The key's partition.
    pub fn partition(&self, partitions: Partitions) -> Partition {
        partitions.partition_of(self.token)
    }

    /// The encoded key as a reference-counted buffer.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The stored bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A keyspace whose keys are grouped by the prefix before a slash.
    const MAIL: KeyspaceId = KeyspaceId(0x2473_BC2F_A701_16D5);

    #[test]
    fn keys_of_a_group_share_their_token_and_no_context() {
        let keys = ["u/1", "u/2", "v/1"].map(|key| StoredKey::new(MAIL, key.as_bytes()));
        assert_eq!(keys[0].token(), keys[1].token());
        assert_ne!(keys[0].token(), keys[2].token());
        assert_ne!(keys[0].binding(), keys[1].binding());
        let plain = StoredKey::new(KeyspaceId(1), b"u/1");
        assert_eq!(plain.binding(), plain.token().0, "contexts of earlier releases stay good");
    }

    #[test]
    fn a_range_of_a_group_has_the_keys_that_are_asked_for() {
        let stored = |key: &str| StoredKey::new(MAIL, key.as_bytes());
        let place = (stored("u/").token(), MAIL);
        let found = |prefix: &'static str, from: &'static str, to: &'static str| -> Vec<&str> {
            let [prefix, from, to] =
                [prefix, from, to].map(|text| Bytes::from_static(text.as_bytes()));
            let range = StoredKey::group_range(place, &KeyFilter { prefix, from, to });
            let all = ["u", "u/", "u/1", "u/12", "u/2", "u/\u{7f}"];
            let is_in = |key: &&str| range.contains(&stored(key).as_bytes().to_vec());
            all.into_iter().filter(is_in).collect()
        };
        assert_eq!(found("u/", "", ""), ["u/", "u/1", "u/12", "u/2", "u/\u{7f}"]);
        assert_eq!(found("u/1", "", ""), ["u/1", "u/12"]);
        assert_eq!(found("u/", "u/12", "u/3"), ["u/12", "u/2"]);
    }
}
