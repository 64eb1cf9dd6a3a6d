//! Converts node replies to history entries.

use atoll_protocol::wire::{self, Failure};
use bytes::Bytes;

use crate::history::{Outcome, ReadCell};
use crate::record::name_of;

/// The outcome to record for an invalid reply. It counts as an internal error, because it indicates a bug in the node.
pub(super) fn internal(detail: &str) -> Outcome {
    Outcome::Failed(Failure::Internal {
        detail: format!("the client cannot use the answer: {detail}"),
    })
}

pub(super) fn read_cells(cells: &[wire::CellMeta], payload: &Bytes) -> Vec<ReadCell> {
    let mut rest = payload.clone();
    let mut read = Vec::new();
    for cell in cells {
        let length = (cell.length as usize).min(rest.len());
        let value = name_of(&rest.split_to(length));
        read.push(ReadCell {
            dot: cell.dot,
            timestamp: cell.timestamp,
            value,
            expires_at: cell.expires_at,
        });
    }
    read
}
