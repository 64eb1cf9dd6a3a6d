//! What the operations of a round have done to a merged key, field by field.
//!
//! The new value alone does not tell an assignment from an addition, and they merge differently.
//!
//! Invariant: the journal is part of its `Key`, so an aborted script or transaction discards its entries too.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::value::Value;
use super::{RequestHorizon, RequestId, sums};
use crate::collections::VecMap;
use crate::mutants::{Mutant, seeded_bug};
use crate::outcome::{ErrorCode, Failure, Invalid};
use crate::record::{Field, Ledger, Range, ValueType};
use crate::time::WallTime;
use crate::version::Timestamp;

/// A key with this much counter metadata accepts no new counter fields or request IDs. At twice this size it accepts no
/// additions, because each new writer adds its own totals to the existing fields, and the cell must fit in one frame.
pub(super) const LEDGER_BYTES_MAX: usize = 2 << 20;

/// The estimated metadata size of a new counter field with one writer, excluding the field's name.
const ACCOUNT_BYTES: usize = 48;

#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    /// The key's counter and expiry metadata, as read before these operations.
    pub(super) ledger: Arc<Ledger>,
    /// The estimated size of `ledger`, including the additions of the current batch of operations.
    pub(super) ledger_bytes: usize,
    /// The part of `ledger_bytes` that removed fields take. It does not count towards the limit for new fields.
    pub(super) removed_bytes: usize,
    /// A lower bound for the timestamp of the write that will store these operations.
    pub(super) timestamp: Timestamp,
    pub(super) now: WallTime,
    pub(super) horizon: RequestHorizon,
    pub(super) is_changed: bool,
    pub(super) start: Start,
    pub(super) lifetime: Lifetime,
    pub(super) changes: BTreeMap<Field, Change>,
    /// The additions with request IDs that later operations of this round have cancelled.
    pub(super) cancelled: Vec<(Field, RequestId, i128)>,
    /// The ID of the operation that is running.
    pub(super) request: Option<RequestId>,
    /// The request IDs that the key has stored or these operations have added, with the fingerprints of their edits. `None` until
    /// an operation has an ID.
    pub(super) known: Option<Arc<BTreeMap<RequestId, Vec<u64>>>>,
}

/// The value that the changes of single fields apply to.
#[derive(Clone, Debug, Default)]
pub(super) enum Start {
    /// The value that was read.
    #[default]
    Stored,
    /// The whole key was overwritten with this value, or deleted if it is `None`. Nothing of the stored value remains.
    Replaced(Option<Value>),
}

#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent effects of a write")]
pub(super) struct Lifetime {
    /// Whether the key was missing at some point, so that its value is a new one.
    pub(super) is_new: bool,
    pub(super) sets_expiry: bool,
    /// Whether a client has replaced or deleted the whole key, which also removes its expired contents.
    pub(super) is_cleared: bool,
    /// Whether a deletion leaves the expired contents, because it belongs to a `RENAME`, which has not copied them.
    pub(super) spares_expired: bool,
}

/// The last assignment or removal of a field, and the additions after it.
#[derive(Clone, Debug, Default)]
pub(super) struct Change {
    pub(super) is_reset: bool,
    /// The value that was last assigned to the field; `None` if the field was removed.
    pub(super) value: Option<Bytes>,
    pub(super) amounts: VecMap<Option<RequestId>, i128>,
    pub(crate) range: Range,
}

impl Journal {
    /// Records that the whole value was replaced, or deleted.
    pub(crate) fn replace(&mut self, value: Option<Value>) {
        if value.is_none() {
            (self.lifetime.is_new, self.lifetime.sets_expiry) = (true, false);
        }
        self.lifetime.is_cleared |= value.is_some() || !self.lifetime.spares_expired;
        self.start = Start::Replaced(value);
        for (field, change) in std::mem::take(&mut self.changes) {
            self.cancel(&field, change);
        }
    }

    /// Records that the key has no value, because it is missing, has expired or has lost its last field.
    pub(super) fn end_lifetime(&mut self) {
        (self.lifetime.is_new, self.lifetime.sets_expiry) = (true, false);
        self.start = Start::Replaced(None);
        debug_assert!(
            self.changes.values().all(|change| change.amounts.is_empty() && change.value.is_none()),
            "each field was removed"
        );
    }

    /// Records that a field was assigned, or removed.
    pub(super) fn reset(&mut self, field: Field, value: Option<Bytes>) {
        let change = Change { is_reset: true, value, ..Change::default() };
        if let Some(earlier) = self.changes.insert(field.clone(), change) {
            self.cancel(&field, earlier);
        }
    }

    /// The fields of this type that were assigned or removed.
    pub(super) fn resets(&self, value_type: ValueType) -> impl Iterator<Item = (&Field, &Change)> {
        let of_type = move |field: &Field| field.value_type == value_type.without_flags();
        self.changes.iter().filter(move |(field, change)| change.is_reset && of_type(field))
    }

    /// The amount that takes `field` from `old` to `new`. Fails if it is out of range, or the key's counter metadata is full.
    pub(crate) fn amount(
        &self,
        field: &Field,
        old: Option<&Bytes>,
        new: &Bytes,
    ) -> Result<i128, Failure> {
        let is_extension = self.request.is_none() && self.ledger.accounts.get(field).is_some();
        let spare = if is_extension { LEDGER_BYTES_MAX } else { self.removed_bytes };
        if self.ledger_bytes >= LEDGER_BYTES_MAX + spare.min(LEDGER_BYTES_MAX) {
            let detail = "the key has too many counted fields or request IDs; split it over several keys, or retry after the next purges";
            return Err(Failure::coded(ErrorCode::TooManyTallies, detail));
        }
        sums::difference(field.value_type, old, new).ok_or_else(|| {
            let detail = "an increment and its result must be between -2^64 and 2^64 to be merged; set the value instead";
            Failure::coded(ErrorCode::OutOfRange, detail)
        })
    }

    pub(crate) fn add(&mut self, field: Field, amount: i128, range: Range) {
        let bytes = ACCOUNT_BYTES + field.name.len();
        let change: &mut Change = self.changes.entry(field).or_default();
        change.range = range;
        let total: &mut i128 = change.amounts.entry(self.request).or_insert_with(|| {
            self.ledger_bytes += bytes;
            0
        });
        *total = total.wrapping_add(amount);
    }

    /// Whether an earlier attempt with this request ID was applied. Fails if the ID is known for an edit with another
    /// `fingerprint`, or is unknown and cannot be accepted either.
    pub(super) fn is_repeat(&mut self, id: RequestId, fingerprint: u64) -> Result<bool, Failure> {
        if let Some(edits) = self.known().get(&id) {
            if edits.contains(&fingerprint)
                || edits.contains(&0)
                || seeded_bug(Mutant::ReusedRequestRepeated)
            {
                return Ok(true);
            }
            let detail = "the request ID was already used for another edit of this key; create a new ID for each edit";
            return Err(Invalid::Message { detail: detail.to_owned() }.into());
        }
        let deadline = Timestamp(id.deadline().as_micros());
        let is_valid = self.horizon.remembers(deadline, &self.ledger, self.timestamp, self.now);
        let (code, detail): (ErrorCode, &str) = if !is_valid
            && !seeded_bug(Mutant::LateRetryAccepted)
        {
            (
                ErrorCode::RequestExpired,
                "it is more than ten minutes old or predates a clock correction, and an earlier attempt may have counted; read the key, or check the client's clock",
            )
        } else if id.created() > self.now.after(RequestId::LIFETIME) {
            (
                ErrorCode::RequestExpired,
                "its time is more than ten minutes ahead; correct the client's clock",
            )
        } else if self.valid_requests() >= RequestId::PER_KEY_MAX {
            (
                ErrorCode::TooManyTallies,
                "the key has too many request IDs from the last ten minutes; spread the additions over several keys, or send them without IDs",
            )
        } else {
            return Ok(false);
        };
        Err(Failure::coded(code, detail))
    }

    /// Ends the operation that is running, and remembers its ID if it was counted.
    pub(super) fn end_request(&mut self, sums: &Result<Vec<Bytes>, Failure>, fingerprint: u64) {
        if let Some(id) = self.request.take().filter(|_| sums.is_ok()) {
            Arc::make_mut(self.known()).insert(id, vec![fingerprint]);
        }
    }

    /// Whether the counter metadata is so large that additions may have been refused. Only compacting old totals shrinks it.
    pub(super) fn is_full(&self) -> bool {
        self.ledger_bytes >= LEDGER_BYTES_MAX / 2
    }

    /// The number of known request IDs that have not expired. Removing expired IDs needs every owner, so counting them would
    /// block a region during a network partition. IDs from the period of a fast clock do not count either.
    fn valid_requests(&mut self) -> usize {
        let (now, latest) = (self.now, self.now.after(RequestId::LIFETIME));
        let unexpired = self.known().keys().rev().take_while(|id| id.deadline() >= now);
        unexpired.filter(|id| id.created() <= latest).count()
    }

    fn known(&mut self) -> &mut Arc<BTreeMap<RequestId, Vec<u64>>> {
        self.known.get_or_insert_with(|| {
            let mut known: BTreeMap<RequestId, Vec<u64>> = BTreeMap::new();
            for request in self.ledger.requests() {
                let edits: &mut Vec<u64> = known.entry(RequestId(request.id)).or_default();
                if !edits.contains(&request.fingerprint) {
                    edits.push(request.fingerprint);
                }
            }
            Arc::new(known)
        })
    }

    /// Keeps the request IDs of an overwritten change, so that retries of those requests are not applied again.
    fn cancel(&mut self, field: &Field, change: Change) {
        let amounts = change.amounts.into_iter();
        self.cancelled.extend(amounts.filter_map(|(id, sum)| Some((field.clone(), id?, sum))));
    }
}
