//! Tells on stderr how far data has moved: a bar on a terminal, JSON Lines for programs, else a line now and then.

use std::time::Duration;

use atoll_admin::operator::{MoveBacklog, Progress};
use atoll_node::runtime::env::{Env, RealEnv};
use atoll_protocol::time::MonoTime;
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use super::output::{Console, ReportFormat, span};

/// What the bar looks like.
const BAR: &str = "{bar:40} {human_pos}/{human_len} partitions  {msg}";

/// Between two lines that differ only in numbers.
const TELL_EVERY: Duration = Duration::from_secs(5);

/// How far it was at one moment.
#[derive(Clone, Copy, Debug)]
struct Look {
    at: MonoTime,
    left: usize,
}

/// Tells how far data has moved.
pub(super) struct Meter<'a> {
    console: &'a mut Console,
    output: ReportFormat,
    env: Env,
    bar: ProgressBar,
    /// When the most was left.
    since: Option<Look>,
    told: Option<(MonoTime, String)>,
}

/// A line for programs.
#[derive(Debug, PartialEq, Serialize)]
struct LeftJson<'a> {
    partitions_left: usize,
    partitions_per_second: Option<f64>,
    seconds_left: Option<u64>,
    /// Why some do not move.
    waits: &'a str,
}

impl<'a> Meter<'a> {
    pub(super) fn new(console: &'a mut Console, output: ReportFormat) -> Self {
        let style = ProgressStyle::with_template(BAR);
        let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = ProgressBar::new(0).with_style(style.progress_chars("#>-"));
        Self { console, output, env: RealEnv::create(), bar, since: None, told: None }
    }

    /// Tells something else.
    pub(super) fn say(&mut self, news: &str) {
        self.bar.suspend(|| self.console.talk(news));
    }

    /// Tells of a change in progress. Lines for programs keep one shape: what was done is in the command's document.
    pub(super) fn tell(&mut self, progress: Progress) {
        match (progress, self.output) {
            (Progress::MoveBacklog(left), _) => self.show(&left),
            (Progress::Done(action), ReportFormat::Table) => self.say(&action.detail),
            (Progress::Done(_), ReportFormat::Json) => {}
            (Progress::Warning(warning), _) => {
                self.show(&MoveBacklog { partitions: 0, obstacle: Some(warning) })
            }
        }
    }

    /// Tells how much is left, if it is time.
    pub(super) fn show(&mut self, left: &MoveBacklog) {
        // The bar is about to be cleared, and a warning has to stay.
        if let (0, ReportFormat::Table, Some(warning)) =
            (left.partitions, self.output, &left.obstacle)
        {
            return self.say(warning);
        }
        let now = Look { at: self.env.mono(), left: left.partitions };
        // More can be left than before: another change was made.
        let since = self.since.filter(|since| since.left >= now.left).unwrap_or(now);
        self.since = Some(since);
        let suffix = left.obstacle.as_ref().map(|text| format!("; {text}")).unwrap_or_default();
        let is_told = self
            .told
            .as_ref()
            .is_some_and(|(at, waits)| *waits == suffix && now.at.since(*at) < TELL_EVERY);
        if self.output == ReportFormat::Table && !self.bar.is_hidden() {
            self.bar.set_length(since.left as u64);
            self.bar.set_position((since.left - now.left) as u64);
            self.bar.set_message(describe(since, now) + &suffix);
        } else if !is_told {
            let line = match self.output {
                ReportFormat::Json => serde_json::to_string(&LeftJson::of(since, now, left)),
                ReportFormat::Table => {
                    let left = match now.left {
                        0 => "nothing is left to copy; finishing the change".to_owned(),
                        1 => "1 partition is left".to_owned(),
                        left => format!("{left} partitions are left"),
                    };
                    Ok(left + &describe(since, now) + &suffix)
                }
            };
            self.console.talk(line.unwrap_or_default());
            self.told = Some((now.at, suffix));
        }
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

impl<'a> LeftJson<'a> {
    fn of(since: Look, now: Look, left: &'a MoveBacklog) -> Self {
        Self {
            partitions_left: now.left,
            partitions_per_second: rate(since, now).map(|rate| (rate * 10.0).round() / 10.0),
            seconds_left: time_left(since, now).map(|left| left.as_secs()),
            waits: left.obstacle.as_deref().unwrap_or_default(),
        }
    }
}

/// Partitions a second since the most was left; `None` before the first one.
#[expect(clippy::cast_precision_loss, reason = "partitions are few")]
fn rate(since: Look, now: Look) -> Option<f64> {
    let (done, took) = (since.left - now.left, now.at.since(since.at).as_secs_f64());
    (done > 0 && took > 0.0).then(|| done as f64 / took)
}

#[expect(clippy::cast_precision_loss, reason = "partitions are few")]
fn time_left(since: Look, now: Look) -> Option<Duration> {
    let rate = rate(since, now)?;
    Duration::try_from_secs_f64((now.left as f64 / rate).max(1.0)).ok()
}

/// How fast it goes and how long it takes, as the end of a sentence.
fn describe(since: Look, now: Look) -> String {
    let (Some(rate), Some(left)) = (rate(since, now), time_left(since, now)) else {
        return String::new();
    };
    format!(", {rate:.1} a second, for about {}", span(left))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_left_follows_from_the_speed_so_far() {
        let since = Look { at: MonoTime::ZERO, left: 256 };
        assert_eq!(describe(since, since), "");
        let later = Look { at: MonoTime::ZERO.after(Duration::from_secs(10)), left: 192 };
        assert_eq!(describe(since, later), ", 6.4 a second, for about 30s");
        let left = MoveBacklog { partitions: 192, obstacle: Some("those of eu-2 wait".to_owned()) };
        let expected = LeftJson {
            partitions_left: 192,
            partitions_per_second: Some(6.4),
            seconds_left: Some(30),
            waits: "those of eu-2 wait",
        };
        assert_eq!(LeftJson::of(since, later, &left), expected);
    }
}
