//! An administrator's client, which sends requests sequentially to explicitly chosen nodes.

use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::net::Link;
use atoll_node::runtime::env::Env;
use atoll_prng::Prng;
use atoll_protocol::ids::Epoch;
use atoll_protocol::wire::{ClusterView, Envelope, Extended, Reply, Request};
use atoll_quic::CONNECT_DEADLINE;
use bytes::Bytes;

use super::visitor::READ_DEADLINE;
use crate::clients;
use crate::exec::{ClockSetting, Owner, ProcessId};
use crate::net::Dial;
use crate::world::World;

/// The attempts in the final checks before a node counts as unresponsive.
pub(super) const ATTEMPTS: usize = 6;

/// An administrator's client.
pub(super) struct Admin {
    pub(super) env: Env,
    pub(super) prng: Prng,
    /// The number of requests sent so far.
    pub(super) requests: u64,
    /// Whether the clients' topology is complete apart from the cluster version. It omits autoscaling state and keyspace changes,
    /// and renumbers the nodes after many retirements.
    pub(super) sees_all: bool,
    /// The deadline of each request.
    pub(super) budget: Duration,
    pub(super) dial: Arc<dyn Dial>,
    link: Option<(usize, Arc<dyn Link>)>,
}

impl Admin {
    /// Creates an administrator on its own machine.
    pub(super) fn new(world: &World) -> Option<(Self, Owner)> {
        let number = world.count_clients();
        let prng = Prng::stream(world.plan().seed, &format!("admin/{number}"));
        let process = world.exec.add_process(ClockSetting::default(), prng.clone());
        let (owner, env) = world.exec.start_process(process);
        let dial = world.dialler(owner, &env)?;
        let workload = &world.plan().workload;
        let sees_all = workload.elastic
            + workload.data.keyspace_changes
            + workload.data.backups
            + workload.data.redis_clients
            + workload.data.local_readers
            + workload.data.counter_clients
            + workload.data.publish_burst
            + workload.data.feeds
            + workload.data.quota_values
            + workload.data.document_clients
            + workload.data.resident_pause_ms
            + workload.data.linked_keyspaces().saturating_sub(1)
            == 0
            && !world.plan().has_churn();
        Some((
            Self { env, dial, prng, link: None, requests: 0, sees_all, budget: READ_DEADLINE },
            owner,
        ))
    }

    /// Another client on the same machine, for a concurrent request.
    pub(super) fn sibling(&self) -> Self {
        let (env, prng, dial) = (self.env.clone(), self.prng.clone(), self.dial.clone());
        Self { env, prng, dial, link: None, ..*self }
    }

    /// Fetches a node's view of the cluster, with retries.
    pub(super) async fn view(&mut self, node: usize) -> Option<ClusterView> {
        for _ in 0..ATTEMPTS {
            if let Some((Reply::Cluster(view), _)) =
                self.ask(node, &Request::Cluster, Bytes::new()).await
            {
                return Some(view);
            }
        }
        None
    }

    /// Sends a request to a node, and returns the reply; `None` on a timeout.
    pub(super) async fn ask(
        &mut self,
        node: usize,
        request: &Request,
        payload: Bytes,
    ) -> Option<(Reply, Bytes)> {
        self.ask_extended(node, request.into(), payload).await
    }

    /// Like `ask`, for a request with extensions.
    pub(super) async fn ask_extended(
        &mut self,
        node: usize,
        request: Extended<&Request>,
        payload: Bytes,
    ) -> Option<(Reply, Bytes)> {
        let patience = self.env.mono().after(self.budget + CONNECT_DEADLINE);
        let env = self.env.clone();
        let answered = env.until(patience, self.exchange(node, request, payload)).await.flatten();
        if answered.is_none() {
            self.link = None;
        }
        answered
    }

    async fn exchange(
        &mut self,
        node: usize,
        request: Extended<&Request>,
        payload: Bytes,
    ) -> Option<(Reply, Bytes)> {
        let known = self.link.take().filter(|(to, link)| *to == node && !link.is_closed());
        let link = match known {
            Some((_, link)) => link,
            None => self.dial.dial(ProcessId(node)).await?,
        };
        self.link = Some((node, link.clone()));
        self.requests += 1;
        let envelope =
            Envelope { request: self.requests, epoch: Epoch(1), budget: Some(self.budget) };
        clients::exchange_frame(&*link, request.to_frame(payload, envelope).ok()?).await
    }
}
