//! What is wrong with the cluster, and what to do about it.

use std::time::Duration;

use atoll_client::{Condition, Name, Severity};
use atoll_node::request::service::SummaryAnswer;
use serde::Serialize;

use super::links::{Link, LinkState};
use super::sample::{DcSample, NodeSample, Sample, TIMEOUT};
use crate::cli::output::millis;

/// Twice the time in which nodes mark a dead one down. Until then, those that still count it as up may only be late.
const DETECTION_MAX: Duration = Duration::from_secs(10);

const DC_CUT_OFF: &str = "dc-cut-off";

const CHECK_NETWORK: &str =
    "Check routes and firewalls for UDP. `atoll fault heal` clears injected faults.";

/// Removes from conditions what the caller may not see.
pub(super) type Redact<'a> = &'a dyn Fn(&mut Vec<Condition>);

#[derive(Serialize)]
pub(super) struct Problem {
    code: String,
    pub(super) severity: Urgency,
    subject: String,
    detail: String,
    /// The detail of a node's condition includes its remedy.
    remedy: Option<String>,
    since_ms: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Urgency {
    Degraded,
    Notice,
}

impl Problem {
    fn new(code: &str, subject: &impl ToString, detail: String, remedy: &str) -> Self {
        Self {
            code: code.to_owned(),
            severity: Urgency::Degraded,
            subject: subject.to_string(),
            detail,
            remedy: Some(remedy.to_owned()),
            since_ms: None,
        }
    }

    /// Whether it says that only other nodes reach `dc`. This node then cannot tell which levels work there.
    pub(super) fn cuts_off(&self, dc: &Name) -> bool {
        self.code == DC_CUT_OFF && self.subject == dc.as_str()
    }

    fn notice(self) -> Self {
        Self { severity: Urgency::Notice, ..self }
    }

    fn since(self, since: Option<Duration>) -> Self {
        Self { since_ms: since.map(millis), ..self }
    }
}

/// All problems, the worst first.
pub(super) fn find(sample: &Sample, dcs: &[DcSample<'_>], redact: Redact<'_>) -> Vec<Problem> {
    let (running, down): (Vec<_>, Vec<_>) = dcs.iter().partition(|dc| dc.up > 0);
    let mut problems = Vec::from_iter(down.iter().map(|dc| of_unreachable_dc(sample, dc, dcs)));
    for (index, one) in running.iter().enumerate() {
        problems.extend(running.iter().skip(index).filter_map(|other| of_link(one, other)));
    }
    problems.extend(running.iter().flat_map(|dc| &dc.nodes).flat_map(|node| of_node(node, redact)));
    if sample.topology.is_paused() {
        let detail = "Data transfers to new owners are paused.".to_owned();
        problems.push(
            Problem::new(
                "moves-paused",
                sample.topology.cluster(),
                detail,
                "Run `atoll topology resume`.",
            )
            .notice(),
        );
    }
    problems.sort_by_key(|problem| problem.severity);
    problems
}

fn of_unreachable_dc(sample: &Sample, dc: &DcSample<'_>, all: &[DcSample<'_>]) -> Problem {
    let (name, here) = (dc.name, &sample.taken_by);
    let since = dc
        .nodes
        .iter()
        .filter_map(|node| if let SummaryAnswer::Down(since) = node.answer { since } else { None });
    let since = since.min();
    let witness = all.iter().find(|other| Link::between(other, dc).state == LinkState::Up);
    let problem = match witness.filter(|_| since.is_none_or(|since| since > DETECTION_MAX)) {
        Some(other) => {
            let detail = format!(
                "Datacenter {name} is cut off from {here}, but nodes in {} still reach it.",
                other.name
            );
            Problem::new(DC_CUT_OFF, name, detail, CHECK_NETWORK)
        }
        None => {
            let remedy = "Start its nodes, or restore the network. They catch up by themselves.";
            Problem::new(
                "dc-down",
                name,
                format!("No node of datacenter {name} is reachable."),
                remedy,
            )
        }
    };
    problem.since(since)
}

fn of_link(one: &DcSample<'_>, other: &DcSample<'_>) -> Option<Problem> {
    let (a, b) = (one.name, other.name);
    let detail = match Link::between(one, other).state.max(Link::between(other, one).state) {
        LinkState::Unknown | LinkState::Up => return None,
        _ if a == b => format!("Some nodes in {a} cannot reach each other."),
        LinkState::Partial => format!("Some connections between {a} and {b} are down."),
        LinkState::Down => format!("The link between {a} and {b} is down."),
    };
    Some(Problem::new("link-down", &format!("{a} – {b}"), detail, CHECK_NETWORK))
}

fn of_node(NodeSample { node, answer, .. }: &NodeSample, redact: Redact<'_>) -> Vec<Problem> {
    match answer {
        SummaryAnswer::Down(since) => {
            let remedy = format!(
                "Start it, or check its network. If its machine is permanently gone, run `atoll topology lost {node}`."
            );
            vec![
                Problem::new("node-down", node, format!("Node {node} is unreachable."), &remedy)
                    .since(*since),
            ]
        }
        SummaryAnswer::Silent => {
            let detail = format!("Node {node} has not answered within {} ms.", TIMEOUT.as_millis());
            vec![Problem::new(
                "node-silent",
                node,
                detail,
                "If this lasts, check its load and its network.",
            )]
        }
        SummaryAnswer::Unsupported => {
            let detail = format!(
                "Node {node} runs an older release, so its rates and conditions are missing here."
            );
            vec![
                Problem::new(
                    "older-release",
                    node,
                    detail,
                    "Upgrade it. Until then, use `atoll status`.",
                )
                .notice(),
            ]
        }
        SummaryAnswer::Summary(summary) => {
            let mut conditions = summary.conditions.clone();
            redact(&mut conditions);
            let problem = |Condition { code, severity, detail, since }| Problem {
                code,
                severity: if severity == Severity::Degraded {
                    Urgency::Degraded
                } else {
                    Urgency::Notice
                },
                subject: node.to_string(),
                detail,
                remedy: None,
                since_ms: Some(millis(since)),
            };
            conditions.into_iter().map(problem).collect()
        }
    }
}
