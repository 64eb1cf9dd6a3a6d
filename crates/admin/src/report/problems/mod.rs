//! The rules that find the problems of a cluster.

mod administration;
mod conditions;
mod groups;
mod keyspaces;

use std::time::Duration;

use atoll_client::admin::{Condition, Severity};
use atoll_client::{KeyspaceDefinition, Level, Name};
use atoll_protocol::report::{Availability, ConditionKind};
use schemars::JsonSchema;
use serde::Serialize;

use super::reachability::DETECTION_MAX;
use super::{ClusterReport, DcHealth, LinkState, Liveness, NodeHealth};
use crate::text::{counted, listed, millis, span};
pub use groups::ProblemGroup;
pub(crate) use keyspaces::name_keyspaces;

/// More replication lag is a problem. A burst of writes or the restart of a node stays below it.
const LAG_MAX: Duration = Duration::from_secs(30);

const DC_CUT_OFF: &str = "dc-cut-off";

const CHECK_NETWORK: &str =
    "Check routes and firewalls for UDP. `atoll fault heal` clears injected faults.";

/// A problem of a node, datacenter or link, or of the whole cluster.
#[derive(Serialize, JsonSchema)]
pub struct ClusterProblem {
    /// A stable name, such as `node-down` or `disk-full`.
    pub(crate) code: String,
    severity: ProblemSeverity,
    /// The node, datacenter, link, keyspace or cluster.
    subject: String,
    pub(crate) detail: String,
    /// Null for a node's condition, whose detail includes the remedy.
    pub(crate) remedy: Option<String>,
    /// How long it has lasted, if known.
    since_ms: Option<u64>,
    #[serde(skip)]
    pub(crate) cause: Cause,
}

/// How much a problem matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProblemSeverity {
    /// The cluster is not healthy.
    Degraded,
    /// It does not affect the cluster's health.
    Notice,
}

/// The objects behind a problem, which `atoll status` lists individually.
pub(crate) enum Cause {
    /// These nodes do not answer.
    Nodes(Vec<Name>),
    /// Connections between these datacenters are down.
    Link(Name, Name),
    /// This datacenter lacks a quorum.
    Quorum(Name),
    /// This datacenter reaches no majority of a serial keyspace.
    SerialQuorum(Name),
    /// This node reports a condition, or its peers report that they refuse it.
    Condition(Name, Condition),
    /// A datacenter is behind another one.
    Lag,
    /// Some keys have no reachable replica for reads, or none for writes.
    NoReplica,
    /// Too few voters are reachable and may vote.
    NoVoterMajority,
    /// A majority may vote, but the first change of the cluster needs all voters.
    FirstChangeBlocked,
    /// Nothing has failed, but the operator may want to act.
    Advice,
    MovesPaused,
}

impl ClusterReport {
    /// All problems, the worst first. The cluster is healthy if none [is degraded](ClusterProblem::is_degraded).
    pub fn problems(&self) -> Vec<ClusterProblem> {
        let dcs = self.dcs();
        let (running, down): (Vec<_>, Vec<_>) = dcs.iter().partition(|dc| dc.up > 0);
        let mut problems: Vec<_> = down.iter().map(|dc| self.unreachable_dc(dc, &dcs)).collect();
        for (index, one) in running.iter().enumerate() {
            problems.extend(running.iter().skip(index).filter_map(|other| of_link(one, other)));
        }
        for local in
            self.availability.iter().filter(|availability| availability.level == Level::LocalQuorum)
        {
            if !problems.iter().any(|problem| problem.cuts_off(&local.dc))
                && !self.is_only_cut_off(&local.dc)
            {
                problems.extend(self.lost_quorum(local));
            }
        }
        problems.extend(running.iter().filter_map(|dc| self.lost_serial_quorum(dc.name)));
        let mut cut_off: Vec<_> = dcs.iter().map(|dc| dc.name).collect();
        cut_off.retain(|dc| {
            self.is_only_cut_off(dc) || problems.iter().any(|problem| problem.cuts_off(dc))
        });
        problems.extend(self.unavailable_keyspaces(&running, &cut_off));
        problems.extend(self.refused_peers());
        for node in running.iter().flat_map(|dc| &dc.nodes) {
            problems.extend(self.cut_off_node(node).or_else(|| of_node(node)));
            problems.extend(conditions::own_conditions(node));
        }
        for from in &running {
            problems.extend(dcs.iter().filter_map(|to| self.lag(from, to)));
        }
        if self.topology.is_paused() {
            let detail = "Data transfers to new owners are paused.".to_owned();
            let problem = ClusterProblem::new(
                "moves-paused",
                self.topology.cluster(),
                detail,
                Cause::MovesPaused,
            );
            problems.push(problem.remedy("Run `atoll topology resume`.").notice());
        }
        problems.extend(self.voter_problem(&dcs, &cut_off));
        problems.extend(self.pending_finalization());
        problems.extend(self.adoptions());
        problems.extend(self.fewer_replicas());
        problems.sort_by_key(|problem| problem.severity);
        problems
    }

    fn unreachable_dc(&self, dc: &DcHealth<'_>, all: &[DcHealth<'_>]) -> ClusterProblem {
        let name = dc.name;
        let since = dc.nodes.iter().filter_map(|node| node.silent_for).min();
        let witness = all.iter().find(|other| other.link_to(dc) == LinkState::Up);
        match witness.filter(|_| since.is_none_or(|since| since > DETECTION_MAX)) {
            Some(other) => {
                let detail = format!(
                    "Datacenter {name} is cut off from {}, but nodes in {} still reach it.",
                    self.observer, other.name
                );
                outage(DC_CUT_OFF, name, detail, &dc.nodes).remedy(CHECK_NETWORK)
            }
            None if self.is_only_cut_off(name) => {
                let detail = format!(
                    "Datacenter {name} is cut off from {}, but other nodes still reach it.",
                    self.observer
                );
                outage(DC_CUT_OFF, name, detail, &dc.nodes).remedy(CHECK_NETWORK)
            }
            None => {
                let detail = format!("No node of datacenter {name} is reachable.");
                outage("dc-down", name, detail, &dc.nodes)
                    .remedy("Start its nodes, or restore the network. They catch up by themselves.")
            }
        }
    }

    fn cut_off_node(&self, node: &NodeHealth) -> Option<ClusterProblem> {
        let name = self.cut_off.get(&node.name)?;
        let detail = format!(
            "Node {name} is unreachable from {}, but other nodes still reach it.",
            self.observer
        );
        Some(outage("node-cut-off", name, detail, &[node]).remedy(CHECK_NETWORK))
    }

    fn lag(&self, from: &DcHealth<'_>, to: &DcHealth<'_>) -> Option<ClusterProblem> {
        let link = self.replication_between(from, to);
        let lag = Duration::from_millis(link.lag_ms?);
        if lag <= LAG_MAX || !to.nodes.iter().any(|node| node.holds_data) {
            return None;
        }
        let hints = link.backlog_hints?;
        let outlook = match link.catch_up_ms.map(Duration::from_millis) {
            None => format!(" The backlog of {} is not shrinking.", counted(hints, "hint")),
            Some(Duration::ZERO) => String::new(),
            Some(left) => format!(" It should catch up in {}.", span(left)),
        };
        let verb = if link.lag_is_upper_bound { "may lag up to" } else { "lags" };
        let detail =
            format!("Datacenter {} {verb} {} behind {}.{outlook}", to.name, span(lag), from.name);
        let subject = format!("{} → {}", from.name, to.name);
        let problem = ClusterProblem::new("replication-lag", &subject, detail, Cause::Lag);
        Some(if from.link_to(to) == LinkState::Down {
            problem.remedy("Restore the link or the datacenter. Replication resumes by itself.")
        } else if link.measured_lag > LAG_MAX || hints > 0 {
            problem.remedy("Compare the write rate with the link's capacity and its limit: `atoll topology link`.")
        } else {
            problem
                .remedy(
                    "The lag is exact again once the replicas are compared: `atoll repair status`.",
                )
                .notice()
        })
    }

    fn failing_serial_keyspaces(&self, dc: &Name) -> Vec<&KeyspaceDefinition> {
        let mut failing =
            self.keyspaces_where(|group| group.serial.get(dc).is_some_and(|share| *share < 1.0));
        failing.retain(|keyspace| keyspace.id.is_serial());
        failing
    }

    /// The start of a sentence about the serial keyspaces that fail in `dcs`. It names them, unless all of them fail.
    pub fn serial_failures(&self, dcs: &[&str]) -> String {
        let dcs = dcs.iter().filter_map(|dc| Name::new(dc).ok());
        let mut failing: Vec<_> = dcs.flat_map(|dc| self.failing_serial_keyspaces(&dc)).collect();
        failing.sort_by_key(|keyspace| &keyspace.name);
        failing.dedup();
        let all =
            self.keyspaces_where(|_| true).into_iter().filter(|keyspace| keyspace.id.is_serial());
        if failing.is_empty() || failing.len() >= all.count() {
            return "serial keyspaces fail".to_owned();
        }
        format!(
            "{} {}",
            name_keyspaces("serial keyspace", &failing),
            if failing.len() == 1 { "fails" } else { "fail" }
        )
    }

    fn lost_serial_quorum(&self, dc: &Name) -> Option<ClusterProblem> {
        // Only the groups count, because `keys-in-doubt` reports its own failures.
        let shares = self.groups.iter().filter_map(|group| group.serial.get(dc));
        let share = shares.copied().min_by(f64::total_cmp).filter(|share| *share < 1.0)?;
        let total = self.topology.partitions().count();
        let lost = (1.0 - share) * f64::from(total);
        let failing = self.failing_serial_keyspaces(dc);
        // `keyspace-unavailable` names those that cannot even be read.
        let unreadable = self
            .keyspaces_where(|group| group.share(Level::One, dc).is_some_and(|share| share <= 0.0));
        let (unreadable, failing): (Vec<_>, Vec<_>) =
            failing.into_iter().partition(|keyspace| unreadable.contains(keyspace));
        if failing.is_empty() && !unreadable.is_empty() {
            return None;
        }
        let keyspaces = name_keyspaces("serial keyspace", &failing);
        let limited = limited_replicas(self.nodes.iter());
        let majority = if limited.is_some() { "working majority" } else { "majority" };
        let detail = format!(
            "{lost:.0} of {total} partitions have no {majority} reachable from {dc} for {keyspaces}."
        );
        let problem =
            ClusterProblem::new("no-serial-quorum", dc, detail, Cause::SerialQuorum(dc.clone()));
        let remedy = "Restore the missing nodes or links. Until then, these keys can only be read, at ONE or LOCAL_ONE.";
        Some(problem.remedy(limited.as_deref().unwrap_or(remedy)))
    }

    fn lost_quorum(&self, Availability { dc, share, .. }: &Availability) -> Option<ClusterProblem> {
        let total = self.topology.partitions().count();
        let lost = (1.0 - share.filter(|share| *share < 1.0)?) * f64::from(total);
        let keyspaces = name_keyspaces("keyspace", &self.failing_keyspaces(Level::LocalQuorum, dc));
        let detail = format!(
            "{lost:.0} of {total} partitions have no LOCAL_QUORUM in {dc} for {keyspaces}."
        );
        let problem = ClusterProblem::new("no-quorum", dc, detail, Cause::Quorum(dc.clone()));
        let limited = limited_replicas(self.nodes.iter().filter(|node| node.dc == *dc));
        let remedy = "Restore its nodes, or move its clients to another datacenter.";
        Some(problem.remedy(limited.as_deref().unwrap_or(remedy)))
    }
}

impl ClusterProblem {
    /// Whether it makes the cluster unhealthy.
    pub fn is_degraded(&self) -> bool {
        self.severity == ProblemSeverity::Degraded
    }

    /// Whether it says that only other nodes reach `dc`. The observer then cannot tell which levels work there.
    pub fn cuts_off(&self, dc: &Name) -> bool {
        self.code == DC_CUT_OFF && self.subject == dc.as_str()
    }

    /// Whether it says that `LOCAL_QUORUM` fails in `dc`.
    pub fn loses_quorum_in(&self, dc: &Name) -> bool {
        matches!(&self.cause, Cause::Quorum(lost) if lost == dc)
    }

    /// The datacenter in which it says that serial keyspaces fail.
    pub fn serial_outage(&self) -> Option<&str> {
        if let Cause::SerialQuorum(dc) = &self.cause { Some(dc.as_str()) } else { None }
    }

    /// Whether it says that some keys have no reachable replica.
    pub fn is_keyspace_outage(&self) -> bool {
        matches!(self.cause, Cause::NoReplica)
    }

    /// Whether it says that a keyspace is at its storage quota. That is only a notice, although writes fail.
    pub fn is_quota_full(&self) -> bool {
        self.code == ConditionKind::QuotaFull.code()
    }

    /// Whether it says that no majority of the voters can vote.
    pub fn stops_administration(&self) -> bool {
        matches!(self.cause, Cause::NoVoterMajority)
    }

    /// Whether it says that the voters cannot decide: they have no majority, or the first change lacks one of them.
    pub fn blocks_changes(&self) -> bool {
        matches!(self.cause, Cause::NoVoterMajority | Cause::FirstChangeBlocked)
    }

    fn new(code: &str, subject: &impl ToString, detail: String, cause: Cause) -> Self {
        Self {
            code: code.to_owned(),
            severity: ProblemSeverity::Degraded,
            subject: subject.to_string(),
            detail,
            remedy: None,
            since_ms: None,
            cause,
        }
    }

    fn remedy(self, remedy: &str) -> Self {
        Self { remedy: Some(remedy.to_owned()), ..self }
    }

    fn notice(self) -> Self {
        Self { severity: ProblemSeverity::Notice, ..self }
    }
}

impl From<Severity> for ProblemSeverity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Degraded => Self::Degraded,
            Severity::Notice => Self::Notice,
        }
    }
}

/// The remedy for an unavailable level if some of `nodes` run, but refuse reads or writes.
fn limited_replicas<'a>(nodes: impl Iterator<Item = &'a NodeHealth>) -> Option<String> {
    let (mut no_reads, mut damaged, mut no_writes) = (Vec::new(), Vec::new(), Vec::new());
    for node in nodes.filter(|node| node.holds_data) {
        let readers =
            if node.reports(ConditionKind::FilesDamaged) { &mut damaged } else { &mut no_reads };
        readers.extend((!node.access().reads()).then_some(&node.name));
        no_writes.extend((!node.access().writes()).then_some(&node.name));
    }
    let mut refusals = String::new();
    for (requests, names) in
        [("Reads", no_reads), ("Reads of damaged keys", damaged), ("Writes", no_writes)]
    {
        refusals.extend(
            (!names.is_empty()).then(|| format!("{requests} are refused by {}. ", listed(names))),
        );
    }
    (!refusals.is_empty()).then(|| {
        refusals + "Resolve the conditions reported there, and restore any missing nodes or links."
    })
}

/// An outage of nodes without data is only a notice, so that a drained node can be stopped.
fn outage(code: &str, subject: &Name, detail: String, nodes: &[&NodeHealth]) -> ClusterProblem {
    let cause = Cause::Nodes(nodes.iter().map(|node| node.name.clone()).collect());
    let since_ms = nodes.iter().filter_map(|node| node.silent_for).min().map(millis);
    let problem = ClusterProblem { since_ms, ..ClusterProblem::new(code, subject, detail, cause) };
    if nodes.iter().any(|node| node.holds_data) { problem } else { problem.notice() }
}

fn of_link(one: &DcHealth<'_>, other: &DcHealth<'_>) -> Option<ClusterProblem> {
    let a = one.name;
    let b = other.name;
    let detail = match one.link_to(other).max(other.link_to(one)) {
        LinkState::Unknown | LinkState::Up => return None,
        _ if a == b => format!("Some nodes in {a} cannot reach each other."),
        LinkState::Partial => format!("Some connections between {a} and {b} are down."),
        LinkState::Down => format!("The link between {a} and {b} is down."),
    };
    let cause = Cause::Link(a.clone(), b.clone());
    Some(
        ClusterProblem::new("link-down", &format!("{a} – {b}"), detail, cause)
            .remedy(CHECK_NETWORK),
    )
}

fn of_node(node: &NodeHealth) -> Option<ClusterProblem> {
    let name = &node.name;
    Some(match node.liveness {
        Liveness::Down => {
            let remedy = format!(
                "Start it, or check its network. If its machine is permanently gone, run `atoll topology lost {name}`."
            );
            outage("node-down", name, format!("Node {name} is unreachable."), &[node])
                .remedy(&remedy)
        }
        Liveness::Silent => {
            outage("node-silent", name, format!("Node {name} has not answered in time."), &[node])
                .remedy("If this lasts, check its load and its network.")
        }
        Liveness::Up => return None,
    })
}
