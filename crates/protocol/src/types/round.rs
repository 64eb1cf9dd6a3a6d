//! One write to a key with data types: the merged siblings, the operations on them, and the next cell.
//!
//! Invariant: a cell carries the per-writer counter totals of every cell that its context covers, or their compacted sum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::fields::MergedFields;
use super::journal::{Change, Journal, Start};
use super::tallied::{Bases, Tallied};
use super::value::Value;
use super::{Key, Kind, RequestId, Rules, Update};
use crate::mutants::{Mutant, seeded_bug};
use crate::outcome::{ErrorCode, Failure};
use crate::record::{Cell, CellBody, Field, FieldOrigins, Ledger, Lineage, Record, ValueType};
use crate::time::WallTime;
use crate::topology::IfAbsent;
use crate::version::{Context, Timestamp};

/// The longest string that a cell keeps beside the newer one that hides it. This is enough for a HyperLogLog.
const HIDDEN_STRING_BYTES_MAX: usize = 16 << 10;

/// The rules of a native put, whose size and expiry the node has already decided.
const UNLIMITED: Rules = Rules {
    kind: Kind::DataTypes,
    if_absent: IfAbsent::Refuse,
    bytes_max: usize::MAX,
    default_ttl: None,
};

/// Operations on one key with data types, which are stored as one write.
#[derive(Debug)]
pub struct Round {
    pub(crate) key: Key,
    fields: MergedFields,
    /// The writes whose effects were read.
    seen: Context,
    settled: Timestamp,
    /// Whether the record has only deletions. An expired value counts as a value, because another region may have renewed it.
    is_deleted: bool,
}

impl Round {
    /// Begins a batch of operations on `record`. `settled` is a time up to which every owner has held all writes of the
    /// partition, or 0. It must be obtained before the record is read.
    pub fn new(record: &Record, rules: Rules, now: WallTime, settled: Timestamp) -> Self {
        let Tallied { mut cell, fields, ledger } = Tallied::new(record);
        if !cell.is_visible(now) {
            cell.body = CellBody::Tombstone;
        }
        let mut key = Key::new(&cell, rules, now);
        let mut journal = Journal {
            ledger: Arc::new(ledger),
            ledger_bytes: record.tally_bytes(),
            clock: WallTime::from_micros(Timestamp::next(now, cell.timestamp.max(settled)).0),
            ..Journal::default()
        };
        if !key.exists() {
            journal.replace(None);
        }
        key.journal = Some(Box::new(journal));
        // Ignore the floors: a partly received record has them, but may lack the cells with the counter totals of those writes.
        let mut seen = Context::new(0);
        seen.observe_timestamp(cell.timestamp);
        for (dot, cell) in record.cells() {
            let dots = cell.body.lineage().seen.into_iter().chain([dot]);
            dots.for_each(|dot| seen.observe(dot.incarnation, dot.counter));
        }
        let is_deleted: bool = record.cells().all(|(_, cell)| cell.body.is_deletion());
        Self { key, fields, seen, settled, is_deleted }
    }

    /// The context of the round's put, for the key with `token`.
    pub fn context(&self, token: u64) -> Context {
        let mut context = Context::new(token);
        context.observe_timestamp(self.seen.timestamp());
        self.seen.entries().for_each(|(actor, counter)| context.observe(actor, counter));
        context
    }

    /// Whether the record has per-writer counter totals, which can be compacted only after further purge rounds.
    pub fn awaits_settling(&self) -> bool {
        self.journal().ledger.tally_count() > 0
    }

    /// What must be stored: a new cell or nothing, never just a TTL extension.
    pub fn finish(self) -> Update {
        let journal: &Journal = self.journal();
        let stays_deleted: bool = self.is_deleted && !self.key.exists() && journal.known.is_none();
        // Write even if every operation was refused, or counter metadata at its size limit would never be compacted.
        let must_fold: bool =
            journal.is_full() && journal.ledger.is_era_over(self.settled) && self.awaits_settling();
        if must_fold || (journal.is_changed && !stays_deleted) {
            let expires_at: Option<WallTime> = self.key.expires_at();
            return Update::Put(self.into_body(), expires_at);
        }
        Update::None
    }

    fn journal(&self) -> &Journal {
        self.key.journal.as_deref().expect("a round has a journal")
    }

    fn into_body(mut self) -> CellBody {
        let Journal { ledger, start, lifetime, mut changes, cancelled, .. } =
            *self.key.journal.take().expect("a round has a journal");
        let now: WallTime = self.key.now;
        let mut value: Option<Value> = self.key.into_value();
        let value_type: ValueType = value.as_ref().map(Value::value_type).unwrap_or_default();
        let mut ledger: Ledger = Arc::unwrap_or_clone(ledger);
        if ledger.is_era_over(self.settled) {
            ledger.open_era();
        }
        if lifetime.is_new {
            ledger.created = now;
        }
        if lifetime.is_new || lifetime.sets_expiry {
            ledger.expiries.clear();
        }
        ledger.own.sets_expiry = lifetime.sets_expiry;
        for (field, id, amount) in cancelled {
            add_request(&mut ledger, &field, (id, amount), now);
        }
        let is_replaced: bool = matches!(start, Start::Replaced(_));
        reset_accounts(&mut ledger, &mut changes, (!is_replaced).then_some(value_type));

        let mut bases: Bases = match start {
            Start::Stored => Bases::decode(value_type, &self.fields.data),
            Start::Replaced(None) => Bases::decode(value_type, &Bytes::new()),
            Start::Replaced(Some(value)) => Bases::of(value),
        };
        let resets = || changes.iter().filter(|(_, change)| change.is_reset);
        bases.assign(resets().map(|(field, change)| (field.name.clone(), change.value.clone())));
        let mut lineage = Lineage::after(&self.seen);
        if !is_replaced && !bases.entries.is_empty() {
            let written: BTreeSet<Bytes> = resets().map(|(field, _)| field.name.clone()).collect();
            let mut origins: FieldOrigins = self.fields.origins_after(&bases.entries, &written);
            origins.hidden.retain(|(_, hidden, _)| {
                value_type.is_collection() || hidden.len() <= HIDDEN_STRING_BYTES_MAX
            });
            lineage.fields = origins;
        }

        // Take the new sums from the counter metadata, so that the cell rounds them exactly as a merge does.
        let mut sums: BTreeMap<Bytes, Bytes> = add_amounts(&mut ledger, changes, &bases, now);
        match &mut value {
            Some(Value::Collection(entries)) => _ = entries.upsert(sums),
            Some(Value::String(bytes, _)) => {
                sums.pop_first().into_iter().for_each(|(_, sum)| *bytes = sum);
            }
            None => debug_assert!(sums.is_empty(), "a deletion counts nothing"),
        }
        CellBody::mergeable(value.map(|value| (value_type, value.encode())), &lineage, &ledger)
    }
}

/// Turns a native put or delete into a write that replaces all of `record`. Returns the body and the context to mint it with.
///
/// A context has no totals, so the write cannot cancel only the additions that its client has seen.
///
/// # Errors
/// [`ErrorCode::StaleContext`] if that would replace a value that `context` does not cover, unless it is empty.
/// [`ErrorCode::WrongType`] for a list.
pub fn replacement(
    record: &Record,
    body: &CellBody,
    expires_at: Option<WallTime>,
    context: &Context,
    now: WallTime,
) -> Result<(CellBody, Context), Failure> {
    debug_assert!(!body.is_deletion() || expires_at.is_none(), "a deletion never expires");
    if misses_a_value(record, context) {
        let detail = "the key was written after it was read; read it again, or write without a context to replace all of it";
        return Err(Failure::coded(ErrorCode::StaleContext, detail));
    }
    let mut round = Round::new(record, UNLIMITED, now, Timestamp::default());
    if let Some((value_type, data)) = body.typed_value() {
        let value = Value::decode(value_type, data).filter(|_| value_type != ValueType::List);
        value.and_then(|value| round.key.replace(value).ok()).ok_or_else(|| {
            let detail = "only strings, maps, sets and sorted sets can be merged; use a serial keyspace for lists";
            Failure::coded(ErrorCode::WrongType, detail)
        })?;
        // A backfill (a put that restores a missing value) must lose to every concurrent write, so its expiry does not count as
        // explicitly set.
        round.key.note(|journal| journal.lifetime.sets_expiry = !context.is_backfill());
    } else {
        round.key.delete();
    }
    let mut seen: Context = round.context(context.token());
    seen.observe_timestamp(context.timestamp());
    if context.is_backfill() {
        seen = seen.backfill(context.timestamp());
    }
    Ok((round.into_body(), seen))
}

/// Whether `context` comes from a read that missed a value of `record`. An unseen deletion does not count, because it would lose
/// to a concurrent put anyway.
fn misses_a_value(record: &Record, context: &Context) -> bool {
    let is_value = |cell: &Cell| {
        cell.body.typed_value().is_some_and(|(value_type, _)| {
            value_type.is_collection() || !seeded_bug(Mutant::UnseenStringReplaced)
        })
    };
    !context.is_empty()
        && !context.is_backfill()
        && record.cells().any(|(dot, cell)| !context.covers(dot) && is_value(cell))
}

/// Cancels the earlier additions to every field that `changes` assigns or removes, or whose type is not `kept`.
fn reset_accounts(
    ledger: &mut Ledger,
    changes: &mut BTreeMap<Field, Change>,
    kept: Option<ValueType>,
) {
    for (field, account) in &mut ledger.accounts {
        if Some(field.value_type) != kept.map(ValueType::without_flags) {
            account.reset();
        } else if let Some(change) = changes.get_mut(field) {
            // If the sum was out of range, the client added to the clamped value that it saw. Assign that value first.
            if !change.is_reset && account.is_clamped(field.value_type) {
                (change.is_reset, change.value) = (true, Some(account.shown(field.value_type)));
            }
            if change.is_reset {
                account.reset();
            }
        }
    }
}

/// Records the additions in the counter metadata `ledger`, and returns the new values of their fields.
fn add_amounts(
    ledger: &mut Ledger,
    changes: BTreeMap<Field, Change>,
    bases: &Bases,
    now: WallTime,
) -> BTreeMap<Bytes, Bytes> {
    let mut sums: BTreeMap<Bytes, Bytes> = BTreeMap::new();
    for (field, change) in changes.into_iter().filter(|(_, change)| !change.amounts.is_empty()) {
        for request in change.amounts.iter().filter_map(|(id, amount)| Some(((*id)?, *amount))) {
            add_request(ledger, &field, request, now);
        }
        let account = ledger.accounts.entry(field.clone()).or_default();
        account.own = change.amounts.get(&None).copied();
        account.range = change.range;
        account.base = bases.get(&field.name);
        sums.insert(field.name, account.shown(field.value_type));
    }
    sums
}

fn add_request(ledger: &mut Ledger, field: &Field, (id, amount): (RequestId, i128), now: WallTime) {
    let mut deadline = Timestamp(id.deadline().as_micros());
    if !seeded_bug(Mutant::LateRetryAccepted) {
        ledger.own.deadline = Some(ledger.own.deadline.unwrap_or(deadline).min(deadline));
    }
    if seeded_bug(Mutant::RetryCheckedOnlyAtWrite) {
        deadline.0 += now.as_micros() % u64::from(u8::MAX);
    }
    ledger.accounts.entry(field.clone()).or_default().add_request(id.0, deadline, amount);
}
