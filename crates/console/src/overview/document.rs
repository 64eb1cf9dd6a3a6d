//! The overview as JSON.
//!
//! Invariant: member names are stable: scripts depend on them.

use atoll_admin::report::{
    ClusterProblem, ClusterReport, DcHealth, DcReplication, Liveness, NodeHealth, ProblemGroup,
};
use atoll_admin::text::{counted, millis};
use atoll_client::{Level, Name};
use atoll_protocol::report::Availability;
use atoll_protocol::wire::large::is_large;
use atoll_protocol::wire::methods::ResidencyReport;
use schemars::JsonSchema;
use serde::Serialize;

use super::links::Link;
use super::rates::Rate;
use super::sample::Sample;

/// Further problems are only counted.
const PROBLEMS_MAX: usize = 50;

/// The summary only counts a longer list of datacenters.
const DCS_NAMED_MAX: usize = 6;

#[derive(Serialize, JsonSchema)]
pub(super) struct Overview {
    #[schemars(with = "String")]
    cluster: Name,
    #[schemars(with = "String")]
    node: Name,
    epoch: u64,
    sampled_at_ms: u64,
    interval_ms: u64,
    /// `ok`, `degraded`, or `unavailable` if ONE, LOCAL_QUORUM or a serial keyspace fails somewhere. `unknown` if this node was
    /// removed from the cluster.
    health: &'static str,
    /// `full` while the storage quota of some keyspace refuses writes, otherwise `ok`. It does not affect `health`.
    quotas: &'static str,
    summary: String,
    problems: Vec<ClusterProblem>,
    problems_omitted: usize,
    /// All problems, combined by code. Present with more than 64 nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem_groups: Option<Vec<ProblemGroup>>,
    /// Which serial keyspaces fail in a running datacenter, as the start of a sentence. Absent if none does.
    #[serde(skip_serializing_if = "Option::is_none")]
    serial_failures: Option<String>,
    /// The residency rules of the keyspaces that the caller may see.
    residency: Vec<ResidencyOverview>,
    requests: Option<Requests>,
    dcs: Vec<DcOverview>,
    links: Vec<Link>,
    replication: Vec<DcReplication>,
    nodes: Vec<NodeOverview>,
    moving: usize,
    paused: bool,
}

#[derive(Serialize, JsonSchema)]
struct ResidencyOverview {
    #[schemars(with = "String")]
    keyspace: Name,
    /// The datacenters that may store the keyspace.
    #[schemars(with = "Vec<String>")]
    datacenters: Vec<Name>,
    /// `holds`, or `adopting` while there are `unclean_nodes`.
    state: &'static str,
    /// The nodes in other datacenters whose files may still contain the keyspace.
    #[schemars(with = "Vec<String>")]
    unclean_nodes: Vec<Name>,
}

#[derive(Serialize, JsonSchema)]
struct Requests {
    reads: Rate,
    writes: Rate,
}

#[derive(Serialize, JsonSchema)]
struct DcOverview {
    #[schemars(with = "String")]
    dc: Name,
    nodes: usize,
    up: usize,
    /// Whether nodes that this node cannot reach may be running there. They count as down, so clients of other datacenters may be
    /// able to use more levels than are listed.
    cut_off: bool,
    levels: Vec<LevelShare>,
    /// The share of partitions that work in serial keyspaces; null if there are none.
    serial_share: Option<f64>,
    requests: Option<Requests>,
}

#[derive(Serialize, JsonSchema)]
struct LevelShare {
    #[schemars(with = "String")]
    level: Level,
    share: Option<f64>,
    /// Present if the level fails in some keyspaces, but works in others.
    #[serde(skip_serializing_if = "Option::is_none")]
    keyspaces: Option<KeyspaceCounts>,
}

/// Counts the keyspaces that the caller may see.
#[derive(Serialize, JsonSchema)]
struct KeyspaceCounts {
    working: usize,
    failing: usize,
}

#[derive(Serialize, JsonSchema)]
struct NodeOverview {
    #[schemars(with = "String")]
    node: Name,
    #[schemars(with = "String")]
    dc: Name,
    #[schemars(with = "String")]
    rack: Name,
    state: Liveness,
    version: Option<String>,
    /// The commit of its build; absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<String>,
    uptime_seconds: Option<u64>,
    data_bytes: Option<u64>,
    requests_per_second: Option<f64>,
    p99_us: Option<f64>,
}

/// `report` is that of `sample`, redacted for the caller.
pub(super) fn of(sample: &Sample, report: &ClusterReport) -> Overview {
    let is_removed = report.is_observer_removed();
    let problems = if is_removed { Vec::new() } else { report.problems() };
    let dcs = report.dcs();
    let (mut health, mut summary) =
        if is_removed { ("unknown", removal(report)) } else { verdict(report, &dcs, &problems) };
    if problems.iter().any(ClusterProblem::is_keyspace_outage) {
        health = "unavailable";
        summary.push_str(" Some keyspaces are unavailable.");
    }
    if problems.iter().any(ClusterProblem::stops_administration) {
        summary.push_str(" Administration is unavailable.");
    }
    let is_full = problems.iter().any(ClusterProblem::is_quota_full);
    if is_full {
        summary.push_str(" A keyspace is full and refuses writes that add data.");
    }
    let links = dcs.iter().flat_map(|from| {
        dcs.iter().filter(|to| to.name != from.name).map(|to| Link::between(sample, from, to))
    });
    Overview {
        cluster: report.topology.cluster().clone(),
        node: report.observer.clone(),
        epoch: report.topology.epoch().0,
        sampled_at_ms: sample.at.as_micros() / 1_000,
        interval_ms: millis(sample.interval()),
        health,
        quotas: if is_full { "full" } else { "ok" },
        summary,
        problem_groups: is_large(report.nodes.len()).then(|| report.group_problems(&problems)),
        problems_omitted: problems.len().saturating_sub(PROBLEMS_MAX),
        serial_failures: serial_failures(report, &dcs),
        residency: report.residency().iter().map(residency).collect(),
        requests: requests(sample, report.nodes.iter()),
        dcs: dcs.iter().map(|name| dc(sample, report, name, &problems)).collect(),
        links: links.collect(),
        replication: report.replication(),
        nodes: report.nodes.iter().map(|member| node(sample, member)).collect(),
        moving: report.topology.moves().len(),
        paused: report.topology.is_paused(),
        problems: problems.into_iter().take(PROBLEMS_MAX).collect(),
    }
}

/// The summary of a node that was removed.
fn removal(report: &ClusterReport) -> String {
    let own = &report.observer;
    let other = report.nodes.iter().find(|node| node.name != *own && node.holds_data);
    format!(
        "Node {own} was removed from the cluster, and no longer knows its state. Open the console of another node: `atoll console --node {}`.",
        other.map_or("NODE", |node| node.name.as_str())
    )
}

/// The health, and a short summary.
fn verdict(
    report: &ClusterReport,
    dcs: &[DcHealth<'_>],
    problems: &[ClusterProblem],
) -> (&'static str, String) {
    let (mut serving, mut failing, mut cut_off) = (Vec::new(), Vec::new(), Vec::new());
    for of in
        report.availability.iter().filter(|availability| availability.level == Level::LocalQuorum)
    {
        match of.share {
            Some(_) if problems.iter().any(|problem| problem.cuts_off(&of.dc)) => {
                cut_off.push(of.dc.as_str())
            }
            Some(_) if problems.iter().any(|problem| problem.loses_quorum_in(&of.dc)) => {
                failing.push(of.dc.as_str())
            }
            Some(_) => serving.push(of.dc.as_str()),
            None => {}
        }
    }
    let total = report.nodes.len();
    let nodes = match report.nodes.iter().filter(|node| node.liveness != Liveness::Up).count() {
        0 if total == 1 => "The only node is up".to_owned(),
        0 => format!("All {total} nodes in {} are up", counted(dcs.len(), "datacenter")),
        1 => format!("1 of {total} nodes is not answering"),
        missing => format!("{missing} of {total} nodes are not answering"),
    };
    let serial: Vec<_> = problems.iter().filter_map(ClusterProblem::serial_outage).collect();
    let serial = match serial.as_slice() {
        [] => String::new(),
        dcs => {
            format!(" {} in {}.", report.serial_failures(dcs).replacen('s', "S", 1), listed(dcs))
        }
    };
    if !failing.is_empty() {
        let rest = if serving.is_empty() {
            String::new()
        } else {
            format!(", but works in {}", listed(&serving))
        };
        return (
            "unavailable",
            format!("{nodes}: LOCAL_QUORUM fails in {}{rest}.{serial}", listed(&failing)),
        );
    }
    if !serial.is_empty() {
        return ("unavailable", format!("{nodes}.{serial}"));
    }
    if !cut_off.is_empty() {
        let own = &report.observer;
        let others = listed(&cut_off);
        return ("degraded", format!("{nodes}: {own} cannot reach {others}, but other nodes can."));
    }
    match problems.iter().filter(|problem| problem.is_degraded()).count() {
        0 if problems.iter().any(ClusterProblem::is_quota_full) => ("ok", format!("{nodes}.")),
        0 => ("ok", format!("{nodes}, and every key can be read and written.")),
        _ if dcs.iter().any(|dc| dc.up < dc.nodes.len()) => {
            ("degraded", format!("{nodes}, but LOCAL_QUORUM works everywhere."))
        }
        count => ("degraded", format!("{nodes}, with {} to look into.", counted(count, "problem"))),
    }
}

fn listed(names: &[&str]) -> String {
    match names {
        _ if names.len() > DCS_NAMED_MAX => counted(names.len(), "datacenter"),
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

fn serial_failures(report: &ClusterReport, dcs: &[DcHealth<'_>]) -> Option<String> {
    let fails = |dc: &Name| report.serial_availability.get(dc).is_some_and(|share| *share < 1.0);
    let failing: Vec<&str> =
        dcs.iter().filter(|dc| dc.up > 0 && fails(dc.name)).map(|dc| dc.name.as_str()).collect();
    (!failing.is_empty()).then(|| report.serial_failures(&failing))
}

fn residency(rule: &ResidencyReport) -> ResidencyOverview {
    ResidencyOverview {
        keyspace: rule.keyspace.clone(),
        datacenters: rule.datacenters.iter().cloned().collect(),
        state: rule.state.name(),
        unclean_nodes: rule.unclean_nodes.clone(),
    }
}

fn requests<'a>(sample: &Sample, nodes: impl Iterator<Item = &'a NodeHealth>) -> Option<Requests> {
    let rates: Vec<_> = nodes.filter_map(|node| sample.rates.get(&node.name)).collect();
    (!rates.is_empty()).then(|| Requests {
        reads: Rate::sum(rates.iter().map(|rate| &rate.reads)),
        writes: Rate::sum(rates.iter().map(|rate| &rate.writes)),
    })
}

fn dc(
    sample: &Sample,
    report: &ClusterReport,
    dc: &DcHealth<'_>,
    problems: &[ClusterProblem],
) -> DcOverview {
    let levels = report.availability.iter().filter(|availability| availability.dc == *dc.name);
    DcOverview {
        dc: dc.name.clone(),
        nodes: dc.nodes.len(),
        up: dc.up,
        cut_off: report.is_state_unknown(dc.name)
            || problems.iter().any(|problem| problem.cuts_off(dc.name))
            || dc.nodes.iter().any(|node| report.cut_off.contains(&node.name)),
        levels: levels.map(|availability| level_share(report, availability)).collect(),
        serial_share: report.serial_availability.get(dc.name).copied(),
        requests: requests(sample, dc.nodes.iter().copied()),
    }
}

fn level_share(report: &ClusterReport, of: &Availability) -> LevelShare {
    let counts = of.share.filter(|share| *share < 1.0).map(|_| KeyspaceCounts {
        working: report.working_keyspaces(of.level, &of.dc).len(),
        failing: report.failing_keyspaces(of.level, &of.dc).len(),
    });
    LevelShare {
        level: of.level,
        share: of.share,
        keyspaces: counts.filter(|counts| counts.working > 0),
    }
}

fn node(sample: &Sample, node: &NodeHealth) -> NodeOverview {
    let summary = sample.summary(node);
    let rate = sample.rates.get(&node.name).map(|rates| Rate::sum([&rates.reads, &rates.writes]));
    NodeOverview {
        node: node.name.clone(),
        dc: node.dc.clone(),
        rack: node.rack.clone(),
        state: node.liveness,
        version: node.version.clone(),
        commit: node.commit.clone(),
        uptime_seconds: summary.map(|summary| summary.uptime.as_secs()),
        data_bytes: summary.map(|summary| summary.data_bytes),
        requests_per_second: rate.map(|rate| rate.per_second),
        p99_us: rate.and_then(|rate| rate.p99_us),
    }
}
