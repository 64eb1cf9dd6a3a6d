//! `report.html` and `sweep.html`: self-contained pages with embedded data, styles and scripts.
//!
//! The numbers are computed here, the drawing is done by `assets/report.js` in the browser, as SVG.
//!
//! Invariants
//! - Arbitrary strings (commands, datacenter names, error messages) are embedded as JSON in a script element, escaped so that
//!   they cannot close it, and are rendered only as text.

use serde_json::{Value, json};

use super::schema::{Report, Sweep};
use crate::error::Error;
use crate::measure::{Histo, Interval, Tally};
use crate::plan::Plan;
use crate::system::Machine;
use crate::units;

#[cfg(test)]
mod tests;

const TEMPLATE: &str = include_str!("../../../assets/report.html");
const STYLE: &str = include_str!("../../../assets/report.css");
const SCRIPT: &str = include_str!("../../../assets/report.js");

/// The number of heatmap rows per doubling of latency, so each row starts 19 % higher than the previous one.
const ROWS_PER_DOUBLING: f64 = 4.0;

/// Bottom of the heatmap, in nanoseconds: 50 µs.
const BOTTOM_NS: f64 = 50_000.0;

/// The columns of the latency table.
const QUANTILES: [f64; 6] = [0.5, 0.9, 0.99, 0.999, 0.9999, 1.0];

/// Nanoseconds in a millisecond.
const MILLI: f64 = 1e6;

/// The page of a run.
pub(super) fn render(report: &Report) -> Result<String, Error> {
    let events: Vec<Value> = report
        .events
        .iter()
        .map(|event| {
            json!({ "at": event.began, "end": event.ended, "command": event.command,
                    "code": event.exit_code, "output": event.output })
        })
        .collect();
    page(&json!({
        "kind": "run",
        "title": format!("loadgen {}", report.began),
        "config": config_of_run(report),
        "missed": report.verdict.missed,
        "nodes_up": report.nodes_up,
        "invalid": report.verdict.invalid,
        "warnings": report.verdict.warnings,
        "table": table(report),
        "counts": counts(report),
        "percentiles": percentiles(report),
        "seconds": seconds(report),
        "heatmap": heatmap(report),
        "nodes": report.nodes,
        "events": events,
        "links": report.cluster.as_ref().map(|cluster| &cluster.links),
        "scheduling": quantiles(&report.total.scheduling),
    }))
}

/// The page of a sweep.
pub(super) fn render_sweep(sweep: &Sweep) -> Result<String, Error> {
    page(&json!({
        "kind": "sweep",
        "title": format!("loadgen sweep {}", sweep.began),
        "objectives": sweep.objectives,
        "steps": sweep.steps,
        "knee": sweep.knee,
        "config": config(&sweep.plan, &sweep.machine).into_iter().filter(|(name, _)| *name != "pace").collect::<Vec<_>>(),
    }))
}

fn page(data: &Value) -> Result<String, Error> {
    let text =
        serde_json::to_string(data).map_err(|error| Error::io("encode the page")(error.into()))?;
    // Only `</` and `<!--` are special inside a script element, so escaping `<` is enough.
    let text = text.replace('<', "\\u003c");
    // Substitute the data last, so that placeholders within it are not expanded.
    Ok(TEMPLATE
        .replace("/*STYLE*/", STYLE)
        .replace("/*SCRIPT*/", SCRIPT)
        .replace("/*DATA*/", &text))
}

fn config(plan: &Plan, machine: &Machine) -> Vec<(&'static str, String)> {
    let Machine { cores, processor, system, kernel, .. } = machine;
    let settings = plan.settings().into_iter().filter_map(|(name, value)| Some((name, value?)));
    settings
        .chain([("machine", format!("{cores} cores, {processor}, {system} {kernel}"))])
        .collect()
}

fn config_of_run(report: &Report) -> Vec<(&'static str, String)> {
    let plan = &report.plan;
    let mut config = config(plan, &report.machine);
    config.extend([
        (
            "measured",
            format!("{:.1} s after {:.1} s of warm-up", report.seconds, plan.warmup_seconds),
        ),
        ("in flight", format!("at most {}", units::grouped(plan.inflight_max))),
        ("version", format!("{} {}", report.version, report.commit.as_deref().unwrap_or(""))),
    ]);
    config.extend((!report.shards.is_empty()).then(|| ("shards", report.shards.len().to_string())));
    config
}

fn quantiles(histo: &Histo) -> [f64; 6] {
    QUANTILES.map(|quantile| histo.at(quantile) as f64 / MILLI)
}

fn table(report: &Report) -> Vec<Value> {
    let row = |(name, tally): (&String, &Tally)| {
        let parts: Vec<&str> = name.splitn(3, '/').collect();
        json!({ "name": parts, "ok": tally.latency.len(), "failed": tally.failed(),
                "rate": tally.latency.len() as f64 / report.seconds.max(1e-9),
                "ms": QUANTILES.map(|quantile| report.total.ranked_ms(tally, quantile)),
                "failures": tally.failures(),
                "errors": tally.errors, "first": tally.first_error })
    };
    report.total.series.iter().map(row).collect()
}

fn counts(report: &Report) -> Value {
    let (total, facts) = (&report.total, report.facts());
    let mut counts = vec![
        json!(["arrivals", total.arrivals]),
        json!(["late", total.late]),
        json!(["dropped", total.dropped]),
        json!(["retries", total.retries]),
        json!(["siblings seen", facts.siblings]),
        json!(["stale reads", facts.stale]),
        json!(["corrupt values", facts.corrupt]),
        json!(["missing", facts.missing]),
    ];
    if let Some(cluster) = &report.cluster {
        counts.push(json!(["hedged reads", cluster.speculative]));
        counts.push(json!(["replicas repaired", cluster.repaired]));
        counts.extend(cluster.local_share().map(|share| json!(["local gets", share])));
    }
    if let Some(read) = &report.verification {
        counts.push(json!([
            "keys verified",
            format!("{} of {}", units::grouped(read.confirmed()), units::grouped(read.keys))
        ]));
    }
    Value::Array(counts)
}

/// The percentile curves of latency and service time for each operation.
fn percentiles(report: &Report) -> Vec<Value> {
    let points = |histo: &Histo| -> Vec<[f64; 2]> {
        let values = histo.inner().iter_quantiles(8);
        let point = |value: hdrhistogram::iterators::IterationValue<u64>| {
            [value.quantile_iterated_to(), value.value_iterated_to() as f64 / MILLI]
        };
        // Omit the 100% point, which the logarithmic axis cannot show.
        values.map(point).filter(|point| point[0] < 1.0).collect()
    };
    let curve = |op: crate::workload::mix::Op| {
        let tally = report.total.sum(Some(op));
        json!({ "name": op.name(), "count": tally.latency.len(), "latency": points(&tally.latency),
                "service": points(&tally.service) })
    };
    report.total.ops().into_iter().map(curve).collect()
}

/// The per-second data for the charts over time, including the warm-up.
fn seconds(report: &Report) -> Vec<Value> {
    let second = |interval: &Interval| {
        let sum = interval.sample.sum(None);
        let span = interval.seconds.max(1e-3);
        let at =
            |quantile| (!sum.latency.is_empty()).then(|| sum.latency.at(quantile) as f64 / MILLI);
        let (failures, rate) = (sum.failures(), |count: u64| count as f64 / span);
        json!({ "t": interval.begin, "s": interval.seconds, "ok": sum.latency.len() as f64 / span,
                "offered": rate(interval.sample.arrivals), "refused": rate(failures.refused),
                "timed_out": rate(failures.timed_out), "unknown": rate(failures.unknown),
                "late": (interval.sample.late + interval.sample.dropped) as f64 / span,
                "p50": at(0.5), "p99": at(0.99), "p999": at(0.999), "max": at(1.0),
                "cores": interval.usage.cpu_seconds / span, "memory": interval.usage.memory_bytes })
    };
    report.intervals.iter().filter(|interval| interval.seconds > 0.05).map(second).collect()
}

/// Counts by second and row of latency: `[second, row, count]`.
fn heatmap(report: &Report) -> Value {
    let mut cells: Vec<[u64; 3]> = Vec::new();
    let intervals = report.intervals.iter().filter(|interval| interval.seconds > 0.05);
    for (column, interval) in intervals.enumerate() {
        let mut rows: std::collections::BTreeMap<u64, u64> = std::collections::BTreeMap::new();
        for (value, count) in interval.sample.sum(None).latency.counts() {
            let doublings = (value as f64 / BOTTOM_NS).max(1.0).log2();
            *rows.entry(units::floor(doublings * ROWS_PER_DOUBLING)).or_default() += count;
        }
        cells.extend(rows.into_iter().map(|(row, count)| [column as u64, row, count]));
    }
    json!({ "bottom": BOTTOM_NS / MILLI, "rows": ROWS_PER_DOUBLING, "cells": cells })
}
