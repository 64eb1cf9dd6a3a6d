//! Publishers and subscribers. Like the connections of a gateway, they run in a node's process and end with it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::membership::Detection;
use atoll_node::request::service::{RedisService, Subscriber, Topic};
use atoll_node::runtime::env::Env;
use atoll_prng::Prng;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::SuspicionState;
use parking_lot::Mutex;

use super::World;
use super::shape::client_identity;
use crate::check::pubsub::{Published, Subscription, message_id};
use crate::exec::{Exec, Owner, ProcessId};
use crate::history::Affected;
use crate::net::Net;
use crate::plan::FaultKind;
use crate::record::Recorder;

/// The number of the Redis database used for publish and subscribe. Database 0 belongs to the Redis workload.
pub(crate) const PUBSUB_DATABASE: u16 = 1;

/// The channel that has a subscriber at every node. Each datacenter also has a channel of its name, with subscribers only there.
pub(crate) const SHARED_CHANNEL: &str = "shared";

/// The channel whose subscribers come and go.
const TRANSIENT_CHANNEL: &str = "transient";

/// The usual time between two bursts of a publisher, and between two attempts to subscribe.
const PAUSE: Duration = Duration::from_millis(200);

/// A subscription that takes this long may have hit its 2 s timeout while waiting for a node.
const SLOW_SUBSCRIPTION: Duration = Duration::from_millis(1_900);

/// Bursts of this size have incompressible padding, and can saturate a link. Only scenario tests use them.
const HEAVY_BURST: u32 = 50;

/// The state of the workload.
#[derive(Default)]
pub(super) struct Channels {
    /// When publishing under faults ends; `None` before it begins.
    until: Option<MonoTime>,
    /// The subscribers that have not ended, by their index in the log.
    open: Arc<Mutex<BTreeMap<usize, OpenSubscriber>>>,
    /// The links that some fault could have broken.
    fragile_links: Mutex<BTreeSet<(NodeIndex, NodeIndex)>>,
}

struct OpenSubscriber {
    owner: Owner,
    is_acknowledged: bool,
}

/// A publisher or subscriber that runs inside a node's process.
#[derive(Clone)]
struct Client {
    owner: Owner,
    node: NodeIndex,
    dc: Name,
    env: Env,
    exec: Exec,
    net: Net,
    detection: Detection,
    service: RedisService,
    identity: Identity,
    recorder: Recorder,
}

impl World {
    /// Starts clients in all present and future processes. They publish for `span`.
    pub(crate) fn open_channels(&mut self, span: Duration) {
        self.channels.until = Some(self.exec.now().after(span));
        (0..self.nodes.len()).for_each(|number| self.start_channel_clients(number));
    }

    pub(super) fn start_channel_clients(&self, number: usize) {
        let Some(until) = self.channels.until else { return };
        let Some(client) = self.channel_client(number) else { return };
        let channels = vec![SHARED_CHANNEL.to_owned(), client.dc.to_string()];
        self.start_subscriber(client.clone(), channels, Duration::MAX);
        let left = until.since(self.exec.now());
        self.start_subscriber(
            client.clone(),
            vec![TRANSIENT_CHANNEL.to_owned()],
            client.env.jitter(left / 2),
        );
        let mut channels: Vec<_> =
            self.topology.dcs().iter().map(|dc| dc.name.to_string()).collect();
        channels.extend([SHARED_CHANNEL, TRANSIENT_CHANNEL, "unused"].map(str::to_owned));
        let count = self.plan.workload.data.publish_burst;
        let end = client.env.mono().after(left);
        let owner = client.owner;
        let publish = async move {
            while client.env.mono() < end {
                client.publish_burst(count, &channels, &[]).await;
                client.env.sleep(client.env.jitter(PAUSE)).await;
            }
        };
        self.exec.spawn(owner, "publisher", Box::pin(publish));
    }

    /// Subscribes to `channel` at every node, for `span`.
    pub(crate) fn subscribe_everywhere(&self, channel: &str, span: Duration) {
        for client in self.channel_clients() {
            self.start_subscriber(client, vec![channel.to_owned()], span);
        }
    }

    /// The subscribers of `channel` at the members of the cluster, once all are acknowledged.
    pub(crate) fn acknowledged_subscribers(&self, channel: &str) -> Option<Vec<usize>> {
        let owners: Vec<_> = self.channel_clients().map(|client| client.owner).collect();
        let state = self.recorder.state();
        let has_channel =
            |index: usize| {
                state.pubsub.subscribers.get(index).is_some_and(|subscriber| {
                    subscriber.channels.iter().any(|name| name == channel)
                })
            };
        let open = self.channels.open.lock();
        let live = open.iter().filter(|(index, subscriber)| {
            owners.contains(&subscriber.owner) && has_channel(**index)
        });
        live.map(|(index, subscriber)| subscriber.is_acknowledged.then_some(*index)).collect()
    }

    /// Publishes a burst at every node, which the subscribers `owed_to` must get.
    pub(crate) fn publish_everywhere(&self, channel: &str, owed_to: &[usize]) {
        for client in self.channel_clients() {
            let count = self.plan.workload.data.publish_burst;
            let channels = [channel.to_owned()];
            let owed_to = owed_to.to_vec();
            let owner = client.owner;
            let publish = async move { client.publish_burst(count, &channels, &owed_to).await };
            self.exec.spawn(owner, "publisher", Box::pin(publish));
        }
    }

    /// Copies the outages so far to the message log, and notes which of them can break a connection.
    pub(crate) fn log_outages_for_messages(&self) {
        let can_break = |a, b| self.channels.fragile_links.lock().contains(&(a, b));
        let is_gone = |node| self.nodes.iter().all(|member| member.own.0 != node);
        if self.channels.fragile_links.lock().iter().any(|&(a, b)| is_gone(a) || is_gone(b)) {
            self.recorder.reach("messages crossed a broken link of a renumbered node");
        }
        let mut state = self.recorder.state();
        let mut outages = state.history.outages.clone();
        state.pubsub.outages.clone_from(&outages);
        outages.retain(|outage| !matches!(outage.of, Affected::Link(a, b) if !can_break(a, b)));
        state.pubsub.breaks = outages;
    }

    /// Notes the links that a fault can break, under the indices that their nodes have now. A little loss or jitter breaks none.
    pub(super) fn note_fragile_links(&self, kind: &FaultKind, affected: &[Affected]) {
        if !matches!(
            kind,
            FaultKind::Degrade {
                loss_per_mille: ..100,
                jitter_ms: ..1_000,
                bytes_per_second: 0,
                ..
            }
        ) {
            let links = affected.iter().filter_map(|affected| match *affected {
                Affected::Link(a, b) => Some((a, b)),
                Affected::Dead(_) | Affected::Node(_) => None,
            });
            self.channels.fragile_links.lock().extend(links);
        }
    }

    fn start_subscriber(&self, client: Client, channels: Vec<String>, span: Duration) {
        let owner = client.owner;
        let topics: Vec<_> = channels
            .iter()
            .map(|name| match client.node.0 % 2 {
                0 => Topic::Channel(name.clone().into()),
                _ => Topic::Pattern(format!("*{name}").into()),
            })
            .collect();
        let subscription = Subscription {
            node: client.node,
            dc: client.dc.clone(),
            channels,
            judged_from: None,
            received: Vec::new(),
        };
        let index = self.recorder.state().pubsub.subscribers.len();
        self.recorder.state().pubsub.subscribers.push(subscription);
        let open = self.channels.open.clone();
        open.lock().insert(index, OpenSubscriber { owner, is_acknowledged: false });
        let run = async move {
            let listen = async {
                let start = client.exec.now();
                let subscriber = client.subscribe(&topics).await;
                let now = client.exec.now();
                if let Some(subscription) =
                    client.recorder.state().pubsub.subscribers.get_mut(index)
                {
                    subscription.judged_from =
                        (now.since(start) < SLOW_SUBSCRIPTION).then_some(now);
                }
                open.lock().insert(index, OpenSubscriber { owner, is_acknowledged: true });
                client.receive(&subscriber, index).await;
            };
            match span {
                Duration::MAX => listen.await,
                span => _ = client.env.until(client.env.mono().after(span), listen).await,
            }
            open.lock().remove(&index);
        };
        self.exec.spawn(owner, "subscriber", Box::pin(run));
    }

    fn channel_clients(&self) -> impl Iterator<Item = Client> {
        (0..self.nodes.len()).filter_map(|number| self.channel_client(number))
    }

    fn channel_client(&self, number: usize) -> Option<Client> {
        let member = self.nodes.get(number)?;
        let (owner, node) = member.life.as_ref().filter(|(_, node)| !node.is_removed())?;
        let host = node.gateway_host();
        Some(Client {
            owner: *owner,
            node: member.own.0,
            dc: self.topology.dc(member.own.1)?.name.clone(),
            env: host.env().clone(),
            exec: self.exec.clone(),
            net: self.net.clone(),
            detection: node.detection().clone(),
            service: host.redis(),
            identity: client_identity(&self.topology)?,
            recorder: self.recorder.clone(),
        })
    }
}

impl Client {
    async fn subscribe(&self, topics: &[Topic]) -> Subscriber {
        let subscriber = self.service.subscriber();
        loop {
            if let Some(database) = self.service.open(&self.identity, PUBSUB_DATABASE)
                && subscriber.subscribe_all(&self.identity, &database, topics).await.is_ok()
            {
                return subscriber;
            }
            self.env.sleep(PAUSE).await;
        }
    }

    async fn receive(&self, subscriber: &Subscriber, index: usize) {
        while let Ok(message) = poll_fn(|context| subscriber.poll_next(context)).await {
            if let Some(subscription) = self.recorder.state().pubsub.subscribers.get_mut(index) {
                subscription.received.push((message_id(&message.payload), self.exec.now()));
            }
        }
    }

    /// Whether this node has marked a founder down on the word of others, although their own link works.
    fn hears_a_node_marked_down(&self) -> bool {
        self.detection.suspicions().suspicions.iter().any(|suspicion| {
            let peer = ProcessId(suspicion.node.0.into());
            suspicion.state == SuspicionState::Convicted
                && self.recorder.has_link(self.node, peer)
                && self.recorder.has_link(suspicion.node, self.owner.process)
                && !self.exec.is_paused(peer)
                && !self.net.is_troubled(self.owner.process, peer)
        })
    }

    /// Publishes `count` messages, close enough in time to be reordered, and far enough apart to form several batches.
    async fn publish_burst(&self, count: u32, channels: &[String], owed_to: &[usize]) {
        let mut prng = Prng::stream(self.env.random_u64(), "publisher");
        for _ in 0..count {
            let Some(database) = self.service.open(&self.identity, PUBSUB_DATABASE) else { return };
            let Some(channel) = prng.pick(channels).cloned() else { return };
            let id = self.recorder.state().pubsub.messages.len();
            let width = if prng.per_mille(50) { prng.index(4_000) } else { 0 };
            let mut payload = format!("{id:<width$}").into_bytes();
            if count >= HEAVY_BURST {
                let padding = payload.iter_mut().skip_while(|byte| **byte != b' ').skip(1);
                padding.for_each(|byte| *byte = u8::try_from(prng.below(256)).unwrap_or(0));
            }
            if self
                .service
                .publish(&self.identity, &database, channel.clone().into(), payload.into())
                .is_ok()
            {
                if channel == SHARED_CHANNEL && self.hears_a_node_marked_down() {
                    self.recorder
                        .reach("message published for a connected node that is marked down");
                }
                let publisher = (self.node, self.owner.life);
                self.recorder.state().pubsub.messages.push(Published {
                    publisher,
                    channel,
                    at: self.exec.now(),
                    owed_to: owed_to.to_vec(),
                });
            }
            self.env.sleep(Duration::from_micros(1 << prng.below(13))).await;
        }
    }
}
