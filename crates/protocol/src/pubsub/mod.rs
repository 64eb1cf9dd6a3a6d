//! Publish and subscribe: which nodes get a message, and in which order.
//!
//! ```text
//! subscriber's node   Audience ── RelayedInterest ──▶ one node per datacenter ──▶ InterestIndex of every node
//! publisher's node    Outbox ── Batch ──▶ one node per datacenter ──▶ Inbox of each node with subscribers
//! ```
//!
//! Frames can be lost, duplicated and reordered. All calls need [`Feature::PubSub`](crate::wire::Feature::PubSub).
//!
//! Invariants
//! - A node delivers a message at most once.
//! - The messages that one process publishes in one keyspace are delivered in order.
//! - A message is in one batch for each datacenter with subscribers, and in no other.

mod inbox;
mod outbox;
mod audience;
mod index;
mod interest;
mod topic;

#[cfg(test)]
mod tests;

pub use audience::{Announcement, Audience, Destination, RelayedInterest};
pub use inbox::Inbox;
pub use index::InterestIndex;
pub use interest::{Announcer, Counts, Interest, InterestUpdate};
pub use outbox::{BATCHES_IN_FLIGHT_MAX, Batch, Origin, Outbox, Recipient};
pub use topic::{Publication, ScopedTopic, Topic, matching, topics_in};
