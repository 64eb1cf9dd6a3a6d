//! Publish and subscribe: which nodes get a message, and in which order.
//!
//! ```text
//! subscriber's node   Audience ── RelayedInterest ──▶ one node per datacenter ──▶ InterestIndex of every node
//! publisher's node    Sender ── Batch ──▶ one node per datacenter ──▶ Inbox of each node with subscribers
//! ```
//!
//! Frames can be lost, duplicated and reordered.
//!
//! Invariants
//! - A node delivers a message at most once.
//! - The messages that one process publishes in one keyspace are delivered in order.
//! - A message is sent only to datacenters with subscribers, and once to each unless a call fails.
//! - A message is kept until each of its recipients has confirmed it, or is unreachable.

mod inbox;
mod sender;
mod chunks;
mod outbox;
mod audience;
mod index;
mod interest;
mod topic;

#[cfg(test)]
mod tests;

pub use audience::{Announcement, Audience, Destination, RelayedInterest};
pub use chunks::Finished;
pub use inbox::Inbox;
pub use index::InterestIndex;
pub use interest::{Announcer, Counts, Interest, InterestUpdate};
pub use outbox::{BATCHES_IN_FLIGHT_MAX, Batch, Origin, Outbox, Recipient};
pub use sender::{Outcome, Sender, Transmission};
pub use topic::{Publication, ScopedTopic, Topic, matching, topics_in};
