//! Durations as text, such as `1h 30m` or `1.5days`.
//!
//! Profiles, configuration files and scripts contain this syntax, and no maintained library has it: terms come in any order and
//! may have fractions, and months and years have a fixed length.

use std::time::Duration;

use super::{UnitError, scaled};

/// The longest accepted duration: a century.
const SPAN_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The units, longest first, with their names. The first two names are printed, for one and for several.
const UNITS: [(Duration, &[&str]); 10] = [
    // 365.25 days, and 30.44 days.
    (Duration::from_secs(31_557_600), &["year", "years", "y", "yr", "yrs"]),
    (Duration::from_secs(2_630_016), &["month", "months"]),
    (WEEK, &["week", "weeks", "w", "wk", "wks"]),
    (Duration::from_hours(24), &["day", "days", "d"]),
    (Duration::from_hours(1), &["h", "h", "hr", "hrs", "hour", "hours"]),
    (Duration::from_mins(1), &["m", "m", "min", "mins", "minute", "minutes"]),
    (Duration::from_secs(1), &["s", "s", "sec", "secs", "second", "seconds"]),
    (Duration::from_millis(1), &["ms", "ms", "msec", "millis"]),
    (Duration::from_micros(1), &["us", "us", "µs", "usec"]),
    (Duration::from_nanos(1), &["ns", "ns", "nsec", "nanos"]),
];

/// Weeks are read, but printed as days.
const WEEK: Duration = Duration::from_hours(7 * 24);

/// Parses a duration.
///
/// # Errors
/// The text is not a number with a unit, or exceeds a century.
pub fn parse_span(text: &str) -> Result<Duration, UnitError> {
    let text = text.trim();
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        let wanted = "a time span, because it has no unit: write one such as 500ms, 30s, 5m or 7d";
        return if text == "0" { Ok(Duration::ZERO) } else { Err(UnitError::new(text, wanted)) };
    }
    match nanos(&text.to_ascii_lowercase()) {
        Some(nanos) if nanos <= SPAN_MAX.as_nanos() => Ok(Duration::from_nanos_u128(nanos)),
        Some(_) => Err(UnitError::new(text, "a time span of at most a century")),
        None => Err(UnitError::new(text, "a time span: write one such as 500ms, 30s, 5m or 7d")),
    }
}

/// Parses a nonzero duration.
///
/// # Errors
/// As [`parse_span`], and for zero.
pub fn parse_positive_span(text: &str) -> Result<Duration, UnitError> {
    let span = parse_span(text)?;
    if span.is_zero() {
        return Err(UnitError::new(text, "a time span above zero, such as 500ms, 30s, 5m or 7d"));
    }
    Ok(span)
}

/// A duration as [`parse_span`] reads it back exactly, such as `2days 3h`.
pub fn format_span(span: Duration) -> String {
    let (mut rest, mut terms) = (span.as_nanos(), Vec::new());
    for (unit, names) in UNITS.into_iter().filter(|(unit, _)| *unit != WEEK) {
        let count = rest / unit.as_nanos();
        rest %= unit.as_nanos();
        let name = names.get(usize::from(count > 1)).filter(|_| count > 0);
        terms.extend(name.map(|name| format!("{count}{name}")));
    }
    if terms.is_empty() { "0s".to_owned() } else { terms.join(" ") }
}

/// The sum of one or more terms, each a number and a unit.
fn nanos(mut text: &str) -> Option<u128> {
    let mut sum = 0_u128;
    loop {
        let (number, rest) = text.split_at(text.find(char::is_alphabetic)?);
        text = rest.trim_start_matches(char::is_alphabetic);
        let name = rest.strip_suffix(text)?;
        let (unit, _) = UNITS.iter().find(|(_, names)| names.contains(&name))?;
        let number = number.replace(char::is_whitespace, "");
        if !number.split('.').all(|digits| digits.starts_with(|digit: char| digit.is_ascii_digit()))
        {
            return None;
        }
        sum = sum.checked_add(scaled(&number, unit.as_nanos())?)?;
        if text.is_empty() {
            return Some(sum);
        }
    }
}
