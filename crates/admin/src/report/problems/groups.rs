//! Combines the problems of a large cluster by code, and names the affected nodes by datacenter and rack.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::Serialize;

use super::{Cause, ClusterProblem, ProblemSeverity};
use crate::report::{ClusterReport, NodeHealth};
use crate::text::{counted, listed};

/// Up to this many problems with one code, or nodes of one rack, are named individually.
const UNGROUPED_MAX: usize = 3;

/// One problem, or several with the same code and severity.
#[derive(Serialize, JsonSchema)]
#[non_exhaustive]
pub struct ProblemGroup {
    /// A stable name, such as `node-down` or `disk-full`.
    pub code: String,
    /// Whether it makes the cluster unhealthy.
    pub severity: ProblemSeverity,
    /// The affected object, or the number of them.
    pub subject: String,
    /// What is wrong, and where.
    pub detail: String,
    /// Null if the detail includes it.
    pub remedy: Option<String>,
    /// How long the oldest has lasted, if known.
    pub since_ms: Option<u64>,
}

impl ClusterReport {
    /// Combines `problems`. The groups are in the order of their first members.
    pub fn group_problems(&self, problems: &[ClusterProblem]) -> Vec<ProblemGroup> {
        let mut kinds = BTreeMap::<_, (usize, Vec<_>)>::new();
        for (position, problem) in problems.iter().enumerate() {
            let kind = kinds.entry((problem.severity, &problem.code));
            kind.or_insert((position, Vec::new())).1.push(problem);
        }
        let mut groups = Vec::new();
        for members in BTreeMap::from_iter(kinds.into_values()).into_values() {
            match members.as_slice() {
                [first, ..] if members.len() > UNGROUPED_MAX => {
                    groups.push(self.combine(first, &members));
                }
                few => groups.extend(few.iter().copied().map(single)),
            }
        }
        groups
    }

    fn combine(&self, first: &ClusterProblem, all: &[&ClusterProblem]) -> ProblemGroup {
        let subjects = BTreeSet::from_iter(all.iter().map(|problem| problem.subject.as_str()));
        let nodes = self.nodes.iter().filter(|node| subjects.contains(node.name.as_str())).count();
        let (noun, affected) = match first.cause {
            Cause::Link(..) | Cause::Lag => ("link", listed(&subjects)),
            Cause::NoReplica | Cause::Advice => ("problem", listed(&subjects)),
            _ if nodes == subjects.len() => ("node", listed(self.places(&subjects))),
            Cause::Condition(..) => ("node", listed(&subjects)),
            _ => ("datacenter", listed(&subjects)),
        };
        let detail = match first.code.as_str() {
            "node-down" | "dc-down" => format!("Unreachable: {affected}."),
            "node-silent" => format!("No answer in time: {affected}."),
            _ => format!("Affected: {affected}. For {}: {}", first.subject, first.detail),
        };
        let argument = format!("lost {}`", first.subject);
        ProblemGroup {
            subject: counted(subjects.len(), noun),
            detail,
            remedy: first.remedy.as_ref().map(|remedy| {
                let remedy = remedy.replace(&argument, "lost NODE`");
                format!("For each {noun}: {remedy}")
            }),
            since_ms: all.iter().filter_map(|problem| problem.since_ms).max(),
            ..single(first)
        }
    }

    /// Describes the `affected` nodes by datacenter and rack, the largest number first.
    fn places(&self, affected: &BTreeSet<&str>) -> Vec<String> {
        let is_affected = |node: &&NodeHealth| affected.contains(node.name.as_str());
        let mut places = Vec::new();
        for mut dc in self.dcs() {
            let all = dc.nodes.len();
            if all > UNGROUPED_MAX && dc.nodes.iter().all(is_affected) {
                places.push((all, format!("all {all} nodes in {}", dc.name)));
                continue;
            }
            dc.nodes.sort_by(|one, other| one.rack.cmp(&other.rack));
            for rack in dc.nodes.chunk_by(|one, next| one.rack == next.rack) {
                let nodes: Vec<_> = rack.iter().copied().filter(is_affected).collect();
                let (count, all) = (nodes.len(), rack.len());
                let Some(first) = nodes.first().filter(|_| count > UNGROUPED_MAX) else {
                    places.extend(nodes.iter().map(|node| (1, node.name.to_string())));
                    continue;
                };
                let part = if count == all { "all".to_owned() } else { format!("{count} of") };
                let place = format!("{part} {all} nodes in rack {}/{}", dc.name, first.rack);
                places.push((count, place));
            }
        }
        places.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
        places.into_iter().map(|(_, place)| place).collect()
    }
}

fn single(problem: &ClusterProblem) -> ProblemGroup {
    ProblemGroup {
        code: problem.code.clone(),
        severity: problem.severity,
        subject: problem.subject.clone(),
        detail: problem.detail.clone(),
        remedy: problem.remedy.clone(),
        since_ms: problem.since_ms,
    }
}
