//! The operations of one subscriber, after admission.

use std::sync::Arc;
use std::task::{Context, Poll};

use atoll_protocol::pubsub::Topic;
use atoll_protocol::wire::Invalid;

use super::PubSub;
use super::registry::{Closed, Message, Owner, SubscriberId};

/// A subscriber's entry in the registry, which is removed on drop.
pub(crate) struct Registration {
    pubsub: Arc<PubSub>,
    id: SubscriberId,
}

impl Registration {
    pub(crate) fn new(pubsub: Arc<PubSub>) -> Self {
        let id = pubsub.state.lock().registry.register();
        Self { pubsub, id }
    }

    pub(crate) async fn subscribe(&self, owner: Owner, topics: &[Topic]) -> Result<(), Invalid> {
        let pubsub = &self.pubsub;
        let topics = topics.iter().map(Topic::checked_copy).collect::<Result<_, _>>()?;
        pubsub.topology_watch.call_once(|| {
            pubsub.deps.tasks.spawn_until_stopped("pubsub-grants", watch_topology(pubsub.clone()));
        });
        // Check the grant and the database again, because the topology may have changed since admission.
        let version = pubsub.update(|state| match pubsub.reason_to_close(&owner) {
            Some(reason) => Err(reason.to_string()),
            None => {
                state.registry.subscribe(self.id, owner, topics).map(|()| state.registry.version)
            }
        });
        pubsub.confirmed(version.map_err(|detail| Invalid::Message { detail })?).await;
        Ok(())
    }

    pub(crate) fn unsubscribe(&self, topic: &Topic) {
        self.pubsub.update(|state| state.registry.unsubscribe(self.id, topic));
    }

    pub(crate) fn poll_next(&self, context: &Context<'_>) -> Poll<Result<Message, Closed>> {
        let registry = &mut self.pubsub.state.lock().registry;
        match registry.pop(self.id) {
            Some(message) => Poll::Ready(Ok(message)),
            None => registry.poll_closed(self.id, context).map(Err),
        }
    }

    pub(crate) fn poll_closed(&self, context: &Context<'_>) -> Poll<Closed> {
        self.pubsub.state.lock().registry.poll_closed(self.id, context)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.pubsub.update(|state| state.registry.deregister(self.id));
    }
}

/// Closes subscribers that lose their grant or their database, also while nothing is published.
async fn watch_topology(pubsub: Arc<PubSub>) {
    loop {
        let checked = pubsub.update(|state| state.epoch);
        pubsub.deps.cluster.later_epoch(checked).await;
    }
}
