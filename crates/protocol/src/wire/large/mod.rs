//! Makes the reports of a large cluster fit a frame.
//!
//! 1. Each node bounds its lists of other nodes, so that a report is linear in the cluster's size (`lists.rs`).
//! 2. The coordinator merges the results that clients would only add up (`merge.rs`).
//! 3. A reply that still exceeds the meta part is sent as the payload, if the client accepts that. Otherwise, or if it exceeds the
//!    payload too, its lists are truncated ([`pack`]).
//!
//! Invariants
//! - [`pack`] does not change a reply that fits the meta part.
//! - Every node keeps its entry, and a truncated list keeps its most severe item.

mod merge;
mod lists;

use std::cmp::Reverse;

use bytes::Bytes;

use super::{
    ActivityReport, Condition, Invalid, NodeReport, NodeState, Reply, Request, Severity, cut_reason,
};
use crate::codec::{self, CodecError};
use crate::collections::sort;
use crate::limits::{META_BYTES_MAX, NODES_MAX};

pub use lists::{HINT_TARGETS_MAX, shorten_hints, shorten_links, shorten_status};
pub use merge::{merge_audit, merge_replication, merge_traffic};

/// Reports are summarized only in clusters with more nodes than this. At this size and with the longest names, the nodes' lists
/// of peers fill half of a message.
const SMALL_NODES_MAX: usize = 64;

/// The call result that marks a reply as sent in the payload. It is not JSON, so no method can return it.
const IN_PAYLOAD: &str = "payload";

/// The size of the only extension that follows a report: an empty field for an impaired node.
const EXTENSION_BYTES: usize = 6;

const TOO_LARGE: &str = "the report is too large for this client; upgrade the client";

/// Where a client can receive a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplySpace {
    /// Only in the meta part of a frame.
    Meta,
    /// Also in its payload.
    Payload,
}

/// Whether reports on this many nodes are summarized.
pub const fn is_large(nodes: usize) -> bool {
    nodes > SMALL_NODES_MAX
}

/// Whether the reply to `request` can exceed the meta part.
pub fn may_overflow(request: &Request) -> bool {
    matches!(
        request,
        Request::Status
            | Request::Hints(_)
            | Request::Tombstones
            | Request::Conditions
            | Request::Activity
            | Request::Revocations { .. }
            | Request::Explain { .. }
            | Request::Keyspaces
            | Request::Databases
            | Request::Catalog { .. }
            | Request::Call(_)
    )
}

/// Whether `reply` fits the meta part of a frame.
pub fn fits_meta(reply: &Reply) -> bool {
    codec::encode(reply).is_ok_and(|bytes| bytes.len() + EXTENSION_BYTES <= META_BYTES_MAX)
}

/// Returns the message and payload to send for `reply`. The message is a failure if the reply cannot be made to fit.
pub fn pack(mut reply: Reply, space: ReplySpace) -> (Reply, Bytes) {
    let mut items = NODES_MAX;
    loop {
        if fits_meta(&reply) {
            return (reply, Bytes::new());
        }
        if space == ReplySpace::Payload
            && let Ok(payload) = codec::encode_payload(&reply)
        {
            return (Reply::Call(IN_PAYLOAD.to_owned()), payload);
        }
        items /= 4;
        if items == 0 || !truncate(&mut reply, items) {
            break;
        }
    }
    let detail = match space {
        ReplySpace::Meta => TOO_LARGE,
        ReplySpace::Payload => "the report exceeds 16 MiB; use the metrics of each node instead",
    };
    (Reply::Failed(Invalid::Message { detail: detail.to_owned() }.into()), Bytes::new())
}

/// Reverses [`pack`]. Any other reply is returned as it is.
///
/// # Errors
/// [`CodecError`] if the payload should hold the reply, but is malformed.
#[inline]
pub fn unpack(reply: Reply, payload: Bytes) -> Result<(Reply, Bytes), CodecError> {
    match &reply {
        Reply::Call(result) if result == IN_PAYLOAD => Ok((decode(&payload)?, Bytes::new())),
        _ => Ok((reply, payload)),
    }
}

#[cold]
fn decode(payload: &[u8]) -> Result<Reply, CodecError> {
    codec::decode_payload(payload)
}

/// Limits each node's lists to `items`. Returns false for a reply that must be complete.
fn truncate(reply: &mut Reply, items: usize) -> bool {
    match reply {
        Reply::Status(reports) => {
            reports.iter_mut().for_each(|report| truncate_status(report, items))
        }
        Reply::Activity(reports) => omit_activity(reports),
        Reply::Hints(reports) => {
            for status in reports.iter_mut().flat_map(|report| &mut report.told) {
                shorten_hints(status, items);
            }
        }
        Reply::Conditions(reports) => {
            for conditions in reports.iter_mut().flat_map(|report| &mut report.told) {
                truncate_conditions(conditions, items);
            }
        }
        Reply::Tombstones(reports) => {
            for status in reports.iter_mut().flat_map(|report| &mut report.told) {
                sort::by_key(&mut status.obstacles, |obstacle| Reverse(obstacle.keys));
                status.obstacles.truncate(items);
            }
        }
        _ => return false,
    }
    true
}

fn truncate_status(report: &mut NodeReport, items: usize) {
    match &mut report.state {
        NodeState::Up(status) => {
            sort::by_key(&mut status.peers, |peer| peer.rtt.is_some());
            status.peers.truncate(items);
            // Keep a quarter as many suspicions as peers, because a suspicion with its observers is four times as large.
            status.suspicions.truncate(items / 4);
        }
        NodeState::Down { reason, .. } => *reason = cut_reason(std::mem::take(reason)),
    }
}

/// Truncates `conditions`, but keeps every code that degrades the node, if necessary without its detail: `atoll status --check`
/// may ignore the other codes.
fn truncate_conditions(conditions: &mut Vec<Condition>, items: usize) {
    sort::by_key(conditions, |condition| Reverse(condition.severity));
    for rest in conditions.split_off(items.min(conditions.len())) {
        if rest.severity == Severity::Degraded
            && conditions.iter().all(|condition| condition.code != rest.code)
        {
            conditions.push(Condition { detail: rest.code.clone(), ..rest });
        }
    }
}

/// Shrinks the reply by replacing half of the nodes' reports with an error. Individual reports are not truncated, because clients
/// would read a missing counter as zero.
fn omit_activity(reports: &mut [ActivityReport]) {
    let mut answered: Vec<_> = reports.iter_mut().filter(|report| report.told.is_ok()).collect();
    sort::by_cached_key(&mut answered, |report| {
        report.told.iter().flat_map(|activity| &activity.workers).all(|worker| worker.errors == 0)
    });
    let kept = answered.len() / 2;
    for report in answered.into_iter().skip(kept) {
        report.told = Err(TOO_LARGE.to_owned());
    }
}
