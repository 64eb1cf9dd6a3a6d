//! Publish and subscribe (`docs/clients/pubsub.md`). The node routes and queues messages; this module holds one connection's side.
//!
//! Invariant: a topic's messages are sent only between the confirmations of its subscription and of its unsubscription.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{self, Poll, ready};

use atoll_node::request::service::{Closed, Message, Subscriber, Topic};
use atoll_protocol::pubsub::Publication;
use atoll_protocol::redis::ScanOptions;
use atoll_protocol::topology::Right;
use atoll_protocol::types::Reply;
use bytes::Bytes;
use parking_lot::Mutex;

use super::Redis;
use super::plan::{Plan, Planned, subcommand, unknown_subcommand};
use crate::connections::Slot;
use crate::pipeline::{Context, Error, Pending};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicKind {
    Channel,
    Pattern,
}

/// The subscriptions of one connection. Dropping it ends them.
#[derive(Default)]
pub(super) struct Subscriptions {
    /// `None` until it is needed.
    shared: Option<Arc<Shared>>,
    /// A message that arrived before its subscription was confirmed.
    early: Option<Message>,
}

/// What the connection shares with its running command.
struct Shared {
    subscriber: Subscriber,
    slot: Arc<Slot>,
    confirmed: Mutex<Confirmed>,
}

/// The subscriptions that the client has been told about.
#[derive(Default)]
struct Confirmed {
    /// The database of all of them.
    database: u16,
    channels: BTreeSet<Bytes>,
    patterns: BTreeSet<Bytes>,
    is_subscribing: bool,
}

impl Subscriptions {
    pub(super) fn is_active(&self) -> bool {
        self.database().is_some()
    }

    /// The number of their database; `None` without subscriptions.
    pub(super) fn database(&self) -> Option<u16> {
        let confirmed = self.shared.as_ref()?.confirmed.lock();
        (confirmed.count() > 0).then_some(confirmed.database)
    }

    pub(super) fn poll_message(&mut self, cx: &mut task::Context<'_>) -> Poll<Reply> {
        let Some(shared) = &self.shared else { return Poll::Pending };
        loop {
            let next = match self.early.take() {
                Some(message) => Ok(message),
                None => ready!(shared.subscriber.poll_next(cx)),
            };
            // `poll_closed` reports the end.
            let Ok(message) = next else { return Poll::Pending };
            let confirmed = shared.confirmed.lock();
            if confirmed.covers(&message) {
                return Poll::Ready(push_of(message));
            }
            if confirmed.is_subscribing {
                // The running command wakes the connection.
                self.early = Some(message);
                return Poll::Pending;
            }
        }
    }

    pub(super) fn poll_closed(&mut self, cx: &mut task::Context<'_>) -> Poll<Closed> {
        let Some(shared) = &self.shared else { return Poll::Pending };
        let reason = ready!(shared.subscriber.poll_closed(cx));
        *self = Self::default();
        Poll::Ready(reason)
    }

    fn shared(&mut self, context: &Context) -> Arc<Shared> {
        let create = || {
            Arc::new(Shared {
                subscriber: context.backend.service.subscriber(),
                slot: context.slot.clone(),
                confirmed: Mutex::default(),
            })
        };
        self.shared.get_or_insert_with(create).clone()
    }
}

impl TopicKind {
    fn topic(self, name: &Bytes) -> Topic {
        match self {
            Self::Channel => Topic::Channel(name.clone()),
            Self::Pattern => Topic::Pattern(name.clone()),
        }
    }
}

impl Confirmed {
    fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    fn names(&mut self, kind: TopicKind) -> &mut BTreeSet<Bytes> {
        match kind {
            TopicKind::Channel => &mut self.channels,
            TopicKind::Pattern => &mut self.patterns,
        }
    }

    fn covers(&self, message: &Message) -> bool {
        match &message.pattern {
            Some(pattern) => self.patterns.contains(pattern),
            None => self.channels.contains(&message.channel),
        }
    }

    fn confirmation(&self, command: &'static str, name: Reply) -> Reply {
        Reply::Array(vec![Reply::Bulk(command.into()), name, Reply::count(self.count())])
    }

    /// Updates what `CLIENT LIST` and eviction see.
    fn record(&self, slot: &Slot) {
        let mut details = slot.details();
        details.channels = self.channels.len();
        details.patterns = self.patterns.len();
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        Confirmed::default().record(&self.slot);
    }
}

/// Checks that a RESP2 subscriber may send the command `name`.
pub(super) fn check_allowed(name: &str) -> Result<(), Reply> {
    match name {
        "subscribe" | "psubscribe" | "unsubscribe" | "punsubscribe" | "ping" | "quit" | "reset" => {
            Ok(())
        }
        _ => Err(Reply::error(format_args!(
            "Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        ))),
    }
}

pub(super) fn subscribe(
    redis: &mut Redis,
    context: &mut Context,
    args: &[Bytes],
    kind: TopicKind,
) -> Planned {
    let database = redis.channels(context)?;
    let shared = redis.subscriptions.shared(context);
    let command = if kind == TopicKind::Channel { "subscribe" } else { "psubscribe" };
    // A copy frees the input buffer.
    let names: Vec<_> = args.iter().map(|name| Bytes::copy_from_slice(name)).collect();
    Ok(Plan::Pushes(Pending::lazy(async move {
        let topics: Vec<_> = names.iter().map(|name| kind.topic(name)).collect();
        shared.confirmed.lock().is_subscribing = true;
        let result =
            shared.subscriber.subscribe_all(&database.identity, &database.open, &topics).await;
        let mut confirmed = shared.confirmed.lock();
        confirmed.is_subscribing = false;
        result?;
        confirmed.database = database.open.database.number;
        let mut pushes = Vec::new();
        for name in names {
            confirmed.names(kind).insert(name.clone());
            pushes.push(confirmed.confirmation(command, Reply::Bulk(name)));
        }
        confirmed.record(&shared.slot);
        Ok(Reply::Array(pushes))
    })))
}

/// Without arguments, it ends all subscriptions of this `kind`.
pub(super) fn unsubscribe(
    redis: &mut Redis,
    context: &mut Context,
    args: &[Bytes],
    kind: TopicKind,
) -> Planned {
    let shared = redis.subscriptions.shared(context);
    let command = if kind == TopicKind::Channel { "unsubscribe" } else { "punsubscribe" };
    let mut names = args.to_vec();
    Ok(Plan::Pushes(Pending::lazy(async move {
        let mut confirmed = shared.confirmed.lock();
        if names.is_empty() {
            names.extend(confirmed.names(kind).iter().cloned());
        }
        let mut pushes = Vec::new();
        for name in names {
            shared.subscriber.unsubscribe(&kind.topic(&name));
            confirmed.names(kind).remove(&name);
            pushes.push(confirmed.confirmation(command, Reply::Bulk(name)));
        }
        if pushes.is_empty() {
            pushes.push(confirmed.confirmation(command, Reply::Null));
        }
        confirmed.record(&shared.slot);
        Ok(Reply::Array(pushes))
    })))
}

/// It waits for earlier commands in both pipeline modes, because a message often announces a write.
pub(super) fn publish(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let [channel, payload] = args.first_chunk().cloned().ok_or_else(Reply::syntax_error)?;
    let database = redis.channels(context)?;
    database.require(Right::Write)?;
    if redis.transaction.is_open() {
        // An oversized message must abort the transaction before its writes run.
        Publication::new(&channel, &payload)
            .map_err(|invalid| Error::Failed(Box::new(invalid.into())))?;
    }
    Plan::deferred(redis.after_deferred(context), channel.len() + payload.len(), async move {
        Ok(Reply::Integer(database.publish(&channel, &payload).await?.cast_signed()))
    })
}

pub(super) fn pubsub(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let database = redis.channels(context)?;
    let words = args.to_vec();
    let bytes = size_of_val(args) + args.iter().map(Bytes::len).sum::<usize>();
    Plan::deferred(redis.after_deferred(context), bytes, async move {
        Ok(inspect(&database.backend.service.subscriptions(&database.open), &words)?)
    })
}

fn inspect(counts: &BTreeMap<Topic, u64>, args: &[Bytes]) -> Result<Reply, Reply> {
    let is_channel = |topic: &&Topic| matches!(topic, Topic::Channel(_));
    let (name, values) = subcommand(args);
    Ok(match (&*name, values) {
        (b"channels", [] | [_]) => {
            let pattern = values.first().cloned().unwrap_or_else(|| "*".into());
            let filter = ScanOptions::parse(&["0".into(), "match".into(), pattern])?;
            let channels = counts.keys().filter(is_channel).map(Topic::name);
            Reply::Array(
                channels.filter(|name| filter.matches(name)).cloned().map(Reply::Bulk).collect(),
            )
        }
        (b"numsub", channels) => {
            let with_count = |channel: &Bytes| {
                let count = counts.get(&Topic::Channel(channel.clone())).copied().unwrap_or(0);
                [Reply::Bulk(channel.clone()), Reply::Integer(count.cast_signed())]
            };
            Reply::Array(channels.iter().flat_map(with_count).collect())
        }
        (b"numpat", []) => Reply::count(counts.keys().filter(|topic| !is_channel(topic)).count()),
        _ => unknown_subcommand(&name, "PUBSUB CHANNELS, NUMSUB and NUMPAT"),
    })
}

fn push_of(Message { channel, pattern, payload, .. }: Message) -> Reply {
    let kind = Bytes::from(if pattern.is_some() { "pmessage" } else { "message" });
    Reply::Array(
        [kind].into_iter().chain(pattern).chain([channel, payload]).map(Reply::Bulk).collect(),
    )
}
