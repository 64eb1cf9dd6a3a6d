//! Lists many partitions for a scan in one request. [`Span`]s are the payload of that request, and [`SpanLists`] that of its reply.
//!
//! Invariant: spans are read in key order under one limit, so all lists are complete up to the same position.

use atoll_protocol::collections::VecMap;
use atoll_protocol::scan::Order;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{RangeReply, RangeRequest, Told};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::range::{BYTES_MAX, KEYS_MAX};
use super::{Inner, Replica, ReplicaError};
use crate::mutants::{Mutant, seeded_bug};

/// The work budget of a request: it may examine this many stored keys for each key that it asks for. A seek is charged as this
/// many keys too.
const WORK_PER_KEY: usize = 16;

/// The minimum work budget of a listing request. It allows 256 seeks, which take a few milliseconds.
const WORK_MIN: usize = 256 * WORK_PER_KEY;

/// Adjacent partitions to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) first: Partition,
    /// The last partition of the span, inclusive.
    pub(crate) last: Partition,
    /// The index of the list in the reply that receives these partitions' keys.
    pub(crate) list: u16,
    pub(crate) told: Told,
}

/// The keys of the requested partition ranges.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SpanLists {
    /// The entries and records of each list. Empty lists may be missing.
    pub(crate) lists: VecMap<u16, (RangeReply, Vec<Bytes>)>,
    /// The stored key at which the next request continues all lists; `None` if every partition range was read to its end.
    pub(crate) next: Option<Bytes>,
}

impl Span {
    pub(crate) fn partitions(&self) -> impl ExactSizeIterator<Item = Partition> + use<> {
        (self.first.0..self.last.0.saturating_add(1)).map(Partition)
    }
}

impl SpanLists {
    /// The listing of a single partition, as the list with the index `list`.
    pub(crate) fn single(list: u16, mut reply: RangeReply, records: Vec<Bytes>) -> Self {
        let next: Option<Bytes> = reply.next.take();
        Self { lists: [(list, (reply, records))].into(), next }
    }
}

impl Replica {
    /// Whether `spans` ascend without overlap, and all their partitions exist.
    pub(crate) fn are_valid(&self, spans: &[Span]) -> bool {
        spans.is_sorted_by(|left, right| left.last < right.first)
            && spans
                .iter()
                .all(|span| span.first <= span.last && self.partitions().contains(span.last))
    }

    /// Like [`list`](Self::list), for the keys of the range that lie in `spans`.
    pub(crate) async fn list_spans(
        &self,
        request: RangeRequest,
        spans: Vec<Span>,
        deadline: MonoTime,
    ) -> Result<SpanLists, ReplicaError> {
        debug_assert!(self.are_valid(&spans), "the caller checks the spans");
        let pace = request.pace;
        self.run_listing(pace, deadline, move |inner, now| inner.list_spans(request, &spans, now))
            .await
    }
}

impl Inner {
    fn list_spans(
        &self,
        mut rest: RangeRequest,
        spans: &[Span],
        now: WallTime,
    ) -> Result<SpanLists, ReplicaError> {
        rest.keys_max = rest.keys_max.clamp(1, KEYS_MAX);
        rest.bytes_max = rest.bytes_max.clamp(1, BYTES_MAX);
        let mut work = WORK_MIN.max(rest.keys_max as usize * WORK_PER_KEY);
        let mut lists = VecMap::<u16, (RangeReply, Vec<Bytes>)>::new();
        for span in spans {
            let mut from = span.first;
            while let Some((first, last)) = self.key_index.next_read(rest.keyspace, from, span.last)
                && let Some((token, _)) = self.partitions.token_range(first)
            {
                rest.start = rest.start.max(Bytes::copy_from_slice(&token.0.to_be_bytes()));
                rest.told = span.told;
                if work == 0 || rest.keys_max == 0 || rest.bytes_max == 0 {
                    let next = (!seeded_bug(Mutant::UnreadSpansEmpty)).then_some(rest.start);
                    return Ok(SpanLists { lists, next });
                }
                let (reply, records, visited) =
                    self.list_through(&rest, last, Order::Forward, now)?;
                work = work.saturating_sub(WORK_PER_KEY + visited);
                charge(&mut rest, &reply);
                let (list, all_records) = lists.entry(span.list).or_default();
                list.entries.extend(reply.entries);
                list.examined += reply.examined;
                all_records.extend(records);
                if reply.next.is_some() {
                    return Ok(SpanLists { lists, next: reply.next });
                }
                from = Partition(last.0 + 1);
            }
        }
        Ok(SpanLists { lists, next: None })
    }
}

/// Subtracts `reply` from the limits of `request`.
fn charge(request: &mut RangeRequest, reply: &RangeReply) {
    // A record without a size was too large to send. It was still read, so it uses up the whole byte limit.
    let unknown = if request.told == Told::Records { u32::MAX } else { 0 };
    for entry in &reply.entries {
        let key = u32::try_from(entry.key.len()).unwrap_or(u32::MAX);
        let bytes = key.saturating_add(entry.bytes.unwrap_or(unknown));
        request.keys_max = request.keys_max.saturating_sub(1);
        request.bytes_max = request.bytes_max.saturating_sub(bytes);
    }
}
