//! Alerts as a file of rules for Prometheus.

use std::time::Duration;

use super::{Alert, Figure, Limit, Section, Severity, Spans};

const HEAD: &str = "\
# Alerts of Atoll, for `rule_files` of Prometheus. What to do about each: docs/recover/alerts.md.
# Made by `cargo xtask monitoring`: edit crates/xtask/src/monitoring/figures.rs.
groups:
";

/// Where the paragraph about an alert is, relative to the release archive.
const RUNBOOK: &str = "docs/recover/alerts.md#";

/// The file.
pub(super) fn rules(sections: &[Section], spans: Spans) -> String {
    let mut text = HEAD.to_owned();
    for section in sections {
        text +=
            &format!("  - name: {}\n    rules:\n", quoted(&format!("Atoll: {}", section.title)));
        for figure in section.figures {
            if let Some(alert) = &figure.alert {
                text += &rule(figure, alert, spans);
            }
        }
    }
    text
}

fn rule(figure: &Figure, alert: &Alert, spans: Spans) -> String {
    let (name, lasts) = (alert.name, seconds(spans.of(alert.lasts)));
    let condition = match alert.limit {
        Limit::Above(limit) => format!("> {limit}"),
        Limit::Below(limit) => format!("< {limit}"),
        Limit::Longer(limit) => format!("> {}", spans.of(limit).as_secs()),
    };
    let query = figure.query.replace("WINDOW", spans.window());
    let severity = match alert.severity {
        Severity::Critical => "critical",
        Severity::Warning => "warning",
    };
    format!(
        "      - alert: {name}
        expr: {}
        for: {lasts}
        labels:
          severity: {severity}
        annotations:
          summary: {}
          runbook_url: {RUNBOOK}{}
",
        quoted(&format!("({query}) {condition}")),
        quoted(alert.summary),
        name.to_lowercase()
    )
}

/// A YAML text without escapes.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn seconds(span: Duration) -> String {
    let seconds = span.as_secs();
    if seconds.is_multiple_of(60) { format!("{}m", seconds / 60) } else { format!("{seconds}s") }
}
