//! The document of `atoll repair`.

use atoll_client::admin::{RepairReport, RepairStatus};
use schemars::JsonSchema;
use serde::Serialize;

use super::per_node::NodeResult;

/// The repair progress of one node. Counters reset at process start.
#[derive(Serialize, JsonSchema)]
pub struct Repair {
    paused: bool,
    cycle_seconds: u64,
    pending: u64,
    last_round_seconds: Option<u64>,
    compared: u64,
    differed: u64,
    records_fetched: u64,
    records_sent: u64,
    wire_bytes: u64,
    failed: u64,
    wrong_trees: u64,
}

/// One entry per node.
pub fn document(reports: &[RepairReport]) -> Vec<NodeResult<Repair>> {
    reports
        .iter()
        .map(|report| NodeResult::new(&report.node, &report.dc, report.told.as_ref().map(facts)))
        .collect()
}

fn facts(status: &RepairStatus) -> Repair {
    Repair {
        paused: status.paused,
        cycle_seconds: status.cycle.as_secs(),
        pending: status.pending,
        last_round_seconds: status.last_round.map(|ago| ago.as_secs()),
        compared: status.compared,
        differed: status.differed,
        records_fetched: status.fetched,
        records_sent: status.sent,
        wire_bytes: status.wire_bytes,
        failed: status.failed,
        wrong_trees: status.wrong_trees,
    }
}
