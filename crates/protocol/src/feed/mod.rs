//! Change feeds: the states of changed keys, read from the replicas without a log.
//!
//! 1. A [`Cursor`] holds a *position* for each node: a sequence number of its storage engine.
//! 2. A *pass* walks the key range in pages. Each node lists the keys that it has written after its position.
//! 3. A listed key is skipped if a quorum had the same record before, and is otherwise read at the feed's level ([`Candidate`]).
//! 4. At the end of the pass, the positions advance to where the nodes were at its start. That time is the [`Mark`].
//!
//! Invariants (I26)
//! - A record that a node holds at or below its position was delivered, or is covered by a delivered state, or predates the feed.
//! - Only states that a quorum holds are delivered, so the states of a key never go back.
//! - A page is refused once a deletion that the consumer lacks may have been purged.
//! - A page is refused if the data was rolled back to before the previous page (I55, [`StartHistory`]).
//!
//! Source: `docs/internals/decisions/0062-change-feeds.md`.

mod candidate;
mod cursor;
mod expiry;
pub mod peer;
mod history;
mod position;
mod part;
mod client;
#[cfg(test)]
mod tests;

pub use candidate::{Candidate, Step, merge};
pub use client::{
    CancelFeed, FeedPage, FeedPart, FeedStart, FeedState, Mark, PartKeys, ReadFeed, WAIT_MAX,
};
pub use cursor::{Cursor, CursorError, Scope};
pub use expiry::{Clock, Stamp};
pub use history::{Continuity, StartHistory, SyncMode};
pub use part::{Hidden, READER_LIFETIME};
pub use position::Position;
