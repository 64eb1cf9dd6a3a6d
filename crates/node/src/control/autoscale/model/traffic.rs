//! Traffic profiles for the model, generated or read from CSV.

use std::time::Duration;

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
    /// # Errors
    /// [`TrafficError`].
    pub fn parse(text: &str) -> Result<Self, TrafficError> {
        let points = atoll_format::parse_traffic(text).map_err(TrafficError::Line)?;
        if points.len() < 2 { Err(TrafficError::Short) } else { Ok(Self { points }) }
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
