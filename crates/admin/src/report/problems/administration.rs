//! Problems that affect changes to the cluster, not reads and writes: its voters, and an upgrade that is not finalized.

use std::collections::BTreeSet;

use atoll_client::Name;
use atoll_protocol::topology::ClusterVersion;

use super::{Cause, ClusterProblem};
use crate::report::{ClusterReport, DcHealth, Liveness, NodeHealth};
use crate::text::listed;

impl ClusterReport {
    /// A missing majority of the voters, or else the single failures that would cause one. Nodes in `cut_off` datacenters still vote.
    pub(super) fn voter_problem(
        &self,
        dcs: &[DcHealth<'_>],
        cut_off: &[&Name],
    ) -> Option<ClusterProblem> {
        let voters = self.topology.voters().iter().filter_map(|voter| {
            let name = &self.topology.node(*voter)?.name;
            self.nodes.iter().find(|node| node.name == *name)
        });
        let (running, down): (Vec<_>, Vec<_>) = voters.partition(|node| {
            node.liveness != Liveness::Down
                || self.cut_off.contains(&node.name)
                || cut_off.contains(&&node.dc)
        });
        let total = running.len() + down.len();
        let (running, unable): (Vec<_>, Vec<_>) =
            running.into_iter().partition(|node| node.may_vote());
        let votes = unable.iter().map(|node| format!("the vote of {}", node.name));
        let missing = listed(down.iter().map(|node| node.name.to_string()).chain(votes));
        let Some(spare) = running.len().checked_sub(total / 2 + 1) else {
            return (total > 0).then(|| self.no_majority(running.len(), total, &missing));
        };
        if running.len() < total && !self.topology.has_known_voters() {
            return Some(self.first_change_blocked(&missing));
        }
        let critical = match spare {
            0 if self.nodes.iter().filter(|node| node.holds_data).count() == 1 => Vec::new(),
            0 => running.iter().map(|node| format!("node {}", node.name)).collect(),
            _ => critical_domains(dcs, &running, spare),
        };
        if critical.is_empty() {
            return None;
        }
        let detail = format!(
            "Losing {} would leave no majority of the voters, and stop administration.",
            critical.join(" or ")
        );
        let remedy = if running.len() == total {
            self.spreading_advice(total).to_owned()
        } else {
            format!("Restore {missing} before you stop another voter.")
        };
        let problem =
            ClusterProblem::new("voters-at-risk", self.topology.cluster(), detail, Cause::Advice);
        Some(problem.remedy(&remedy).notice())
    }

    pub(super) fn pending_finalization(&self) -> Option<ClusterProblem> {
        let upgrade = self
            .upgrade
            .as_ref()
            .filter(|upgrade| !upgrade.is_finalized() && !upgrade.is_founding)?;
        let detail = format!(
            "The upgrade from cluster version {} to {} is not finalized.",
            upgrade.version, upgrade.latest
        );
        let remedy = match listed(upgrade.blockers().map(|member| &member.node)).as_str() {
            "" => "When you no longer need to roll back, run `atoll upgrade finalize`.".to_owned(),
            nodes => format!("Upgrade or start {nodes}, then run `atoll upgrade finalize`."),
        };
        let problem = ClusterProblem::new(
            "upgrade-not-finalized",
            self.topology.cluster(),
            detail,
            Cause::Advice,
        );
        Some(problem.remedy(&remedy).notice())
    }

    fn no_majority(&self, running: usize, total: usize, missing: &str) -> ClusterProblem {
        let detail = format!(
            "No majority of the voters can vote ({running} of {total}), so nodes, keyspaces, grants and passwords cannot be changed."
        );
        ClusterProblem::new(
            "no-voter-majority",
            self.topology.cluster(),
            detail,
            Cause::NoVoterMajority,
        )
        .remedy(&restore_voters(missing))
    }

    /// A notice, because each missing voter is a problem of its own.
    fn first_change_blocked(&self, missing: &str) -> ClusterProblem {
        let detail = "The first change of a cluster needs all voters, so nodes, keyspaces, grants and passwords cannot be changed yet.";
        let (cluster, cause) = (self.topology.cluster(), Cause::FirstChangeBlocked);
        ClusterProblem::new("first-change-blocked", cluster, detail.to_owned(), cause)
            .remedy(&restore_voters(missing))
            .notice()
    }

    fn spreading_advice(&self, voters: usize) -> &'static str {
        if voters == 1 {
            "To avoid that, run at least three nodes that hold data."
        } else if self
            .upgrade
            .as_ref()
            .is_some_and(|upgrade| upgrade.version >= ClusterVersion::V2 || upgrade.is_founding)
        {
            "To avoid that, spread the nodes over three or more racks and datacenters."
        } else {
            "To avoid that, spread the nodes over three or more racks and datacenters. Voters move only after `atoll upgrade finalize`."
        }
    }
}

fn restore_voters(missing: &str) -> String {
    format!(
        "Restore {missing}. Use `atoll topology force` only for voters that are permanently gone."
    )
}

/// The smallest racks and datacenters with more than `spare` of the `voters`. One that is the whole cluster is left out.
fn critical_domains(dcs: &[DcHealth<'_>], voters: &[&NodeHealth], spare: usize) -> Vec<String> {
    let mut critical = Vec::new();
    for dc in dcs {
        let local: Vec<_> = voters.iter().filter(|voter| voter.dc == *dc.name).collect();
        let mut racks = BTreeSet::from_iter(dc.nodes.iter().map(|node| &node.rack));
        let has_several = racks.len() > 1;
        racks.retain(|rack| {
            has_several && local.iter().filter(|voter| voter.rack == **rack).count() > spare
        });
        if racks.is_empty() && local.len() > spare && dcs.len() > 1 {
            critical.push(format!("datacenter {}", dc.name));
        }
        critical.extend(racks.iter().map(|rack| format!("rack {rack} of {}", dc.name)));
    }
    critical
}
