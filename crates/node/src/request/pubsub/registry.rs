//! The subscribers of this node, their topics and their queued messages.
//!
//! Invariant: a subscriber that cannot take a message is closed. It never continues after a gap that this node has caused.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use atoll_protocol::identity::Identity;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::pubsub::{Publication, ScopedTopic, Topic, matching};
use bytes::Bytes;

/// The limit on the bytes queued for one subscriber. It equals the default hard limit of Redis.
const SUBSCRIBER_QUEUE_BYTES_MAX: usize = 32 << 20;

/// The limit on the bytes queued for all subscribers. A message that several share counts once.
const NODE_QUEUE_BYTES_MAX: usize = 4 * SUBSCRIBER_QUEUE_BYTES_MAX;

/// The limit on the total size of a node's subscriptions: about 100,000 with short names. A list of all of them fits one frame.
const NODE_TOPIC_BYTES_MAX: usize = PAYLOAD_BYTES_MAX;

/// The limit on the subscription bytes of one subscriber.
const SUBSCRIBER_TOPIC_BYTES_MAX: usize = NODE_TOPIC_BYTES_MAX / 4;

/// The capacity that an empty queue keeps.
const IDLE_QUEUE_SLOTS: usize = 16;

pub(super) type SubscriberId = u64;

/// A message for a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The channel that it was published to.
    pub channel: Bytes,
    /// The pattern that matched, unless the subscription is to the channel itself.
    pub pattern: Option<Bytes>,
    /// Its contents.
    pub payload: Bytes,
}

/// Why the node has ended all subscriptions of a subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Closed {
    /// Too many messages were queued.
    #[error(
        "the subscriber reads too slowly: at most {} MiB of messages are queued for one connection, and {} MiB for all",
        SUBSCRIBER_QUEUE_BYTES_MAX >> 20,
        NODE_QUEUE_BYTES_MAX >> 20
    )]
    OutputLimit,
    /// The client may no longer read the database.
    #[error("the grant for this database was revoked")]
    GrantRevoked,
    /// The database number was removed, or its keyspace was dropped.
    #[error("the database was removed; see `atoll redis list`")]
    DatabaseRemoved,
    /// This node has left the cluster.
    #[error("this node was removed from the cluster; connect to another one")]
    NodeRemoved,
}

/// The subscribing client and its database.
#[derive(PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) client: Identity,
    pub(crate) database: u16,
    pub(crate) keyspace: KeyspaceId,
}

#[derive(Default)]
pub(super) struct Registry {
    last_id: SubscriberId,
    entries: BTreeMap<SubscriberId, Entry>,
    topics: BTreeMap<ScopedTopic, BTreeSet<SubscriberId>>,
    topic_bytes: usize,
    queued_bytes: usize,
    /// Counts the changes of `topics`.
    pub(super) version: u64,
    /// The topics whose subscribers have changed since the state was locked. They still have to be announced to the peers.
    pub(super) changed: Vec<ScopedTopic>,
    pub(super) delivered: u64,
    pub(super) slow_subscribers: u64,
}

#[derive(Default)]
struct Entry {
    owner: Option<Owner>,
    topics: BTreeSet<Topic>,
    topic_bytes: usize,
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    closed: Option<Closed>,
    waker: Option<Waker>,
}

struct Queued {
    publication: Arc<Publication>,
    pattern: Option<Bytes>,
}

impl Registry {
    pub(super) fn register(&mut self) -> SubscriberId {
        self.last_id += 1;
        self.entries.insert(self.last_id, Entry::default());
        self.last_id
    }

    pub(super) fn deregister(&mut self, id: SubscriberId) {
        self.clear(id);
        self.entries.remove(&id);
        debug_assert!(
            !self.entries.is_empty() || self.topic_bytes + self.queued_bytes == 0,
            "every byte belongs to a subscriber"
        );
    }

    /// Adds all of `topics`, or none and returns the reason.
    pub(super) fn subscribe(
        &mut self,
        id: SubscriberId,
        owner: Owner,
        mut topics: BTreeSet<Topic>,
    ) -> Result<(), String> {
        let node_bytes = self.topic_bytes;
        let keyspace = owner.keyspace;
        let entry = self.entry(id);
        if let Some(closed) = entry.closed {
            return Err(closed.to_string());
        }
        if !entry.topics.is_empty() && entry.owner.as_ref() != Some(&owner) {
            return Err("this connection has subscriptions in another database or as another user; unsubscribe first".to_owned());
        }
        topics.retain(|topic| !entry.topics.contains(topic));
        let bytes: usize = topics.iter().map(Topic::charged_bytes).sum();
        for (holder, used, limit) in [
            ("connection", entry.topic_bytes, SUBSCRIBER_TOPIC_BYTES_MAX),
            ("node", node_bytes, NODE_TOPIC_BYTES_MAX),
        ] {
            if used + bytes > limit {
                return Err(format!(
                    "the subscriptions of this {holder} would exceed {} MiB; unsubscribe, or use a pattern or another {holder}",
                    limit >> 20
                ));
            }
        }
        entry.owner = Some(owner);
        entry.topic_bytes += bytes;
        entry.topics.extend(topics.iter().cloned());
        self.topic_bytes += bytes;
        for topic in topics {
            self.change((keyspace, topic), |subscribers| subscribers.insert(id));
        }
        Ok(())
    }

    pub(super) fn unsubscribe(&mut self, id: SubscriberId, topic: &Topic) {
        let entry = self.entry(id);
        let Some(Owner { keyspace, .. }) = entry.owner else { return };
        let Some(topic) = entry.topics.take(topic) else { return };
        entry.topic_bytes -= topic.charged_bytes();
        self.topic_bytes -= topic.charged_bytes();
        self.change((keyspace, topic), |subscribers| subscribers.remove(&id));
    }

    /// Queues a message for each matching subscription, and returns their number.
    pub(super) fn deliver(&mut self, keyspace: KeyspaceId, publication: Publication) -> u64 {
        let publication = Arc::new(publication);
        let mut count = 0;
        let mut slow = BTreeSet::new();
        for (topic, subscribers) in matching(&self.topics, keyspace, &publication.channel) {
            let pattern = matches!(topic, Topic::Pattern(_)).then(|| topic.name());
            for id in subscribers {
                let entry = self.entries.get_mut(id).expect("a subscription has a subscriber");
                entry.queue.push_back(Queued {
                    publication: publication.clone(),
                    pattern: pattern.cloned(),
                });
                entry.queued_bytes += publication.charged_bytes();
                entry.wake();
                slow.extend((entry.queued_bytes > SUBSCRIBER_QUEUE_BYTES_MAX).then_some(*id));
                count += 1;
            }
        }
        if count > 0 {
            self.queued_bytes += publication.charged_bytes() + count * size_of::<Queued>();
        }
        // Drop this reference first: `pop` uses the reference count to detect that a message has left its last queue.
        drop(publication);
        while let Some(id) = slow.pop_first().or_else(|| self.slowest_beyond_node_limit()) {
            self.slow_subscribers += 1;
            self.close(id, Closed::OutputLimit);
        }
        self.delivered += count as u64;
        count as u64
    }

    /// Closes each subscriber with subscriptions for which `reason` returns `Some`.
    pub(super) fn close_if(&mut self, reason: impl Fn(&Owner) -> Option<Closed>) {
        let active = self.entries.iter().filter(|(_, entry)| !entry.topics.is_empty());
        let closing: Vec<_> =
            active.filter_map(|(id, entry)| Some((*id, reason(entry.owner.as_ref()?)?))).collect();
        for (id, reason) in closing {
            self.close(id, reason);
        }
    }

    pub(super) fn pop(&mut self, id: SubscriberId) -> Option<Message> {
        let entry = self.entry(id);
        let Queued { publication, pattern } = entry.queue.pop_front()?;
        if entry.queue.is_empty() {
            entry.queue.shrink_to(IDLE_QUEUE_SLOTS);
        }
        entry.queued_bytes -= publication.charged_bytes();
        self.queued_bytes -= size_of::<Queued>();
        if Arc::strong_count(&publication) == 1 {
            self.queued_bytes -= publication.charged_bytes();
        }
        let Publication { channel, payload, .. } = Arc::unwrap_or_clone(publication);
        Some(Message { channel, pattern, payload })
    }

    /// Polls whether the subscriber was closed. A new message also wakes the polling task.
    pub(super) fn poll_closed(&mut self, id: SubscriberId, context: &Context<'_>) -> Poll<Closed> {
        let entry = self.entry(id);
        entry.waker = Some(context.waker().clone());
        entry.closed.map_or(Poll::Pending, Poll::Ready)
    }

    pub(super) fn topics(&self) -> &BTreeMap<ScopedTopic, BTreeSet<SubscriberId>> {
        &self.topics
    }

    fn topics_of(&mut self, id: SubscriberId) -> &BTreeSet<Topic> {
        &self.entry(id).topics
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    fn slowest_beyond_node_limit(&self) -> Option<SubscriberId> {
        if self.queued_bytes <= NODE_QUEUE_BYTES_MAX {
            return None;
        }
        self.entries.iter().max_by_key(|(_, entry)| entry.queued_bytes).map(|(id, _)| *id)
    }

    fn close(&mut self, id: SubscriberId, reason: Closed) {
        self.clear(id);
        let entry = self.entry(id);
        entry.closed = Some(reason);
        entry.wake();
    }

    fn clear(&mut self, id: SubscriberId) {
        while let Some(topic) = self.topics_of(id).first().cloned() {
            self.unsubscribe(id, &topic);
        }
        while self.pop(id).is_some() {}
    }

    fn change(
        &mut self,
        topic: ScopedTopic,
        edit: impl FnOnce(&mut BTreeSet<SubscriberId>) -> bool,
    ) {
        let subscribers = self.topics.entry(topic.clone()).or_default();
        let has_changed = edit(subscribers);
        debug_assert!(has_changed, "both indexes have the same subscriptions");
        if subscribers.is_empty() {
            self.topics.remove(&topic);
        }
        self.version += 1;
        self.changed.push(topic);
    }

    fn entry(&mut self, id: SubscriberId) -> &mut Entry {
        self.entries.get_mut(&id).expect("a subscriber is registered until it is dropped")
    }
}

impl Entry {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
