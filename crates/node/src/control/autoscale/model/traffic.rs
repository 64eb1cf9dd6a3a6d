//! Requests a second at any time.

use std::time::Duration;

/// Times from here on are Unix milliseconds (1973 or later); as seconds they would be after the year 5000.
const UNIX_MILLIS_MIN: u64 = 100_000_000_000;

/// Requests a second at any time.
#[derive(Clone, Debug, PartialEq)]
pub struct Traffic {
    /// Moments in order, with what is asked then; between two of them it changes evenly.
    points: Vec<(Duration, f64)>,
}

/// Why a file is no traffic.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrafficError {
    /// A line is not a time and a number.
    #[error("line {0} is not `SECONDS,REQUESTS_PER_SECOND` with a later time than the line before")]
    Line(usize),
    /// One point is no course.
    #[error("there are fewer than two lines")]
    Short,
}

impl Traffic {
    /// Nights of `low` and days of `high` requests a second, for so many days.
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

    /// `low` for three hours, then within `rise` up to `high`, which lasts for three hours, and down again.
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
    ///
    /// # Errors
    /// [`TrafficError`].
    pub fn parse(text: &str) -> Result<Self, TrafficError> {
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let mut points = Vec::<(Duration, f64)>::new();
        for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
            let fields = fields(line);
            let is_numeric = |field: &&str| field.starts_with(|c: char| c.is_ascii_digit());
            if fields.is_empty() || (points.is_empty() && !fields.iter().any(is_numeric)) {
                continue;
            }
            let point =
                point(&fields).filter(|(at, _)| points.last().is_none_or(|(last, _)| last < at));
            points.push(point.ok_or(TrafficError::Line(number))?);
        }
        let &[(start, _), _, ..] = points.as_slice() else { return Err(TrafficError::Short) };
        let units_per_second: u32 = if start.as_secs() >= UNIX_MILLIS_MIN { 1_000 } else { 1 };
        for (at, _) in &mut points {
            *at = (*at - start) / units_per_second;
        }
        Ok(Self { points })
    }

    /// How long it is known.
    pub fn span(&self) -> Duration {
        self.points.last().map_or(Duration::ZERO, |(at, _)| *at)
    }

    /// The most that is asked.
    pub fn most(&self) -> f64 {
        self.points.iter().map(|(_, requests)| *requests).fold(0.0, f64::max)
    }

    /// What is asked at a moment.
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

/// The unquoted fields of a line, without trailing empty ones. Numbers contain no delimiter, so splitting is enough.
fn fields(line: &str) -> Vec<&str> {
    let delimiter = [';', '\t', '|'].into_iter().find(|it| line.trim().contains(*it));
    let fields = line.split(delimiter.unwrap_or(','));
    let mut fields: Vec<&str> = fields.map(|it| it.trim().trim_matches('"').trim()).collect();
    while fields.last().is_some_and(|last| last.is_empty()) {
        fields.pop();
    }
    fields
}

/// The time and request rate of a row.
fn point(fields: &[&str]) -> Option<(Duration, f64)> {
    let [at, requests] = fields else { return None };
    let at = Duration::try_from_secs_f64(at.parse().ok()?).ok()?;
    let requests = requests.parse::<f64>().ok()?;
    (requests.is_finite() && requests >= 0.0).then_some((at, requests))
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
