//! Samples of the messages for operator commands, and of those that open and confirm a repair comparison.

use super::super::{ChangeReport, PeerReply, RepairReply, RepairRequest, Reply, Request};
use super::{SECOND, bytes, name, purge};
use crate::change::{
    Action, Change, NewNode, Reason, Rejection, Removal, RestoreMarker, RestoreStep,
};
use crate::ids::{Epoch, Incarnation, KeyspaceId};
use crate::merkle::PlacementGroup;
use crate::time::WallTime;
use crate::token::Partition;
use crate::topology::{Edit, KeyspaceEdit, PasswordEdit, PasswordId, PasswordReport};

pub(super) fn changes() -> Vec<Change> {
    let new =
        NewNode { node: name("n2"), dc: name("eu"), rack: name("a"), address: "h:1".to_owned() };
    vec![
        Change::Edits(vec![Edit::Pause]),
        Change::Remove { node: name("n1"), removal: Removal::Leaving },
        Change::Replace { old: name("n1"), new, removal: Removal::Lost },
        Change::RemoveDc { dc: name("eu"), removal: Removal::LostWithData },
        Change::Revert { to: Some(Epoch(3)) },
        Change::AcknowledgeLoss,
        super::redis::CHANGE,
        Change::Keyspace {
            keyspace: name("k"),
            edits: vec![KeyspaceEdit::Open],
            factors: vec![(name("eu"), 2)],
        },
        Change::DropKeyspace { keyspace: name("k"), keep: SECOND },
        Change::Password(PasswordEdit::Revoke { name: name("shop"), id: Some(PasswordId(7)) }),
        Change::Restore(RestoreStep::Begin {
            marker: RestoreMarker(3),
            id: KeyspaceId(2),
            name: name("k"),
        }),
    ]
}

pub(super) fn requests() -> impl Iterator<Item = Request> {
    changes().into_iter().map(Request::Change).chain([Request::Passwords])
}

pub(super) fn replies() -> [Reply; 3] {
    let report = ChangeReport {
        actions: vec![Action::new("node-lost", "n1")],
        departing: vec![name("n1")],
        keyspace: None,
    };
    let [made, rejected] =
        [Ok(report), Err(Rejection::new(Reason::LastReplicas, "why"))].map(Reply::Changed);
    let password =
        PasswordReport { name: name("shop"), created: WallTime::from_micros(1), id: PasswordId(7) };
    [made, rejected, Reply::Passwords(vec![password])]
}

pub(super) fn peer_replies() -> [PeerReply; 2] {
    [PeerReply::Reached(true), PeerReply::RetiredFeatures]
}

pub(super) fn repair_requests() -> [RepairRequest; 3] {
    [
        RepairRequest::Open { sets: PlacementGroup(4), partitions: vec![Partition(1)] },
        RepairRequest::Confirm { partitions: vec![Partition(1)], stamp: Incarnation(5) },
        RepairRequest::Restore { keys: vec![bytes("k")], lengths: vec![9] },
    ]
}

pub(super) fn repair_replies() -> [RepairReply; 2] {
    let (keyspaces, frontiers) = (vec![KeyspaceId(1)], vec![purge::known()]);
    [
        RepairReply::Opened { stamp: Incarnation(5), keyspaces, frontiers },
        RepairReply::Confirmed(vec![Partition(1)]),
    ]
}
