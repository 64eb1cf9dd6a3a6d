//! Converts between the text of a counter field and the fixed-point amounts in which its additions are stored.
//!
//! Invariant: amounts are integers, so a sum does not depend on the order of its additions.

use bytes::Bytes;

use super::number::{self, ONE};
use crate::record::{Account, Range, ValueType};

/// The limit for the magnitude of an addition and of its result: 2^64. A merge can sum 92 such amounts before it wraps.
const AMOUNT_MAX: u128 = ONE.unsigned_abs() << u64::BITS;

/// The amount that changes a field from `old` to `new`; `None` if it is beyond the limit.
pub(super) fn difference(value_type: ValueType, old: Option<&Bytes>, new: &Bytes) -> Option<i128> {
    let new = amount_of(value_type, Some(new))?;
    let amount = new.checked_sub(amount_of(value_type, old)?)?;
    (amount.unsigned_abs().max(new.unsigned_abs()) <= AMOUNT_MAX).then_some(amount)
}

impl Account {
    /// The field's visible value: its assigned value plus the additions, clamped to its range. If the assigned value is not a
    /// number, it is returned unchanged.
    pub(super) fn shown(&self, value_type: ValueType) -> Bytes {
        let Some((_, clamped)) = self.exact_and_clamped(value_type) else {
            return self.base.clone().unwrap_or_default();
        };
        let text = number::decimal_text(clamped);
        match value_type {
            ValueType::SortedSet => number::score_text(number::stored_score(text.as_bytes())),
            _ => text.into(),
        }
    }

    /// Whether concurrent additions have taken the field out of its range.
    pub(super) fn is_clamped(&self, value_type: ValueType) -> bool {
        self.exact_and_clamped(value_type).is_some_and(|(exact, clamped)| exact != clamped)
    }

    fn exact_and_clamped(&self, value_type: ValueType) -> Option<(i128, i128)> {
        let base: i128 = amount_of(value_type, self.base.as_ref())?;
        let exact: i128 = base.saturating_add(self.sum()?);
        let (min, max): (i128, i128) = match self.range {
            Range::Unsigned => (0, i128::from(u64::MAX) * ONE),
            Range::Signed => (i128::from(i64::MIN) * ONE, i128::from(i64::MAX) * ONE),
            Range::Decimal => (i128::MIN, i128::MAX),
        };
        // Widen the range to include the assigned value, so that a small concurrent addition cannot clamp a large one.
        Some((exact, exact.clamp(min.min(base), max.max(base))))
    }
}

/// The number in a field; 0 if the field is missing.
fn amount_of(value_type: ValueType, text: Option<&Bytes>) -> Option<i128> {
    let Some(text) = text.map(|text| text.trim_ascii()) else { return Some(0) };
    if let Some(integer) = number::parse::<i32>(text) {
        return Some(i128::from(integer) * ONE);
    }
    let float = number::float(text).ok()?;
    match value_type {
        // Use the shortest decimal form of a score: 0.1 is stored as 0.10000000000000001.
        ValueType::SortedSet => number::scaled(float.to_string().as_bytes()),
        _ => number::scaled(text),
    }
}
