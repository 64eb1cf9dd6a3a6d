//! Describes problems for `atoll status`, with one line per affected node, connection or replication factor.
//!
//! Invariant: every problem has at least one line.

use std::collections::{BTreeMap, BTreeSet};

use atoll_client::admin::{Condition, NodeState};
use atoll_client::{Level, Name};
use atoll_protocol::wire::large::is_large;

use super::{DcReplicas, Status};
use crate::report::{Cause, ClusterProblem, Liveness, name_keyspaces};
use crate::text::{counted, span};

/// Connections that are named for a pair of datacenters. The rest are counted.
const LINKS_NAMED_MAX: usize = 6;

/// The line for each node that has not answered.
type Outages<'a> = BTreeMap<&'a Name, String>;

impl Status {
    /// The problems that make the cluster unhealthy: nodes, then links, quorums and conditions.
    pub fn degraded(&self) -> Vec<String> {
        self.degraded_except(&[])
    }

    /// Like [`degraded`](Self::degraded), without the problems that have one of these codes.
    pub fn degraded_except(&self, codes: &[String]) -> Vec<String> {
        let mut problems: Vec<_> =
            self.problems.iter().filter(|problem| problem.is_degraded()).collect();
        problems.retain(|problem| !codes.contains(&problem.code));
        let positions =
            BTreeMap::from_iter(self.report.nodes.iter().map(|node| &node.name).zip(0..));
        problems.sort_by_cached_key(|problem| match &problem.cause {
            Cause::Nodes(names) => {
                names.iter().filter_map(|name| positions.get(name).copied()).min()
            }
            _ => Some(positions.len()),
        });
        let outages = self.describe_outages();
        problems.into_iter().flat_map(|problem| self.describe(problem, &outages)).collect()
    }

    /// The other problems.
    pub fn notices(&self) -> Vec<String> {
        let notices = self.problems.iter().filter(|problem| !problem.is_degraded());
        let outages = self.describe_outages();
        notices.flat_map(|problem| self.describe(problem, &outages)).collect()
    }

    /// The health in one line.
    pub fn verdict(&self) -> String {
        let is_full = self.problems.iter().any(ClusterProblem::is_quota_full);
        let full = is_full.then_some("a full keyspace refuses writes");
        if !self.problems.iter().any(ClusterProblem::is_degraded) {
            return full.map_or_else(|| "OK".to_owned(), |full| format!("OK ({full})"));
        }
        let report = &self.report;
        let late = report.nodes.iter().filter(|node| node.liveness == Liveness::Silent).count();
        let absent: usize = self.dcs.iter().map(|dc| dc.nodes - dc.up).sum();
        let down = absent.saturating_sub(late + report.cut_off.len());
        let mut parts = vec![format!("{} down", counted(down, "node"))];
        parts.extend((late > 0).then(|| format!("{late} slow to answer")));
        parts.extend(self.describe_availability());
        if self
            .problems
            .iter()
            .any(|problem| problem.is_degraded() && matches!(problem.cause, Cause::Lag))
        {
            parts.push("replication lags".to_owned());
        }
        if self.problems.iter().any(ClusterProblem::stops_administration) {
            parts.push("no majority of voters".to_owned());
        }
        parts.extend(full.map(str::to_owned));
        format!("DEGRADED ({})", parts.join(", "))
    }

    fn describe_availability(&self) -> Vec<String> {
        let report = &self.report;
        let mut parts = Vec::new();
        let mut lost = Vec::new();
        for DcReplicas { dc, up, without_quorum, .. } in &self.dcs {
            if report.is_state_unknown(dc) {
                parts
                    .push(format!("{dc} down or unreachable from {}", report.unreachable_from(dc)));
            } else if *without_quorum > 0 {
                lost.push(dc.as_str());
            } else if report
                .nodes
                .iter()
                .any(|node| node.dc == *dc && report.cut_off.contains(&node.name))
            {
                let extent = if *up > 0 { "partly " } else { "" };
                parts
                    .push(format!("{dc} {extent}unreachable from {}", report.unreachable_from(dc)));
            }
        }
        let serial: Vec<_> =
            self.problems.iter().filter_map(ClusterProblem::serial_outage).collect();
        if report.has_keys_in_doubt() {
            parts.push("serial keys in doubt".to_owned());
        }
        if !lost.is_empty() {
            parts.push(format!("quorum lost in {}", lost.join(" ")));
        } else if self.problems.iter().any(|problem| matches!(problem.cause, Cause::Link(..))) {
            parts.push("links are cut".to_owned());
        } else if parts.is_empty() && serial.is_empty() {
            parts.push("quorum intact everywhere".to_owned());
        }
        if !serial.is_empty() {
            parts.push(format!("{} in {}", report.serial_failures(&serial), serial.join(" ")));
        }
        parts
    }

    fn describe(&self, problem: &ClusterProblem, outages: &Outages<'_>) -> Vec<String> {
        let lines = match &problem.cause {
            Cause::Nodes(names) => {
                names.iter().filter_map(|name| outages.get(name).cloned()).collect()
            }
            Cause::Link(one, other) => self.describe_links(one.min(other), one.max(other)),
            Cause::Quorum(dc) => {
                let caveat = if self.report.is_state_unknown(dc) {
                    ", unless only the link is cut"
                } else {
                    ""
                };
                let lines = self
                    .dcs
                    .iter()
                    .filter(|replicas| replicas.dc == *dc)
                    .flat_map(|replicas| self.describe_quorums(replicas));
                lines.map(|line| line + caveat).collect()
            }
            Cause::Condition(node, Condition { code, detail, since, .. }) => {
                vec![format!("{node}: {code} for {}: {detail}", span(*since))]
            }
            Cause::MovesPaused => vec!["moves are paused until `atoll topology resume`".to_owned()],
            Cause::NoReplica
            | Cause::NoVoterMajority
            | Cause::FirstChangeBlocked
            | Cause::Advice => {
                problem.remedy.iter().map(|remedy| format!("{} {remedy}", problem.detail)).collect()
            }
            Cause::SerialQuorum(_) | Cause::Lag => Vec::new(),
        };
        if lines.is_empty() { vec![problem.detail.clone()] } else { lines }
    }

    fn describe_outages(&self) -> Outages<'_> {
        let (report, states) = (&self.report, self.answers.states());
        let mut outages = Outages::new();
        for dc in report.dcs() {
            let origin = report.unreachable_from(dc.name);
            let is_unknown = report.is_state_unknown(dc.name);
            for node in dc.nodes.into_iter().filter(|node| node.liveness != Liveness::Up) {
                let state = if node.liveness == Liveness::Silent {
                    "connected, but slow to answer".to_owned()
                } else if report.cut_off.contains(&node.name) {
                    format!("running, but unreachable from {origin}")
                } else if is_unknown {
                    format!("down or unreachable from {origin}")
                } else {
                    "down".to_owned()
                };
                let mut line = format!("node {} of {} is {state}", node.name, node.dc);
                line.extend(node.silent_for.map(|silent| format!(", silent for {}", span(silent))));
                if let Some(NodeState::Down { reason, .. }) = states.get(&node.name) {
                    line.extend([": ", reason]);
                }
                outages.insert(&node.name, line);
            }
        }
        outages
    }

    fn describe_links(&self, one: &Name, other: &Name) -> Vec<String> {
        let running = |dc: &Name| {
            let nodes = self.report.nodes.iter().filter(|node| node.dc == *dc);
            let nodes = nodes.filter(|node| node.liveness == Liveness::Up);
            BTreeMap::from_iter(nodes.map(|node| (&node.name, node.disconnected_from())))
        };
        let here = running(one);
        let there = running(other);
        let mut cut = BTreeSet::new();
        for (sources, targets) in [(&here, &there), (&there, &here)] {
            for (&a, missing) in sources {
                let missing = missing.iter().filter(|b| targets.contains_key(b));
                cut.extend(missing.map(|b| (a.min(b), a.max(b))));
            }
        }
        if cut.len() == here.len() * there.len() {
            return vec![format!("no link between the datacenters {one} and {other}")];
        }
        let named =
            cut.iter().take(LINKS_NAMED_MAX).map(|(a, b)| format!("no link between {a} and {b}"));
        let more = cut.len().saturating_sub(LINKS_NAMED_MAX);
        let bound = if is_large(self.report.nodes.len()) { "at least " } else { "" };
        named.chain((more > 0).then(|| format!("{bound}{more} more links are cut"))).collect()
    }

    fn describe_quorums(&self, replicas: &DcReplicas) -> Vec<String> {
        let DcReplicas { dc, partitions, without_quorum_by_factor, .. } = replicas;
        let lines = without_quorum_by_factor.iter().map(|(factor, lost)| {
            let mut failing = self.report.failing_keyspaces(Level::LocalQuorum, dc);
            failing.retain(|keyspace| keyspace.replication_factor.get(dc) == Some(factor));
            let keyspaces = name_keyspaces("keyspace", &failing);
            format!("{lost} of {partitions} partitions have no LOCAL_QUORUM in {dc} for {keyspaces} with rf {factor}")
        });
        lines.collect()
    }
}
