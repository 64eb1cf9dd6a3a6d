//! `cargo xtask monitoring`: the alerts for Prometheus and the dashboard for Grafana, both made from the same figures.
//!
//! ```text
//! figures.rs ─┬─ prometheus.rs ─▶ monitoring/alerts.yml
//!             └─ grafana.rs ────▶ monitoring/dashboard.json
//! ```
//!
//! A [`Figure`] is a query with a title. Each is a panel, and an alert compares it with a limit. The panel draws the limit.
//!
//! Invariants
//! - `cargo xtask tidy` fails if the files are not those that the figures give, or if `docs/recover/alerts.md` does not say what to do
//!   about an alert.

mod figures;
mod grafana;
mod prometheus;

use std::fs;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use crate::say;

pub(crate) use figures::alert_names;

/// The folder of the repository.
const FOLDER: &str = "monitoring";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Figures that belong together: a row of the dashboard, and a group of alerts.
#[derive(Clone, Copy, Debug)]
struct Section {
    title: &'static str,
    figures: &'static [Figure],
}

/// A figure: a panel, and perhaps an alert.
#[derive(Clone, Copy, Debug)]
struct Figure {
    title: &'static str,
    /// A query in PromQL. `WINDOW` stands for the time over which rates are taken.
    query: &'static str,
    /// What tells its lines apart, in Grafana's notation.
    legend: &'static str,
    unit: Unit,
    alert: Option<Alert>,
}

/// When a figure is a problem.
#[derive(Clone, Copy, Debug)]
struct Alert {
    name: &'static str,
    limit: Limit,
    /// For how long it must last.
    lasts: Duration,
    severity: Severity,
    /// One sentence with the labels of the alert as `{{ $labels.dc }}`.
    summary: &'static str,
}

/// What a figure must not pass.
#[derive(Clone, Copy, Debug)]
enum Limit {
    Above(f64),
    Below(f64),
    /// Above a time that tests make short.
    Longer(Duration),
}

/// The unit of a figure.
#[derive(Clone, Copy, Debug)]
enum Unit {
    Count,
    PerSecond,
    Seconds,
    /// From 0 to 1.
    Share,
    Bytes,
    BytesPerSecond,
}

/// How soon a person must look.
#[derive(Clone, Copy, Debug)]
enum Severity {
    /// Now, also at night: requests fail, or data is in danger.
    Critical,
    /// On the next working day.
    Warning,
}

/// Which time spans the alerts have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spans {
    /// Those for production.
    Production,
    /// A few seconds each, so that a test sees alerts begin and end.
    Short,
}

impl Spans {
    /// Over which time rates are taken.
    fn window(self) -> &'static str {
        match self {
            Self::Production => "5m",
            Self::Short => "10s",
        }
    }

    /// `span`, or a few seconds in its place.
    fn of(self, span: Duration) -> Duration {
        match self {
            Self::Production => span,
            Self::Short => span.min(Duration::from_secs(5)),
        }
    }
}

/// A file below `monitoring/` and what is in it.
pub(crate) type Generated = (String, String);

/// The files as they must be.
pub(crate) fn files(spans: Spans) -> [Generated; 2] {
    [
        (format!("{FOLDER}/alerts.yml"), prometheus::rules(figures::ALL, spans)),
        (format!("{FOLDER}/dashboard.json"), grafana::dashboard(figures::ALL)),
    ]
}

/// The command: writes both files, below `root`, or into the folder that the arguments name.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Option<ExitCode> {
    let (spans, target) = match arguments {
        [] => (Spans::Production, root.to_owned()),
        ["--short", folder] => (Spans::Short, root.join(folder)),
        _ => return None,
    };
    Some(match write(&target, spans) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("monitoring: {}: {error}", target.display());
            ExitCode::FAILURE
        }
    })
}

fn write(target: &Path, spans: Spans) -> io::Result<()> {
    fs::create_dir_all(target.join(FOLDER))?;
    for (path, text) in files(spans) {
        fs::write(target.join(&path), text)?;
        say(&format!("written: {path}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
