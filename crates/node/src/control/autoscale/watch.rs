//! Monitors the load of a datacenter's nodes, and chooses its number of servers.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::bottleneck::Resource;
use atoll_protocol::collections::tree_of;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::scale::{
    DcScaling, Decision, Group, History, Moment, Overloads, ScaleChange, ScaleEdit, Signals,
    decide, racks_to_order,
};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{PeerReply, PeerRequest, ScaleReply, ScaleRequest, ScalingStatus};

use super::event_times::EventTimes;
use super::problems::Problems;
use super::{Scaling, WATCHERS};
use crate::cluster::net::variant;
use crate::cluster::state::View;
use crate::control::overload::{HAS_DISK_QUEUE, bottleneck_in};
use crate::runtime::join::join_all;
use crate::runtime::workers::{Next, Report, Worker};

/// How often the nodes are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The minimum poll interval, however much the `haste` setting speeds scaling up. A load measurement covers at least a second.
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How often the topology is checked while it has no rules for this datacenter.
const RULES_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum wait for a node's answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// An offset added to the monotonic clock, so that it can represent events from before this process started.
const CLOCK_OFFSET: Duration = Duration::from_hours(48);

/// The worker that polls the load of this datacenter's nodes and makes the scaling decisions.
pub(super) struct Watcher {
    scaling: Scaling,
    /// The load history, and the `haste` (speed-up factor) that sets its window lengths. It is reset when that setting changes.
    history: Option<(u32, History)>,
    /// The times of past scale-outs and scale-ins.
    moments: EventTimes,
    overloads: Overloads,
    problems: Problems,
}

impl Watcher {
    pub(super) fn new(scaling: Scaling) -> Self {
        Self {
            scaling,
            history: None,
            moments: EventTimes::default(),
            overloads: Overloads::default(),
            problems: Problems::default(),
        }
    }

    /// Polls the load of this datacenter's nodes, omitting those that do not reply.
    async fn ask(&self, topology: &Topology) -> BTreeMap<NodeIndex, Signals> {
        let deps = &self.scaling.inner.deps;
        let (own, until) = (deps.cluster.own(), deps.env.mono().after(REPLY_TIMEOUT));
        let read = variant!(PeerReply::Scale(ScaleReply::Signals(signals)) => signals);
        let nodes = topology.nodes_in(deps.cluster.own_dc());
        let asked = nodes.filter(|node| deps.lives(*node)).map(async |node| {
            if node == own {
                return Some((node, self.scaling.signals().await));
            }
            let request = PeerRequest::Scale(ScaleRequest::Signals);
            let reported = deps.peers.invoke(node, &request, until).read(read).await;
            reported.ok().map(|signals| (node, signals))
        });
        tree_of(join_all(asked).await.into_iter().flatten())
    }

    /// Asks each node that has refused requests which resource is its bottleneck.
    async fn bottlenecks(
        &self,
        reported: &BTreeMap<NodeIndex, Signals>,
    ) -> BTreeMap<NodeIndex, Resource> {
        let deps = &self.scaling.inner.deps;
        let until = deps.env.mono().after(REPLY_TIMEOUT);
        let read = variant!(PeerReply::Conditions(conditions) => conditions);
        let ask = |node| deps.peers.invoke(node, &PeerRequest::Conditions, until).read(read);
        let refusing: Vec<NodeIndex> = reported
            .iter()
            .filter(|(_, signals)| signals.refused > 0)
            .map(|(node, _)| *node)
            .collect();
        let asked = refusing.into_iter().map(async |node| {
            let conditions = if node == deps.cluster.own() {
                deps.conditions.list()
            } else {
                ask(node).await.ok()?
            };
            Some((node, bottleneck_in(&conditions)?))
        });
        let mut found = tree_of(join_all(asked).await.into_iter().flatten());
        // If one node refuses requests because of its disk, also count the nodes that merely have a disk queue. The refusals may
        // be all that keeps their disks from being overloaded too.
        if found.values().any(|resource| *resource == Resource::Disk) {
            for node in self.with_disk_queue(reported.keys().copied().collect()).await {
                found.entry(node).or_insert(Resource::Disk);
            }
        }
        found
    }

    /// Those of `nodes` at which requests queue for the disk.
    async fn with_disk_queue(&self, nodes: Vec<NodeIndex>) -> Vec<NodeIndex> {
        let deps = &self.scaling.inner.deps;
        let until = deps.env.mono().after(REPLY_TIMEOUT);
        let read =
            variant!(PeerReply::Activity(activity) => activity.counter(HAS_DISK_QUEUE) == Some(1));
        let asked = nodes.into_iter().map(async |node| {
            let has_queue = if node == deps.cluster.own() {
                deps.replica.pacer().has_disk_queue(deps.env.mono())
            } else {
                deps.peers.invoke(node, &PeerRequest::Activity, until).read(read).await.ok()?
            };
            has_queue.then_some(node)
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Builds the input of a scaling decision: the datacenter's servers, their load, and whether one is down.
    async fn group(
        &self,
        view: &View,
        agreed: &DcScaling,
        reported: &BTreeMap<NodeIndex, Signals>,
    ) -> Group {
        let deps = &self.scaling.inner.deps;
        let (topology, dc) = (&view.topology, deps.cluster.own_dc());
        let factors =
            view.keyspaces.iter().map(|keyspace| usize::from(keyspace.replicas_in(topology, dc)));
        let replicas = factors.max().unwrap_or(0);
        let (planned, agreed, reported) = (topology.clone(), agreed.clone(), reported.clone());
        let build = move || planned.scaling_group(dc, &agreed, &reported, replicas);
        let mut group = deps.env.walk(topology.moves().len(), build).await;
        let mut nodes = topology.nodes_in(dc).filter(|node| topology.holds_data(*node));
        if let Some(down) = nodes.find(|node| !self.scaling.lives(*node))
            && group.degraded_rack().is_none()
        {
            let name = topology.node(down).map_or("a node", |node| node.name.as_str());
            group.unrest = Some(format!("`{name}` is down"));
        }
        group
    }

    /// Records the demand of `group`, and returns the scaling decision for it.
    fn decide(&mut self, agreed: &DcScaling, group: &Group) -> Decision {
        let deps = &self.scaling.inner.deps;
        let (now, wall) = (deps.env.mono().after(CLOCK_OFFSET), deps.env.wall());
        let haste = agreed.rules.haste;
        let history = self.history.take().filter(|(earlier, _)| *earlier == haste);
        let (_, history) =
            self.history.insert(history.unwrap_or_else(|| (haste, History::new(&agreed.rules))));
        if let Some(demand) = group.demand() {
            history.note(now, demand);
        }
        self.moments.note(&agreed.events, now, wall);
        let outs = self.moments.of(|change| matches!(change, ScaleChange::Out(_)));
        let ins = self.moments.of(|change| matches!(change, ScaleChange::In(_)));
        let peaks = &agreed.peaks;
        let moment = Moment { now, wall, history, peaks, outs: &outs, ins: &ins };
        decide(&agreed.rules, group, &moment)
    }

    /// The number of nodes that answer and have their data.
    async fn serving(
        &self,
        view: &View,
        agreed: &DcScaling,
        reported: &BTreeMap<NodeIndex, Signals>,
    ) -> usize {
        let group: Group = self.group(view, agreed, reported).await;
        group.serving().filter(|server| server.told.is_some()).count()
    }

    /// Withdraws the status and conditions, because this node makes no decisions.
    fn stand_by(&mut self) {
        *self.scaling.inner.status.lock() = None;
        self.problems.clear(&self.scaling);
    }

    /// The reason why `decision` must wait, if it orders servers after earlier ones have failed.
    fn order_delay(
        &self,
        agreed: &DcScaling,
        group: &Group,
        decision: &Decision,
    ) -> Option<String> {
        let Decision::Out { .. } = decision else { return None };
        if agreed.has_too_many_unwanted(group.racks.len()) {
            return Some("earlier servers must be terminated first".to_owned());
        }
        let failed = self.moments.of(|change| change == ScaleChange::Failed).pop()?;
        let now = self.scaling.inner.deps.env.mono().after(CLOCK_OFFSET);
        let left: Duration = agreed.order_delay().checked_sub(now.since(failed))?;
        Some(format!("an order has failed, so the next follows in {} s", left.as_secs() + 1))
    }

    /// The reason why decisions cannot be executed now, if any.
    fn hold(&self, topology: &Topology, agreed: &DcScaling) -> Option<String> {
        if let Some(paused) = &agreed.paused {
            return Some(format!("scaling is paused: {paused}"));
        }
        if topology.is_paused() {
            return Some("no data moves until `atoll topology resume`".to_owned());
        }
        self.scaling.inner.trouble.lock().clone()
    }
}

impl Worker for Watcher {
    async fn step(&mut self, report: &Report) -> Next {
        let deps = self.scaling.inner.deps.clone();
        // Keep the measurement window short, so that a topology plan sees the current load.
        self.scaling.load_lately();
        let view = deps.cluster.view();
        let topology = &view.topology;
        let rank = self.scaling.rank(topology).filter(|rank| *rank < WATCHERS);
        let (Some(_), Some(rank)) = (self.scaling.agreed(topology), rank) else {
            (self.history, self.moments) = (None, EventTimes::default());
            self.stand_by();
            return Next::Wait(RULES_POLL_INTERVAL);
        };
        let reported = self.ask(topology).await;
        let bottlenecks = self.bottlenecks(&reported).await;
        // Read the view again: a slow node delays the poll, and a decision based on an earlier epoch would be dropped.
        let view = deps.cluster.view();
        let topology = &view.topology;
        let Some(agreed) = self.scaling.agreed(topology) else { return Next::Step };
        let servers = if bottlenecks.is_empty() {
            topology.holders_in(deps.cluster.own_dc()).count()
        } else {
            self.serving(&view, agreed, &reported).await
        };
        let now = deps.env.mono();
        let mut signals = reported.clone();
        let is_saturated = self.overloads.correct(now, servers, &bottlenecks, &mut signals);
        let mut group = self.group(&view, agreed, &signals).await;
        group.unrest = group.unrest.or(self.overloads.scale_in_obstacle(now, servers, &signals));
        let decision = self.decide(agreed, &group);
        let pause = Next::Wait(agreed.rules.hastened(POLL_INTERVAL).max(POLL_INTERVAL_MIN));
        let dc = topology.dc(deps.cluster.own_dc()).map(|dc| dc.name.clone());
        let (Some(dc), 0) = (dc, rank) else {
            self.stand_by();
            return pause;
        };
        self.problems.update(&self.scaling, agreed, &group, &decision);
        let delay = self.order_delay(agreed, &group, &decision);
        let (edits, mut decision) = plan((topology, &dc), (&group, decision), deps.env.wall());
        if is_saturated {
            decision += " (the disks are saturated)";
        }
        match self.hold(topology, agreed).or(delay) {
            Some(hold) if !edits.is_empty() => decision = format!("{decision}; but {hold}"),
            Some(hold) => decision = format!("{decision}; {hold}"),
            None => {
                if let Err(error) = self.scaling.change(topology, edits).await {
                    report.error(format!("a change of the servers is not decided: {error}"));
                    decision = format!("{decision}; not decided yet: {error}");
                }
            }
        }
        let name_of = |node: NodeIndex| topology.node(node).map(|node| node.name.clone());
        let nodes = topology.nodes_in(deps.cluster.own_dc());
        let nodes = nodes.filter_map(|node| Some((name_of(node)?, reported.get(&node).copied())));
        *self.scaling.inner.status.lock() = name_of(deps.cluster.own()).map(|own| ScalingStatus {
            dc,
            decided_by: own,
            racks: u16::try_from(group.racks.len()).unwrap_or(u16::MAX),
            nodes: nodes.collect(),
            demand: group.demand(),
            capacity: group.capacity(),
            decision,
            trouble: None,
        });
        pause
    }
}

/// Translates `decision` into topology edits and a status message.
fn plan(
    (topology, dc): (&Topology, &Name),
    (group, decision): (&Group, Decision),
    at: WallTime,
) -> (Vec<Edit>, String) {
    let Some(agreed) = topology.scaling().of(dc) else { return (Vec::new(), String::new()) };
    let scale = |edit| Edit::Scale { dc: dc.clone(), edit };
    match decision {
        Decision::Stay(why) => (Vec::new(), format!("no change: {why}")),
        Decision::Out { per_rack, why } => {
            let racks = racks_to_order(&agreed.rules, group, per_rack, &why);
            let message = if racks.len() == group.racks.len() * usize::from(per_rack) {
                format!("{per_rack} more in each rack: {why}")
            } else {
                format!("{} more: {why}", racks.len())
            };
            let seen = agreed.ordered;
            let order = ScaleEdit::Order { seen, racks, at, why: why.to_string() };
            (vec![scale(order)], message)
        }
        Decision::In { servers, why } => {
            let request_of = |name: &Name| {
                let (index, _) = topology.node_by_name(name)?;
                agreed.server_of(index).map(|server| server.request)
            };
            let requests = servers.iter().filter_map(request_of).collect();
            let leave = ScaleEdit::Leave { requests, at, why: why.to_string() };
            let decision = format!("{} fewer: {why}", servers.len());
            let hand_over = |node| Edit::Weigh { node, capacity: 0 };
            (servers.into_iter().map(hand_over).chain([scale(leave)]).collect(), decision)
        }
    }
}
