//! Traffic profiles for the model, generated or read from CSV.

use std::time::Duration;

/// Values from this one up are Unix milliseconds (1973 or later). As seconds they would be after the year 5000.
const UNIX_MILLIS_MIN: u64 = 100_000_000_000;

/// Header names of the time column, in lowercase and without punctuation.
const TIME_NAMES: [&str; 4] = ["seconds", "time", "timestamp", "unixtime"];

/// Header names of the request rate column, in lowercase and without punctuation.
const RATE_NAMES: [&str; 5] = ["requests", "requestspersecond", "rate", "rps", "qps"];

/// The request rate as a function of time.
#[derive(Clone, Debug, PartialEq)]
pub struct Traffic {
    /// Times in ascending order with their request rates, which are interpolated linearly.
    points: Vec<(Duration, f64)>,
}

/// Why a traffic file is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrafficError {
    /// A line is not a time and a number.
    #[error("line {0} is not `SECONDS,REQUESTS_PER_SECOND` with a later time than the line before")]
    Line(usize),
    /// The file has fewer than two data points.
    #[error("there are fewer than two lines")]
    Short,
}

/// The positions of the columns that are read.
#[derive(Clone, Copy)]
struct Columns {
    time: usize,
    rate: usize,
    /// The number of expected columns. A number in a further column is an error, because it may be the second half of `1,500`.
    count: usize,
}

impl Traffic {
    /// A daily cycle between `low` requests per second at night and `high` at noon, repeated `days` times.
    pub fn days(low: f64, high: f64, days: u32) -> Self {
        const STEP: Duration = Duration::from_mins(10);
        let steps = days * 24 * 6;
        let point = |step: u32| {
            let at = STEP * step;
            let phase = at.as_secs_f64() / 86_400.0 * std::f64::consts::TAU;
            (at, low + (high - low) * (1.0 - phase.cos()) / 2.0)
        };
        Self { points: (0..=steps).map(point).collect() }
    }

    /// A spike: three hours at `low`, a ramp of duration `rise`, three hours at `high`, and back down.
    pub fn rise(low: f64, high: f64, rise: Duration) -> Self {
        const CALM: Duration = Duration::from_hours(3);
        let spans = [Duration::ZERO, CALM, rise, CALM, rise, CALM];
        let levels = [low, low, high, high, low, low];
        let mut at = Duration::ZERO;
        let point = |(span, level)| {
            at += span;
            (at, level)
        };
        Self { points: spans.into_iter().zip(levels).map(point).collect() }
    }

    /// Reads CSV rows of `SECONDS,REQUESTS_PER_SECOND`. Time counts from the first row, so Unix times work too.
    ///
    /// Fields may be quoted. Lines above the first row are titles or a header, unless a field starts with a digit.
    /// Extra columns are ignored; numeric ones require a header. Decimal commas are accepted unless they may separate thousands.
    ///
    /// # Errors
    /// [`TrafficError`].
    pub fn parse(text: &str) -> Result<Self, TrafficError> {
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let text = text.replace('\r', "\n");
        // Try each delimiter, and use the one that parses the most rows or, if all fail, the one that fails on the latest line.
        let attempts = [',', ';', '\t', '|'].into_iter().map(|delimiter| points(&text, delimiter));
        let best = attempts.max_by_key(|attempt| match attempt {
            Ok(points) => (points.len(), 0),
            Err(line) => (0, *line),
        });
        let mut points = best.ok_or(TrafficError::Short)?.map_err(TrafficError::Line)?;
        let &[(start, _), _, ..] = points.as_slice() else { return Err(TrafficError::Short) };
        let units_per_second: u32 = if start.as_secs() >= UNIX_MILLIS_MIN { 1_000 } else { 1 };
        for (at, _) in &mut points {
            *at = (*at - start) / units_per_second;
        }
        Ok(Self { points })
    }

    /// The duration of the profile.
    pub fn span(&self) -> Duration {
        self.points.last().map_or(Duration::ZERO, |(at, _)| *at)
    }

    /// The peak request rate.
    pub fn most(&self) -> f64 {
        self.points.iter().map(|(_, requests)| *requests).fold(0.0, f64::max)
    }

    /// The request rate at `moment`.
    pub fn at(&self, moment: Duration) -> f64 {
        let next = self.points.partition_point(|(at, _)| *at <= moment);
        let before = next.checked_sub(1).and_then(|index| self.points.get(index));
        match (before, self.points.get(next)) {
            (Some((from, low)), Some((to, high))) => {
                let part = (moment - *from).as_secs_f64() / (*to - *from).as_secs_f64();
                low + (high - low) * part
            }
            (Some((_, only)), None) | (None, Some((_, only))) => *only,
            (None, None) => 0.0,
        }
    }
}

impl Columns {
    const DEFAULT: Self = Self { time: 0, rate: 1, count: 2 };

    /// `None` unless the header names each of the two columns exactly once.
    fn of_header(fields: &[&str]) -> Option<Self> {
        let find = |names: &[&str]| {
            let mut found = fields.iter().enumerate().filter(|(_, field)| {
                names.contains(&&*field.replace(|c: char| !c.is_alphanumeric(), "").to_lowercase())
            });
            found.next().filter(|_| found.next().is_none()).map(|(index, _)| index)
        };
        let count = fields.iter().rposition(|field| !field.is_empty())? + 1;
        Some(Self { time: find(&TIME_NAMES)?, rate: find(&RATE_NAMES)?, count })
    }

    /// The time and request rate of a row.
    fn point(self, fields: &[&str], delimiter: char) -> Option<(Duration, f64)> {
        let at = Duration::try_from_secs_f64(number(fields.get(self.time)?, delimiter)?).ok()?;
        let requests = number(fields.get(self.rate)?, delimiter)?;
        let is_ambiguous = fields.iter().skip(self.count).any(|field| is_numeric(field));
        (requests.is_finite() && requests >= 0.0 && !is_ambiguous).then_some((at, requests))
    }
}

/// The rows of `text`, or the number of the first invalid line.
fn points(mut text: &str, delimiter: char) -> Result<Vec<(Duration, f64)>, usize> {
    let mut points = Vec::<(Duration, f64)>::new();
    let mut columns = Columns::DEFAULT;
    let mut line = 1;
    while !text.is_empty() {
        let (fields, length) = first_record(text, delimiter).ok_or(line)?;
        if points.is_empty() && !fields.iter().any(|field| is_numeric(field)) {
            columns = Columns::of_header(&fields).unwrap_or(columns);
        } else if fields.iter().any(|field| !field.is_empty()) {
            let point = columns.point(&fields, delimiter);
            let point = point.filter(|(at, _)| points.last().is_none_or(|(last, _)| last < at));
            points.push(point.ok_or(line)?);
        }
        let (record, rest) = text.split_at(length);
        line += record.matches('\n').count();
        text = rest;
    }
    Ok(points)
}

/// The unquoted fields and the length of the first record; `None` if a quote is not closed.
fn first_record(text: &str, delimiter: char) -> Option<(Vec<&str>, usize)> {
    let mut fields = Vec::new();
    let mut rest = text;
    loop {
        let is_quoted = rest.trim_start_matches(' ').starts_with('"');
        let mut is_open = false;
        let end = rest.find(|c| {
            is_open ^= is_quoted && c == '"';
            !is_open && (c == delimiter || c == '\n')
        });
        let (field, tail) = rest.split_at(end.or((!is_open).then_some(rest.len()))?);
        fields.push(field.trim().trim_matches('"').trim());
        rest = tail.get(1..).unwrap_or_default();
        if !tail.starts_with(delimiter) {
            return Some((fields, text.len() - rest.len()));
        }
    }
}

fn is_numeric(field: &str) -> bool {
    field.starts_with(|c: char| c.is_ascii_digit())
}

/// A number with a decimal point or comma; `None` if that mark may separate thousands.
fn number(field: &str, delimiter: char) -> Option<f64> {
    // Locales that separate fields with semicolons write twenty thousand as 20.000.
    let parts = field.split_once(|c| c == ',' || (c == '.' && delimiter == ';'));
    let is_ambiguous = parts.is_some_and(|(high, low)| {
        matches!(high.parse::<u16>(), Ok(1..1_000)) && low.len() == 3 && low.parse::<u16>().is_ok()
    });
    field.replace(',', ".").parse().ok().filter(|_| !is_ambiguous)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_is_read_from_lines() {
        let traffic = Traffic::parse("time,requests\n0,100\n10,200\n\n").unwrap();
        assert_eq!((traffic.span(), traffic.most()), (Duration::from_secs(10), 200.0));
        let at = |second| traffic.at(Duration::from_secs(second));
        assert_eq!((at(0), at(5), at(99)), (100.0, 150.0, 200.0));
        assert_eq!(Traffic::parse("0,1\n0,2\n"), Err(TrafficError::Line(2)), "time goes on");
        assert_eq!(Traffic::parse("0,1\n1,many\n"), Err(TrafficError::Line(2)));
        assert_eq!(Traffic::parse("0,1\n"), Err(TrafficError::Short));
    }

    #[test]
    fn a_day_rises_and_falls() {
        let days = Traffic::days(100.0, 1_000.0, 2);
        let noon = days.at(Duration::from_hours(36));
        assert!(
            (noon - 1_000.0).abs() < 1.0 && (days.at(Duration::from_hours(24)) - 100.0).abs() < 1.0
        );
        let rise = Traffic::rise(100.0, 1_000.0, Duration::from_mins(30));
        assert_eq!(rise.at(Duration::from_mins(195)), 550.0);
    }
}
