//! Problems from the conditions that nodes report. A peer that many nodes refuse is one problem.

use std::collections::BTreeMap;

use atoll_client::Name;
use atoll_client::admin::Condition;
use atoll_protocol::report::ConditionKind;

use super::{Cause, ClusterProblem};
use crate::report::{ClusterReport, NodeHealth};
use crate::text::millis;

impl ClusterReport {
    /// One problem per refused peer and reason, from the node that has reported it longest.
    pub(super) fn refused_peers(&self) -> Vec<ClusterProblem> {
        let mut oldest = BTreeMap::new();
        for condition in self.nodes.iter().flat_map(|node| &node.conditions) {
            let Some(peer) = refused_peer(condition) else { continue };
            let known = oldest.entry((peer, &condition.code)).or_insert(condition);
            if condition.since > known.since {
                *known = condition;
            }
        }
        oldest.into_iter().map(|((peer, _), condition)| problem(&peer, condition)).collect()
    }
}

/// The conditions of `node`, except refusals of peers.
pub(super) fn own_conditions(node: &NodeHealth) -> impl Iterator<Item = ClusterProblem> {
    let own = node.conditions.iter().filter(|condition| refused_peer(condition).is_none());
    own.map(|condition| problem(&node.name, condition))
}

/// The wire format of a condition has no subject, so a refusal starts its detail with the peer.
fn refused_peer(condition: &Condition) -> Option<Name> {
    let codes = [ConditionKind::ReleaseTooOld.code(), ConditionKind::OtherCluster.code()];
    let mut words = condition.detail.split(' ');
    if !codes.contains(&condition.code.as_str()) || !matches!(words.next()?, "node" | "nodes") {
        return None;
    }
    Name::new(words.next()?).ok()
}

fn problem(subject: &Name, condition: &Condition) -> ClusterProblem {
    let cause = Cause::Condition(subject.clone(), condition.clone());
    ClusterProblem {
        severity: condition.severity.into(),
        since_ms: Some(millis(condition.since)),
        ..ClusterProblem::new(&condition.code, subject, condition.detail.clone(), cause)
    }
}
