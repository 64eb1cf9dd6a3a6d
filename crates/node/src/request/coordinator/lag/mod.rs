//! Replication lag: how far another datacenter is behind this one, in seconds.
//!
//! It is the age of the oldest write of this node that is not known to be stored in the other datacenter, less half the round
//! trip, which is the way back of the acknowledgement. A write is stored there once one replica there has it. Three things are
//! looked at (`book.rs`):
//!
//! 1. puts under way that no replica there has acknowledged yet;
//! 2. puts that were over before, until one of these replicas acknowledges them late, or hints have brought them to it;
//! 3. probes, twice a second: a question that is answered at once takes the place of a write where there are none.
//!
//! Writes that have no hint, because there was no room for it, are not known here. Anti-entropy brings them.

mod book;

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::PeerRequest;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::Coordinator;

pub(super) use book::LagBook;

/// Pause between two probes: a figure that follows within two seconds needs an answer in that time, also at a round trip of one.
const PROBE_EVERY: Duration = Duration::from_millis(500);

/// How long an answer counts: longer than any round trip. It limits the probes in flight to 16 for each datacenter.
const PROBE_DEADLINE: Duration = Duration::from_secs(8);

impl Coordinator {
    /// How far every other datacenter is behind this node.
    pub fn replication_lag(&self) -> Vec<(DcIndex, Duration)> {
        let inner = &self.inner;
        let under_way = self.oldest_unstored();
        let oldest_hint = |node: NodeIndex| inner.handoff.waits_since(node);
        let now = (inner.env.mono(), inner.env.wall());
        inner.operations.lag().forget_delivered(now.1, oldest_hint);
        self.other_dcs()
            .into_iter()
            .filter_map(|dc| {
                let oldest = under_way.get(&dc).copied();
                Some((dc, inner.operations.lag().lag(dc, now, oldest, oldest_hint)?))
            })
            .collect()
    }

    /// Keeps the replication lag true where there are no writes, until the node stops.
    pub fn probe_datacenters(&self) {
        let coordinator = self.clone();
        self.inner.tasks.spawn_until_stopped("lag-probe", async move { coordinator.probe().await });
    }

    /// The other datacenters in which a node holds data by the current topology, and has been seen.
    fn other_dcs(&self) -> Vec<DcIndex> {
        let (topology, own) = (&self.inner.cluster.view().topology, self.inner.cluster.own_dc());
        let counts = |node| !topology.is_lost(node) && !topology.member(node).never_came();
        topology
            .dc_indices()
            .filter(|dc| *dc != own && topology.holders_in(*dc).any(counts))
            .collect()
    }

    /// Probes the other datacenters. Never returns.
    async fn probe(&self) {
        let (env, book) = (&self.inner.env, self.inner.operations.lag());
        let mut answers = FuturesUnordered::new();
        let mut next = env.mono();
        loop {
            let now = env.mono();
            if now >= next {
                next = now.after(PROBE_EVERY);
                let dcs = self.other_dcs();
                book.retain(&dcs);
                for dc in dcs {
                    book.probe_sent(dc, now);
                    let probe = |node| async move { (dc, self.ask(node, now).await) };
                    answers.extend(self.nearest_in(dc).map(probe));
                }
            }
            tokio::select! {
                Some((dc, answered)) = answers.next() => {
                    if let Some(sent) = answered {
                        book.probe_answered(dc, sent, env.mono());
                    }
                }
                () = env.sleep_until(next) => {}
            }
        }
    }

    /// Asks `node` for an answer; when it was asked, if it answered anything. Nodes of a version that does not know the question
    /// say so at once.
    async fn ask(&self, node: NodeIndex, now: MonoTime) -> Option<MonoTime> {
        let deadline = now.after(PROBE_DEADLINE);
        let answer = self.inner.peers.call(node, &PeerRequest::Probe, Bytes::new(), deadline);
        answer.await.ok().map(|_| now)
    }

    /// The node of `dc` that answers soonest, of those that are connected.
    fn nearest_in(&self, dc: DcIndex) -> Option<NodeIndex> {
        let (view, peers) = (self.inner.cluster.view(), &self.inner.peers);
        let connected = view.topology.nodes_in(dc).filter(|&node| peers.is_connected(node));
        let now = self.inner.env.mono();
        connected.min_by_key(|&node| (peers.is_quiet(node, now), peers.rtt(node)))
    }

    /// When the oldest put under way began that is not known to be stored in a datacenter, by datacenter.
    fn oldest_unstored(&self) -> BTreeMap<DcIndex, MonoTime> {
        let mut oldest = BTreeMap::new();
        for (begun, dcs) in self.inner.operations.unstored() {
            for dc in dcs {
                let known = oldest.entry(dc).or_insert(begun);
                *known = begun.min(*known);
            }
        }
        oldest
    }
}
