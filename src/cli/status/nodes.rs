//! The table of `atoll status`, grouped by datacenter.
//!
//! Each node reports its round-trip time to one reference node, which is named above the table.

use atoll_admin::operator::PendingFactors;
use atoll_admin::status::{DcReplicas, Status};
use atoll_client::admin::{NodeReport, Topology};
use atoll_protocol::wire::{NodeState, NodeStatus, SuspicionState, SuspicionStatus};

use super::{local_reads, replication};
use crate::cli::output::{Align, Columns, Mark, NOTHING, counted, round_trip, size, span};

/// What a terminal shows, each line with whether it is about something that is not well.
pub(super) fn lines(cluster: &Status) -> Vec<(Mark, String)> {
    let mut lines = vec![(Mark::Well, title(cluster))];
    let problems = cluster.degraded();
    let health = format!("health {}", cluster.verdict());
    lines.push((Mark::of(problems.len()), health));
    // One table for all datacenters, so that their columns stand below each other.
    let table = table(cluster);
    let mut rows = table.lines(2);
    let header = rows.next().unwrap_or_default();
    for dc in &cluster.dcs {
        lines.push((Mark::Well, String::new()));
        lines.push((Mark::of(dc.nodes - dc.up + usize::from(dc.without_quorum > 0)), heading(dc)));
        lines.push((Mark::Well, header.clone()));
        let reports = cluster.answers.statuses.iter().filter(|report| report.dc == dc.dc);
        let mark = |report: &NodeReport| match report.state {
            NodeState::Up(_) => Mark::Well,
            NodeState::Down { .. } => Mark::Bad,
        };
        lines.extend(reports.zip(&mut rows).map(|(report, row)| (mark(report), row)));
    }
    let links = replication::lines(&cluster.report.replication());
    let tables = links.into_iter().chain(local_reads::lines(&cluster.local_reads));
    lines.extend(tables.map(|line| (Mark::Well, line)));
    let problems = problems.into_iter().map(|problem| (Mark::Bad, problem));
    let notes = cluster.notices().into_iter().chain(changes(cluster)).chain(notes(cluster));
    let remarks = problems.chain(notes.map(|note| (Mark::Well, note)));
    lines.extend(Some((Mark::Well, String::new())).into_iter().chain(remarks));
    if lines.last().is_some_and(|(_, line)| line.is_empty()) {
        lines.pop();
    }
    lines
}

/// The node that round-trip times are measured to: the one that answered, unless it fell silent since.
pub(super) fn reference(cluster: &Status) -> Option<&NodeReport> {
    let is_up = |report: &&NodeReport| matches!(report.state, NodeState::Up(_));
    // In a shortened report, only the node that gathered it has all its peers.
    let peers = |report: &NodeReport| match &report.state {
        NodeState::Up(status) => status.peers.len(),
        NodeState::Down { .. } => 0,
    };
    let up = cluster.answers.statuses.iter().filter(is_up);
    up.rev().max_by_key(|report| (peers(report), report.node == cluster.report.observer))
}

pub(super) fn title(cluster: &Status) -> String {
    let topology = &cluster.report.topology;
    let mut title = format!(
        "cluster {}   epoch {}   {}  {}",
        topology.cluster(),
        topology.epoch(),
        counted(cluster.dcs.len(), "DC"),
        counted(cluster.answers.statuses.len(), "node"),
    );
    if let Some(reference) = reference(cluster) {
        title.push_str(&format!("   rtt to {}", reference.node));
    }
    title
}

/// What is worth knowing of nodes that are up, a line each.
fn notes(cluster: &Status) -> impl Iterator<Item = String> {
    cluster.answers.statuses.iter().filter_map(|report| {
        let NodeState::Up(status) = &report.state else { return None };
        let note = note(status, &cluster.report.topology);
        (!note.is_empty()).then(|| format!("{}: {note}", report.node))
    })
}

/// A row for each node, of at most a hundred columns where names are not long. `-o json` has more.
fn table(cluster: &Status) -> Columns {
    let mut table = Columns::new(&[
        ("ST", Align::Left),
        ("NODE", Align::Left),
        ("RACK", Align::Left),
        ("ADDRESS", Align::Left),
        ("VERSION", Align::Left),
        ("UPTIME", Align::Right),
        ("OWNS", Align::Right),
        ("DATA", Align::Right),
        ("RTT", Align::Right),
    ]);
    let reference = reference(cluster);
    for dc in &cluster.dcs {
        for report in cluster.answers.statuses.iter().filter(|report| report.dc == dc.dc) {
            table.row(row(report, cluster.answers.commits.get(&report.node), reference));
        }
    }
    table
}

/// The line above the nodes of a datacenter.
pub(super) fn heading(dc: &DcReplicas) -> String {
    let total = f64::from(dc.partitions);
    let describe = |share: f64| {
        if share < 1.0 {
            format!("{:.0}/{total} partitions", share * total)
        } else {
            "ok".to_owned()
        }
    };
    let serial = dc.serial_share.map(|share| format!("   serial {}", describe(share)));
    format!(
        "DC {}   {}/{} up   rf {}   LOCAL_QUORUM {}   ALL {}{}",
        dc.dc,
        dc.up,
        dc.nodes,
        dc.replication_factor,
        describe(1.0 - f64::from(dc.without_quorum) / total),
        dc.all_share.map_or_else(|| NOTHING.to_owned(), describe),
        serial.unwrap_or_default()
    )
}

fn row(
    report: &NodeReport,
    commit: Option<&String>,
    reference: Option<&NodeReport>,
) -> [String; 9] {
    let owns = format!("{}.{}%", report.owns_per_mille / 10, report.owns_per_mille % 10);
    let nothing = || NOTHING.to_owned();
    let (state, version, uptime, data, rtt) = match &report.state {
        NodeState::Up(status) => {
            let rtt = reference.and_then(|reference| rtt_to(status, reference));
            let (uptime, data) = (span(status.uptime), size(status.data_bytes));
            // One word, so that scripts can still split the row at spaces.
            let mut version = status.version.clone();
            version.extend(commit.map(|commit| format!("+{commit}")));
            ("UN", version, uptime, data, rtt.map_or_else(nothing, round_trip))
        }
        NodeState::Down { .. } => ("DN", nothing(), nothing(), nothing(), nothing()),
    };
    let (node, rack) = (report.node.to_string(), report.rack.to_string());
    [state.to_owned(), node, rack, report.address.clone(), version, uptime, owns, data, rtt]
}

/// The round-trip time from the node with `status` to `reference`.
pub(super) fn rtt_to(status: &NodeStatus, reference: &NodeReport) -> Option<std::time::Duration> {
    status.peers.iter().find(|peer| peer.node == reference.node)?.rtt
}

/// What an operator may want to know of a node that is up.
fn note(status: &NodeStatus, topology: &Topology) -> String {
    let mut notes = Vec::new();
    if status.epoch != topology.epoch() {
        notes.push(format!("epoch {}", status.epoch));
    }
    notes.extend(status.suspicions.iter().map(distrust));
    if status.lww_dropped > 0 {
        notes.push(format!("{} lww write(s) dropped", status.lww_dropped));
    }
    notes.join(", ")
}

/// The nodes that a node suspects or has marked down, since when, and which nodes do not hear them.
fn distrust(suspicion: &SuspicionStatus) -> String {
    let observers: Vec<&str> = suspicion.observers.iter().map(|node| node.as_str()).collect();
    let by = match observers.as_slice() {
        [] => String::new(),
        _ => format!(", not heard by {}", observers.join(" ")),
    };
    let (node, since) = (&suspicion.node, span(suspicion.since));
    match suspicion.state {
        SuspicionState::Suspect => format!("suspects {node} ({since}{by})"),
        SuspicionState::Convicted => format!("finds {node} down ({since}{by})"),
    }
}

/// One line per change in progress, and per residency rule.
pub(super) fn changes(cluster: &Status) -> impl Iterator<Item = String> {
    let moving = cluster.report.topology.moves().len();
    let moving = (moving > 0)
        .then(|| format!("{} moving: atoll topology show", counted(moving, "partition")));
    let rules = cluster.report.residency().iter().map(|rule| {
        format!(
            "residency of `{}`: {}",
            rule.keyspace,
            atoll_admin::status::describe_residency(rule)
        )
    });
    cluster.factor_changes.iter().map(PendingFactors::line).chain(moving).chain(rules)
}
