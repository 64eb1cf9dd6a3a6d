//! Problems of individual keyspaces. Keyspaces with the same problem share one entry, whose subject is the first of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_client::{KeyspaceDefinition, Level, Name};
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::topology::Factors;

use super::{Cause, ClusterProblem, limited_replicas};
use crate::plan::target_factors;
use crate::report::{ClusterReport, DcHealth};
use crate::text::listed;

impl ClusterReport {
    /// Keyspaces in which even `ONE` fails from a running datacenter. The observer cannot judge replicas in `cut_off` ones.
    pub(super) fn unavailable_keyspaces(
        &self,
        running: &[&DcHealth<'_>],
        cut_off: &[&Name],
    ) -> Vec<ClusterProblem> {
        let mut by_origin: BTreeMap<Vec<&Name>, Vec<&KeyspaceDefinition>> = BTreeMap::new();
        for group in &self.groups {
            let mut origins: Vec<_> = running.iter().map(|dc| dc.name).collect();
            origins.retain(|dc| group.share(Level::One, dc).is_some_and(|share| share < 1.0));
            let is_unknown = cut_off.iter().any(|dc| group.share(Level::LocalQuorum, dc).is_some());
            if !origins.is_empty() && !is_unknown {
                by_origin
                    .entry(origins)
                    .or_default()
                    .extend(group.keyspaces.iter().map(Arc::as_ref));
            }
        }
        let limited = limited_replicas(self.nodes.iter());
        let replica = if limited.is_some() { "fully working replica" } else { "replica" };
        let remedy = "Restore the missing nodes or links. Until then, reads of these keys fail at every level.";
        let problems = by_origin.into_iter().filter_map(|(origins, keyspaces)| {
            let names = name_keyspaces("keyspace", &keyspaces);
            let detail = format!(
                "Keys of {names} have no {replica} that is reachable from {}.",
                listed(origins)
            );
            let problem = ClusterProblem::new(
                "keyspace-unavailable",
                first_name(&keyspaces)?,
                detail,
                Cause::NoReplica,
            );
            Some(problem.remedy(limited.as_deref().unwrap_or(remedy)))
        });
        problems.collect()
    }

    /// The residency rules that do not hold yet.
    pub(super) fn adoptions(&self) -> impl Iterator<Item = ClusterProblem> {
        self.residency.iter().filter(|rule| !rule.unclean_nodes.is_empty()).map(|rule| {
            let (name, nodes) = (&rule.keyspace, listed(&rule.unclean_nodes));
            let detail = format!(
                "Keyspace `{name}` is adopting its residency rule, and may still be in the files of {nodes}."
            );
            let remedy = rule.remedy.as_ref().map_or_else(
                || "These nodes rewrite their files by themselves. They must be running, and the nodes that they have hints for too.".to_owned(),
                |remedy| format!("They cannot finish yet: {remedy}"),
            );
            ClusterProblem::new("residency-adopting", name, detail, Cause::Advice).remedy(&remedy).notice()
        })
    }

    /// Keyspaces with fewer replicas than `default` in the datacenters that they may use, once the running changes of replication
    /// factors are complete.
    pub(super) fn fewer_replicas(&self) -> Vec<ClusterProblem> {
        let keyspaces = self.keyspaces_where(|_| true);
        let Some(default) =
            keyspaces.iter().find(|keyspace| keyspace.name.as_str() == DEFAULT_KEYSPACE_NAME)
        else {
            return Vec::new();
        };
        let usual = target_factors(default, &self.topology);
        let mut by_factors: BTreeMap<(Factors, Factors), Vec<&KeyspaceDefinition>> =
            BTreeMap::new();
        for keyspace in keyspaces {
            let rule = self.residency.iter().find(|rule| rule.id == keyspace.id);
            let mut usual = usual.clone();
            usual.retain(|dc, _| {
                rule.zip(self.topology.dc(*dc))
                    .is_none_or(|(rule, dc)| rule.datacenters.contains(&dc.name))
            });
            by_factors
                .entry((target_factors(keyspace, &self.topology), usual))
                .or_default()
                .push(keyspace);
        }
        by_factors.retain(|(factors, usual), _| has_fewer(factors, usual));
        let problems = by_factors.into_iter().filter_map(|((factors, usual), keyspaces)| {
let detail = format!(
                "The replication factor of {} is `{}`, but `default` has `{}`.",
                name_keyspaces("keyspace", &keyspaces),
                self.format_factors(&factors),
                self.format_factors(&usual)
            );
            let first = first_name(&keyspaces)?;
            let mut raised = usual.clone();
            raised.retain(|dc, factor| factors.get(dc) < Some(&*factor));
            let name = if keyspaces.len() == 1 { first.as_str() } else { "KEYSPACE" };
let raise = format!("run `atoll topology factor {name} {}`.", self.format_factors(&raised));
let remedy = if usual.keys().any(|dc| !factors.contains_key(dc)) {
let used: Vec<&str> = factors.keys().filter_map(|dc| Some(self.topology.dc(*dc)?.name.as_str())).collect();
format!("If its data must stay there, run `atoll keyspace alter {name} --residency {}`. Otherwise, {raise}", used.join(","))
} else { format!("Unless that is intended, {raise}") };
Some(
                ClusterProblem::new("fewer-replicas", first, detail, Cause::Advice)
                    .remedy(&remedy)
                    .notice(),
            )
        });
        problems.collect()
    }

    fn format_factors(&self, factors: &Factors) -> String {
        let pairs = factors
            .iter()
            .filter_map(|(dc, factor)| Some(format!("{}={factor}", self.topology.dc(*dc)?.name)));
        pairs.collect::<Vec<_>>().join(" ")
    }
}

/// `noun` followed by the sorted names. The list is empty if the caller may see none of the affected keyspaces.
pub(crate) fn name_keyspaces(noun: &str, keyspaces: &[&KeyspaceDefinition]) -> String {
    let mut names: Vec<_> = keyspaces.iter().map(|keyspace| &keyspace.name).collect();
    names.sort();
    let list = listed(names.iter().map(|name| format!("`{name}`")));
    match names.len() {
        0 => format!("at least one {noun}"),
        1 => format!("{noun} {list}"),
        _ => format!("{noun}s {list}"),
    }
}

fn first_name<'a>(keyspaces: &[&'a KeyspaceDefinition]) -> Option<&'a Name> {
    keyspaces.iter().map(|keyspace| &keyspace.name).min()
}

/// Whether `factors` has fewer replicas in total, or in a datacenter that it uses.
fn has_fewer(factors: &Factors, usual: &Factors) -> bool {
    let total = |factors: &Factors| factors.values().copied().map(u32::from).sum::<u32>();
    total(factors) < total(usual) || factors.iter().any(|(dc, factor)| Some(factor) < usual.get(dc))
}
