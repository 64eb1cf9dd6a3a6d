//! JSON numbers as exact decimals, for `test` and `increment`.

use crate::types::number::PLACES;

/// The number `digits` × 10^`exponent`. Equal numbers have equal fields.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decimal {
    is_negative: bool,
    /// Without leading or trailing zeros, and empty for zero.
    digits: String,
    exponent: i128,
}

impl Decimal {
    /// Reads the text of a JSON value. `None` unless it is a number whose exponent fits in 64 bits.
    pub(super) fn parse(source: &str) -> Option<Self> {
        let source = Some(source).filter(|source| is_number(source))?;
        let (mantissa, exponent) = source.split_once(['e', 'E']).unwrap_or((source, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole.trim_start_matches('-'), fraction].concat();
        let digits = all.trim_matches('0').to_owned();
        if digits.is_empty() {
            return Some(Self::default());
        }
        let zeros = all.len() - all.trim_end_matches('0').len();
        let exponent =
            i128::from(exponent.parse::<i64>().ok()?) + zeros as i128 - fraction.len() as i128;
        Some(Self { is_negative: source.starts_with('-'), digits, exponent })
    }

    /// The number in the fixed point of fractional additions; `None` if that would round or overflow.
    pub(super) fn scaled(&self) -> Option<i128> {
        if self.digits.is_empty() {
            return Some(0);
        }
        let factor = 10_i128.checked_pow(u32::try_from(self.exponent + PLACES as i128).ok()?)?;
        let magnitude = self.digits.parse::<i128>().ok()?.checked_mul(factor)?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }
}

/// Whether the text of a JSON value is a number.
pub(super) fn is_number(source: &str) -> bool {
    matches!(source.as_bytes(), [b'-' | b'0'..=b'9', ..])
}
