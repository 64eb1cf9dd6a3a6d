//! One write to a merged key: the merged siblings, the operations on them, and the next cell.
//!
//! Invariant: a cell carries the per-writer counter totals of every cell that its context covers, or their compacted sum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::fields::MergedFields;
use super::inherit::CARRY_TIME_MAX;
use super::journal::{Journal, LEDGER_BYTES_MAX, Start};
use super::key::Written;
use super::tallied::{Bases, Tallied, type_of};
use super::touches::{contents_of, misses_a_value};
use super::value::Value;
use super::{Key, Kind, RequestHorizon, RequestId, Rules, Update};
use crate::collections::{VecSet, tree_of};
use crate::mutants::{Mutant, seeded_bug};
use crate::outcome::{ErrorCode, Failure};
use crate::record::{
    Account, AccountEntry, CellBody, ExpiredFields, Field, FieldOrigins, Ledger, LedgerVersion,
    Lineage, Record, StoredRequest, ValueType,
};
use crate::time::WallTime;
use crate::topology::{ClusterVersion, IfAbsent};
use crate::version::{Context, Dot, Timestamp};

/// The longest string that a cell keeps beside the newer one that hides it. This is enough for a HyperLogLog.
const HIDDEN_STRING_BYTES_MAX: usize = 16 << 10;

/// The most expiries whose contents a cell carries. It bounds the size of a rate limiter, which expires all the time.
const CARRIED_EXPIRIES_MAX: usize = 8;

/// The rules of a native put, whose size and expiry the node has already decided.
const UNLIMITED: Rules = Rules {
    kind: Kind::Merged,
    if_absent: IfAbsent::Refuse,
    bytes_max: usize::MAX,
    default_ttl: None,
};

/// Operations on one merged key, which are stored as one write.
#[derive(Debug)]
pub struct Round {
    pub(crate) key: Key,
    fields: MergedFields,
    /// The type of `fields`, without flags.
    stored_type: Option<ValueType>,
    /// The writes whose effects were read.
    seen: Context,
    /// The writes that a touch leaves as they are.
    contents: Vec<Dot>,
    version: ClusterVersion,
    settled: Timestamp,
    /// Whether the record has only deletions. An expired value counts as a value, because another region may have renewed it.
    is_deleted: bool,
}

impl Round {
    /// Begins a batch of operations on `record`. `settled` is a time up to which every owner has held all writes of the
    /// partition, or 0. It must be obtained before the record is read.
    pub fn new(record: &Record, rules: Rules, now: WallTime, settled: Timestamp) -> Self {
        let Tallied { mut cell, fields, ledger } = Tallied::for_write(record, now);
        let carried_type = fields.expired.first().map(|expired| expired.value_type);
        let stored_type = type_of(&cell).or(carried_type).map(ValueType::without_flags);
        let is_bare = stored_type.is_none() && ledger.past_expiries().is_empty();
        if !cell.is_visible(now) {
            cell.body = CellBody::Tombstone;
        }
        let mut key = Key::new(&cell, rules, now);
        let mut journal = Journal {
            ledger_bytes: ledger.accounts.size(),
            removed_bytes: ledger.accounts.removed_size(),
            ledger: Arc::new(ledger),
            timestamp: Timestamp::next(now, cell.timestamp.max(settled)),
            now,
            horizon: RequestHorizon::new(settled, Duration::ZERO),
            ..Journal::default()
        };
        if !key.exists() {
            journal.end_lifetime();
        }
        key.journal = Some(Box::new(journal));
        // Ignore the floors: a partly received record has them, but may lack the cells with the counter totals of those writes.
        let mut seen = Context::new(0);
        seen.observe_timestamp(cell.timestamp);
        for (dot, cell) in record.cells() {
            let dots = cell.body.lineage().seen.into_iter().chain([dot]);
            dots.for_each(|dot| seen.observe(dot.incarnation, dot.counter));
        }
        let is_deleted = is_bare && record.cells().all(|(_, cell)| cell.body.is_deletion());
        let (contents, version) = (contents_of(record), ClusterVersion::V5);
        Self { key, fields, stored_type, seen, contents, version, settled, is_deleted }
    }

    /// Uses the cell format and rules of cluster version 6. A key that has such a cell uses them anyway.
    #[must_use]
    pub fn with_version_6(mut self) -> Self {
        if let Some(journal) = &mut self.key.journal {
            Arc::make_mut(&mut journal.ledger).version = LedgerVersion::V2;
        }
        self
    }

    /// Uses the newest cell format and rules that a cluster at `version` supports.
    #[must_use]
    pub fn in_version(mut self, version: ClusterVersion) -> Self {
        self.version = version;
        if version >= ClusterVersion::V6 { self.with_version_6() } else { self }
    }

    /// Judges request IDs by the `horizon` of the replica that will mint the write.
    #[must_use]
    pub fn with_horizon(mut self, horizon: RequestHorizon) -> Self {
        self.key.journal.iter_mut().for_each(|journal| journal.horizon = horizon);
        self
    }

    /// Makes a deletion remove only the visible value. A concurrent renewal can still restore the expired contents.
    #[must_use]
    pub fn sparing_expired(mut self) -> Self {
        self.key.journal.iter_mut().for_each(|journal| journal.lifetime.spares_expired = true);
        self
    }

    /// The context of the round's put, for the key with `token`.
    pub fn context(&self, token: u64) -> Context {
        let mut context = Context::new(token);
        context.observe_timestamp(self.seen.timestamp());
        self.seen.entries().for_each(|(actor, counter)| context.observe(actor, counter));
        context
    }

    /// Whether the record has per-writer counter totals or expired contents, which can be compacted only after further purge rounds.
    pub fn awaits_settling(&self) -> bool {
        let ledger = &self.journal().ledger;
        let has_expired = || !self.fields.expired.is_empty() || ledger.expired_before_era.is_some();
        ledger.has_tallies() || self.version >= ClusterVersion::V7 && has_expired()
    }

    /// What must be stored: a new cell or nothing, never just a TTL extension.
    pub fn finish(self) -> Update {
        let journal: &Journal = self.journal();
        let stays_deleted = self.is_deleted && !self.key.exists() && journal.known.is_none();
        // Write even if every operation was refused, or counter metadata at its size limit would never be compacted.
        let must_fold = journal.is_full()
            && journal.ledger.is_era_over(self.settled)
            && journal.ledger.has_tallies();
        if must_fold || (journal.is_changed && !stays_deleted) {
            let expires_at: Option<WallTime> = self.key.expires_at();
            return Update::Put(self.into_body(expires_at), expires_at);
        }
        Update::None
    }

    fn journal(&self) -> &Journal {
        self.key.journal.as_deref().expect("a round has a journal")
    }

    /// Takes the ledger from `journal`, and applies what has happened to the key as a whole.
    fn next_ledger(&self, journal: &mut Journal, expires_at: Option<WallTime>) -> Ledger {
        let mut ledger: Ledger = Arc::unwrap_or_clone(std::mem::take(&mut journal.ledger));
        let (now, lifetime, old_expiry) = (journal.now, journal.lifetime, self.fields.expires_at);
        // After a renewal or under a slow clock, this lifetime can end before the mark.
        ledger.expired_before_era = ledger.expired_before_era.map(|at| at.min(ledger.created));
        if ledger.is_era_over(self.settled) {
            ledger.open_era();
        }
        if let Some(at) = old_expiry.filter(|at| *at <= now) {
            ledger.expire(at);
        }
        ledger.correct_creation(now);
        if lifetime.is_new {
            ledger.create(now);
        } else if lifetime.sets_expiry {
            let end: WallTime = expires_at.unwrap_or(WallTime::MAX);
            ledger.is_renewed |= old_expiry.is_some_and(|old| old < end);
            ledger.expiries.clear();
        }
        ledger.own.sets_expiry = lifetime.sets_expiry;
        // A cell with that time proves the finalization to a node that has not learned of it yet.
        ledger.written =
            (self.version >= ClusterVersion::V8 || ledger.written.is_some()).then_some(now);
        if lifetime.is_new && lifetime.spares_expired {
            ledger.accounts.update(AccountEntry::is_counted, Account::cancel_counted);
        }
        let is_removed = |entry: &AccountEntry| {
            !self.keeps(entry.value_type, journal) || (lifetime.is_new && entry.is_counted())
        };
        ledger.accounts.update(is_removed, Account::reset);
        ledger
    }

    /// Whether the operations have changed nothing but the expiry.
    fn is_touch(&self, journal: &Journal) -> bool {
        let is_unwritten = *self.key.written() == Written::Nothing && journal.changes.is_empty();
        let only_removes =
            || journal.changes.values().all(|change| change.is_reset && change.value.is_none());
        !journal.lifetime.is_new
            && (is_unwritten || seeded_bug(Mutant::RemovalIsTouch) && only_removes())
    }

    /// Whether the earlier contents of this type may outlast the round, as current or as expired ones.
    fn keeps(&self, value_type: ValueType, journal: &Journal) -> bool {
        !journal.lifetime.is_cleared
            && self.key.value().is_none_or(|value| value.value_type().without_flags() == value_type)
    }

    /// Returns the expired fields that the new cell keeps for a concurrent renewal, and applies the same limits to the expired
    /// additions in `ledger`. Those that expired up to `final_expiry` are dropped.
    fn carry(
        &self,
        ledger: &mut Ledger,
        journal: &Journal,
        final_expiry: Option<WallTime>,
    ) -> Vec<ExpiredFields> {
        let mut fields: Vec<ExpiredFields> = Vec::new();
        if let Some(value_type) =
            self.stored_type.filter(|value_type| self.keeps(*value_type, journal))
        {
            let written = journal.resets(value_type).map(|(field, _)| field.name.clone()).collect();
            fields = self.fields.expired_after(value_type, &written, journal.now);
        }
        let mut times: VecSet<WallTime> = ledger.past_expiries();
        times.extend(fields.iter().map(|expired| expired.expired_at));
        let has_room = ledger.is_v2() && journal.ledger_bytes < LEDGER_BYTES_MAX;
        let is_kept = |at: &WallTime| {
            has_room
                && Some(*at) > final_expiry
                && *at <= ledger.created
                && journal.now < at.after(CARRY_TIME_MAX)
        };
        let latest = times.iter().rev().copied().filter(is_kept);
        let kept: Vec<WallTime> = latest.take(CARRIED_EXPIRIES_MAX).collect();
        if kept.len() < times.len() {
            ledger.retain_expired(&kept);
            fields.retain(|expired| kept.contains(&expired.expired_at));
        }

        let mark = if ledger.own.opens_era {
            Some(ledger.created)
        } else {
            ledger.expired_before_era.map(|at| at.min(ledger.created))
        };
        ledger.expired_before_era =
            mark.filter(|_| self.version >= ClusterVersion::V7 && !kept.is_empty());
        fields
    }

    fn into_body(mut self, expires_at: Option<WallTime>) -> CellBody {
        let mut journal: Journal = *self.key.journal.take().expect("a round has a journal");
        let has_v7 = self.version >= ClusterVersion::V7;
        let final_expiry = journal.ledger.final_expiry(self.settled).filter(|_| has_v7);
        let mut ledger: Ledger = self.next_ledger(&mut journal, expires_at);
        let is_touch = has_v7 && self.is_touch(&journal);
        ledger.unchanged_since =
            if is_touch { std::mem::take(&mut self.contents) } else { Vec::new() };
        reset_accounts(&mut ledger, &mut journal);
        let mut lineage = Lineage::after(&self.seen);
        lineage.history.expired = self.carry(&mut ledger, &journal, final_expiry);

        let mut value: Option<Value> = self.key.into_value();
        let value_type: ValueType = value.as_ref().map(Value::value_type).unwrap_or_default();
        let start: Start = std::mem::take(&mut journal.start);
        let is_replaced = matches!(start, Start::Replaced(_));
        let mut bases: Bases = match start {
            Start::Stored => Bases::decode(value_type, &self.fields.data),
            Start::Replaced(None) => Bases::decode(value_type, &Bytes::new()),
            Start::Replaced(Some(value)) => Bases::of(value),
        };
        let resets = || journal.resets(value_type);
        bases.assign(resets().map(|(field, change)| (field.name.clone(), change.value.clone())));
        if !is_replaced && !bases.entries.is_empty() {
            let written: BTreeSet<Bytes> = resets().map(|(field, _)| field.name.clone()).collect();
            let mut origins: FieldOrigins = self.fields.origins_after(&bases.entries, &written);
            origins.hidden.retain(|(_, hidden, _)| {
                value_type.is_collection() || hidden.len() <= HIDDEN_STRING_BYTES_MAX
            });
            lineage.fields = origins;
        }

        // Take the new sums from the counter metadata, so that the cell rounds them exactly as a merge does.
        let mut sums: BTreeMap<Bytes, Bytes> = add_amounts(&mut ledger, &journal, &bases);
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
    version: ClusterVersion,
    record: &Record,
    (body, expires_at): (&CellBody, Option<WallTime>),
    context: &Context,
    now: WallTime,
) -> Result<(CellBody, Context), Failure> {
    debug_assert!(!body.is_deletion() || expires_at.is_none(), "a deletion never expires");
    if misses_a_value(record, context) {
        let detail = "the key was written after it was read; read it again, or write without a context to replace all of it";
        return Err(Failure::coded(ErrorCode::StaleContext, detail));
    }
    let mut round = Round::new(record, UNLIMITED, now, Timestamp::default()).in_version(version);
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
    Ok((round.into_body(expires_at), seen))
}

/// Cancels the earlier additions to every field that the round has assigned or removed.
fn reset_accounts(ledger: &mut Ledger, journal: &mut Journal) {
    let mut accounts: BTreeMap<Field, Account> = BTreeMap::new();
    for (field, id, amount) in &journal.cancelled {
        let account = accounts.entry(field.clone()).or_insert_with(|| account_of(ledger, field));
        account.add_request(note_request(ledger, journal, *id), *amount);
    }
    for (field, change) in &mut journal.changes {
        let account: Account = account_of(ledger, field);
        // If the sum was out of range, the client added to the clamped value that it saw. Assign that value first.
        if !change.is_reset && account.is_clamped(field.value_type) {
            (change.is_reset, change.value) = (true, Some(account.shown(field.value_type)));
        }
        if change.is_reset {
            accounts.entry(field.clone()).or_insert(account);
        }
    }
    accounts.values_mut().for_each(Account::reset);
    ledger.accounts.store(&accounts);
}

/// Records the additions in the counter metadata `ledger`, and returns the new values of their fields.
fn add_amounts(ledger: &mut Ledger, journal: &Journal, bases: &Bases) -> BTreeMap<Bytes, Bytes> {
    let mut accounts: BTreeMap<Field, Account> = BTreeMap::new();
    for (field, change) in journal.changes.iter().filter(|(_, change)| !change.amounts.is_empty()) {
        let mut account: Account = account_of(ledger, field);
        for (id, amount) in &change.amounts {
            match id {
                Some(id) => account.add_request(note_request(ledger, journal, *id), *amount),
                None => account.own = Some(*amount),
            }
        }
        (account.range, account.base) = (change.range, bases.get(&field.name));
        accounts.insert(field.clone(), account);
    }
    ledger.accounts.store(&accounts);
    tree_of(
        accounts.into_iter().map(|(field, account)| (field.name, account.shown(field.value_type))),
    )
}

fn account_of(ledger: &Ledger, field: &Field) -> Account {
    ledger.accounts.get(field).map(AccountEntry::account).unwrap_or_default()
}

/// Notes the deadline of a request that the cell adds, and returns what its fields must remember.
fn note_request(ledger: &mut Ledger, journal: &Journal, id: RequestId) -> StoredRequest {
    let mut deadline = Timestamp(id.deadline().as_micros());
    if !seeded_bug(Mutant::LateRetryAccepted) {
        ledger.own.deadline = Some(ledger.own.deadline.unwrap_or(deadline).min(deadline));
    }
    if seeded_bug(Mutant::RetryCheckedOnlyAtWrite) {
        deadline.0 += journal.now.as_micros() % u64::from(u8::MAX);
    }
    let known = journal.known.as_ref().filter(|_| ledger.is_v2());
    let fingerprint = known.and_then(|known| known.get(&id)?.first().copied()).unwrap_or(0);
    StoredRequest { id: id.0, kept_until: deadline, fingerprint }
}
