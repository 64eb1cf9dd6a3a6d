//! `atoll status`: every node of the cluster, and what can be done with those that are up.
//!
//! 1. Ask one node for the topology and the keyspaces, and one for a report on every node.
//!    A datacenter that looks dead from there is asked itself (`far_side.rs`).
//! 2. Compute, per datacenter and over all keyspaces, which partitions have a LOCAL_QUORUM (`health.rs`).
//! 3. Ask every node for its problems (`conditions.rs`).
//! 4. Print, grouped by datacenter. With `--check` a cluster that is not whole is exit code 8.
//!
//! With `--storage` it shows the storage engines instead (`storage.rs`), with `--workers` and `--counters` what they do in the
//! background and have counted (`activity.rs`).
//!
//! Round-trip times are those to one node, which is named above the table; each node reports its own.

mod activity;
mod conditions;
mod far_side;
mod health;
mod links;
mod listeners;
mod report;
mod storage;
mod told;

use atoll_client::{Client, ClusterView, NodeReport};
use atoll_protocol::wire::{NodeState, NodeStatus, SuspicionState, SuspicionStatus};
use clap::{ArgAction, Args};
use futures_util::future::join;

use super::common::{ConnectArgs, ReportArg};
use super::context::connect_for_reports;
use super::exit::Error;
use super::flags::flag;
use super::output::counted;
use super::output::{Align, Columns, Console, Mark, NOTHING, ReportFormat, round_trip, size, span};
use super::topology::{PendingFactors, pending_factors};
use conditions::NodeCondition;
use health::{DcHealth, Health};
use listeners::Listeners;
pub(super) use storage::document as storage_document;

#[cfg(test)]
mod tests;

/// Show every node of the cluster
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Exit with code 8 if a node is down or unhealthy, or a partition lacks a LOCAL_QUORUM
    #[arg(long)]
    check: bool,
    /// Show each node's storage engine instead: stored data, background work and stalls
    #[arg(long = "storage", action = ArgAction::SetTrue, conflicts_with_all = ["check", "workers", "counters"], value_parser = flag(Subject::Nodes, Subject::Storage))]
    subject: Subject,
    /// Show background workers and their errors instead: compaction, repair, hints, gossip and others
    #[arg(long, action = ArgAction::SetTrue, conflicts_with_all = ["check", "counters"], value_parser = flag(Subject::Nodes, Subject::Workers))]
    workers: Subject,
    /// Show all counters of each node since it started
    #[arg(long, action = ArgAction::SetTrue, conflicts_with = "check", value_parser = flag(Subject::Nodes, Subject::Counters))]
    counters: Subject,
    #[command(flatten)]
    output: ReportArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// What is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// The nodes and what can be done with them.
    Nodes,
    /// Their storage engines.
    Storage,
    /// Their background workers.
    Workers,
    /// Their counters.
    Counters,
}

/// All that is shown.
struct Status {
    view: ClusterView,
    reports: Vec<NodeReport>,
    health: Health,
    conditions: Vec<NodeCondition>,
    listeners: Listeners,
    changes: Changes,
}

/// What operators have begun.
#[derive(Default)]
struct Changes {
    factors: Vec<PendingFactors>,
    /// Partitions that change their owners.
    moving: usize,
    is_paused: bool,
}

/// Nothing if the node does not say: those of the first release change nothing.
async fn changes_in_progress(client: &Client) -> Changes {
    let Ok(topology) = client.topology().await else { return Changes::default() };
    let factors = pending_factors(client, &topology).await;
    Changes { factors, moving: topology.moves().len(), is_paused: topology.is_paused() }
}

impl Changes {
    fn lines(&self) -> impl Iterator<Item = String> {
        let moving = (self.moving > 0)
            .then(|| format!("{} moving: atoll topology show", counted(self.moving, "partition")));
        let paused =
            self.is_paused.then(|| "moves are paused until `atoll topology resume`".to_owned());
        self.factors.iter().map(PendingFactors::line).chain(moving).chain(paused)
    }
}

/// `atoll status`.
pub(super) async fn status(args: StatusArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect_for_reports(&args.connect).await?;
    if args.subject == Subject::Storage {
        let reports = client.storage().await.map_err(Error::read)?;
        client.close().await;
        return match args.output.output {
            ReportFormat::Table => console.data(storage::lines(&reports).join("\n")),
            ReportFormat::Json => console.json(&storage::document(&reports)),
        };
    }
    if args.workers == Subject::Workers || args.counters == Subject::Counters {
        let reports = client.activity().await.map_err(Error::read)?;
        client.close().await;
        let is_of_workers = args.workers == Subject::Workers;
        let table = if is_of_workers { activity::workers } else { activity::counters };
        return match args.output.output {
            ReportFormat::Table => {
                console.data(table(&reports).lines(0).collect::<Vec<_>>().join("\n"))
            }
            ReportFormat::Json => console.json(&activity::document(&reports)),
        };
    }
    let view = client.cluster().await.map_err(Error::read)?;
    let mut reports = client.status().await.map_err(Error::read)?;
    let (conditions, listeners) = join(conditions::ask(&client), listeners::ask(&client)).await;
    let changes = changes_in_progress(&client).await;
    client.close().await;
    let mut conditions = conditions?;
    far_side::complete(&args.connect, &view, &mut reports, &mut conditions).await;
    let mut status = Status::new(view, reports, conditions);
    status.changes = changes;
    status.listeners = listeners?;
    match args.output.output {
        ReportFormat::Table => console.marked(status.lines())?,
        ReportFormat::Json => console.json(&report::of(&status))?,
    }
    if args.check && !status.health.problems.is_empty() {
        return Err(Error::Degraded { problems: status.health.problems });
    }
    Ok(())
}

impl Status {
    fn new(view: ClusterView, reports: Vec<NodeReport>, conditions: Vec<NodeCondition>) -> Self {
        let mut health = Health::of(&view, &reports);
        let degraded = conditions.iter().filter(|condition| condition.is_degraded());
        health.problems.extend(degraded.map(NodeCondition::line));
        Self {
            view,
            reports,
            health,
            conditions,
            listeners: Listeners::new(),
            changes: Changes::default(),
        }
    }

    /// The node that round-trip times are measured to: the one that answered, unless it fell silent since.
    fn reference(&self) -> Option<&NodeReport> {
        let is_up = |report: &&NodeReport| matches!(report.state, NodeState::Up(_));
        let mut up = self.reports.iter().filter(is_up);
        let asked = up.clone().find(|report| report.node == self.view.answered_by);
        asked.or_else(|| up.next())
    }

    /// What a terminal shows, each line with whether it is about something that is not well.
    fn lines(&self) -> Vec<(Mark, String)> {
        let mut lines = vec![(Mark::Well, self.title())];
        let health = format!("health {}", self.health.verdict());
        lines.push((Mark::of(self.health.problems.len()), health));
        // One table for all datacenters, so that their columns stand below each other.
        let table = self.table();
        let mut rows = table.lines(2);
        let header = rows.next().unwrap_or_default();
        for dc in &self.health.dcs {
            lines.push((Mark::Well, String::new()));
            lines.push((Mark::of(dc.nodes - dc.up), heading(dc)));
            lines.push((Mark::Well, header.clone()));
            let reports = self.reports.iter().filter(|report| report.dc == dc.dc);
            let mark = |report: &NodeReport| match report.state {
                NodeState::Up(_) => Mark::Well,
                NodeState::Down { .. } => Mark::Bad,
            };
            lines.extend(reports.zip(&mut rows).map(|(report, row)| (mark(report), row)));
        }
        let problems = self.health.problems.iter().map(|problem| (Mark::Bad, problem.clone()));
        let notices = self.conditions.iter().filter(|condition| !condition.is_degraded());
        let notes =
            notices.map(NodeCondition::line).chain(self.changes.lines()).chain(self.notes());
        let remarks = problems.chain(notes.map(|note| (Mark::Well, note)));
        lines.extend(Some((Mark::Well, String::new())).into_iter().chain(remarks));
        if lines.last().is_some_and(|(_, line)| line.is_empty()) {
            lines.pop();
        }
        lines
    }

    fn title(&self) -> String {
        let topology = &self.view.topology;
        let mut title = format!(
            "cluster {}   epoch {}   {}  {}",
            topology.cluster(),
            topology.epoch(),
            counted(self.health.dcs.len(), "DC"),
            counted(self.reports.len(), "node"),
        );
        if let Some(reference) = self.reference() {
            title.push_str(&format!("   rtt to {}", reference.node));
        }
        title
    }

    /// What is worth knowing of nodes that are up, a line each.
    fn notes(&self) -> impl Iterator<Item = String> {
        self.reports.iter().filter_map(|report| {
            let NodeState::Up(status) = &report.state else { return None };
            let note = note(status, &self.view);
            (!note.is_empty()).then(|| format!("{}: {note}", report.node))
        })
    }

    /// A row for each node, of at most a hundred columns where names are not long. `-o json` has more.
    fn table(&self) -> Columns {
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
        let reference = self.reference();
        for dc in &self.health.dcs {
            for report in self.reports.iter().filter(|report| report.dc == dc.dc) {
                table.row(row(report, reference));
            }
        }
        table
    }
}

/// The line above the nodes of a datacenter.
fn heading(dc: &DcHealth) -> String {
    format!(
        "DC {}   {}/{} up   rf {}   LOCAL_QUORUM {}   ALL {}",
        dc.dc,
        dc.up,
        dc.nodes,
        dc.replication_factor,
        dc.share(dc.without_quorum),
        dc.share(dc.without_all)
    )
}

fn row(report: &NodeReport, reference: Option<&NodeReport>) -> [String; 9] {
    let owns = format!("{}.{}%", report.owns_per_mille / 10, report.owns_per_mille % 10);
    let nothing = || NOTHING.to_owned();
    let (state, version, uptime, data, rtt) = match &report.state {
        NodeState::Up(status) => {
            let rtt = reference.and_then(|reference| rtt_to(status, reference));
            let (uptime, data) = (span(status.uptime), size(status.data_bytes));
            ("UN", status.version.clone(), uptime, data, rtt.map_or_else(nothing, round_trip))
        }
        NodeState::Down { .. } => ("DN", nothing(), nothing(), nothing(), nothing()),
    };
    let (node, rack) = (report.node.to_string(), report.rack.to_string());
    [state.to_owned(), node, rack, report.address.clone(), version, uptime, owns, data, rtt]
}

/// The round-trip time from the node with `status` to `reference`.
fn rtt_to(status: &NodeStatus, reference: &NodeReport) -> Option<std::time::Duration> {
    status.peers.iter().find(|peer| peer.node == reference.node)?.rtt
}

/// What an operator may want to know of a node that is up.
fn note(status: &NodeStatus, view: &ClusterView) -> String {
    let mut notes = Vec::new();
    if status.epoch != view.topology.epoch() {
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
