//! The overview as JSON.
//!
//! Invariant: member names are stable: scripts depend on them.

use atoll_client::{Level, Name};
use atoll_node::request::service::SummaryAnswer;
use serde::Serialize;

use super::links::Link;
use super::problems::{self, Problem, Redact, Urgency};
use super::rates::RateJson;
use super::sample::{DcSample, NodeSample, Sample};
use crate::cli::output::{counted, millis};

/// Further problems are only counted.
const PROBLEMS_MAX: usize = 50;

#[derive(Serialize)]
pub(super) struct Overview<'a> {
    cluster: &'a Name,
    node: &'a Name,
    epoch: u64,
    sampled_at_ms: u64,
    interval_ms: u64,
    health: &'static str,
    summary: String,
    problems: Vec<Problem>,
    problems_omitted: usize,
    requests: Option<Requests>,
    dcs: Vec<Dc<'a>>,
    links: Vec<Link<'a>>,
    nodes: Vec<Node<'a>>,
    moving: usize,
    paused: bool,
}

#[derive(Serialize)]
struct Requests {
    reads: RateJson,
    writes: RateJson,
}

#[derive(Serialize)]
struct Dc<'a> {
    dc: &'a Name,
    nodes: usize,
    up: usize,
    levels: Vec<LevelShare>,
    requests: Option<Requests>,
}

#[derive(Serialize)]
struct LevelShare {
    level: Level,
    share: Option<f64>,
}

#[derive(Serialize)]
struct Node<'a> {
    node: &'a Name,
    dc: &'a Name,
    rack: &'a Name,
    state: &'static str,
    version: Option<&'a str>,
    uptime_seconds: Option<u64>,
    data_bytes: Option<u64>,
    requests_per_second: Option<f64>,
    p99_us: Option<f64>,
}

pub(super) fn of<'a>(sample: &'a Sample, redact: Redact<'_>) -> Overview<'a> {
    let dcs = sample.dcs();
    let problems = problems::find(sample, &dcs, redact);
    let (health, summary) = verdict(sample, &dcs, &problems);
    let links = dcs.iter().flat_map(|from| {
        dcs.iter().filter(|to| to.name != from.name).map(|to| Link::between(from, to))
    });
    Overview {
        cluster: sample.topology.cluster(),
        node: &sample.taken_by,
        epoch: sample.topology.epoch().0,
        sampled_at_ms: sample.at.as_micros() / 1_000,
        interval_ms: millis(sample.interval()),
        health,
        summary,
        problems_omitted: problems.len().saturating_sub(PROBLEMS_MAX),
        problems: problems.into_iter().take(PROBLEMS_MAX).collect(),
        requests: requests(sample.nodes.iter()),
        dcs: dcs.iter().map(|of| dc(sample, of)).collect(),
        links: links.collect(),
        nodes: sample.nodes.iter().map(node).collect(),
        moving: sample.topology.moves().len(),
        paused: sample.topology.is_paused(),
    }
}

/// The health, and one sentence about it.
fn verdict(sample: &Sample, dcs: &[DcSample<'_>], problems: &[Problem]) -> (&'static str, String) {
    let (mut serving, mut failing, mut cut_off) = (Vec::new(), Vec::new(), Vec::new());
    for of in sample.availability.iter().filter(|of| of.level == Level::LocalQuorum) {
        match of.share {
            Some(_) if problems.iter().any(|problem| problem.cuts_off(&of.dc)) => {
                cut_off.push(of.dc.as_str())
            }
            Some(share) if share < 1.0 => failing.push(of.dc.as_str()),
            Some(_) => serving.push(of.dc.as_str()),
            None => {}
        }
    }
    let total = sample.nodes.len();
    let nodes = match sample
        .nodes
        .iter()
        .filter(|node| matches!(node.answer, SummaryAnswer::Down(_) | SummaryAnswer::Silent))
        .count()
    {
        0 if total == 1 => "The only node is up".to_owned(),
        0 => format!("All {total} nodes in {} are up", counted(dcs.len(), "datacenter")),
        1 => format!("1 of {total} nodes is not answering"),
        missing => format!("{missing} of {total} nodes are not answering"),
    };
    if !failing.is_empty() {
        let rest = if serving.is_empty() {
            String::new()
        } else {
            format!(", but works in {}", listed(&serving))
        };
        return (
            "unavailable",
            format!("{nodes}: LOCAL_QUORUM fails in {}{rest}.", listed(&failing)),
        );
    }
    if !cut_off.is_empty() {
        let (own, others) = (&sample.taken_by, listed(&cut_off));
        return ("degraded", format!("{nodes}: {own} cannot reach {others}, but other nodes can."));
    }
    match problems.iter().filter(|problem| problem.severity == Urgency::Degraded).count() {
        0 => ("ok", format!("{nodes}, and every key can be read and written.")),
        _ if dcs.iter().any(|dc| dc.up < dc.nodes.len()) => {
            ("degraded", format!("{nodes}, but LOCAL_QUORUM works everywhere."))
        }
        count => ("degraded", format!("{nodes}, with {} to look into.", counted(count, "problem"))),
    }
}

fn listed(names: &[&str]) -> String {
    match names {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

fn requests<'a>(nodes: impl Iterator<Item = &'a NodeSample>) -> Option<Requests> {
    let rates = Vec::from_iter(nodes.filter_map(|node| node.rates.as_ref()));
    (!rates.is_empty()).then(|| Requests {
        reads: RateJson::sum(rates.iter().map(|of| &of.reads)),
        writes: RateJson::sum(rates.iter().map(|of| &of.writes)),
    })
}

fn dc<'a>(sample: &Sample, dc: &DcSample<'a>) -> Dc<'a> {
    let levels = sample.availability.iter().filter(|of| of.dc == *dc.name);
    Dc {
        dc: dc.name,
        nodes: dc.nodes.len(),
        up: dc.up,
        levels: levels.map(|of| LevelShare { level: of.level, share: of.share }).collect(),
        requests: requests(dc.nodes.iter().copied()),
    }
}

fn node(node: &NodeSample) -> Node<'_> {
    let summary = node.summary();
    let rate = node.rates.as_ref().map(|of| RateJson::sum([&of.reads, &of.writes]));
    Node {
        node: &node.node,
        dc: &node.dc,
        rack: &node.rack,
        state: match node.answer {
            SummaryAnswer::Summary(_) | SummaryAnswer::Unsupported => "up",
            SummaryAnswer::Silent => "silent",
            SummaryAnswer::Down(_) => "down",
        },
        version: summary.map(|of| of.version.as_str()),
        uptime_seconds: summary.map(|of| of.uptime.as_secs()),
        data_bytes: summary.map(|of| of.data_bytes),
        requests_per_second: rate.map(|of| of.per_second),
        p99_us: rate.and_then(|of| of.p99_us),
    }
}
