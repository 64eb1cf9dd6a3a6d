//! The encoding of a ledger: a cell's metadata for merging counters and expiries. `docs/internals/formats.md` has the layout.
//!
//! Invariant: the decoder never panics, and refuses unknown tags, unsorted lists and padded numbers.

use bytes::{Buf, BufMut, Bytes};

use super::account::{Progress, Tally, TallyName, Writer};
use super::accounts::{AccountEntry, Summary};
use super::{Account, Eras, Ledger, LedgerVersion, OwnWrite, Range};
use crate::ids::Incarnation;
use crate::record::ValueType;
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

/// The types whose fields can be incremented, in the order of their tags.
const TYPES: [ValueType; 3] = [ValueType::PLAIN, ValueType::Hash, ValueType::SortedSet];

/// The tag of the time of the write, which precedes the accounts. It follows their [`TYPES`], so earlier releases refuse it.
const WRITTEN: u8 = 3;

/// The numeric ranges that a counter can have. Each is encoded as its index in this array.
const RANGES: [Range; 3] = [Range::Unsigned, Range::Signed, Range::Decimal];

/// A variable-length number has this many bits in each byte, the least significant first.
const DIGIT_BITS: usize = 7;

/// The bit that marks every byte of a variable-length number but the last.
const MORE: u8 = 1 << DIGIT_BITS;

/// The initial buffer capacity for the header and for each incremented field, which is enough for three writers.
const TYPICAL_BYTES: usize = 128;

/// The amount of the number 1. Version 2 stores whole totals in this unit, which saves 8 bytes each.
const WHOLE: i128 = 10_i128.pow(17);

impl Ledger {
    pub(in crate::record) fn encode(&self) -> Bytes {
        let mut out: Vec<u8> = Vec::with_capacity(TYPICAL_BYTES + self.accounts.size());
        let OwnWrite { opens_era, sets_expiry, deadline } = self.own;
        let is_renewed = self.is_renewed && self.is_v2();
        let corrected: Option<WallTime> = self.corrected.filter(|_| self.is_v2());
        put_flags(
            &mut out,
            [
                opens_era,
                sets_expiry,
                deadline.is_some(),
                self.is_v2(),
                is_renewed,
                corrected.is_some(),
                self.expired_before_era.is_some(),
                !self.unchanged_since.is_empty(),
            ],
        );
        let Eras { line, previous, era } = self.eras;
        deadline.into_iter().chain([line, previous, era]).for_each(|time| out.put_u64_le(time.0));
        out.put_u64_le(self.created.as_micros());
        corrected
            .into_iter()
            .chain(self.expired_before_era)
            .for_each(|at| out.put_u64_le(at.as_micros()));
        if !self.unchanged_since.is_empty() {
            put_number(&mut out, self.unchanged_since.len() as u128);
            let words =
                self.unchanged_since.iter().flat_map(|dot| [dot.incarnation.0, dot.counter]);
            words.for_each(|word| out.put_u64_le(word));
        }
        put_number(&mut out, self.expiries.len() as u128);
        for (dot, at) in &self.expiries {
            let words: [u64; 3] = [dot.incarnation.0, dot.counter, at.as_micros()];
            out.put_slice(words.map(u64::to_le_bytes).as_flattened());
        }
        if let Some(at) = self.written {
            out.put_u8(WRITTEN);
            out.put_u64_le(at.as_micros());
        }
        self.accounts.iter().for_each(|entry| out.put_slice(&entry.bytes));
        out.into()
    }

    pub(in crate::record) fn decode(encoded: &Bytes) -> Option<Self> {
        let mut entries: Vec<AccountEntry> = Vec::new();
        let mut ledger: Self = Self::walk(encoded, |value_type, bytes, name, account| {
            let (bytes, summary) = (encoded.slice_ref(bytes), Summary::of(account));
            entries.push(AccountEntry { value_type, bytes, name, summary });
        })?;
        ledger.accounts.0 = entries;
        Some(ledger)
    }

    pub(in crate::record) fn is_valid(encoded: &Bytes) -> bool {
        Self::walk(encoded, |_, _, _, _| {}).is_some()
    }

    /// Decodes everything before the accounts.
    pub(in crate::record) fn decode_head(bytes: &mut &[u8]) -> Option<Self> {
        let [
            opens_era,
            sets_expiry,
            has_deadline,
            is_v2,
            is_renewed,
            is_corrected,
            has_expired,
            is_touch,
        ] = take_flags(bytes)?;
        let deadline = if has_deadline { Some(bytes.try_get_u64_le().ok()?) } else { None };
        let [line, previous, era] =
            take_words(bytes).filter(|words| words.is_sorted())?.map(Timestamp);
        let created: WallTime = take_time(bytes)?;
        let corrected = if is_corrected { Some(take_time(bytes)?) } else { None };
        let expired_before_era = if has_expired { Some(take_time(bytes)?) } else { None };
        let unchanged_since = if is_touch { take_dots(bytes)? } else { Vec::new() };
        let expiries = (0..take_number(bytes)?).map(|_| {
            let [incarnation, counter] = take_words(bytes)?;
            Some((Dot { incarnation: Incarnation(incarnation), counter }, take_time(bytes)?))
        });
        let expiries: Vec<(Dot, WallTime)> = expiries.collect::<Option<_>>()?;
        let written = match bytes.split_first() {
            Some((&WRITTEN, rest)) if is_v2 => {
                *bytes = rest;
                Some(take_time(bytes)?)
            }
            _ => None,
        };
        expiries.is_sorted_by(|left, right| left < right).then(|| Self {
            version: if is_v2 { LedgerVersion::V2 } else { LedgerVersion::V1 },
            eras: Eras { line, previous, era },
            created,
            corrected,
            is_renewed,
            expiries,
            expired_before_era,
            unchanged_since,
            written,
            own: OwnWrite { opens_era, sets_expiry, deadline: deadline.map(Timestamp) },
            ..Self::default()
        })
    }

    /// Decodes a ledger without keeping its accounts. For each field, `visit` gets the type, the bytes, the position of the name
    /// in them, and the account.
    fn walk(
        encoded: &Bytes,
        mut visit: impl FnMut(ValueType, &[u8], std::ops::Range<usize>, &Account),
    ) -> Option<Self> {
        let mut bytes: &[u8] = encoded;
        let head: Self = Self::decode_head(&mut bytes)?;
        let (mut last, mut account) = (None, Account::default());
        while !bytes.is_empty() {
            let start = bytes;
            let field @ (value_type, name) =
                (take_tag(&mut bytes, &TYPES)?, take_bytes(&mut bytes)?);
            let is_possible = value_type.is_collection() || name.is_empty();
            if !is_possible || last.replace(field).is_some_and(|last| last >= field) {
                return None;
            }
            let name_end = start.len() - bytes.len();
            account.decode(encoded, &mut bytes)?;
            let entry = start.get(..start.len() - bytes.len())?;
            visit(value_type, entry, name_end - name.len()..name_end, &account);
        }
        Some(head)
    }
}

impl AccountEntry {
    /// Encodes `account`; `None` if it is empty.
    pub(super) fn new((value_type, name): (ValueType, &[u8]), account: &Account) -> Option<Self> {
        if account.is_empty() {
            return None;
        }
        let mut out: Vec<u8> = Vec::with_capacity(TYPICAL_BYTES + name.len());
        put_tag(&mut out, &TYPES, &value_type);
        put_bytes(&mut out, name);
        let name = out.len() - name.len()..out.len();
        account.encode(&mut out);
        Some(Self { value_type, bytes: out.into(), name, summary: Summary::of(account) })
    }

    pub(crate) fn account(&self) -> Account {
        let mut account = Account::default();
        let mut bytes = self.bytes.split_at(self.name.end).1;
        account.decode(&self.bytes, &mut bytes).expect("an entry is valid");
        account
    }
}

impl Account {
    fn encode(&self, out: &mut Vec<u8>) {
        let Self { base, range, own, folded, folded_expiry, tallies } = self;
        put_tag(out, &RANGES, range);
        put_flags(out, [base.is_some(), own.is_some(), folded.is_some(), folded_expiry.is_some()]);
        base.iter().for_each(|base| put_bytes(out, base));
        own.iter().chain(folded).for_each(|amount| put_amount(out, *amount));
        folded_expiry.iter().for_each(|at| out.put_u64_le(at.as_micros()));
        put_number(out, tallies.len() as u128);
        tallies.iter().for_each(|tally| tally.encode(out));
    }

    /// Decodes the start of `bytes`, a part of `encoded`, and reuses this account's memory for the result.
    fn decode(&mut self, encoded: &Bytes, bytes: &mut &[u8]) -> Option<()> {
        self.range = take_tag(bytes, &RANGES)?;
        let [has_base, has_own, has_folded, has_expired] = take_flags(bytes)?;
        self.base = if has_base { Some(encoded.slice_ref(take_bytes(bytes)?)) } else { None };
        self.own = if has_own { Some(take_amount(bytes)?) } else { None };
        self.folded = if has_folded { Some(take_amount(bytes)?) } else { None };
        self.folded_expiry = if has_expired { Some(take_time(bytes)?) } else { None };
        self.tallies.clear();
        for _ in 0..take_number(bytes)? {
            self.tallies.push(Tally::decode(bytes)?);
        }
        let is_sorted = self.tallies.is_sorted_by(|left, right| left.name < right.name);
        (is_sorted && !self.is_empty()).then_some(())
    }
}

impl Tally {
    fn encode(&self, out: &mut Vec<u8>) {
        let Self { name, added, cancelled, expired, source, is_own } = *self;
        let all = || [added, cancelled].into_iter().chain(expired.map(|(progress, _)| progress));
        let is_whole = source > 0 && all().all(|part| part.total % WHOLE == 0);
        out.put_u64_le(name.first.0);
        put_flags(out, [self.request().is_some(), source > 0, is_own, is_whole, expired.is_some()]);
        match name.writer {
            Writer::Actor(actor) => out.put_u64_le(actor.0),
            Writer::Request(id) => out.put_u128_le(id),
        }
        if source > 0 {
            put_number(out, source.into());
        }
        for Progress { count, total } in all() {
            put_number(out, count.into());
            put_amount(out, if is_whole { total / WHOLE } else { total });
        }
        expired.into_iter().for_each(|(_, at)| out.put_u64_le(at.as_micros()));
    }

    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let [first] = take_words(bytes)?.map(Timestamp);
        let [is_request, has_source, is_own, is_whole, has_expired] = take_flags(bytes)?;
        let writer: Writer = if is_request {
            Writer::Request(bytes.try_get_u128_le().ok()?)
        } else {
            Writer::Actor(Incarnation(bytes.try_get_u64_le().ok()?))
        };
        let source = if has_source { u64::try_from(take_number(bytes)?).ok()? } else { 0 };
        let unit = if is_whole { WHOLE } else { 1 };
        let mut progress = || {
            let count = u64::try_from(take_number(bytes)?).ok()?;
            Some(Progress { count, total: take_amount(bytes)?.wrapping_mul(unit) })
        };
        let (added, cancelled) = (progress().filter(|added| added.count > 0)?, progress()?);
        let expired = if has_expired { Some((progress()?, take_time(bytes)?)) } else { None };
        Some(Self { name: TallyName { first, writer }, added, cancelled, expired, source, is_own })
    }
}

fn put_flags<const N: usize>(out: &mut Vec<u8>, flags: [bool; N]) {
    out.push(flags.into_iter().rev().fold(0, |byte, flag| byte << 1 | u8::from(flag)));
}

fn take_flags<const N: usize>(bytes: &mut &[u8]) -> Option<[bool; N]> {
    let byte = bytes.try_get_u8().ok().filter(|byte| u16::from(*byte) >> N == 0)?;
    Some(std::array::from_fn(|bit| byte >> bit & 1 == 1))
}

fn put_tag<T: PartialEq>(out: &mut Vec<u8>, all: &[T], item: &T) {
    let tag = all.iter().position(|other| other == item).expect("it has a tag");
    put_number(out, tag as u128);
}

fn take_tag<T: Copy>(bytes: &mut &[u8], all: &[T]) -> Option<T> {
    all.get(usize::from(bytes.try_get_u8().ok()?)).copied()
}

fn put_number(out: &mut Vec<u8>, mut number: u128) {
    while number >= MORE.into() {
        out.push(number.to_le_bytes()[0] | MORE);
        number >>= DIGIT_BITS;
    }
    out.push(number.to_le_bytes()[0]);
}

#[inline]
fn take_number(bytes: &mut &[u8]) -> Option<u128> {
    if *bytes.first()? < MORE {
        return Some(bytes.get_u8().into());
    }
    take_long_number(bytes)
}

fn take_long_number(bytes: &mut &[u8]) -> Option<u128> {
    let length = bytes.iter().position(|byte| *byte < MORE)? + 1;
    let digits = bytes.get(..length).filter(|digits| !matches!(digits, [_, .., 0]))?;
    let number: Option<u128> = digits.iter().rev().try_fold(0_u128, |number, byte| {
        Some(number.checked_mul(MORE.into())? | u128::from(byte & !MORE))
    });
    bytes.advance(length);
    number
}

/// Uses the zigzag encoding, in which small negative amounts are short too.
fn put_amount(out: &mut Vec<u8>, amount: i128) {
    put_number(out, (amount << 1 ^ amount >> (i128::BITS - 1)).cast_unsigned());
}

fn take_amount(bytes: &mut &[u8]) -> Option<i128> {
    take_number(bytes).map(|number| (number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u128);
    out.put_slice(bytes);
}

fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_number(bytes)?).ok()?;
    bytes.split_off(..length)
}

fn take_words<const N: usize>(bytes: &mut &[u8]) -> Option<[u64; N]> {
    (bytes.len() >= size_of::<[u64; N]>()).then(|| std::array::from_fn(|_| bytes.get_u64_le()))
}

/// Takes a sorted list of dots that is not empty.
fn take_dots(bytes: &mut &[u8]) -> Option<Vec<Dot>> {
    let dots = (0..take_number(bytes)?).map(|_| {
        let [incarnation, counter] = take_words(bytes)?;
        Some(Dot { incarnation: Incarnation(incarnation), counter })
    });
    dots.collect::<Option<Vec<_>>>()
        .filter(|dots| !dots.is_empty() && dots.is_sorted_by(|left, right| left < right))
}

fn take_time(bytes: &mut &[u8]) -> Option<WallTime> {
    bytes.try_get_u64_le().ok().map(WallTime::from_micros)
}
