//! The files in `monitoring/` are those that `cargo xtask monitoring` writes, and `docs/recover/alerts.md` has a section for each alert.

use super::Problem;
use crate::monitoring::{Spans, alert_names, files};
use crate::repository::Repository;

/// What to do about each alert.
const PAGE: &str = "docs/recover/alerts.md";

pub(super) fn check(repository: &Repository) -> Vec<Problem> {
    // Repositories of tests have neither.
    let Some(page) = repository.text(PAGE) else { return Vec::new() };
    let mut problems = Vec::new();
    for (path, text) in files(Spans::Production) {
        if repository.text(&path) != Some(text.as_str()) {
            problems.push(Problem::new(
                &path,
                1,
                "run `cargo xtask monitoring`: this is not what it writes",
            ));
        }
    }
    let sections = || {
        page.lines()
            .zip(1..)
            .filter_map(|(line, number)| Some((line.strip_prefix("### Atoll")?, number)))
    };
    for alert in alert_names() {
        if !sections().any(|(name, _)| alert.strip_prefix("Atoll") == Some(name)) {
            problems.push(Problem::new(
                PAGE,
                1,
                format!("add `### {alert}`: what to do about this alert"),
            ));
        }
    }
    for (name, line) in sections() {
        if !alert_names().any(|alert| alert.strip_prefix("Atoll") == Some(name)) {
            problems.push(Problem::new(PAGE, line, format!("there is no alert `Atoll{name}`")));
        }
    }
    problems
}
