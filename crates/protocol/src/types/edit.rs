//! Native edits of counters, maps, sets and sorted sets. They run like Redis commands, but have typed results.
//!
//! Invariant: an edit that fails has no effect.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::reply::Outcome;
use super::{Key, Kind, Reply, RequestId, default_ttl, number};
use crate::codec;
use crate::mutants::{Mutant, seeded_bug};
use crate::outcome::{Acknowledged, ErrorCode, Failure, Invalid};
use crate::record::{Field, Range, ValueType};
use crate::time::WallTime;

/// The shortest TTL. Operations see expiries in milliseconds, and would delete a key that expires in the current one.
const TTL_MIN: Duration = Duration::from_millis(1);

/// The bounds of an addition that has none.
const UNBOUNDED: RangeInclusive<i64> = i64::MIN..=i64::MAX;

/// Precedes the counter's value in the failure of a bounded addition. Clients match this text, so it must not change.
const OUT_OF_BOUNDS: &str = "the sum would be out of bounds; the counter is ";

/// An atomic edit of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyEdit {
    /// What it does.
    pub action: EditAction,
    /// The TTL if the edit creates the key. An existing key keeps its expiry.
    pub ttl: Option<Duration>,
    /// An ID that makes retries safe: all attempts with the same ID are applied only once. The edit must consist of additions.
    pub request: Option<RequestId>,
}

/// What an edit does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EditAction {
    /// Adds to a counter.
    Add(i64),
    /// Edits the named fields of a hash, or members of a set or sorted set, in order.
    Fields(ValueType, Vec<(Bytes, FieldEdit)>),
    /// Extends the TTL to at least this. [`Duration::MAX`] removes it.
    Touch(Duration),
    /// Deletes the cells of a key that shows no value, so that they can be purged.
    Sweep,
    /// `Add` and `Touch` in one, with bounds for the sum.  
    RenewingAdd(i64, RangeInclusive<i64>, Duration),
    /// `Fields` and `Touch` in one.  
    RenewingFields(ValueType, Vec<(Bytes, FieldEdit)>, Duration),
}

/// An edit of one field or member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FieldEdit {
    /// Assigns a value or a decimal score. It is empty for the member of a set.
    Set(Bytes),
    /// Removes the field.
    Remove,
    /// Adds a decimal number. A missing field counts as 0.
    Add(Bytes),
}

/// The result of an edit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Edited {
    /// The decimal value after each addition, as far as this region knows. For a repeated request, the current values.
    pub sums: Vec<Bytes>,
    /// The version of a serial key after the edit.
    pub version: u64,
    /// Whether this region had already applied an attempt with the same request ID.
    pub is_repeat: bool,
    /// The acknowledgement of the write, which the node adds.
    pub acknowledged: Option<Acknowledged>,
}

impl KeyEdit {
    /// The most fields in one edit.
    pub const FIELDS_MAX: usize = 4_096;

    /// An edit without a TTL or request ID.
    pub fn new(action: EditAction) -> Self {
        Self { action, ttl: None, request: None }
    }

    /// The TTL that the edit renews while it changes the value. A new key gets it too.
    pub fn renewal(&self) -> Option<Duration> {
        match self.action {
            EditAction::RenewingAdd(.., ttl) | EditAction::RenewingFields(.., ttl) => Some(ttl),
            _ => None,
        }
    }

    /// The counter's value, if `failure` says that an addition would have violated its bounds.
    pub fn out_of_bounds(failure: &Failure) -> Option<i64> {
        let Failure::Invalid(Invalid::Keyspace { detail }) = failure else { return None };
        detail.split_once(OUT_OF_BOUNDS)?.1.parse().ok()
    }

    /// An upper bound for its encoded size.
    pub fn size(&self) -> usize {
        let sizes = self.fields().iter().map(|(name, edit)| match edit {
            FieldEdit::Set(value) | FieldEdit::Add(value) => name.len() + value.len(),
            FieldEdit::Remove => name.len(),
        });
        size_of::<Self>() + sizes.map(|size| size_of::<FieldEdit>() + size).sum::<usize>()
    }

    /// Checks that the edit is well-formed, and that a keyspace of this kind can run it.
    ///
    /// # Errors
    /// A failure with the cause and the fix.
    pub fn check(&self, kind: Kind) -> Result<(), Failure> {
        if let Some(detail) = self.flaw() {
            return Err(Invalid::Message { detail }.into());
        }
        if kind != Kind::Serial
            && matches!(&self.action, EditAction::RenewingAdd(_, bounds, _) if *bounds != UNBOUNDED)
        {
            let detail = "bounds need a serial keyspace; create one with `atoll keyspace create NAME --kind serial`";
            return Err(Invalid::Keyspace { detail: detail.to_owned() }.into());
        }
        let detail = match kind {
            Kind::Merged => return Ok(()),
            Kind::Serial if self.request.is_none() => return Ok(()),
            Kind::Serial => {
                "a serial keyspace remembers only the request IDs of transactions; send a counter's addition as an atomic batch with this ID, omit the ID, or use a keyspace that was created with --kind merged"
            }
            Kind::Siblings | Kind::Lww => {
                "concurrent edits would be lost; use a serial keyspace, or create a merged one with `atoll keyspace create NAME --kind merged`"
            }
        };
        Err(Failure::coded(ErrorCode::NeedsDataTypes, detail))
    }

    pub(crate) fn may_grow(&self) -> bool {
        matches!(self.action, EditAction::Add(_) | EditAction::RenewingAdd(..))
            || self.fields().iter().any(|(_, edit)| *edit != FieldEdit::Remove)
    }

    pub(crate) fn run(&self, key: &mut Key) -> Reply {
        encode(self.check(key.rules.kind).and_then(|()| self.run_once(key)).as_ref())
    }

    fn fields(&self) -> &[(Bytes, FieldEdit)] {
        match &self.action {
            EditAction::Fields(_, fields) | EditAction::RenewingFields(_, fields, _) => fields,
            _ => &[],
        }
    }

    /// Why the edit is malformed.
    pub fn flaw(&self) -> Option<String> {
        let only_adds = self.may_grow()
            && self.fields().iter().all(|(_, edit)| matches!(edit, FieldEdit::Add(_)));
        match &self.action {
            EditAction::Fields(_, fields) | EditAction::RenewingFields(_, fields, _)
                if !(1..=Self::FIELDS_MAX).contains(&fields.len()) =>
            {
                Some(format!(
                    "the edit has {} changes; send 1 to {}",
                    fields.len(),
                    Self::FIELDS_MAX
                ))
            }
            _ if self.request.is_some() && !only_adds => Some(
                "a request ID applies only to additions; send the other changes in a separate edit"
                    .to_owned(),
            ),
            EditAction::Fields(value_type, fields)
            | EditAction::RenewingFields(value_type, fields, _) => {
                fields.iter().find_map(|(_, edit)| edit.flaw(*value_type)).map(str::to_owned)
            }
            _ => None,
        }
    }

    /// A nonzero hash of the additions, which is stored with the request ID. It ignores their order and the spelling of amounts.
    fn fingerprint(&self) -> u64 {
        let hash = |value_type: ValueType, name: &[u8], amount: &[u8]| {
            let amount = number::scaled(amount).unwrap_or_default();
            xxh3_64_with_seed(&amount.to_le_bytes(), xxh3_64(&value_type.tagged(name)))
        };
        let sum = match &self.action {
            EditAction::Add(amount) | EditAction::RenewingAdd(amount, ..) => {
                hash(ValueType::PLAIN, &[], amount.to_string().as_bytes())
            }
            EditAction::Fields(of, fields) | EditAction::RenewingFields(of, fields, _) => {
                fields.iter().fold(0_u64, |sum, (name, edit)| match edit {
                    FieldEdit::Add(amount) => sum.wrapping_add(hash(*of, name, amount)),
                    FieldEdit::Set(_) | FieldEdit::Remove => sum,
                })
            }
            EditAction::Touch(_) | EditAction::Sweep => 0,
        };
        (sum >> u32::BITS) + 1
    }

    /// Applies the edit, unless an earlier attempt with the same request ID was applied.
    fn run_once(&self, key: &mut Key) -> Result<Edited, Failure> {
        let fingerprint = self.request.map_or(0, |_| self.fingerprint());
        if let (Some(id), Some(journal)) = (self.request, &mut key.journal) {
            if journal.is_repeat(id, fingerprint)? {
                // Write again, because the first attempt may have reached too few replicas.
                journal.is_changed = true;
                return Ok(Edited {
                    sums: self.current(key),
                    is_repeat: true,
                    ..Edited::default()
                });
            }
            journal.request = Some(id);
        }
        // Save a copy for rollback only if several fields change. A single change fails before it has any effect.
        let before: Option<Key> = (self.fields().len() > 1).then(|| key.clone());
        let sums: Result<Vec<Bytes>, Failure> = self.apply(key);
        if let Some(before) = before.filter(|_| sums.is_err()) {
            *key = before;
        }
        if let Some(journal) = &mut key.journal {
            journal.end_request(&sums, fingerprint);
        }
        Ok(Edited { sums: sums?, version: key.version(), ..Edited::default() })
    }

    fn apply(&self, key: &mut Key) -> Result<Vec<Bytes>, Failure> {
        let existed = key.exists();
        let mut sums: Vec<Bytes> = Vec::new();
        match self.action {
            EditAction::Add(amount) | EditAction::RenewingAdd(amount, ..) => {
                check_type(key, ValueType::PLAIN)?;
                self.check_bounds(key)?;
                sums.push(add(key, Field::STRING, amount.to_string().as_bytes())?);
            }
            EditAction::Fields(value_type, ref fields)
            | EditAction::RenewingFields(value_type, ref fields, _) => {
                check_type(key, value_type)?;
                let (expires_at, mut was_emptied) = (key.expires_at(), false);
                for (name, edit) in fields {
                    sums.extend(edit.apply(key, Field::new(value_type, name))?);
                    was_emptied |= !key.exists();
                }
                // Removing the last field deleted the key and its TTL. Restore the TTL if the edit then added another field.
                if existed && was_emptied && key.exists() {
                    key.restore_expiry(expires_at);
                }
            }
            EditAction::Touch(ttl) => extend_ttl(key, ttl),
            EditAction::Sweep if existed => {}
            EditAction::Sweep => _ = key.delete(),
        }
        if let Some(ttl) = self.ttl.max(self.renewal()).filter(|_| !existed && key.exists()) {
            set_ttl(key, ttl);
        } else if let Some(ttl) = self.renewal() {
            extend_ttl(key, ttl);
        }
        Ok(sums)
    }

    /// Refuses a sum that violates the bounds of a serial addition, or overflows.
    fn check_bounds(&self, key: &Key) -> Result<(), Failure> {
        let (EditAction::RenewingAdd(amount, bounds, _), Kind::Serial) =
            (&self.action, key.rules.kind)
        else {
            return Ok(());
        };
        let current: Option<i64> =
            key.field(&Field::STRING).map_or(Some(0), |text| number::parse(text.trim_ascii()));
        match current {
            Some(old) if old.checked_add(*amount).is_none_or(|sum| !bounds.contains(&sum)) => {
                Err(Failure::coded(ErrorCode::OutOfRange, format_args!("{OUT_OF_BOUNDS}{old}")))
            }
            _ => Ok(()),
        }
    }

    /// The numbers in the fields that the edit adds to.
    fn current(&self, key: &Key) -> Vec<Bytes> {
        let value = |field: Field| {
            let is_number = |text: &Bytes| match field.value_type {
                ValueType::String(_) => number::parse::<i64>(text).is_some(),
                _ => number::float(text).is_ok(),
            };
            key.field(&field).filter(is_number).unwrap_or(Bytes::from_static(b"0"))
        };
        match &self.action {
            EditAction::Fields(value_type, fields)
            | EditAction::RenewingFields(value_type, fields, _) => {
                fields.iter().map(|(name, _)| value(Field::new(*value_type, name))).collect()
            }
            _ => vec![value(Field::STRING)],
        }
    }
}

impl FieldEdit {
    fn flaw(&self, value_type: ValueType) -> Option<&'static str> {
        match (value_type, self) {
            (ValueType::String(_) | ValueType::List, _) => {
                Some("this type has no fields; edit a map, a set or a sorted set")
            }
            (ValueType::Set, Self::Set(value)) if value.is_empty() => None,
            (ValueType::Set, Self::Set(_) | Self::Add(_)) => {
                Some("the members of a set have no values; use a map or a sorted set")
            }
            (ValueType::SortedSet, Self::Set(score)) if number::float(score).is_err() => {
                Some("a score is not a number; write it like 5 or -0.5")
            }
            (_, Self::Add(amount)) if !number::float(amount).is_ok_and(f64::is_finite) => {
                Some("an amount is not a finite number; write it like 5 or -0.5")
            }
            _ => None,
        }
    }

    /// Applies the edit to `field`. For an addition, returns the field's new value.
    fn apply(&self, key: &mut Key, field: Field) -> Result<Option<Bytes>, Failure> {
        let outcome: Outcome<()> = match self {
            Self::Add(amount) => return add(key, field, amount).map(Some),
            Self::Remove => key.remove_named(field.value_type, &[field.name]).map(drop),
            Self::Set(score) if field.value_type == ValueType::SortedSet => {
                key.assign(&field, number::score_text(number::stored_score(score)))
            }
            Self::Set(value) => key.assign(&field, value.clone()),
        };
        outcome.map(|()| None).map_err(|_| exceeded_limit(key))
    }
}

impl Edited {
    /// Decodes the reply of an edit.
    ///
    /// # Errors
    /// The edit's failure, or an internal error for any other reply.
    pub fn from_reply(reply: &Reply) -> Result<Self, Failure> {
        match reply {
            Reply::Bulk(bytes) => codec::decode_payload(bytes).map_err(|_| malformed_reply())?,
            Reply::Error(detail) => Err(Failure::Internal { detail: detail.clone() }),
            _ => Err(malformed_reply()),
        }
    }

    /// Decodes the payload that answers a request with one edit.
    ///
    /// # Errors
    /// As for [`from_reply`](Self::from_reply).
    pub fn from_payload(payload: &[u8]) -> Result<Self, Failure> {
        /// The tag of [`Reply::Bulk`]. Decoding only this variant avoids recursion into nested arrays.
        const BULK: u32 = 3;
        match codec::decode_payload::<(u64, u32, Bytes)>(payload) {
            Ok((1, BULK, bytes)) => Self::from_reply(&Reply::Bulk(bytes)),
            _ => Err(malformed_reply()),
        }
    }

    /// The reply that carries this result.
    pub fn to_reply(&self) -> Reply {
        encode(Ok(self))
    }
}

fn encode(result: Result<&Edited, &Failure>) -> Reply {
    codec::encode_payload(&result).map_or_else(|_| Reply::too_large(), Reply::Bulk)
}

fn malformed_reply() -> Failure {
    Failure::Internal { detail: "the reply to an edit is malformed".to_owned() }
}

fn check_type(key: &Key, wanted: ValueType) -> Result<(), Failure> {
    match key.value().map(|value| value.value_type().without_flags()) {
        Some(found) if found != wanted => Err(Failure::coded(
            ErrorCode::WrongType,
            format_args!(
                "the key holds a {}, not a {}; delete it first, or use another key",
                found.name(),
                wanted.name()
            ),
        )),
        _ => Ok(()),
    }
}

/// Adds a valid `amount`, and returns the sum. A counter is an integer, and a field of a map may also have a fraction.
fn add(key: &mut Key, field: Field, amount: &[u8]) -> Result<Bytes, Failure> {
    let old: Option<Bytes> = key.field(&field);
    let old: &[u8] = old.as_ref().map_or(b"0", |old| old.trim_ascii());
    let integers: Option<(i64, i64)> = number::parse(old).zip(number::parse(amount));
    let (sum, range): (Option<Bytes>, Range) = match (field.value_type, integers) {
        (ValueType::SortedSet, _) => {
            let sum = number::stored_score(old) + number::stored_score(amount);
            ((!sum.is_nan()).then(|| number::score_text(sum)), Range::Decimal)
        }
        (_, Some((old, amount))) => {
            (old.checked_add(amount).map(|sum| sum.to_string().into()), Range::Signed)
        }
        (ValueType::Hash, None) if number::float(old).is_ok() => {
            (number::add_floats(old, amount).ok().map(Bytes::from), Range::Decimal)
        }
        _ => {
            let detail = "the stored value cannot be added to; set it to an integer, or remove it";
            return Err(Failure::coded(ErrorCode::NotANumber, detail));
        }
    };
    let sum: Bytes = sum.ok_or_else(|| {
        Failure::coded(
            ErrorCode::OutOfRange,
            "the sum would overflow; add less, or reset the value",
        )
    })?;
    key.add(field, sum.clone(), range).map(|()| sum).map_err(|_| exceeded_limit(key))
}

fn exceeded_limit(key: &mut Key) -> Failure {
    *key.exceeded.take().expect("only a limit refuses a write of the right type")
}

/// Raises the key's TTL, if it has one, to at least `ttl`.
fn extend_ttl(key: &mut Key, ttl: Duration) {
    let until: WallTime = key.now.after(ttl);
    if key.expires_at().is_some_and(|at| at < until || seeded_bug(Mutant::RenewalShortens)) {
        set_ttl(key, ttl);
    }
}

fn set_ttl(key: &mut Key, ttl: Duration) {
    let at: WallTime = key.now.after(ttl.max(TTL_MIN));
    key.restore_expiry((at < WallTime::MAX).then(|| default_ttl::as_explicit(at)));
}
