//! The document of `atoll tombstones`.

use atoll_client::Name;
use atoll_client::admin::{PurgeObstacle, TombstonesReport, TombstonesStatus};
use schemars::JsonSchema;
use serde::Serialize;

use super::per_node::NodeResult;

/// The tombstones on one node. `purged` resets at process start.
#[derive(Serialize, JsonSchema)]
pub struct Tombstones {
    purge_after_seconds: u64,
    waiting: u64,
    bytes: u64,
    oldest_seconds: Option<u64>,
    purged: u64,
    obstacles: Vec<PurgeBlocker>,
}

/// A node that delays the purge.
#[derive(Serialize, JsonSchema)]
struct PurgeBlocker {
    #[schemars(with = "String")]
    node: Name,
    reason: String,
    keys: u64,
    since_seconds: u64,
}

/// One entry per node.
pub fn document(reports: &[TombstonesReport]) -> Vec<NodeResult<Tombstones>> {
    reports
        .iter()
        .map(|report| NodeResult::new(&report.node, &report.dc, report.told.as_ref().map(facts)))
        .collect()
}

fn facts(status: &TombstonesStatus) -> Tombstones {
    Tombstones {
        purge_after_seconds: status.purge_after.as_secs(),
        waiting: status.waiting,
        bytes: status.bytes,
        oldest_seconds: status.oldest.map(|age| age.as_secs()),
        purged: status.purged,
        obstacles: status.obstacles.iter().map(blocker).collect(),
    }
}

fn blocker(obstacle: &PurgeObstacle) -> PurgeBlocker {
    PurgeBlocker {
        node: obstacle.node.clone(),
        reason: obstacle.reason.clone(),
        keys: obstacle.keys,
        since_seconds: obstacle.since.as_secs(),
    }
}
