//! Samples of the autoscaling messages and edits.

use std::time::Duration;

use super::name;
use crate::scale::{Peak, Rules, ScaleEdit, Signals};
use crate::time::WallTime;
use crate::topology::Edit;
use crate::wire::{ScaleReply, ScaleRequest, ScalingStatus};

pub(super) fn scale_edits() -> Vec<ScaleEdit> {
    let at = WallTime::from_micros(1_000);
    let (request, why) = (7, || "busy".to_owned());
    vec![
        ScaleEdit::Rules(Rules::default()),
        ScaleEdit::Pause(why()),
        ScaleEdit::Resume,
        ScaleEdit::Announce(Peak { from: at, to: at, demand: 4_000 }),
        ScaleEdit::Withdraw,
        ScaleEdit::Order { seen: 6, racks: vec![name("a")], at, why: why() },
        ScaleEdit::Join { request, node: name("n4"), at },
        ScaleEdit::Leave { requests: vec![request], at, why: why() },
        ScaleEdit::GiveUp { request, at, why: why() },
        ScaleEdit::Release { request, at },
        ScaleEdit::Forget { request },
    ]
}

pub(super) fn edits() -> Vec<Edit> {
    scale_edits().into_iter().map(|edit| Edit::Scale { dc: name("eu"), edit }).collect()
}

pub(super) fn requests() -> Vec<ScaleRequest> {
    vec![ScaleRequest::Signals, ScaleRequest::Status]
}

pub(super) fn status() -> ScalingStatus {
    ScalingStatus {
        dc: name("eu"),
        decided_by: name("n1"),
        racks: 3,
        nodes: vec![(name("n1"), Some(signals())), (name("n2"), None)],
        demand: Some(1_200),
        capacity: 3_000,
        decision: "no change".to_owned(),
        trouble: Some("no quota left".to_owned()),
    }
}

fn signals() -> Signals {
    let p99 = Duration::from_millis(4);
    Signals { processors: 1, served: 2, refused: 3, p99, disk: 4, data: 5, copy_rate: 6 }
}

pub(super) fn replies() -> Vec<ScaleReply> {
    vec![ScaleReply::Signals(signals()), ScaleReply::Status(Some(status()))]
}
