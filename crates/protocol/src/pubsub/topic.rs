//! Channels, patterns and messages, with their size limits.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::KeyspaceId;
use crate::limits::KEY_BYTES_MAX;
use crate::redis::glob_matches;
use crate::wire::Invalid;

/// The longest channel name or pattern. It bounds the time to match them, which is proportional to the product of their lengths.
const NAME_BYTES_MAX: usize = KEY_BYTES_MAX;

/// The largest message: a quarter of the replication queue to another datacenter.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// The memory overhead charged per subscription or message. It exceeds the overhead of their encodings.
const OVERHEAD_BYTES: usize = 128;

/// What a client subscribes to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Topic {
    /// One channel.
    Channel(Bytes),
    /// The channels that match a glob pattern.
    Pattern(Bytes),
}

/// A topic in the database with this keyspace.
pub type ScopedTopic = (KeyspaceId, Topic);

/// A published message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Publication {
    /// Its channel.
    pub channel: Bytes,
    /// Its contents.
    pub payload: Bytes,
}

impl Topic {
    /// The channel name or the pattern.
    pub fn name(&self) -> &Bytes {
        let (Self::Channel(name) | Self::Pattern(name)) = self;
        name
    }

    /// The bytes that a subscription to it counts against memory limits.
    pub fn charged_bytes(&self) -> usize {
        self.name().len() + OVERHEAD_BYTES
    }

    /// A copy that does not keep a connection's buffer alive.
    ///
    /// # Errors
    /// The name is too long.
    pub fn checked_copy(&self) -> Result<Self, Invalid> {
        match self {
            Self::Channel(name) => copy("channel name", name, NAME_BYTES_MAX).map(Self::Channel),
            Self::Pattern(name) => copy("pattern", name, NAME_BYTES_MAX).map(Self::Pattern),
        }
    }
}

impl Publication {
    /// Copies a message.
    ///
    /// # Errors
    /// The channel name or the payload is too long.
    pub fn new(channel: &[u8], payload: &[u8]) -> Result<Self, Invalid> {
        Ok(Self {
            channel: copy("channel name", channel, NAME_BYTES_MAX)?,
            payload: copy("message", payload, MESSAGE_BYTES_MAX)?,
        })
    }

    /// The bytes that it counts against memory limits.
    pub fn charged_bytes(&self) -> usize {
        self.channel.len() + self.payload.len() + OVERHEAD_BYTES
    }
}

/// The entries of `topics` in `keyspace`.
pub fn topics_in<V>(
    topics: &BTreeMap<ScopedTopic, V>,
    keyspace: KeyspaceId,
) -> impl Iterator<Item = (&Topic, &V)> {
    starting_at(topics, keyspace, Topic::Channel(Bytes::new()))
}

/// The entries of `topics` that receive the messages of `channel`: the channel itself, and then the patterns.
pub fn matching<'a, V>(
    topics: &'a BTreeMap<ScopedTopic, V>,
    keyspace: KeyspaceId,
    channel: &'a Bytes,
) -> impl Iterator<Item = (&'a Topic, &'a V)> {
    let exact = topics.get_key_value(&(keyspace, Topic::Channel(channel.clone())));
    let patterns =
        starting_at(topics, keyspace, Topic::Pattern(Bytes::new())).filter(|(topic, _)| {
            debug_assert!(matches!(topic, Topic::Pattern(_)), "patterns sort after channels");
            glob_matches(topic.name(), channel)
        });
    exact.map(|((_, topic), value)| (topic, value)).into_iter().chain(patterns)
}

fn starting_at<V>(
    topics: &BTreeMap<ScopedTopic, V>,
    keyspace: KeyspaceId,
    first: Topic,
) -> impl Iterator<Item = (&Topic, &V)> {
    let rest = topics.range((keyspace, first)..);
    rest.map_while(move |((id, topic), value)| (*id == keyspace).then_some((topic, value)))
}

fn copy(what: &str, bytes: &[u8], limit: usize) -> Result<Bytes, Invalid> {
    if bytes.len() > limit {
        let detail = format!("the {what} has {} bytes; shorten it to {limit}", bytes.len());
        return Err(Invalid::Message { detail });
    }
    Ok(Bytes::copy_from_slice(bytes))
}
