//! Publish and subscribe for gateways. Subscribing needs a read grant, and publishing a write grant.

use std::collections::BTreeMap;
use std::task::{Context, Poll};
use std::time::Duration;

use atoll_protocol::identity::Identity;
use atoll_protocol::pubsub::{Publication, Topic};
use atoll_protocol::topology::Right;
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use super::admission::Requirements;
use super::redis::{OpenDatabase, RedisService, database_of};
use crate::request::pubsub::{Closed, Message, Owner, Registration};

/// How long a subscription waits for a node that is starting.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(2);

/// The subscriptions of one connection, all in one database. Dropping it ends them.
pub struct Subscriber {
    service: RedisService,
    registration: Registration,
}

impl RedisService {
    /// A subscriber without subscriptions.
    pub fn subscriber(&self) -> Subscriber {
        Subscriber { service: self.clone(), registration: Registration::new(self.0.pubsub.clone()) }
    }

    /// Publishes a message, and returns the number of matching subscriptions that are known in the cluster. Subscribers get the
    /// messages of successive calls in order.
    ///
    /// # Errors
    /// The message is too large, the client may not write, or this node is overloaded or not serving. No subscriber gets it.
    pub fn publish(
        &self,
        client: &Identity,
        open: &OpenDatabase,
        channel: Bytes,
        payload: Bytes,
    ) -> Result<u64, Failure> {
        let service = &self.0;
        let view = service.cluster.view();
        let now = service.env.mono();
        let requirements = Requirements::data(&open.keyspace.name, Right::Write, None);
        service
            .admit(&view, client, &requirements, &[], now)
            .map_err(|obstacle| {
                service
                    .refusal(obstacle, now)
                    .unwrap_or_else(|| service.parts.not_serving("it is starting"))
            })
            .inspect_err(|failure| {
                service.note_gateway_refusal(&client.role, &requirements, failure)
            })?;
        database_of(&view, &open.keyspace, open.database.number)?;
        service.pubsub.publish(open.keyspace.id, Publication::new(&channel, &payload)?)
    }

    /// The number of subscribers of each topic of a database, on all reachable nodes.
    pub fn subscriptions(&self, open: &OpenDatabase) -> BTreeMap<Topic, u64> {
        self.0.pubsub.subscriptions(open.keyspace.id)
    }
}

impl Subscriber {
    /// Subscribes, and waits up to two seconds until the live nodes know it. Messages may be queued before it returns.
    ///
    /// # Errors
    /// A limit is reached, the client may not read, or it has subscriptions in another database. No topic was added.
    pub async fn subscribe_all(
        &self,
        client: &Identity,
        open: &OpenDatabase,
        topics: &[Topic],
    ) -> Result<(), Failure> {
        let requirements = Requirements::data(&open.keyspace.name, Right::Read, None);
        let deadline = self.service.0.env.mono().after(ADMISSION_TIMEOUT);
        self.service.admit(client, &requirements, &[], deadline).await?;
        let owner = Owner {
            client: client.clone(),
            database: open.database.number,
            keyspace: open.keyspace.id,
        };
        Ok(self.registration.subscribe(owner, topics).await?)
    }

    /// Ends a subscription, if it exists. Its queued messages stay queued.
    pub fn unsubscribe(&self, topic: &Topic) {
        self.registration.unsubscribe(topic);
    }

    /// Takes the next message. Only the task that polled last is woken.
    pub fn poll_next(&self, context: &mut Context<'_>) -> Poll<Result<Message, Closed>> {
        self.registration.poll_next(context)
    }

    /// Whether the node has closed it, for a caller that cannot take messages now.
    pub fn poll_closed(&self, context: &mut Context<'_>) -> Poll<Closed> {
        self.registration.poll_closed(context)
    }
}
