//! Stored keys: token, keyspace, key.
//!
//! ```text
//! offset size            all integers big-endian, so that bytes sort as numbers
//!      0    8 token      xxh3 of keyspace and key, or group; its top bits are the partition
//!      8    8 keyspace
//!     16    … key
//! ```
//!
//! Keys lie in token order: a partition, and a leaf of its Merkle tree, is one contiguous range. So is a group of keys, in their order.

use std::ops::Range;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::limits::KEY_BYTES_MAX;
use atoll_protocol::scan::KeyFilter;
use atoll_protocol::token::{Grouping, Partition, Partitions, Token};
use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::mutants::{Mutant, seeded_bug};

/// Bytes before the user's key.
const HEAD_BYTES: usize = 8 + 8;

/// Key under which the store says which data directory it belongs to (`server/node/opening.rs`). It sorts before all stored keys, so
/// that no scan of records meets it.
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
        let mut bytes = BytesMut::with_capacity(HEAD_BYTES + key.len());
        bytes.put_u64(token.0);
        bytes.put_u64(keyspace.0);
        bytes.put_slice(key);
        Self { token, bytes: bytes.freeze() }
    }

    /// Reads stored bytes that a peer sent; `None` if they are not those of a key.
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

    /// The key in the bytes of a stored key, as clients name it.
    pub fn key_in(bytes: &[u8]) -> Option<&[u8]> {
        bytes.get(HEAD_BYTES..)
    }

    /// The place before all keys of `keyspace` with this token.
    pub fn before(token: Token, keyspace: KeyspaceId) -> Self {
        let bytes = [token.0.to_be_bytes(), keyspace.0.to_be_bytes()].concat().into();
        Self { token, bytes }
    }

    /// The stored bytes of those of `keys` that have this token.
    pub fn group_range((token, keyspace): (Token, KeyspaceId), keys: &KeyFilter) -> Range<Vec<u8>> {
        let head = Self::before(token, keyspace).bytes;
        let begin = [&head[..], keys.first()].concat();
        let mut end = [&head[..], &keys.prefix].concat();
        // The least bytes above all that begin with these.
        while end.pop_if(|last| *last == u8::MAX).is_some() {}
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        if !keys.to.is_empty() {
            end = end.min([&head[..], &keys.to].concat());
        }
        begin..end
    }

    /// The stored bytes of all keys from one token to another, both inclusive: a half-open range.
    pub fn range((first, last): (Token, Token)) -> Range<Vec<u8>> {
        let end = match last.0.checked_add(1) {
            Some(next) => next.to_be_bytes().to_vec(),
            // Longer than any key, and above all.
            None => vec![u8::MAX; HEAD_BYTES + KEY_BYTES_MAX + 1],
        };
        first.0.to_be_bytes().to_vec()..end
    }

    /// The key as clients name it.
    pub fn user_key(&self) -> Bytes {
        self.bytes.slice(HEAD_BYTES.min(self.bytes.len())..)
    }

    /// The number that contexts of this key are bound to. Keys of one group share their token, and no context.
    pub fn binding(&self) -> u64 {
        let Some(keyspace) = Self::keyspace_in(&self.bytes) else { return self.token.0 };
        match keyspace.grouping() {
            Ok(Grouping::Before(_) | Grouping::First(_))
                if !seeded_bug(Mutant::ContextBoundToGroup) =>
            {
                Token::of_key(keyspace, &self.user_key()).0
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

    /// The stored bytes, to share.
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

    /// A keyspace whose keys are grouped by what stands before a slash.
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
