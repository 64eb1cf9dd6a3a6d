//! Numbers as Redis parses and prints them.

use bytes::Bytes;

use super::Reply;

/// Decimal places that `INCRBYFLOAT` keeps.
pub(crate) const PLACES: usize = 17;

/// The number 1 in fixed point, with `PLACES` decimal places.
pub(super) const ONE: i128 = 100_000_000_000_000_000;

/// An integer in canonical decimal form: no plus sign, space or leading zero.
///
/// # Errors
/// Redis's error for anything else.
pub fn integer(text: &[u8]) -> Result<i64, Reply> {
    let is_canonical = matches!(text, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    parse(text)
        .filter(|_| is_canonical)
        .ok_or_else(|| Reply::error("value is not an integer or out of range"))
}

/// Any number that Rust parses.
pub fn parse<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// Formats `number` like C's `printf` with `%.{digits}g`.
pub fn general(number: f64, digits: usize) -> String {
    assert!(digits > 0, "a number has a digit");
    let scientific = format!("{number:.*e}", digits - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_lowercase();
    };
    let exponent: isize = exponent.parse().unwrap_or_default();
    match (digits - 1).checked_add_signed(-exponent).filter(|_| exponent >= -4) {
        Some(places) => trimmed(&format!("{number:.places$}")).to_owned(),
        None => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

/// Parses a float, and rejects NaN. Infinity is accepted only if it is spelled out, not as the result of an overflow.
pub(crate) fn float(text: &[u8]) -> Result<f64, Reply> {
    let is_valid = |number: &f64| {
        number.is_finite() || (number.is_infinite() && !text.iter().any(u8::is_ascii_digit))
    };
    parse(text).filter(is_valid).ok_or_else(|| Reply::error("value is not a valid float"))
}

/// A score as it is stored and returned.
pub(crate) fn score_text(score: f64) -> Bytes {
    assert!(!score.is_nan(), "scores are ordered");
    // Adding zero removes the sign of a negative zero.
    general(score + 0.0, 17).into()
}

/// Parses a score that was validated when it was stored.
pub(crate) fn stored_score(text: &[u8]) -> f64 {
    // Fast path for integers, since most scores are counts or timestamps. An `f64` holds up to 15 digits exactly.
    if text.len() <= 15 && text.iter().all(u8::is_ascii_digit) {
        return text.iter().fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0')) as f64;
    }
    parse::<f64>(text).unwrap_or_default() + 0.0
}

pub(crate) fn add_integers(left: i64, right: i64) -> Result<i64, Reply> {
    left.checked_add(right).ok_or_else(|| Reply::error("increment or decrement would overflow"))
}

/// Adds in decimal where that is exact, so that 0.1 + 0.2 is 0.3, as with Redis's 80-bit numbers.
pub(crate) fn add_floats(left: &[u8], right: &[u8]) -> Result<String, Reply> {
    let rounded = float(left)? + float(right)?;
    if !rounded.is_finite() {
        return Err(Reply::error("increment would produce NaN or Infinity"));
    }
    let Some(sum) =
        scaled(left).zip(scaled(right)).and_then(|(left, right)| left.checked_add(right))
    else {
        return Ok(rounded.to_string());
    };
    Ok(decimal_text(sum))
}

/// A valid float in fixed point; `None` if it is too large.
pub(super) fn scaled(text: &[u8]) -> Option<i128> {
    fixed_point(text).or_else(|| fixed_point(float(text).ok()?.to_string().as_bytes()))
}

/// A fixed-point number as text, without trailing zeros.
pub(crate) fn decimal_text(sum: i128) -> String {
    if sum % ONE == 0 {
        return (sum / ONE).to_string();
    }
    let mut text =
        format!("{}{:02$}", if sum < 0 { "-" } else { "" }, sum.unsigned_abs(), PLACES + 1);
    text.insert(text.len() - PLACES, '.');
    debug_assert_eq!(fixed_point(text.as_bytes()), Some(sum), "a sum reads back");
    trimmed(&text).to_owned()
}

fn fixed_point(text: &[u8]) -> Option<i128> {
    let text = str::from_utf8(text).ok().filter(|text| !text.contains(['e', 'E']))?;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    format!("{whole}{fraction:0<PLACES$.PLACES$}").parse().ok()
}

fn trimmed(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}
