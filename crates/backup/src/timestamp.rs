//! The times of point-in-time restores as text.

use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use atoll_protocol::time::WallTime;
use atoll_protocol::units::{Precision, format_timestamp};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The time to restore to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestoreTime {
    /// The newest time that can be restored.
    Latest,
    /// A time on the follower's clock.
    At(WallTime),
}

impl FromStr for RestoreTime {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "latest" {
            return Ok(Self::Latest);
        }
        let text = text.trim().replace(" UTC", "Z").replacen(' ', "T", 1);
        let parse = |text: &str| OffsetDateTime::parse(text, &Rfc3339);
        match parse(&text) {
            Ok(time) => u64::try_from(time.unix_timestamp_nanos() / 1_000)
                .map(|micros| Self::At(WallTime::from_micros(micros)))
                .map_err(|_| "the time is before 1970"),
            Err(_) if parse(&format!("{text}Z")).is_ok() => {
                Err("the time has no time zone; append Z for UTC, or an offset such as +01:00")
            }
            Err(_) => Err(
                "write `latest`, or a time with seconds and a time zone, such as 2027-01-31T18:00:00Z or 2027-01-31T19:00:00+01:00",
            ),
        }
    }
}

/// Formats a time in UTC, exactly enough to be parsed as the same [`RestoreTime`].
pub fn format_time(time: WallTime) -> String {
    format_timestamp(UNIX_EPOCH + Duration::from_micros(time.as_micros()), Precision::Micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_a_zone() {
        let time = WallTime::from_micros(86_400_000_001);
        for text in [
            &format_time(time),
            "1970-01-02 01:30:00.000001+01:30",
            "1970-01-02 00:00:00.000001 UTC",
        ] {
            assert_eq!(text.parse(), Ok(RestoreTime::At(time)), "{text}");
        }
        for (text, reason) in [
            ("2027-01-31T18:00:00", "no time zone"),
            ("2027-01-31 18:00:00", "no time zone"),
            ("2027-02-30T18:00:00Z", "such as"),
            ("2027-01-31", "such as"),
            ("", "such as"),
            ("1969-01-01T00:00:00Z", "before 1970"),
        ] {
            assert!(text.parse::<RestoreTime>().unwrap_err().contains(reason), "{text}");
        }
    }
}
