//! The tables of `atoll status` for a large cluster: problems first, then totals by datacenter and rack.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use atoll_admin::report::ProblemSeverity;
use atoll_admin::status::Status;
use atoll_admin::text::listed;
use atoll_client::admin::{
    ActivityReport, NodeReport, StorageReport, StorageStatus, Unit, WorkerStatus,
};
use atoll_protocol::wire::{NodeState, NodeStatus, SuspicionState};

use super::nodes::{changes, heading, reference, rtt_to, title};
use super::storage::note;
use super::{local_reads, replication};
use crate::cli::output::{Columns, Mark, NOTHING, columns, round_trip, size};
use crate::cli::summary::{HINT, Rack, WORST_MAX, by_rack, group_by, remarks};

pub(super) fn nodes(cluster: &Status) -> Vec<(Mark, String)> {
    let plain = |line| (Mark::Well, line);
    let groups = cluster.problem_groups();
    let degraded =
        groups.iter().filter(|group| group.severity == ProblemSeverity::Degraded).count();
    let health = format!("health {}", cluster.verdict());
    let mut lines = vec![plain(title(cluster)), (Mark::of(degraded), health)];
    lines.extend((!groups.is_empty()).then(|| plain(String::new())));
    for of in groups {
        let mark = if of.severity == ProblemSeverity::Degraded { Mark::Bad } else { Mark::Well };
        lines.push((mark, format!("{} ({}): {}", of.code, of.subject, of.detail)));
        lines.extend(of.remedy.map(|remedy| plain(format!("  {remedy}"))));
    }
    lines.extend(changes(cluster).chain(notes(cluster)).map(plain));
    lines.extend(racks(cluster));
    let mut links = cluster.report.replication();
    let count = links.len();
    links.sort_by_key(|link| Reverse(link.lag_ms));
    links.truncate(WORST_MAX);
    lines.extend(replication::lines(&links).into_iter().map(plain));
    if count > WORST_MAX {
        lines
            .push(plain(format!("  these are the {WORST_MAX} of {count} links with the most lag")));
    }
    lines.extend(local_reads::lines(&cluster.local_reads).into_iter().map(plain));
    lines.extend([String::new(), HINT.to_owned()].map(plain));
    lines
}

pub(super) fn storage(reports: &[StorageReport]) -> String {
    let problems = reports.iter().filter_map(|report| {
        let problem = report.told.as_ref().map_or_else(String::clone, note);
        (!problem.is_empty()).then_some((&report.node, problem))
    });
    let numbers = ["NODES", "TABLES", "VALUES", "GARBAGE", "MEMTABLES", "WRITTEN", "STALLS"];
    let mut table = columns(&["DC"], &numbers);
    for (dc, nodes) in group_by(reports, |report| &report.dc) {
        let up: Vec<_> = nodes.iter().flat_map(|report| &report.told).collect();
        let sum = |figure: fn(&StorageStatus) -> u64| up.iter().copied().map(figure).sum::<u64>();
        table.row([
            dc.to_string(),
            format!("{}/{}", up.len(), nodes.len()),
            size(sum(|storage| storage.levels.iter().map(|level| level.bytes).sum())),
            size(sum(|storage| storage.value_files.bytes)),
            size(sum(|storage| storage.value_files.bytes.saturating_sub(storage.value_live_bytes))),
            size(sum(|storage| storage.memtable_bytes)),
            size(sum(|storage| storage.written_bytes)),
            sum(|storage| storage.stalls).to_string(),
        ]);
    }
    text(remarks(problems), &table)
}

pub(super) fn workers(reports: &[ActivityReport]) -> String {
    let all = reports.iter().flat_map(|report| {
        report
            .told
            .iter()
            .flat_map(|activity| &activity.workers)
            .map(move |worker| (report, worker))
    });
    let mut problems = unanswered(reports);
    problems.extend(remarks(all.clone().filter_map(|(report, worker)| {
        let error = &worker.last_error.as_ref()?.detail;
        Some((&report.node, format!("last error of {}: {error}", worker.name)))
    })));
    let numbers = ["COUNT", "WORKING", "RESTING", "PENDING", "STEPS", "ERRORS"];
    let mut table = columns(&["DC", "WORKER"], &numbers);
    for ((dc, name), group) in group_by(all, |(report, worker)| (&report.dc, &worker.name)) {
        let sum = |figure: fn(&WorkerStatus) -> u64| {
            group.iter().map(|(_, worker)| figure(worker)).sum::<u64>().to_string()
        };
        table.row([
            dc.to_string(),
            name.clone(),
            sum(|worker| worker.count.into()),
            sum(|worker| worker.working.into()),
            sum(|worker| worker.resting.into()),
            sum(|worker| worker.pending),
            sum(|worker| worker.steps),
            sum(|worker| worker.errors),
        ]);
    }
    text(problems, &table)
}

pub(super) fn counters(reports: &[ActivityReport]) -> String {
    let all = reports.iter().flat_map(|report| {
        let counters = report.told.iter().flat_map(|activity| &activity.counters);
        counters.filter(|counter| counter.value > 0).map(move |counter| (report, counter))
    });
    let mut table = columns(&["DC", "COUNTER"], &["TOTAL", "HIGHEST", "AT NODE"]);
    for ((dc, name), group) in group_by(all, |(report, counter)| (&report.dc, &counter.name)) {
        let Some((at, highest)) = group.iter().max_by_key(|(_, counter)| counter.value) else {
            continue;
        };
        let total = group.iter().map(|(_, counter)| counter.value).fold(0, u64::saturating_add);
        let [total, highest] = [total, highest.value].map(|value| match highest.unit {
            Unit::Bytes => size(value),
            Unit::Count => value.to_string(),
        });
        table.row([dc.to_string(), name.clone(), total, highest, at.node.to_string()]);
    }
    text(unanswered(reports), &table)
}

/// A block for each datacenter, those with the most nodes down first.
fn racks(cluster: &Status) -> Vec<(Mark, String)> {
    let racks = by_rack(&cluster.answers.statuses, |report| (&report.dc, &report.rack));
    let mut table = columns(&["RACK", "VERSION"], &["UP", "DATA", "LARGEST", "MAX RTT"]);
    racks.iter().for_each(|rack| table.row(rack_row(cluster, rack)));
    let mut rows = table.lines(2);
    let header = rows.next().unwrap_or_default();
    let rows: Vec<_> = racks.iter().zip(rows).collect();
    let mut dcs: Vec<_> = cluster.dcs.iter().collect();
    dcs.sort_by_key(|dc| Reverse(dc.nodes - dc.up));
    let mut lines = Vec::new();
    for dc in dcs {
        lines.push((Mark::Well, String::new()));
        lines.push((Mark::of(dc.nodes - dc.up), heading(dc)));
        lines.push((Mark::Well, header.clone()));
        for (rack, row) in rows.iter().filter(|(rack, _)| *rack.dc == dc.dc) {
            let down = rack.nodes.iter().filter(|report| status_of(report).is_none()).count();
            lines.push((Mark::of(down), row.clone()));
        }
    }
    lines
}

fn rack_row(cluster: &Status, rack: &Rack<'_, NodeReport>) -> [String; 6] {
    let up: Vec<_> = rack.nodes.iter().copied().filter_map(status_of).collect();
    let versions = BTreeSet::from_iter(rack.nodes.iter().filter_map(|report| {
        let mut version = status_of(report)?.version.clone();
        version
            .extend(cluster.answers.commits.get(&report.node).map(|commits| format!("+{commits}")));
        Some(version)
    }));
    let data = || up.iter().map(|status| status.data_bytes);
    let reference = reference(cluster);
    [
        Some(rack.label.clone()),
        (!versions.is_empty()).then(|| listed(versions)),
        Some(format!("{}/{}", up.len(), rack.nodes.len())),
        data().reduce(u64::saturating_add).map(size),
        data().max().map(size),
        up.iter().filter_map(|status| rtt_to(status, reference?)).max().map(round_trip),
    ]
    .map(|cell| cell.unwrap_or_else(|| NOTHING.to_owned()))
}

/// Other epochs, dropped writes and suspected nodes.
fn notes(cluster: &Status) -> Vec<String> {
    let mut notes = BTreeSet::new();
    for report in &cluster.answers.statuses {
        let Some(status) = status_of(report) else { continue };
        if status.epoch != cluster.report.topology.epoch() {
            notes.insert((&report.node, format!("epoch {}", status.epoch)));
        }
        if status.lww_dropped > 0 {
            notes.insert((&report.node, "lww writes dropped".to_owned()));
        }
        let suspects =
            status.suspicions.iter().filter(|suspicion| suspicion.state == SuspicionState::Suspect);
        notes.extend(
            suspects.map(|suspicion| (&suspicion.node, "suspected by other nodes".to_owned())),
        );
    }
    remarks(notes.into_iter())
}

fn status_of(report: &NodeReport) -> Option<&NodeStatus> {
    if let NodeState::Up(status) = &report.state { Some(status) } else { None }
}

fn unanswered(reports: &[ActivityReport]) -> Vec<String> {
    remarks(
        reports
            .iter()
            .filter_map(|report| Some((&report.node, report.told.as_ref().err()?.clone()))),
    )
}

fn text(problems: Vec<String>, table: &Columns) -> String {
    let problems = (!problems.is_empty()).then(|| problems.join("\n"));
    problems.into_iter().chain([table.render(0), HINT.to_owned()]).collect::<Vec<_>>().join("\n\n")
}
