//! `atoll scale status`: how busy each datacenter is, what was decided, and the last changes with their reasons.

use std::time::Duration;

use atoll_admin::documents::scaling::{Autoscaling, ScalingEvent, document};
use atoll_client::admin::{Scaling, ScalingStatus};

use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat, round_trip};

/// Changes that people are shown.
const EVENTS_SHOWN: usize = 8;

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
        for line in headline(dc) {
            console.data(line)?;
        }
        console.data(table(dc).render(2))?;
        for change in dc.changes.iter().rev().take(EVENTS_SHOWN) {
            let ScalingEvent { at, change, servers, why } = change;
            console.data(format!("  {at}  {change} ({servers}): {why}"))?;
        }
    }
    Ok(())
}

fn headline(scaling: &Autoscaling) -> Vec<String> {
    let Autoscaling { dc, per_rack_min, per_rack_max, objective_ms, .. } = scaling;
    let servers = |thousandths: Option<u64>| match thousandths {
        Some(of) => format!("{}.{}", of / 1_000, of % 1_000 / 100),
        None => "?".to_owned(),
    };
    let mut lines = vec![format!(
        "{dc}   {per_rack_min} to {per_rack_max} servers per rack, objective {objective_ms} ms   {} of {} servers needed",
        servers(scaling.demand),
        servers(scaling.capacity)
    )];
    match (&scaling.decided_by, &scaling.decision) {
        _ if scaling.paused.is_some() => {
            lines.extend(scaling.paused.iter().map(|why| format!("  paused: {why}")))
        }
        (Some(node), Some(decision)) => lines.push(format!("  {decision} (says {node})")),
        _ => lines.push("  no node decides yet: they begin within seconds".to_owned()),
    }
    let trouble =
        scaling.trouble.iter().map(|trouble| format!("  servers do not come or end: {trouble}"));
    lines.extend(trouble);
    let under_way = scaling.servers.iter().filter(|server| server.stage != "joined");
    lines.extend(under_way.map(|server| {
        format!(
            "  server {} in rack {}: {} since {}",
            server.request, server.rack, server.stage, server.since
        )
    }));
    lines.extend(scaling.announced.iter().map(|peak| {
        format!(
            "  announced: {} servers needed from {} to {}",
            servers(Some(peak.demand)),
            peak.from,
            peak.to
        )
    }));
    lines
}

fn table(scaling: &Autoscaling) -> Columns {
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
    for of in &scaling.nodes {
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
