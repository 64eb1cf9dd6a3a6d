//! Reports the conditions (active problems) of each node.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Condition, ConditionsReport, PeerReply, PeerRequest, Reply};

use super::{NodeAnswer, Reports};
use crate::telemetry::conditions::ConditionKind;

impl Reports {
    /// Gathers the conditions of every node. Older releases do not support the request, which is not itself a problem.
    pub(super) async fn conditions(&self, deadline: MonoTime) -> Reply {
        let read = |reply| match reply {
            PeerReply::Conditions(conditions) => Some(conditions),
            _ => None,
        };
        let own = self.own_conditions(deadline);
        let answers = self.everyone(&PeerRequest::Conditions, deadline, own, read).await;
        let report = |NodeAnswer { node, dc, told }| ConditionsReport { node, dc, told };
        Reply::Conditions(answers.into_iter().map(report).collect())
    }

    /// This node's conditions. After startup it first waits for its peers to verify its data directory, so that an operator does
    /// not move on to the next node while this one may be outdated.
    pub(crate) async fn own_conditions(&self, deadline: MonoTime) -> Vec<Condition> {
        self.parts.wait_for_peers(deadline).await;
        if let Some(certificates) = &self.parts.certificates {
            // Refresh the warnings, because the caller's own certificate may be about to expire.
            certificates.warn();
        }
        self.current_conditions()
    }

    pub(super) fn current_conditions(&self) -> Vec<Condition> {
        self.parts.changes.report_losses();
        self.report_collisions();
        self.parts.deps.conditions.list()
    }

    fn report_collisions(&self) {
        let (view, conditions) = (self.parts.deps.cluster.view(), &self.parts.deps.conditions);
        match view.keyspaces.collisions().find(|(first, _)| view.keyspace(first).is_some()) {
            None => conditions.clear(ConditionKind::KeyspaceIdShared, ""),
            Some((first, second)) => {
                let detail = format!(
                    "keyspaces `{first}` and `{second}` have the same id, and share their data; export it, load it into new keyspaces with other names, and drop `{first}`"
                );
                conditions.raise(ConditionKind::KeyspaceIdShared, "", detail);
            }
        }
    }
}
