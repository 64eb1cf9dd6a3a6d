//! The call with which a client reads a page of a feed. The states travel as the reply's payload.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::ids::{KeyspaceId, Name, ReaderId};
use crate::quorum::Level;
use crate::record::{Cell, Checked, Lock};
use crate::scan::{KeyFilter, Segment};
use crate::time::WallTime;
use crate::topology::Right;
use crate::version::Timestamp;
use crate::wire::{CellMeta, Effect, Method, Rule, from_json, to_json};

/// The longest wait for a change. It is below the idle timeout of common proxies.
pub const WAIT_MAX: Duration = Duration::from_secs(30);

/// Reads one page of a change feed. All pages of a feed must name the same keys, segment and level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReadFeed {
    /// The keyspace.
    pub keyspace: Name,
    /// The keys to follow.
    #[serde(default)]
    pub keys: KeyFilter,
    /// The part of the token range to follow.
    #[serde(default)]
    pub segment: Segment,
    /// A majority level, `LOCAL_QUORUM` by default. Serial keyspaces use at least `QUORUM`.
    #[serde(default)]
    pub level: Option<Level>,
    /// Where the page starts.
    pub start: FeedStart,
    /// The maximum number of states, or 0 for the default of 1,000.
    #[serde(default)]
    pub states_max: u32,
    /// How long to wait for a change once the consumer has caught up. The request's timeout must be longer.
    #[serde(default)]
    pub wait: Duration,
    /// Asks for the [parts](FeedPage::parts) of transactions too. It needs a whole serial keyspace, and cluster version 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader: Option<ReaderId>,
}

/// Ends a long poll on the same connection, whose reply is no longer needed. Does nothing if it has ended already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CancelFeed {
    /// The request ID of the poll.
    pub request: u64,
}

/// Where a page starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FeedStart {
    /// A new feed of the writes that begin after the reply, which is immediate and has no states.
    Now,
    /// A new feed whose first pass returns all keys.
    Beginning,
    /// After the page that returned this cursor.
    Cursor(Bytes),
}

/// One page of a feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FeedPage {
    /// The ID of the keyspace.
    pub keyspace: KeyspaceId,
    /// The states, ordered by token and then by key.
    #[serde(skip)]
    pub states: Vec<FeedState>,
    /// Continues the feed after these states.
    pub cursor: Bytes,
    /// Set if this page completes a pass over the feed's keys. It tells up to which time the consumer has all writes.
    pub mark: Option<Mark>,
    /// The node's time after it had read the states.
    pub now: WallTime,
    /// The most keys of this keyspace that one node examined for the page.
    pub examined: u64,
    /// For a [reader](ReadFeed::reader): the version of each of the states, also of a deleted key.
    #[serde(skip)]
    pub versions: Vec<Timestamp>,
    /// For a reader: the groups of transactions that have committed, or become done, since the previous pass. Some may be repeats.
    #[serde(skip)]
    pub parts: Vec<FeedPart>,
}

/// What a committed group of transactions has done in one keyspace. Groups that backups ignore have none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FeedPart {
    /// Identifies the group in all its keyspaces.
    pub group: Lock,
    /// All its keyspaces, if it has several.
    pub keyspaces: Vec<KeyspaceId>,
    /// Its keys in this keyspace.
    pub keys: PartKeys,
}

/// The keys of a [`FeedPart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PartKeys {
    /// The part names the reader.
    Known {
        /// The new cells, whose timestamps are their versions.
        written: Vec<(Bytes, Cell)>,
        /// The keys that it has only read or checked.
        checked: Vec<Checked>,
    },
    /// It does not name the reader.
    Unnamed,
    /// It has forgotten them.
    Done,
}

/// The guarantee of a complete pass: the consumer has every write that was acknowledged before `time`, or a later state of its key,
/// if the quorums of the write and the feed intersect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Mark {
    /// When the pass began, by the coordinator's clock.
    pub time: WallTime,
    /// The datacenters whose `LOCAL_QUORUM` writes are covered.
    pub datacenters: Vec<Name>,
}

/// The state of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FeedState {
    /// The key.
    pub key: Bytes,
    /// The digest of its record. A state with the same digest is a repeat.
    pub digest: u64,
    /// Its causal context, or its version in a serial keyspace. Empty if the state is truncated.
    pub context: Bytes,
    /// The values, each prefixed with its type tag, oldest first and including expired ones. Empty if the key was deleted.
    pub values: Vec<(CellMeta, Bytes)>,
    /// Whether the key has more siblings than fit in a reply.
    pub is_truncated: bool,
}

impl ReadFeed {
    /// A page of all keys of `keyspace`, without waiting.
    pub fn new(keyspace: Name, start: FeedStart) -> Self {
        Self {
            keyspace,
            keys: KeyFilter::default(),
            segment: Segment::default(),
            level: None,
            start,
            states_max: 0,
            wait: Duration::ZERO,
            reader: None,
        }
    }

    /// Follows exactly one key. Only its replicas are queried.
    pub fn select_key(&mut self, key: Bytes) {
        let to = [&key[..], &[0]].concat().into();
        self.keys = KeyFilter { prefix: key, from: Bytes::new(), to };
        debug_assert!(self.single_key().is_some_and(|key| self.keys.takes(key)));
    }

    /// The key that [`select_key`](Self::select_key) has set.
    pub fn single_key(&self) -> Option<&Bytes> {
        let KeyFilter { prefix, to, .. } = &self.keys;
        (to.strip_prefix(&prefix[..]) == Some(&[0])).then_some(prefix)
    }
}

impl Method for ReadFeed {
    const NAME: &'static str = "feed.read";
    const EFFECT: Effect = Effect::Report;
    type Reply = FeedPage;

    fn rule(&self) -> Rule<'_> {
        Rule::Grant(&self.keyspace, Right::Read)
    }
}

impl CancelFeed {
    /// Cancels the poll with this request ID.
    pub fn new(request: u64) -> Self {
        Self { request }
    }
}

impl Method for CancelFeed {
    const NAME: &'static str = "feed.cancel";
    const EFFECT: Effect = Effect::Report;
    type Reply = ();

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}

impl FeedPage {
    /// Creates a page that has no states, and does not complete a pass over the keys.
    pub fn new(keyspace: KeyspaceId, cursor: Bytes, now: WallTime) -> Self {
        Self {
            keyspace,
            states: Vec::new(),
            cursor,
            mark: None,
            now,
            examined: 0,
            versions: Vec::new(),
            parts: Vec::new(),
        }
    }

    /// The JSON result and the payload of the reply.
    ///
    /// # Errors
    /// [`CodecError::TooLarge`] if the states exceed a payload.
    pub fn encode(&self) -> Result<(String, Bytes), CodecError> {
        let Self { states, versions, parts, .. } = self;
        let payload = if versions.is_empty() && parts.is_empty() {
            codec::encode_payload(states)?
        } else {
            codec::encode_payload(&(states, versions, parts))?
        };
        Ok((to_json(self), payload))
    }

    /// Decodes a reply.
    ///
    /// # Errors
    /// [`CodecError`] if it is malformed.
    pub fn decode(json: &str, payload: &[u8]) -> Result<Self, CodecError> {
        let (states, versions, parts) = match codec::decode_payload(payload) {
            // Only the page of a reader continues after its states.
            Err(CodecError::Trailing { .. }) => codec::decode_payload(payload)?,
            states => (states?, Vec::new(), Vec::new()),
        };
        Ok(Self { states, versions, parts, ..from_json(json)? })
    }
}

impl FeedPart {
    /// The part of `group` with these `keys`.
    pub fn new(group: Lock, keyspaces: Vec<KeyspaceId>, keys: PartKeys) -> Self {
        Self { group, keyspaces, keys }
    }
}

impl Mark {
    /// Creates the guarantee for a complete pass over the keys that began at `time`.
    pub fn new(time: WallTime, datacenters: Vec<Name>) -> Self {
        Self { time, datacenters }
    }
}
