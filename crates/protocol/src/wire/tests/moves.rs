//! Messages about partition moves.

use crate::ids::{Epoch, KeyspaceId};
use crate::token::Partition;
use crate::wire::{KeyspaceProgress, MoveProgress, MoveReply, MoveRequest};

pub(super) fn requests() -> Vec<MoveRequest> {
    vec![
        MoveRequest::Progress,
        MoveRequest::Seal(vec![(Partition(3), Epoch(9))]),
        MoveRequest::KeyspaceProgress,
        MoveRequest::SealKeyspace(KeyspaceId(5), Epoch(9)),
        MoveRequest::KeyspaceCopied(KeyspaceId(5)),
    ]
}

pub(super) fn replies() -> Vec<MoveReply> {
    let (copied, complete) = (vec![Partition(1)], vec![(Partition(3), Epoch(9))]);
    vec![
        MoveReply::Progress(MoveProgress { copied, complete }),
        MoveReply::Sealed(vec![Partition(3)]),
        MoveReply::KeyspaceProgress(KeyspaceProgress {
            left: vec![(KeyspaceId(5), 2)],
            complete: vec![(KeyspaceId(6), Epoch(9))],
        }),
        MoveReply::KeyspaceSealed(true),
        MoveReply::KeyspaceCopied(vec![Partition(3)]),
    ]
}
