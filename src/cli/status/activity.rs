//! `atoll status --workers` and `--counters`: what goes on in the background of each node, and what it has counted.
//!
//! Invariants
//! - Workers and counters are shown as nodes name them: a later version of a node may have more.
//! - Member names of the documents are stable: scripts depend on them.

use std::time::Duration;

use atoll_admin::documents::per_node::NodeList;
use atoll_client::admin::{Activity, ActivityReport, Unit, WorkerStatus};

use super::super::output::{Align, Columns, NOTHING, size, span};

/// A line per node and kind of worker.
pub(super) fn workers(reports: &[ActivityReport]) -> Columns {
    let mut table = Columns::new(&[
        ("NODE", Align::Left),
        ("WORKER", Align::Left),
        ("COUNT", Align::Right),
        ("WORKING", Align::Right),
        ("RESTING", Align::Right),
        ("PENDING", Align::Right),
        ("STEPS", Align::Right),
        ("ERRORS", Align::Right),
        ("LAST ERROR", Align::Left),
    ]);
    for report in reports {
        match &report.told {
            Ok(Activity { workers, .. }) => {
                workers.iter().for_each(|worker| table.row(worker_row(report, worker)));
            }
            Err(reason) => {
                let nothing = [NOTHING; 7].map(str::to_owned);
                table.row(
                    [report.node.to_string()].into_iter().chain(nothing).chain([reason.clone()]),
                );
            }
        }
    }
    table
}

fn worker_row(report: &ActivityReport, worker: &WorkerStatus) -> [String; 9] {
    let last_error = worker.last_error.as_ref();
    [
        report.node.to_string(),
        worker.name.clone(),
        worker.count.to_string(),
        worker.working.to_string(),
        worker.resting.to_string(),
        worker.pending.to_string(),
        worker.steps.to_string(),
        worker.errors.to_string(),
        last_error.map_or_else(String::new, |error| {
            format!("{} ago: {}", span(Duration::from_millis(error.ago_ms)), error.detail)
        }),
    ]
}

/// A line per node and counter; those at 0 are left out.
pub(super) fn counters(reports: &[ActivityReport]) -> Columns {
    let mut table =
        Columns::new(&[("NODE", Align::Left), ("COUNTER", Align::Left), ("VALUE", Align::Right)]);
    for report in reports {
        match &report.told {
            Ok(Activity { counters, .. }) => {
                for counter in counters.iter().filter(|counter| counter.value > 0) {
                    let value = match counter.unit {
                        Unit::Bytes => size(counter.value),
                        Unit::Count => counter.value.to_string(),
                    };
                    table.row([report.node.to_string(), counter.name.clone(), value]);
                }
            }
            Err(reason) => {
                table.row([report.node.to_string(), reason.clone(), NOTHING.to_owned()]);
            }
        }
    }
    table
}

/// The document: all workers and all counters, whichever are asked for. Members as on the wire (`protocol::wire::activity`).
pub(super) fn document(reports: &[ActivityReport]) -> NodeList<&Activity> {
    NodeList::of(reports.iter().map(|report| (&report.node, &report.dc, report.told.as_ref())))
}

#[cfg(test)]
mod tests {
    use atoll_client::Name;
    use atoll_client::admin::{CounterStatus, WorkerError};
    use serde_json::json;

    use super::*;

    fn reports() -> [ActivityReport; 2] {
        let name = |text| Name::new(text).unwrap();
        let error = WorkerError { detail: "disk full".to_owned(), ago_ms: 61_000 };
        let worker = WorkerStatus {
            name: "repair".to_owned(),
            count: 2,
            working: 1,
            pending: 12,
            errors: 3,
            last_error: Some(error),
            ..WorkerStatus::default()
        };
        let counter =
            |name: &str, unit, value| CounterStatus { name: name.to_owned(), unit, value };
        let counters =
            vec![counter("repair_bytes", Unit::Bytes, 2_048), counter("puts", Unit::Count, 0)];
        let told = Ok(Activity { workers: vec![worker], counters });
        let silent = Err("eu-2 is not connected".to_owned());
        [
            ActivityReport { node: name("eu-1"), dc: name("eu"), told },
            ActivityReport { node: name("eu-2"), dc: name("eu"), told: silent },
        ]
    }

    fn cells(table: &Columns) -> Vec<Vec<String>> {
        let words = |line: String| line.split_whitespace().map(str::to_owned).collect();
        table.lines(0).skip(1).map(words).collect()
    }

    #[test]
    fn tables_have_a_line_per_worker_and_counter() {
        let workers = cells(&workers(&reports()));
        assert_eq!(workers[0][..8], ["eu-1", "repair", "2", "1", "0", "12", "0", "3"]);
        assert_eq!(workers[0][8..].join(" "), "1m1s ago: disk full");
        assert_eq!(workers[1].last().map(String::as_str), Some("connected"));
        let counters = cells(&counters(&reports()));
        assert_eq!(counters[0].join(" "), "eu-1 repair_bytes 2.0 KiB");
        assert_eq!(counters.len(), 2, "what was never counted is left out");
    }

    #[test]
    fn members_of_the_document_stay() {
        let expected = json!({"nodes": [
            {"node": "eu-1", "dc": "eu", "state": "up",
             "workers": [{"name": "repair", "count": 2, "working": 1, "resting": 0, "pending": 12, "steps": 0, "errors": 3,
                          "last_error": {"detail": "disk full", "ago_ms": 61_000}}],
             "counters": [{"name": "repair_bytes", "unit": "bytes", "value": 2_048},
                          {"name": "puts", "unit": "count", "value": 0}]},
            {"node": "eu-2", "dc": "eu", "state": "silent", "reason": "eu-2 is not connected"},
        ]});
        assert_eq!(serde_json::to_value(document(&reports())).unwrap(), expected);
    }
}
