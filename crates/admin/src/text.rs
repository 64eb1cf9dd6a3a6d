//! Formats values, durations and timestamps for messages and JSON documents.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_format::escape;
use atoll_protocol::time::WallTime;
use atoll_protocol::units::{Precision, format_timestamp};

/// Longest value shown in a table, in characters: with its facts beside it, it still fits a wide terminal.
const VALUE_CHARS_MAX: usize = 60;

/// Bytes of a value that is no text shown in a table: each takes two characters.
const VALUE_HEX_BYTES_MAX: usize = 16;

/// The most names in one message.
const NAMES_MAX: usize = 10;

/// `count` with a noun, such as `1 row` or `2 rows`.
pub fn counted(count: impl TryInto<u8> + std::fmt::Display + Copy, noun: &str) -> String {
    let plural = if matches!(count.try_into(), Ok(1)) { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Joins names with commas. Those beyond a limit are only counted.
pub fn listed(names: impl IntoIterator<Item = impl ToString>) -> String {
    let mut names = names.into_iter();
    let list =
        names.by_ref().take(NAMES_MAX).map(|name| name.to_string()).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => list,
        more => format!("{list} and {more} more"),
    }
}

/// A value as a table shows it: text up to a length, anything else as the beginning of its bytes.
pub fn brief(value: &[u8]) -> String {
    let Ok(text) = std::str::from_utf8(value) else {
        return match value.split_at_checked(VALUE_HEX_BYTES_MAX) {
            Some((head, [_, ..])) => format!("0x{}…", hex::encode(head)),
            _ => format!("0x{}", hex::encode(value)),
        };
    };
    let text = escape(text);
    if text.chars().count() <= VALUE_CHARS_MAX {
        return text;
    }
    let mut cut: String = text.chars().take(VALUE_CHARS_MAX).collect();
    cut.push('…');
    cut
}

/// A duration in its two largest units.
pub fn span(span: Duration) -> String {
    let seconds = span.as_secs();
    let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
    if days > 0 {
        format!("{days}d{}h", hours % 24)
    } else if hours > 0 {
        format!("{hours}h{}m", minutes % 60)
    } else if minutes > 0 {
        format!("{minutes}m{}s", seconds % 60)
    } else {
        format!("{seconds}s")
    }
}

/// A duration in milliseconds, for JSON.
pub fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// A duration in microseconds, for JSON.
pub fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

/// A timestamp as RFC 3339 in UTC with milliseconds.
pub fn moment(at: SystemTime) -> String {
    // RFC 3339 ends with the year 9999.
    let last = UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    if at > last {
        return "after the year 9999".to_owned();
    }
    format_timestamp(at, Precision::Millis)
}

/// Like [`moment`], for a node's clock.
pub fn wall_moment(at: WallTime) -> String {
    moment(UNIX_EPOCH + Duration::from_micros(at.as_micros()))
}
