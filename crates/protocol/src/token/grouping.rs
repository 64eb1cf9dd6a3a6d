//! Key grouping: which part of a key determines its partition.
//!
//! The rule is encoded in the keyspace id, so clients, replicas, hints and repair can locate a key without the definition:
//!
//! ```text
//! bits 63..42  hash of the definition
//!      41..40  kind: 0 ordinary, 1 serial; 2 (counter) is reserved
//!      39..32  rule: 0..=127 separator, 128..=191 the first 1 to 64 bytes, 255 the whole key; others are reserved
//!      31..0   MARK
//! ```
//!
//! An id without the mark denotes a keyspace that places each key independently.
//!
//! Invariants
//! - The rule of a keyspace never changes: it decides where its records are.
//! - An id of a kind or rule that this version does not know is refused, not guessed.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::KeyspaceId;

/// The low 32 bits of an id that encodes a rule. An id from an older release matches by chance with probability 2^-32.
const MARK: u32 = 0xA701_16D5;

/// The bit positions in a keyspace ID of its grouping rule, and of its kind (such as serial).
const RULE_SHIFT: u32 = 32;
const KIND_SHIFT: u32 = 40;

/// The value of the kind bits in the ID of a serial keyspace.
const SERIAL: u64 = 1;

/// The bit position in a keyspace ID at which the hash of its definition starts.
const HASH_SHIFT: u32 = 42;

/// The rule code for a one-byte prefix. Longer prefixes follow consecutively.
const FIRST_BYTES: u8 = 128;

/// The rule code for ungrouped keys.
const WHOLE_KEY: u8 = u8::MAX;

/// Maximum prefix length of [`Grouping::First`], in bytes.
pub const GROUP_BYTES_MAX: u8 = 64;

/// Selects the part of a key that determines its partition (the partition key). Keys that share it
/// form a *group* and are stored together, in key order.
#[doc(alias = "partition key")]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Grouping {
    /// The whole key, so that each key is placed independently. This is the default.
    #[default]
    WholeKey,
    /// The prefix before the first occurrence of this ASCII separator, or the whole key if there is
    /// none. A separator in the first byte is ignored.
    Before(u8),
    /// A prefix of this many bytes (1 to [`GROUP_BYTES_MAX`]), or the whole key if it is shorter.
    First(u8),
}

/// The keyspace's kind or grouping rule is from a newer release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the keyspace is of a kind that this version does not know; upgrade this node")]
pub struct UnknownKind;

impl Grouping {
    /// Returns `true` if the separator or prefix length is valid.
    pub fn is_legal(self) -> bool {
        match self {
            Self::WholeKey => true,
            Self::Before(separator) => separator.is_ascii(),
            Self::First(count) => (1..=GROUP_BYTES_MAX).contains(&count),
        }
    }

    /// Returns the group of `key`.
    pub fn group(self, key: &[u8]) -> &[u8] {
        let group = self.group_of_all(key).unwrap_or(key);
        assert!(group.len() <= key.len(), "a key begins with its group");
        group
    }

    /// Returns the group shared by all keys that start with `prefix`, or `None` if they may belong
    /// to different groups.
    pub fn group_of_all(self, prefix: &[u8]) -> Option<&[u8]> {
        match self {
            Self::WholeKey => None,
            Self::Before(separator) => {
                let behind_first = prefix.iter().skip(1).position(|byte| *byte == separator)?;
                prefix.get(..=behind_first)
            }
            Self::First(count) => prefix.get(..usize::from(count)),
        }
    }

    fn rule(self) -> u8 {
        match self {
            Self::WholeKey => WHOLE_KEY,
            Self::Before(separator) => separator,
            Self::First(count) => FIRST_BYTES - 1 + count,
        }
    }

    fn of_rule(rule: u8) -> Option<Self> {
        let grouping = match rule {
            WHOLE_KEY => Self::WholeKey,
            separator if separator.is_ascii() => Self::Before(separator),
            first => Self::First(first - FIRST_BYTES + 1),
        };
        grouping.is_legal().then_some(grouping)
    }
}

impl KeyspaceId {
    /// The id of a definition with this hash.
    pub(crate) fn of_hash(hash: u64, grouping: Grouping) -> Self {
        assert!(grouping.is_legal(), "checked before a keyspace is defined");
        let has_mark = hash & u64::from(u32::MAX) == u64::from(MARK);
        if grouping == Grouping::WholeKey {
            return Self(if has_mark { hash ^ 1 } else { hash });
        }
        let rule = u64::from(grouping.rule()) << RULE_SHIFT;
        let id = Self(hash >> HASH_SHIFT << HASH_SHIFT | rule | u64::from(MARK));
        debug_assert_eq!(id.grouping(), Ok(grouping));
        id
    }

    /// The id of the serial keyspace with the same definition and grouping.
    #[must_use]
    pub fn to_serial(self) -> Self {
        let rule = u64::from(self.grouping().unwrap_or_default().rule()) << RULE_SHIFT;
        Self(self.0 >> HASH_SHIFT << HASH_SHIFT | SERIAL << KIND_SHIFT | rule | u64::from(MARK))
    }

    /// Whether the writes of each key are decided by consensus.
    pub fn is_serial(self) -> bool {
        self.0 & u64::from(u32::MAX) == u64::from(MARK) && self.0 >> KIND_SHIFT & 0b11 == SERIAL
    }

    /// The grouping rule encoded in this id.
    ///
    /// # Errors
    /// [`UnknownKind`].
    pub fn grouping(self) -> Result<Grouping, UnknownKind> {
        if self.0 & u64::from(u32::MAX) != u64::from(MARK) {
            return Ok(Grouping::WholeKey);
        }
        let kind = self.0 >> KIND_SHIFT & 0b11;
        let rule = u8::try_from(self.0 >> RULE_SHIFT & 0xFF).map_err(|_| UnknownKind)?;
        Grouping::of_rule(rule).filter(|_| kind <= SERIAL).ok_or(UnknownKind)
    }
}

impl fmt::Display for Grouping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WholeKey => f.pad("-"),
            Self::Before(separator) => {
                f.pad(&format!("before {}", char::from(*separator).escape_default()))
            }
            Self::First(count) => f.pad(&format!("first {count} bytes")),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::token::Token;

    #[test]
    fn a_group_is_what_stands_before_the_first_separator() {
        let cases = [
            ("user:42/mail", "user:42"),
            ("user:42/mail/1", "user:42"),
            ("user:42/", "user:42"),
            ("user:42", "user:42"),
            ("/a/b", "/a"),
            ("/", "/"),
        ];
        for (key, group) in cases {
            let found = Grouping::Before(b'/').group(key.as_bytes());
            assert_eq!(std::str::from_utf8(found), Ok(group), "{key}");
        }
        assert_eq!(Grouping::First(3).group(b"abcdef"), b"abc");
        assert_eq!(Grouping::First(3).group(b"ab"), b"ab");
        assert_eq!(Grouping::WholeKey.group(b"a/b"), b"a/b");
    }

    #[test]
    fn only_a_prefix_with_the_whole_group_tells_it() {
        let by_slash = |prefix| Grouping::Before(b'/').group_of_all(prefix);
        assert_eq!([by_slash(b"user:4"), by_slash(b"")], [None, None]);
        assert_eq!(by_slash(b"user:4/"), Some(&b"user:4"[..]));
        assert_eq!(Grouping::First(3).group_of_all(b"ab"), None);
        assert_eq!(Grouping::First(3).group_of_all(b"abcd"), Some(&b"abc"[..]));
        assert_eq!(Grouping::WholeKey.group_of_all(b"abc"), None);
    }

    /// Golden values: the placement of stored records depends on them.
    #[test]
    fn ids_carry_their_rule() {
        let id = |grouping| format!("{:016x}", KeyspaceId::of_hash(u64::MAX / 3, grouping).0);
        assert_eq!(id(Grouping::WholeKey), "5555555555555555");
        assert_eq!(id(Grouping::Before(b'/')), "5555542fa70116d5");
        assert_eq!(id(Grouping::First(16)), "5555548fa70116d5");
        let by_chance = u64::from(MARK) | 0x2F << 32;
        assert_eq!(
            KeyspaceId::of_hash(by_chance, Grouping::WholeKey).grouping(),
            Ok(Grouping::WholeKey)
        );
    }

    #[test]
    fn kinds_of_later_versions_are_refused() {
        for (kind, rule) in [(1_u64, 192_u64), (2, 255), (3, 47), (0, 192), (0, 254)] {
            let id = KeyspaceId(kind << KIND_SHIFT | rule << RULE_SHIFT | u64::from(MARK));
            assert_eq!(id.grouping(), Err(UnknownKind), "{kind} {rule}");
        }
    }

    fn any_grouping() -> impl Strategy<Value = Grouping> {
        prop_oneof![
            Just(Grouping::WholeKey),
            (0..128_u8).prop_map(Grouping::Before),
            (1..=GROUP_BYTES_MAX).prop_map(Grouping::First),
        ]
    }

    proptest! {
        #[test]
        fn what_shares_a_group_shares_its_token(
            hash: u64,
            grouping in any_grouping(),
            key in "[a/]{1,6}",
            rest in "[a/]{0,4}",
        ) {
            let keyspace = KeyspaceId::of_hash(hash, grouping);
            prop_assert_eq!(keyspace.grouping(), Ok(grouping));
            let longer = key.clone() + &rest;
            let tokens = [&key, &longer].map(|key| Token::of(keyspace, key.as_bytes()));
            let groups = [&key, &longer].map(|key| grouping.group(key.as_bytes()));
            prop_assert_eq!(tokens[0] == tokens[1], groups[0] == groups[1]);
            if let Some(group) = grouping.group_of_all(key.as_bytes()) {
                prop_assert_eq!(group, groups[1]);
            }
        }
    }
}
