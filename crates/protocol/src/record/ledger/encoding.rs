//! The encoding of a ledger: a cell's metadata for merging counters and expiries. `docs/internals/formats.md` has the layout.
//!
//! Invariant: the decoder never panics, and refuses unknown tags, unsorted lists and padded numbers.

use bytes::{Buf, BufMut, Bytes};

use super::{Account, Eras, Field, Ledger, OwnWrite, Progress, Range, Tally, TallyName, Writer};
use crate::ids::Incarnation;
use crate::record::ValueType;
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

/// The types whose fields can be incremented, in the order of their tags.
const TYPES: [ValueType; 3] = [ValueType::PLAIN, ValueType::Hash, ValueType::SortedSet];

/// The numeric ranges that a counter can have. Each is encoded as its index in this array.
const RANGES: [Range; 3] = [Range::Unsigned, Range::Signed, Range::Decimal];

/// A variable-length number has this many bits in each byte, the least significant first.
const DIGIT_BITS: usize = 7;

/// The bit that marks every byte of a variable-length number but the last.
const MORE: u8 = 1 << DIGIT_BITS;

/// The initial buffer capacity for the header and for each incremented field, which is enough for three writers.
const TYPICAL_BYTES: usize = 128;

impl Ledger {
    pub(in crate::record) fn encode(&self) -> Bytes {
        let mut out: Vec<u8> = Vec::with_capacity(TYPICAL_BYTES * (1 + self.accounts.len()));
        let OwnWrite { opens_era, sets_expiry, deadline } = self.own;
        put_flags(&mut out, [opens_era, sets_expiry, deadline.is_some()]);
        let Eras { line, previous, era } = self.eras;
        deadline.into_iter().chain([line, previous, era]).for_each(|time| out.put_u64_le(time.0));
        out.put_u64_le(self.created.as_micros());
        put_number(&mut out, self.expiries.len() as u128);
        for (dot, at) in &self.expiries {
            let words: [u64; 3] = [dot.incarnation.0, dot.counter, at.as_micros()];
            out.put_slice(words.map(u64::to_le_bytes).as_flattened());
        }
        for (field, account) in self.accounts.iter().filter(|(_, account)| !account.is_empty()) {
            put_tag(&mut out, &TYPES, &field.value_type);
            put_bytes(&mut out, &field.name);
            account.encode(&mut out);
        }
        out.into()
    }

    pub(in crate::record) fn decode(bytes: Bytes) -> Option<Self> {
        let mut accounts: Vec<(Field, Account)> = Vec::new();
        let head: Self = Self::walk(bytes, |account| accounts.push(account))?;
        Some(Self { accounts: accounts.into_iter().collect(), ..head })
    }

    pub(in crate::record) fn is_valid(bytes: Bytes) -> bool {
        Self::walk(bytes, drop).is_some()
    }

    /// Decodes a cell's counter metadata, but passes each field's additions to `visit` instead of keeping them.
    fn walk(mut bytes: Bytes, mut visit: impl FnMut((Field, Account))) -> Option<Self> {
        let bytes: &mut Bytes = &mut bytes;
        let own = OwnWrite::decode(bytes)?;
        let [line, previous, era] = take_words(bytes).filter(|of| of.is_sorted())?.map(Timestamp);
        let [created] = take_words(bytes)?.map(WallTime::from_micros);
        let expiries: Vec<(Dot, WallTime)> = take_list(bytes, |bytes| {
            let [incarnation, counter, at] = take_words(bytes)?;
            let dot = Dot { incarnation: Incarnation(incarnation), counter };
            Some((dot, WallTime::from_micros(at)))
        })
        .filter(|expiries| expiries.is_sorted_by(|left, right| left < right))?;
        let mut last: Option<Field> = None;
        while !bytes.is_empty() {
            let field = Field { value_type: take_tag(bytes, &TYPES)?, name: take_bytes(bytes)? };
            let is_possible: bool = field.value_type.is_collection() || field.name.is_empty();
            if !is_possible || last.replace(field.clone()).is_some_and(|last| last >= field) {
                return None;
            }
            visit((field, Account::decode(bytes)?));
        }
        let eras = Eras { line, previous, era };
        Some(Self { eras, created, expiries, own, ..Self::default() })
    }
}

impl OwnWrite {
    /// Decodes the start of a cell's counter metadata.
    pub(in crate::record) fn decode(bytes: &mut Bytes) -> Option<Self> {
        let [opens_era, sets_expiry, has_deadline] = take_flags(bytes)?;
        let deadline = if has_deadline { Some(bytes.try_get_u64_le().ok()?) } else { None };
        Some(Self { opens_era, sets_expiry, deadline: deadline.map(Timestamp) })
    }
}

impl Account {
    fn encode(&self, out: &mut Vec<u8>) {
        put_tag(out, &RANGES, &self.range);
        put_flags(out, [self.base.is_some(), self.own.is_some(), self.folded.is_some()]);
        self.base.iter().for_each(|base| put_bytes(out, base));
        self.own.into_iter().chain(self.folded).for_each(|amount| put_amount(out, amount));
        put_number(out, self.tallies.len() as u128);
        for Tally { name, added, cancelled } in &self.tallies {
            out.put_u64_le(name.first.0);
            put_flags(out, [matches!(name.writer, Writer::Request(_))]);
            match name.writer {
                Writer::Actor(actor) => out.put_u64_le(actor.0),
                Writer::Request(id) => out.put_u128_le(id),
            }
            for progress in [added, cancelled] {
                put_number(out, progress.count.into());
                put_amount(out, progress.total);
            }
        }
    }

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        let range: Range = take_tag(bytes, &RANGES)?;
        let [has_base, has_own, has_folded] = take_flags(bytes)?;
        let account = Self {
            range,
            base: if has_base { Some(take_bytes(bytes)?) } else { None },
            own: if has_own { Some(take_amount(bytes)?) } else { None },
            folded: if has_folded { Some(take_amount(bytes)?) } else { None },
            tallies: take_list(bytes, Tally::decode)?,
        };
        let is_sorted: bool = account.tallies.is_sorted_by(|left, right| left.name < right.name);
        (is_sorted && !account.is_empty()).then_some(account)
    }
}

impl Tally {
    fn decode(bytes: &mut Bytes) -> Option<Self> {
        let [first] = take_words(bytes)?.map(Timestamp);
        let writer: Writer = match take_flags(bytes)? {
            [false] => Writer::Actor(Incarnation(bytes.try_get_u64_le().ok()?)),
            [true] => Writer::Request(bytes.try_get_u128_le().ok()?),
        };
        let mut progress = || {
            let count = u64::try_from(take_number(bytes)?).ok()?;
            Some(Progress { count, total: take_amount(bytes)? })
        };
        let added: Progress = progress().filter(|added| added.count > 0)?;
        Some(Self { name: TallyName { first, writer }, added, cancelled: progress()? })
    }
}

fn put_flags<const N: usize>(out: &mut Vec<u8>, flags: [bool; N]) {
    out.push(flags.into_iter().rev().fold(0, |byte, flag| byte << 1 | u8::from(flag)));
}

fn take_flags<const N: usize>(bytes: &mut Bytes) -> Option<[bool; N]> {
    let byte: u8 = bytes.try_get_u8().ok().filter(|byte| byte >> N == 0)?;
    Some(std::array::from_fn(|bit| byte >> bit & 1 == 1))
}

fn put_tag<T: PartialEq>(out: &mut Vec<u8>, all: &[T], item: &T) {
    let tag: usize = all.iter().position(|other| other == item).expect("it has a tag");
    put_number(out, tag as u128);
}

fn take_tag<T: Copy>(bytes: &mut Bytes, all: &[T]) -> Option<T> {
    all.get(usize::from(bytes.try_get_u8().ok()?)).copied()
}

fn put_number(out: &mut Vec<u8>, mut number: u128) {
    while number >= MORE.into() {
        out.push(number.to_le_bytes()[0] | MORE);
        number >>= DIGIT_BITS;
    }
    out.push(number.to_le_bytes()[0]);
}

fn take_number(bytes: &mut Bytes) -> Option<u128> {
    let length: usize = bytes.iter().position(|byte| *byte < MORE)? + 1;
    let digits: &[u8] = bytes.get(..length).filter(|digits| !matches!(digits, [_, .., 0]))?;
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

fn take_amount(bytes: &mut Bytes) -> Option<i128> {
    take_number(bytes).map(|number| (number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u128);
    out.put_slice(bytes);
}

fn take_bytes(bytes: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(take_number(bytes)?).ok()?;
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

fn take_words<const N: usize>(bytes: &mut Bytes) -> Option<[u64; N]> {
    (bytes.len() >= size_of::<[u64; N]>()).then(|| std::array::from_fn(|_| bytes.get_u64_le()))
}

fn take_list<T>(bytes: &mut Bytes, take: impl Fn(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    (0..take_number(bytes)?).map(|_| take(bytes)).collect()
}
