//! Introductions and conditions, for the tests of all messages.

use super::super::{Condition, ConditionsReport, Features, Introduction, Severity};
use super::*;
use crate::directory::{Origin, Presented, Progress, ServingState};
use crate::ids::DirectoryId;

pub(super) fn introduction() -> Introduction {
    let progress =
        Progress { directory: DirectoryId(9), starts: 3, boot: u64::MAX, sequence: 1 << 40 };
    let (standing, origin) = (ServingState::Filling, Origin::Used);
    let directory = Presented { generation: 2, progress, standing, origin };
    Introduction { features: Features::OWN, directory, wall: WallTime::from_micros(1 << 50) }
}

pub(super) fn condition() -> Condition {
    Condition {
        code: "disk-full".to_owned(),
        severity: Severity::Degraded,
        detail: "free some space".to_owned(),
        since: Duration::from_secs(9),
    }
}

pub(super) fn reports() -> Vec<ConditionsReport> {
    let report = |told| ConditionsReport { node: name("n1"), dc: name("eu"), told };
    vec![report(Ok(vec![condition()])), report(Err("it is away".to_owned()))]
}
