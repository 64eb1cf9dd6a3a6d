//! The document of `atoll hints`.

use atoll_client::Name;
use atoll_client::admin::{HintsReport, HintsStatus, HintsWaiting};
use schemars::JsonSchema;
use serde::Serialize;

use super::per_node::NodeResult;

/// The hints on one node. Counters reset at process start.
#[derive(Serialize, JsonSchema)]
pub struct Hints {
    waiting: Vec<PendingHints>,
    bytes_max: u64,
    written: u64,
    delivered: u64,
    superseded: u64,
    expired: u64,
    dropped: u64,
    overflowed: u64,
}

/// The hints for one target node.
#[derive(Serialize, JsonSchema)]
struct PendingHints {
    #[schemars(with = "String")]
    target: Name,
    hints: u64,
    bytes: u64,
    oldest_seconds: u64,
}

/// One entry per node.
pub fn document(reports: &[HintsReport]) -> Vec<NodeResult<Hints>> {
    reports
        .iter()
        .map(|report| NodeResult::new(&report.node, &report.dc, report.told.as_ref().map(facts)))
        .collect()
}

fn facts(status: &HintsStatus) -> Hints {
    Hints {
        waiting: status.waiting.iter().map(pending).collect(),
        bytes_max: status.bytes_max,
        written: status.written,
        delivered: status.delivered,
        superseded: status.superseded,
        expired: status.expired,
        dropped: status.dropped,
        overflowed: status.overflowed,
    }
}

fn pending(waiting: &HintsWaiting) -> PendingHints {
    PendingHints {
        target: waiting.target.clone(),
        hints: waiting.hints,
        bytes: waiting.bytes,
        oldest_seconds: waiting.oldest.as_secs(),
    }
}
