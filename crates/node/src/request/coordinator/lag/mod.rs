//! Replication lag: the age of the oldest put of this node that no replica in another datacenter is known to have.
//!
//! Such a put is first in flight, then recorded in hints, and finally left to an anti-entropy comparison. It enters each stage
//! before it leaves the previous one, so checking the stages in that order misses no put.
//!
//! If no put is missing, the lag is that of a put sent now: the one-way delay, or the time since the last contact with the
//! datacenter.

mod report;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{DcIndex, Epoch, NodeIndex};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wan::{DrainRate, ReplicaSets};
use atoll_protocol::wire::methods::ReplicationLink;
use parking_lot::Mutex;

use super::{Coordinator, Operations};
use crate::cluster::net::{Peers, QUIET_AFTER};
use crate::cluster::state::{Cluster, View};
use crate::deps::Deps;
use crate::healing::handoff::Handoff;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;

/// How often backlogs and traffic are sampled.
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);

/// How often the node stores the time up to which all its puts have reached every datacenter. After a crash, this adds at most
/// one period to the reported lag.
const CHECKPOINT_PERIOD: Duration = Duration::from_secs(10);

/// Measures the replication lag of this node's puts.
pub(crate) struct LagTracker {
    env: Env,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    handoff: Handoff,
    operations: Arc<Operations>,
    state: Mutex<LagState>,
}

/// State kept between measurements.
#[derive(Default)]
struct LagState {
    sets: ReplicaSets,
    /// The placement version of the cluster view from which `sets` and `filling` were computed.
    view: (Epoch, u64),
    /// The datacenters that are copying a keyspace of which they had no replica.
    filling: Vec<DcIndex>,
    links: VecMap<DcIndex, LinkSamples>,
}

#[derive(Default)]
struct LinkSamples {
    /// When this node first knew the datacenter.
    known_since: MonoTime,
    backlog: DrainRate,
    sent: (MonoTime, u64),
    bytes_per_second: u64,
}

/// The write times of the oldest puts that a datacenter may lack.
#[derive(Clone, Copy)]
struct Missing {
    /// The timestamp of the oldest missing put that is still in flight or has a hint.
    tracked: Option<WallTime>,
    /// A lower bound on the timestamps of all missing puts, including those left to anti-entropy or a keyspace's first copy.
    bound: Option<WallTime>,
}

impl Coordinator {
    /// An upper bound on the replication lag from this node to each other datacenter.
    pub fn replication_lag(&self) -> Vec<(DcIndex, Duration)> {
        let tracker = self.lag();
        tracker.missing().into_iter().map(|(dc, missing)| (dc, tracker.lag(dc, missing))).collect()
    }

    /// The state of replication to each other datacenter.
    pub fn replication_links(&self) -> Vec<ReplicationLink> {
        let view = self.inner.cluster.view();
        let report = |(dc, missing)| self.lag().link_report(&view, dc, missing);
        self.lag().missing().into_iter().filter_map(report).collect()
    }

    /// Starts a task that samples the links to other datacenters, and stores the time up to which all puts are replicated.
    pub fn probe_datacenters(&self) {
        self.inner.tasks.spawn_until_stopped("replication-lag", self.inner.lag.clone().sample());
    }

    pub(crate) fn lag(&self) -> &LagTracker {
        &self.inner.lag
    }
}

impl LagTracker {
    pub(super) fn new(deps: &Deps, handoff: Handoff, operations: Arc<Operations>) -> Self {
        let Deps { env, cluster, peers, .. } = deps.clone();
        Self { env, cluster, peers, handoff, operations, state: Mutex::default() }
    }

    /// The time before which every put has reached every datacenter.
    pub(crate) fn replicated_until(&self) -> WallTime {
        let now = self.handoff.stamp();
        self.missing().values().filter_map(|missing| missing.bound).fold(now, WallTime::min)
    }

    /// Whether the replication lag could be recomputed from the stored hints after a restart. That requires that no put is in
    /// flight, and that no replica set of an earlier topology is still tracked.
    pub(crate) fn is_lag_in_hints(&self) -> bool {
        self.operations.unstored().is_empty() && !self.state.lock().sets.has_former()
    }

    fn lag(&self, dc: DcIndex, missing: Missing) -> Duration {
        let view = self.cluster.view();
        let known_since = self.state.lock().links.get(&dc).map(|link| link.known_since);
        let nodes = || view.topology.nodes_in(dc);
        let heard = nodes().map(|node| self.peers.last_heard(node)).chain(known_since).max();
        let silence = heard.map(|heard| self.env.mono().since(heard));
        let silence =
            silence.filter(|silence| *silence > QUIET_AFTER && self.detour_to(&view, dc).is_none());
        let one_way = nodes().filter_map(|node| self.peers.rtt(node)).min().map(|rtt| rtt / 2);
        let age = missing.bound.map(|stamp| self.handoff.age_bound(stamp));
        age.max(silence).max(one_way).unwrap_or_default()
    }

    fn missing(&self) -> VecMap<DcIndex, Missing> {
        let view = self.cluster.view();
        let in_flight = self.operations.unstored();
        let hinted =
            |node| self.handoff.waits_since(node).filter(|_| !seeded_bug(Mutant::LagIgnoresHints));
        let mut state = self.state.lock();
        self.follow(&mut state, &view);
        let of_dc = |dc| {
            let in_flight =
                in_flight.iter().filter(|(_, dcs)| dcs.contains(&dc)).map(|(stamp, _)| *stamp);
            let tracked = in_flight.chain(state.sets.oldest_missing(dc, hinted)).min();
            let uncompared = state.sets.oldest_missing(dc, |node| {
                hinted(node).into_iter().chain(self.handoff.uncompared_since(node)).min()
            });
            let filling = state.filling.contains(&dc).then(|| self.handoff.first_stamp());
            let bound = [tracked, uncompared, filling].into_iter().flatten().min();
            (dc, Missing { tracked, bound })
        };
        self.other_dcs(&view).map(of_dc).collect()
    }

    /// The other datacenters in which a node holds data.
    fn other_dcs<'a>(&self, view: &'a View) -> impl Iterator<Item = DcIndex> + 'a {
        let topology = &view.topology;
        let own = self.cluster.own_dc();
        topology.dc_indices().filter(move |dc| {
            *dc != own && topology.holders_in(*dc).any(|node| !topology.is_lost(node))
        })
    }

    /// Takes the replica sets from `view`, if they have changed.
    fn follow(&self, state: &mut LagState, view: &View) {
        let own_dc = self.cluster.own_dc();
        let version = view.placement_version();
        if std::mem::replace(&mut state.view, version) == version {
            return;
        }
        let mut sets = Vec::new();
        state.filling.clear();
        for (_, keyspace) in view.representatives().filter(|_| view.topology.dcs().len() > 1) {
            let is_new = |dc: &DcIndex| keyspace.replicas_in(&view.topology, *dc) == 0;
            let next = keyspace.next_pairs(&view.topology).filter(|(_, factor)| *factor > 0);
            state.filling.extend(next.map(|(dc, _)| dc).filter(is_new));
            // Include the partitions of other nodes: this node may still have hints for a partition that it has handed over.
            for partition in view.topology.partitions().iter() {
                let mut by_dc = VecMap::<DcIndex, Vec<NodeIndex>>::new();
                let replicas = view.replicas(keyspace, partition);
                for (node, dc) in replicas.nodes.into_iter().filter(|(_, dc)| *dc != own_dc) {
                    by_dc.entry(dc).or_default().push(node);
                }
                sets.extend(by_dc);
            }
        }
        // Keep the old replica sets valid a little longer, because a put that was planned with them can still be written.
        state.sets.replace(self.handoff.stamp().after(CHECKPOINT_PERIOD), sets);
    }

    async fn sample(self: Arc<Self>) {
        let (mut checkpoint_at, mut setback) = (self.env.mono(), Duration::ZERO);
        loop {
            let view = self.cluster.view();
            let now = self.env.mono();
            if std::mem::replace(&mut setback, self.handoff.clock_setback()) < setback {
                checkpoint_at = now;
            }
            let this = self.clone();
            let sample = move || {
                let has_links = this.sample_links(&this.cluster.view(), now);
                (has_links && now >= checkpoint_at).then(|| {
                    let replicated = this.replicated_until();
                    this.state.lock().sets.forget_before(replicated);
                    replicated
                })
            };
            let partitions = view.topology.partitions().count();
            // After a setback the stored checkpoint is too late, so the next sample repeats a refused one.
            if let Some(replicated) = self.env.walk(partitions, sample).await
                && self.handoff.checkpoint(replicated)
            {
                checkpoint_at = now.after(CHECKPOINT_PERIOD);
            }
            let changed = self.cluster.later_epoch(view.topology.epoch());
            self.env.until(now.after(SAMPLE_PERIOD), changed).await;
        }
    }

    /// Samples the hint backlog and the send rate for each other datacenter. Returns whether there are any.
    fn sample_links(&self, view: &View, now: MonoTime) -> bool {
        let mut state = self.state.lock();
        self.follow(&mut state, view);
        let mut before = std::mem::take(&mut state.links);
        for dc in self.other_dcs(view) {
            let mut link = before
                .remove(&dc)
                .unwrap_or_else(|| LinkSamples { known_since: now, ..LinkSamples::default() });
            link.backlog.sample(now, self.backlog_for(view, dc));
            let elapsed = now.since(link.sent.0);
            if elapsed >= SAMPLE_PERIOD {
                let sent = self.peers.wan.path(dc).bytes().sent;
                link.bytes_per_second = (sent - link.sent.1) * 1_000
                    / u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
                link.sent = (now, sent);
            }
            state.links.insert(dc, link);
        }
        !state.links.is_empty()
    }
}
