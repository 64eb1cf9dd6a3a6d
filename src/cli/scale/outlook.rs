//! `atoll scale plan`: how many servers there would be for more traffic.

use atoll_client::admin::{ScaleRules, Scaling, ScalingStatus};
use atoll_protocol::ids::Name;
use atoll_protocol::scale::{SERVER, per_rack_for};
use serde::Serialize;

use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat};

/// Times of the present traffic that are shown.
const TIMES: [u64; 6] = [1, 2, 4, 6, 8, 10];

/// What so much traffic leads to.
#[derive(Debug, PartialEq, Serialize)]
struct OutlookJson {
    dc: Name,
    /// Of the present traffic.
    times: u64,
    /// What it would need, in thousandths of servers.
    demand: u64,
    /// Once it has lasted.
    servers_per_rack: u16,
    /// How busy they would be, in thousandths.
    load: u64,
    /// Whether the rules allow as many servers as would be needed.
    enough: bool,
}

pub(super) fn print(
    scaling: &Scaling,
    status: &[ScalingStatus],
    output: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let mut outlooks = Vec::new();
    for (dc, agreed) in scaling.dcs() {
        let status = status.iter().find(|status| status.dc == *dc);
        if let Some((demand, racks)) =
            status.and_then(|status| Some((status.demand?, status.racks)))
        {
            outlooks.extend(TIMES.map(|times| {
                OutlookJson::of((dc, &agreed.rules), (demand, times), usize::from(racks))
            }));
        }
    }
    if output == ReportFormat::Json {
        return console.json(&outlooks);
    }
    if outlooks.is_empty() {
        return console.data(
            "no datacenter scales by itself, or no node says how busy it is: see `atoll scale status`",
        );
    }
    let mut table = Columns::new(&[
        ("DC", Align::Left),
        ("TRAFFIC", Align::Right),
        ("SERVERS PER RACK", Align::Right),
        ("LOAD", Align::Right),
        ("NOTE", Align::Left),
    ]);
    for of in &outlooks {
        let note = if of.enough { NOTHING } else { "more than the rules allow: --max" };
        table.row([
            of.dc.to_string(),
            format!("{}x", of.times),
            of.servers_per_rack.to_string(),
            format!("{}%", of.load / 10),
            note.to_owned(),
        ]);
    }
    console.data(table.render(0))
}

impl OutlookJson {
    fn of((dc, rules): (&Name, &ScaleRules), (demand, times): (u64, u64), racks: usize) -> Self {
        let demand = demand * times;
        let servers_per_rack = per_rack_for(rules, racks, demand);
        let unlimited = ScaleRules { per_rack_max: u16::MAX, ..*rules };
        let capacity = u64::from(servers_per_rack) * racks as u64 * SERVER;
        Self {
            dc: dc.clone(),
            times,
            demand,
            servers_per_rack,
            load: (demand * 1_000).checked_div(capacity).unwrap_or(0),
            enough: per_rack_for(&unlimited, racks, demand) == servers_per_rack,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_traffic_needs_more_servers_until_the_rules_end_that() {
        let (dc, rules) =
            (Name::new("eu").unwrap(), ScaleRules { per_rack_max: 4, ..ScaleRules::default() });
        let outlook = |times| {
            let of = OutlookJson::of((&dc, &rules), (900, times), 3);
            (of.servers_per_rack, of.load, of.enough)
        };
        assert_eq!(outlook(1), (1, 300, true));
        assert_eq!(outlook(4), (4, 300, true));
        assert_eq!(outlook(10), (4, 750, false));
    }
}
