//! The parts of a collection that a native lookup can read. `redis/part.rs` selects them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The part of a collection that a lookup reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Part {
    /// The value of a field of a map.
    Field(Bytes),
    /// `1`, if a set has this member.
    Contains(Bytes),
    /// The score of a member of a sorted set.
    Score(Bytes),
    /// The position of a member of a sorted set, from 0.
    Rank(Bytes, RankOrder),
    /// The first members of a sorted set, each followed by its score.
    Top(u32, RankOrder),
}

/// The end of a sorted set that has rank 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RankOrder {
    /// The highest score, as on a leaderboard.
    #[default]
    HighestFirst,
    /// The lowest score.
    LowestFirst,
}
