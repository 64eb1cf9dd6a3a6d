//! Moments to come, as people write them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_protocol::time::WallTime;
use atoll_protocol::units::{parse_span, parse_timestamp_or_utc};

const DAY: Duration = Duration::from_hours(24);

/// A moment to come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    /// So long from now.
    In(Duration),
    /// The next time that a day in UTC is so old.
    TimeOfDay(Duration),
    At(SystemTime),
}

impl Moment {
    /// When that is; `None` if it has passed by `now`.
    pub(super) fn after(self, now: WallTime) -> Option<WallTime> {
        let since_epoch = Duration::from_micros(now.as_micros());
        match self {
            Self::In(span) => Some(now.after(span)),
            Self::TimeOfDay(age) => {
                let today = since_epoch.as_secs() / DAY.as_secs() * DAY.as_secs();
                let at = Duration::from_secs(today) + age;
                let at = if at < since_epoch { at + DAY } else { at };
                Some(WallTime::from_micros(0).after(at))
            }
            Self::At(at) => {
                let at = at.duration_since(UNIX_EPOCH).ok().filter(|at| *at >= since_epoch)?;
                Some(WallTime::from_micros(0).after(at))
            }
        }
    }
}

/// Reads `2h`, `18:00` or `2027-01-31T18:00:00Z`.
pub(super) fn parse_moment(text: &str) -> Result<Moment, String> {
    if let Ok(span) = parse_span(text) {
        return Ok(Moment::In(span));
    }
    if let Some(age) = age_of_day(text) {
        return Ok(Moment::TimeOfDay(age));
    }
    let at = parse_timestamp_or_utc(text);
    at.map(Moment::At).map_err(|_| {
        "write 2h from now, 18:00 of the day in UTC, or 2027-01-31T18:00:00Z".to_owned()
    })
}

fn age_of_day(text: &str) -> Option<Duration> {
    let (hour, minute) = text.split_once(':')?;
    let part = |text: &str, below: u64| {
        let number = text.parse::<u64>().ok().filter(|number| *number < below);
        number.filter(|_| text.len() <= 2)
    };
    Some(Duration::from_mins(part(hour, 24)? * 60 + part(minute, 60)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_read_as_people_write_them() {
        let at = |text: &str| {
            let since = atoll_protocol::units::parse_timestamp(text)
                .unwrap()
                .duration_since(UNIX_EPOCH)
                .unwrap();
            WallTime::from_micros(0).after(since)
        };
        let now = at("2026-12-24T17:30:00Z");
        let read = |text: &str| parse_moment(text).unwrap().after(now);
        assert_eq!(read("2h"), Some(at("2026-12-24T19:30:00Z")));
        assert_eq!(read("18:00"), Some(at("2026-12-24T18:00:00Z")));
        assert_eq!(read("9:05"), Some(at("2026-12-25T09:05:00Z")), "that has passed today");
        assert_eq!(read("2027-01-31T18:00:00Z"), Some(at("2027-01-31T18:00:00Z")));
        assert_eq!(read("2027-01-31 18:00:00"), Some(at("2027-01-31T18:00:00Z")));
        assert_eq!(read("2026-12-24T17:00:00Z"), None);
        for wrong in ["24:00", "12:60", "noon", "012:00"] {
            assert!(parse_moment(wrong).is_err(), "{wrong}");
        }
    }
}
