//! The table of `atoll status` with the replication between datacenters.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_admin::report::DcReplication;
use atoll_client::Name;

use crate::cli::output::{Align, Columns, NOTHING, bit_rate, size, span};

/// A row for each direction of each link; nothing if there are no links.
pub(super) fn lines(links: &[DcReplication]) -> Vec<String> {
    if links.is_empty() {
        return Vec::new();
    }
    let mut table = Columns::new(&[
        ("FROM", Align::Left),
        ("TO", Align::Left),
        ("LAG", Align::Right),
        ("HINTS", Align::Right),
        ("QUEUED", Align::Right),
        ("SENT", Align::Right),
        ("RATE", Align::Right),
        ("LIMIT", Align::Right),
        ("CATCH-UP", Align::Right),
        ("VIA", Align::Left),
    ]);
    for link in links {
        table.row(row(link).map(|cell| cell.unwrap_or_else(|| NOTHING.to_owned())));
    }
    let mut lines = vec![String::new(), "Replication".to_owned()];
    lines.extend(table.lines(2));
    let unknown = BTreeSet::from_iter(links.iter().flat_map(|link| &link.unknown_nodes).cloned());
    lines.extend((!unknown.is_empty()).then(|| {
        let nodes = atoll_admin::text::listed(&unknown);
        format!("  the share of {nodes} is unknown (no answer)")
    }));
    lines
}

fn row(link: &DcReplication) -> [Option<String>; 10] {
    let bound = if link.lag_is_upper_bound { "<=" } else { "" };
    let catch_up = match link.catch_up_ms {
        None => link.backlog_hints.map(|_| "not shrinking".to_owned()),
        Some(0) => None,
        Some(left) => Some(duration(left)),
    };
    [
        Some(link.from.to_string()),
        Some(link.to.to_string()),
        Some(
            link.lag_ms
                .map_or_else(|| "unknown".to_owned(), |lag| format!("{bound}{}", duration(lag))),
        ),
        link.backlog_hints.map(|hints| hints.to_string()),
        link.queued_bytes.map(size),
        link.sent_bytes.map(size),
        link.bytes_per_second.map(bit_rate),
        link.bytes_per_second_max.map(bit_rate),
        catch_up,
        listed(&link.detours),
    ]
}

fn duration(millis: u64) -> String {
    match millis {
        ..1_000 => format!("{millis}ms"),
        _ => span(Duration::from_millis(millis)),
    }
}

fn listed(names: &BTreeSet<Name>) -> Option<String> {
    (!names.is_empty()).then(|| names.iter().map(Name::as_str).collect::<Vec<_>>().join(", "))
}
