//! Points in time as RFC 3339 text, from 1970 to 9999.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use time::format_description::well_known::Rfc3339;
use time::{OffsetDateTime, UtcDateTime};

use super::UnitError;

/// The last microsecond of the year 9999, since the Unix epoch.
const TIME_MAX: Duration = Duration::from_micros(253_402_300_799_999_999);

/// The smallest unit that a timestamp shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// `2027-01-31T18:00:00Z`.
    Seconds,
    /// `2027-01-31T18:00:00.000Z`.
    Millis,
    /// `2027-01-31T18:00:00.000000Z`.
    Micros,
}

/// Parses a time with a time zone.
///
/// # Errors
/// The text is not such a time, or is before 1970.
pub fn parse_timestamp(text: &str) -> Result<SystemTime, UnitError> {
    // A leap second counts as the second before it.
    let plain = text.replacen(":60", ":59", usize::from(text.get(16..19) == Some(":60")));
    let time = OffsetDateTime::parse(&plain, &Rfc3339).ok().map(SystemTime::from);
    time.filter(|time| *time >= UNIX_EPOCH)
        .ok_or_else(|| UnitError::new(text, "a time since 1970, such as 2027-01-31T18:00:00Z"))
}

/// Like [`parse_timestamp`], but a time without a time zone is in UTC.
///
/// # Errors
/// As [`parse_timestamp`].
pub fn parse_timestamp_or_utc(text: &str) -> Result<SystemTime, UnitError> {
    parse_timestamp(&format!("{text}Z")).or_else(|_| parse_timestamp(text))
}

/// A time in UTC, rounded down, and clamped to the years 1970 to 9999. Its width is fixed, so such texts sort by time.
pub fn format_timestamp(time: SystemTime, precision: Precision) -> String {
    let time = UtcDateTime::from(time.clamp(UNIX_EPOCH, UNIX_EPOCH + TIME_MAX));
    let (date, (hour, minute, second)) = (time.date(), time.as_hms());
    let clock = format_args!("{date}T{hour:02}:{minute:02}:{second:02}");
    match precision {
        Precision::Seconds => format!("{clock}Z"),
        Precision::Millis => format!("{clock}.{:03}Z", time.millisecond()),
        Precision::Micros => format!("{clock}.{:06}Z", time.microsecond()),
    }
}
