//! `atoll scale status`: how busy each datacenter is, what was decided, and the last changes with their reasons.
//!
//! Invariant: member names of the document are stable: scripts depend on them.

use std::time::Duration;

use atoll_client::{
    DcScaling, ScaleChange, ScaleEvent, Scaling, ScalingStatus, ServerStage, Signals,
};
use atoll_protocol::ids::Name;
use serde::Serialize;

use crate::cli::exit::Error;
use crate::cli::output::{
    Align, Columns, Console, NOTHING, ReportFormat, micros, round_trip, wall_moment,
};

/// Changes that people are shown.
const EVENTS_SHOWN: usize = 8;

#[derive(Debug, Serialize)]
pub(in crate::cli) struct DcJson {
    dc: Name,
    objective_ms: u128,
    per_rack_min: u16,
    per_rack_max: u16,
    /// Why no server comes or leaves now, if so.
    paused: Option<String>,
    /// The node that decides; none if no node says so.
    decided_by: Option<Name>,
    /// What was decided last, and why.
    decision: Option<String>,
    /// Why servers cannot be started or ended, if so.
    trouble: Option<String>,
    /// What its traffic needs and what its servers can do, in thousandths of servers.
    demand: Option<u64>,
    capacity: Option<u64>,
    nodes: Vec<NodeJson>,
    servers: Vec<ServerJson>,
    announced: Vec<PeakJson>,
    changes: Vec<ChangeJson>,
}

/// How busy a node is. Nothing is known of one that does not say.
#[derive(Debug, Serialize)]
struct NodeJson {
    node: Name,
    /// In thousandths.
    load: Option<u64>,
    requests_per_second: Option<u64>,
    refused_per_second: Option<u64>,
    p99_us: Option<u64>,
    /// How much of the room on its disk its data takes, in thousandths.
    disk_used: Option<u64>,
}

/// A server that came by itself.
#[derive(Debug, Serialize)]
struct ServerJson {
    request: u64,
    rack: Name,
    stage: &'static str,
    since: String,
}

#[derive(Debug, Serialize)]
struct PeakJson {
    from: String,
    to: String,
    demand: u64,
}

#[derive(Debug, Serialize)]
struct ChangeJson {
    at: String,
    change: &'static str,
    servers: u16,
    why: String,
}

pub(in crate::cli) fn document(scaling: &Scaling, status: &[ScalingStatus]) -> Vec<DcJson> {
    let of = |(dc, agreed)| DcJson::of(dc, agreed, status.iter().find(|status| status.dc == *dc));
    scaling.dcs().map(of).collect()
}

pub(super) fn print(
    scaling: &Scaling,
    status: &[ScalingStatus],
    output: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let dcs = document(scaling, status);
    if output == ReportFormat::Json {
        return console.json(&dcs);
    }
    if dcs.is_empty() {
        return console.data("no datacenter scales by itself: atoll scale set DC");
    }
    for dc in &dcs {
        for line in dc.headline() {
            console.data(line)?;
        }
        console.data(dc.table().render(2))?;
        for change in dc.changes.iter().rev().take(EVENTS_SHOWN) {
            let ChangeJson { at, change, servers, why } = change;
            console.data(format!("  {at}  {change} ({servers}): {why}"))?;
        }
    }
    Ok(())
}

impl DcJson {
    fn of(dc: &Name, agreed: &DcScaling, status: Option<&ScalingStatus>) -> Self {
        let nodes = status.iter().flat_map(|of| &of.nodes);
        let node = |(node, told): &(Name, Option<Signals>)| NodeJson {
            node: node.clone(),
            load: told.map(|of| of.load(agreed.rules.objective)),
            requests_per_second: told.map(|of| of.served),
            refused_per_second: told.map(|of| of.refused),
            p99_us: told.map(|of| micros(of.p99)),
            disk_used: told.map(|of| of.disk),
        };
        let server = |of: &atoll_client::ElasticServer| ServerJson {
            request: of.request,
            rack: of.rack.clone(),
            stage: match of.stage {
                ServerStage::Ordered => "ordered",
                ServerStage::Joined(_) => "joined",
                ServerStage::Leaving(_) => "leaving",
                ServerStage::Unwanted => "ending",
            },
            since: wall_moment(of.since),
        };
        Self {
            dc: dc.clone(),
            objective_ms: agreed.rules.objective.as_millis(),
            per_rack_min: agreed.rules.per_rack_min,
            per_rack_max: agreed.rules.per_rack_max,
            paused: agreed.paused.clone(),
            decided_by: status.map(|of| of.decided_by.clone()),
            decision: status.map(|of| of.decision.clone()),
            trouble: status.and_then(|of| of.trouble.clone()),
            demand: status.and_then(|of| of.demand),
            capacity: status.map(|of| of.capacity),
            nodes: nodes.map(node).collect(),
            servers: agreed.servers.iter().map(server).collect(),
            announced: agreed
                .peaks
                .iter()
                .map(|of| PeakJson {
                    from: wall_moment(of.from),
                    to: wall_moment(of.to),
                    demand: of.demand,
                })
                .collect(),
            changes: agreed.events.iter().map(ChangeJson::of).collect(),
        }
    }

    fn headline(&self) -> Vec<String> {
        let Self { dc, per_rack_min, per_rack_max, objective_ms, .. } = self;
        let servers = |thousandths: Option<u64>| match thousandths {
            Some(of) => format!("{}.{}", of / 1_000, of % 1_000 / 100),
            None => "?".to_owned(),
        };
        let mut lines = vec![format!(
            "{dc}   {per_rack_min} to {per_rack_max} servers per rack, objective {objective_ms} ms   {} of {} servers needed",
            servers(self.demand),
            servers(self.capacity)
        )];
        match (&self.decided_by, &self.decision) {
            _ if self.paused.is_some() => {
                lines.extend(self.paused.iter().map(|why| format!("  paused: {why}")))
            }
            (Some(node), Some(decision)) => lines.push(format!("  {decision} (says {node})")),
            _ => lines.push("  no node decides yet: they begin within seconds".to_owned()),
        }
        let trouble =
            self.trouble.iter().map(|trouble| format!("  servers do not come or end: {trouble}"));
        lines.extend(trouble);
        let under_way = self.servers.iter().filter(|of| of.stage != "joined");
        lines.extend(under_way.map(|of| {
            format!("  server {} in rack {}: {} since {}", of.request, of.rack, of.stage, of.since)
        }));
        lines.extend(self.announced.iter().map(|of| {
            format!(
                "  announced: {} servers needed from {} to {}",
                servers(Some(of.demand)),
                of.from,
                of.to
            )
        }));
        lines
    }

    fn table(&self) -> Columns {
        let mut table = Columns::new(&[
            ("NODE", Align::Left),
            ("LOAD", Align::Right),
            ("REQUESTS/S", Align::Right),
            ("REFUSED/S", Align::Right),
            ("P99", Align::Right),
            ("DISK", Align::Right),
        ]);
        let shown = |value: Option<String>| value.unwrap_or_else(|| NOTHING.to_owned());
        let percent = |share: Option<u64>| shown(share.map(|share| format!("{}%", share / 10)));
        for of in &self.nodes {
            table.row([
                of.node.to_string(),
                percent(of.load),
                shown(of.requests_per_second.map(|rate| rate.to_string())),
                shown(of.refused_per_second.map(|rate| rate.to_string())),
                shown(of.p99_us.map(|micros| round_trip(Duration::from_micros(micros)))),
                percent(of.disk_used),
            ]);
        }
        table
    }
}

impl ChangeJson {
    fn of(event: &ScaleEvent) -> Self {
        let (change, servers) = match event.change {
            ScaleChange::Out(servers) => ("more", servers),
            ScaleChange::In(servers) => ("fewer", servers),
            ScaleChange::Failed => ("failed", 1),
            ScaleChange::Paused => ("paused", 0),
        };
        Self { at: wall_moment(event.at), change, servers, why: event.why.clone() }
    }
}
