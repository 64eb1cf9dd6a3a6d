//! Samples of the reports on background workers.

use super::super::{Activity, ActivityReport, CounterStatus, Unit, WorkerError, WorkerStatus};
use super::name;

pub(super) fn activity() -> Activity {
    let worker = WorkerStatus {
        name: "repair".to_owned(),
        count: 3,
        working: 1,
        resting: 1,
        pending: 12,
        steps: 4_711,
        errors: 2,
        last_error: Some(WorkerError { detail: "the peer is busy".to_owned(), ago_ms: 1_500 }),
    };
    let counter = |name: &str, unit, value| CounterStatus { name: name.to_owned(), unit, value };
    let counters =
        vec![counter("puts", Unit::Count, 7), counter("repair_bytes", Unit::Bytes, 1 << 40)];
    Activity { workers: vec![worker, WorkerStatus::default()], counters }
}

pub(super) fn reports() -> Vec<ActivityReport> {
    let report = |told| ActivityReport { node: name("n1"), dc: name("eu"), told };
    vec![report(Ok(activity())), report(Err("it is not connected".to_owned()))]
}
