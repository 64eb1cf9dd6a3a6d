//! Parses and formats counts, sizes, percentages and durations.
//!
//! | what | forms | means |
//! |---|---|---|
//! | count, rate | `500` `20k` `1.5M` `2G` | powers of 1 000 |
//! | bytes | `100` `1k` `4KiB` `1M` | powers of 1 024 |
//! | percent | `95` `0.1%` | of a hundred |
//!
//! Invariants
//! - Every error quotes the input and gives a valid example.

use std::time::Duration;

pub(crate) use atoll_format::size;
use atoll_protocol::units::{parse_positive_span, parse_size, parse_span, parse_timestamp};

#[cfg(test)]
mod tests;

/// Nanoseconds in a second.
pub(crate) const NANOS: f64 = 1e9;

/// Reads a count above zero: `500`, `20k`, `1.5M`.
pub(crate) fn count(text: &str) -> Result<u64, String> {
    let scale = |suffix: &str| match suffix {
        "" => Some(1.0),
        "k" | "K" => Some(1e3),
        "m" | "M" => Some(1e6),
        "g" | "G" => Some(1e9),
        _ => None,
    };
    let value = scaled(text, scale).ok_or_else(|| {
        format!("`{text}` is not a count; write a number such as 500, 20k or 1.5M")
    })?;
    whole(value).filter(|value| *value > 0).ok_or_else(|| {
        format!("`{text}` is not a whole number from 1 to 9 quadrillion; write one such as 20k")
    })
}

/// Reads a size in bytes above zero: `100`, `1k` (1 024), `4KiB`.
pub(crate) fn bytes(text: &str) -> Result<u32, String> {
    let bytes = parse_size(text).map_err(|error| error.to_string())?;
    let bytes = u32::try_from(bytes).ok().filter(|bytes| *bytes > 0);
    bytes.ok_or_else(|| format!("`{text}` is not a size from 1 byte to 4 GiB, such as 4KiB"))
}

/// Reads a percentage, as a fraction: `5%` and `5` are 0.05.
pub(crate) fn percent(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix('%').unwrap_or(text).trim();
    match number.parse::<f64>() {
        Ok(value) if value.is_finite() && (0.0..=100.0).contains(&value) => Ok(value / 100.0),
        _ => Err(format!("`{text}` is not a percentage; write one such as 5% or 0.1%")),
    }
}

/// Parses a duration, such as `500ms`, `30s` or `0s`.
pub(crate) fn span(text: &str) -> Result<Duration, String> {
    parse_span(text).map_err(|error| error.to_string())
}

/// Parses a duration greater than zero.
pub(crate) fn positive_span(text: &str) -> Result<Duration, String> {
    parse_positive_span(text).map_err(|error| error.to_string())
}

/// Parses a time in UTC, or Unix seconds.
pub(crate) fn moment(text: &str) -> Result<u64, String> {
    let dated = || parse_timestamp(text).ok()?.duration_since(std::time::UNIX_EPOCH).ok();
    let seconds = text.parse().ok().or_else(|| Some(dated()?.as_secs()));
    seconds.ok_or_else(|| {
        format!(
            "`{text}` is not a time; write one in UTC such as 2027-03-01T12:00:00Z, or Unix seconds"
        )
    })
}

/// A count with a space between groups of three digits.
pub(crate) fn grouped(value: u64) -> String {
    let digits = value.to_string();
    let mut out = String::with_capacity(digits.len() * 4 / 3);
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            out.push(' ');
        }
        out.push(digit);
    }
    out
}

/// Formats nanoseconds as milliseconds, with up to three decimal places.
pub(crate) fn millis(nanos: u64) -> String {
    let value = nanos as f64 / 1e6;
    match value {
        v if v < 10.0 => format!("{v:.3}"),
        v if v < 100.0 => format!("{v:.2}"),
        v if v < 1_000.0 => format!("{v:.1}"),
        v => format!("{v:.0}"),
    }
}

/// A fraction as a percentage.
pub(crate) fn percentage(fraction: f64) -> String {
    format!("{:.2}%", fraction * 100.0)
}

/// Converts a duration to nanoseconds, saturating at 584 years.
pub(crate) fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

/// `part / whole`, or 0 if `whole` is 0.
pub(crate) fn share(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// Converts `value` to an integer; `None` unless it is a whole number below 2^53.
pub(crate) fn whole(value: f64) -> Option<u64> {
    let is_whole = value.fract() == 0.0 && (0.0..9.007e15).contains(&value);
    #[expect(clippy::cast_possible_truncation, reason = "checked in the line above")]
    is_whole.then_some(value as u64)
}

/// Truncates `value` to an integer, saturating at the bounds of `u64`.
#[expect(
    clippy::cast_possible_truncation,
    reason = "casts from float saturate, which is what clamping means"
)]
pub(crate) fn floor(value: f64) -> u64 {
    value as u64
}

/// Parses a number with a suffix, which `scale` maps to a multiplier.
fn scaled(text: &str, scale: impl Fn(&str) -> Option<f64>) -> Option<f64> {
    let text = text.trim().replace('_', "");
    let end = text.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(text.len());
    let (number, suffix) = text.split_at_checked(end)?;
    let value: f64 = number.parse().ok()?;
    // Round results that are almost whole numbers: in floating point, `1.1k` comes out as 1100.0000000000002.
    let scaled = value * scale(suffix.trim())?;
    let rounded = scaled.round();
    Some(if (scaled - rounded).abs() < 1e-6 { rounded } else { scaled })
}
