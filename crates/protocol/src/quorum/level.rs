//! The names of the consistency levels, as clients write them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::units::is_word;

/// A consistency level: the replicas that must respond for a request to succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Level {
    /// One replica in any datacenter.
    One,
    /// Two replicas in any datacenters.
    Two,
    /// Three replicas in any datacenters.
    Three,
    /// One replica of the local datacenter.
    LocalOne,
    /// A majority of the local datacenter's replicas.
    LocalQuorum,
    /// A majority of all replicas.
    Quorum,
    /// A majority of the replicas of each datacenter.
    EachQuorum,
    /// Every replica.
    All,
    /// A local quorum, plus at least one replica in each of `k` other datacenters. Written
    /// `LOCAL_QUORUM+k`, with `k` from 1 to 31.
    LocalQuorumPlus(u8),
}

/// An error from parsing a [`Level`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{text}` is not a consistency level: use ONE, TWO, THREE, LOCAL_ONE, LOCAL_QUORUM, QUORUM, EACH_QUORUM, ALL, \
     or LOCAL_QUORUM+k with k from 1 to 31"
)]
pub struct LevelParseError {
    /// The input, truncated to 64 characters.
    pub text: String,
}

impl Level {
    /// Every level without a parameter, in the order of the documentation.
    pub const NAMED: [Self; 8] = [
        Self::One,
        Self::Two,
        Self::Three,
        Self::LocalOne,
        Self::LocalQuorum,
        Self::Quorum,
        Self::EachQuorum,
        Self::All,
    ];

    /// The name, without a parameter.
    fn name(self) -> &'static str {
        match self {
            Self::One => "ONE",
            Self::Two => "TWO",
            Self::Three => "THREE",
            Self::LocalOne => "LOCAL_ONE",
            Self::LocalQuorum => "LOCAL_QUORUM",
            Self::Quorum => "QUORUM",
            Self::EachQuorum => "EACH_QUORUM",
            Self::All => "ALL",
            Self::LocalQuorumPlus(_) => "LOCAL_QUORUM+",
        }
    }

    /// Returns `true` if the level waits only for replicas in the local datacenter.
    pub fn is_local(self) -> bool {
        matches!(self, Self::LocalOne | Self::LocalQuorum)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LocalQuorumPlus(others) => f.pad(&format!("{}{others}", self.name())),
            named => f.pad(named.name()),
        }
    }
}

impl Serialize for Level {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::LocalQuorumPlus(_) => serializer.serialize_str(&self.to_string()),
            named => serializer.serialize_str(named.name()),
        }
    }
}

impl<'de> Deserialize<'de> for Level {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::text::parse(deserializer)
    }
}

impl FromStr for Level {
    type Err = LevelParseError;

    /// Parses a level, [ignoring case and separators](is_word).
    fn from_str(text: &str) -> Result<Self, LevelParseError> {
        // Fast path: every request carries its level in the canonical spelling.
        let printed = Self::NAMED.into_iter().find(|level| text == level.name());
        let typed = || Self::NAMED.into_iter().find(|level| is_word(text, level.name()));
        if let Some(level) = printed.or_else(typed) {
            return Ok(level);
        }
        // `parse` alone would also take a sign and leading zeros.
        let is_plain =
            |digits: &&str| digits.bytes().all(|b| b.is_ascii_digit()) && !digits.starts_with('0');
        let others = text
            .split_once('+')
            .filter(|(level, _)| is_word(level, Self::LocalQuorum.name()))
            .map(|(_, others)| others)
            .filter(is_plain)
            .and_then(|digits| digits.parse().ok());
        match others {
            Some(count @ 1..=31) => Ok(Self::LocalQuorumPlus(count)),
            _ => Err(LevelParseError { text: text.chars().take(64).collect() }),
        }
    }
}

impl TryFrom<String> for Level {
    type Error = LevelParseError;
    fn try_from(text: String) -> Result<Self, LevelParseError> {
        text.parse()
    }
}

impl From<Level> for String {
    fn from(level: Level) -> Self {
        level.to_string()
    }
}
